//! `group describe`: the lag of a group in each partition, in the columns of Kafka's tool for its kind.

use std::io::Write as _;
use std::time::Duration;

use kalda_inspect::groups::{Group, Kind, survey_one};
use serde_json::json;

use crate::commands::Request;
use crate::failure::{Failure, Outcome};
use crate::options::Format;
use crate::output::{complain, stdout};
use crate::table::{Table, cells};

/// How long a broker may take before its part is unknown.
const PATIENCE: Duration = Duration::from_secs(10);

pub(super) fn print(request: &Request) -> Outcome {
    let (name, format) = (request.name(), Format::of(&request.parsed)?);
    let found = request.connected(async |client| {
        Ok(survey_one(&client.admin().with_timeout(PATIENCE), name).await?)
    })?;
    let group = match (found.groups.first(), &*found.gaps) {
        (Some(group), _) => group,
        (None, []) => {
            return Err(super::require(request)
                .err()
                .unwrap_or(Failure::usage("The group has just been created.")));
        }
        (None, gaps) => {
            return Err(Failure::Message(format!(
                "The state of group {name} is unknown: {}.",
                gaps.join("; ")
            )));
        }
    };
    if let Some(error) = &group.gap {
        return Err(error.clone().into());
    }
    let kind = match group.kind() {
        Kind::Consumer => "Consumer",
        Kind::Share => "Share",
        Kind::Streams => "Streams",
        Kind::Other => {
            let protocol = &group.listing.protocol_type;
            return Err(Failure::Message(format!(
                "The group {name} has no offsets: its protocol is {protocol}."
            )));
        }
    };
    match &*group.listing.state {
        "Empty" => complain!("\n{kind} group '{name}' has no active members."),
        "" | "Stable" => {}
        _ => complain!("\nWarning: {kind} group '{name}' is rebalancing."),
    }
    let mut output = stdout();
    output.write_all(table(group, format).show(format).as_bytes())?;
    output.flush()?;
    if let Some(why) = group.why_unknown() {
        complain!("\nThe lag is at least {}, and unknown in {why}.", group.lag().at_least);
    }
    Ok(())
}

fn table(group: &Group, format: Format) -> Table {
    if group.positions.is_empty() {
        return Table::default();
    }
    let owners = group.owners();
    let rows = group.positions.iter().map(|position| {
        let (at, owner) = (&position.partition, owners.get(&position.partition));
        let lag = match (position.lag(), format) {
            (None, Format::Text) => json!("unknown"),
            (lag, _) => json!(lag),
        };
        cells![
            group.id(),
            &*at.topic,
            at.partition,
            position.offset,
            position.end(),
            lag,
            owner.map(|member| &member.member_id),
            owner.map(|member| &member.host),
            owner.map(|member| &member.client_id),
        ]
    });
    let (offset, lag, hidden): (_, _, &[usize]) = match group.kind() {
        Kind::Share => ("START-OFFSET", "LAG", &[4, 6, 7, 8]),
        Kind::Streams => ("", "OFFSET-LAG", &[3, 4, 6, 7, 8]),
        Kind::Consumer | Kind::Other => ("CURRENT-OFFSET", "LAG", &[]),
    };
    let header = [
        "GROUP",
        "TOPIC",
        "PARTITION",
        offset,
        "LOG-END-OFFSET",
        lag,
        "CONSUMER-ID",
        "HOST",
        "CLIENT-ID",
    ];
    let (of_offset, of_lag) = if hidden.is_empty() { (15, 15) } else { (13, 0) };
    Table::new(&header, rows, &[15, 15, 10, of_offset, 15, of_lag, 15, 15, 0], hidden)
}
