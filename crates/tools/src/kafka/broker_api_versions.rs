//! `broker-api-versions`: shows the API versions of the brokers, as `kafka-broker-api-versions`
//! does.

use std::io::Write;

use kalda_client::ApiVersionTable;
use kalda_client::admin::BrokerVersions;
use kalda_protocol::ApiKey;
use serde_json::{Value, json};

use crate::call::Call;
use crate::connect::{admin_client, block_on};
use crate::failure::Outcome;
use crate::options::{Arg, CommandLine, Format, Grammar, Parsed, Show};
use crate::output::stdout;

const GRAMMAR: Grammar = Grammar {
    about: "This tool helps to retrieve broker version information.",
    options: &[
        (
            "bootstrap-server",
            Arg::Text("server(s) to use for bootstrapping"),
            "REQUIRED: The brokers to connect to.",
            Show::Yes,
        ),
        (
            "command-config",
            Arg::Text("command config property file"),
            "A properties file with client settings.",
            Show::Yes,
        ),
        Format::OPTION,
        Format::JSON,
    ],
};

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    GRAMMAR.require(&parsed, &["bootstrap-server"])?;
    print(&parsed)
}

/// Prints the versions of all nodes.
pub(crate) fn print(parsed: &Parsed) -> Outcome {
    let admin = admin_client(parsed, "adminclient-1")?.admin();
    let format = Format::of(parsed)?;
    let brokers = block_on(async { Ok(admin.api_versions().await?) })?;
    if let Format::Data(encoding) = format {
        return encoding.print(&brokers.iter().map(to_json).collect());
    }
    let mut output = stdout();
    for broker in brokers {
        let node = &broker.node;
        let rack = node.rack.as_deref().unwrap_or("null");
        write!(output, "{} (id: {} rack: {rack} isFenced: false) -> ", node.address, node.id)?;
        match broker.versions {
            Ok(versions) => writeln!(output, "(\n{}\n)", lines(&versions).join(",\n"))?,
            Err(error) => writeln!(output, "ERROR: {}: {error}", error.exception_name())?,
        }
    }
    Ok(output.flush()?)
}

fn to_json(broker: &BrokerVersions) -> Value {
    let apis = broker.versions.as_ref().map_or(Vec::new(), |versions| {
        let api = |&(key, min, max): &(i16, i16, i16)| {
            let name = ApiKey::from_i16(key).map(|key| key.to_string());
            json!({ "key": key, "name": name, "min": min, "max": max })
        };
        versions.offered().iter().map(api).collect()
    });
    let error = broker.versions.as_ref().err().map(ToString::to_string);
    let (id, address) = (broker.node.id.0, broker.node.address.to_string());
    json!({ "id": id, "address": address, "error": error, "apis": apis })
}

/// The APIs for clients, and the broker's APIs that this client does not know.
fn lines(table: &ApiVersionTable) -> Vec<String> {
    let mut lines: Vec<(i16, String)> = ApiKey::ALL
        .iter()
        .filter(|key| is_for_clients(**key))
        .map(|&key| (key.value(), format!("\t{key}({}): {}", key.value(), usable(table, key))))
        .collect();
    for &(key, min, max) in table.offered() {
        if ApiKey::from_i16(key).is_none() {
            lines.push((key, format!("\tUNKNOWN({key}): {}", range(min, max))));
        }
    }
    lines.sort_by_key(|(key, _)| *key);
    lines.into_iter().map(|(_, line)| line).collect()
}

fn usable(table: &ApiVersionTable, key: ApiKey) -> String {
    let Some((min, max)) = table.range(key) else { return "UNSUPPORTED".to_owned() };
    let usable = key.latest_stable_version().map(|newest| newest.min(max));
    let usable = usable.filter(|version| *version >= min.max(key.versions().0));
    let usable = usable.map_or_else(|| "UNSUPPORTED".to_owned(), |version| version.to_string());
    format!("{} [usable: {usable}]", range(min, max))
}

fn range(min: i16, max: i16) -> String {
    if min == max { min.to_string() } else { format!("{min} to {max}") }
}

/// Whether brokers serve the API on client listeners. The others are for brokers and controllers.
fn is_for_clients(key: ApiKey) -> bool {
    !matches!(
        key,
        ApiKey::Vote
            | ApiKey::BeginQuorumEpoch
            | ApiKey::EndQuorumEpoch
            | ApiKey::AlterPartition
            | ApiKey::Envelope
            | ApiKey::FetchSnapshot
            | ApiKey::BrokerRegistration
            | ApiKey::BrokerHeartbeat
            | ApiKey::AllocateProducerIds
            | ApiKey::ControllerRegistration
            | ApiKey::AssignReplicasToDirs
            | ApiKey::UpdateRaftVoter
    )
}
