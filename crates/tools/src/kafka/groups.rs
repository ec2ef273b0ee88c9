//! `groups`: lists groups of every type, as `kafka-groups` does.

use std::io::Write;

use kalda_client::Admin;
use kalda_client::admin::GroupListing;

use crate::call::Call;
use crate::columns::{row, width};
use crate::connect::{admin_client, block_on};
use crate::failure::Outcome;
use crate::kafka::consumer_groups::list::type_name;
use crate::options::{
    Arg, COMMAND_CONFIG, CommandLine, Format, Grammar, Parsed, REQUIRED_SERVER, Show,
};
use crate::output::stdout;
use crate::table::{cells, records};

const GRAMMAR: Grammar = Grammar {
    about: "This tool helps to list groups of all types.",
    options: &[
        REQUIRED_SERVER,
        COMMAND_CONFIG,
        ("consumer", Arg::None, "Only groups of consumers.", Show::Yes),
        (
            "group-type",
            Arg::Text("type"),
            "Only groups of that type: classic, consumer, share or streams.",
            Show::Yes,
        ),
        Format::OPTION,
        Format::JSON,
        ("list", Arg::None, "List the groups.", Show::Yes),
        ("protocol", Arg::Text("protocol"), "Only groups of that protocol.", Show::Yes),
        ("share", Arg::None, "Only share groups.", Show::Yes),
        ("streams", Arg::None, "Only streams groups.", Show::Yes),
    ],
};

const HEADER: [&str; 3] = ["GROUP", "TYPE", "PROTOCOL"];

/// The filters for groups.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Filter {
    group_type: Option<String>,
    protocol: Option<String>,
    of_consumers: bool,
}

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    if !parsed.has("bootstrap-server") {
        return Err(GRAMMAR.usage("Missing required option(s) [bootstrap-server]"));
    }
    if !parsed.has("list") {
        return Err(GRAMMAR.usage("Command must include exactly one action: --list."));
    }
    let filter = filter(&parsed)?;
    let admin = admin_client(&parsed, "adminclient-1")?.admin();
    let format = Format::of(&parsed)?;
    block_on(list(&admin, &filter, format))
}

fn filter(parsed: &Parsed) -> Outcome<Filter> {
    GRAMMAR.forbid(parsed, "consumer", &["group-type", "protocol", "share", "streams"])?;
    GRAMMAR.forbid(parsed, "share", &["consumer", "group-type", "protocol", "streams"])?;
    GRAMMAR.forbid(parsed, "streams", &["consumer", "group-type", "protocol", "share"])?;
    let mut group_type = parsed.value("group-type")?.map(str::to_owned);
    let is_known = |name: &String| {
        ["classic", "consumer", "share", "streams"].iter().any(|t| t.eq_ignore_ascii_case(name))
    };
    if group_type.as_ref().is_some_and(|name| !is_known(name)) {
        let message = "--group-type must be a valid group type.";
        return Err(GRAMMAR.usage(message));
    }
    for shorthand in ["share", "streams"] {
        if parsed.has(shorthand) {
            group_type = Some(shorthand.to_owned());
        }
    }
    Ok(Filter {
        group_type,
        protocol: parsed.value("protocol")?.map(str::to_owned),
        of_consumers: parsed.has("consumer"),
    })
}

async fn list(admin: &Admin, filter: &Filter, format: Format) -> Outcome {
    let groups = admin.list_groups().await?;
    let shown = filter.select(&groups);
    if let Format::Data(encoding) = format {
        let row =
            |group: &&GroupListing| cells![group.group_id, type_name(group), group.protocol_type];
        return encoding.print(&records(&HEADER, &shown.iter().map(row).collect::<Vec<_>>()));
    }
    let mut output = stdout();
    output.write_all(render(&shown).as_bytes())?;
    Ok(output.flush()?)
}

impl Filter {
    fn select<'a>(&self, groups: &'a [GroupListing]) -> Vec<&'a GroupListing> {
        let fits = |wanted: &Option<String>, value: &str| {
            wanted.as_ref().is_none_or(|wanted| wanted.eq_ignore_ascii_case(value))
        };
        groups
            .iter()
            .filter(|group| fits(&self.group_type, &group.group_type))
            .filter(|group| fits(&self.protocol, &group.protocol_type))
            .filter(|group| !self.of_consumers || group.is_of_consumers())
            .collect()
    }
}

fn render(shown: &[&GroupListing]) -> String {
    let widths = [width(20, shown.iter().map(|group| group.group_id.as_str())), 20, 20];
    let mut text = format!("{}\n", row(&widths, &HEADER));
    for group in shown {
        let cells = [group.group_id.as_str(), type_name(group), &group.protocol_type];
        // As in Kafka, a space follows the last column, except in the header.
        text.push_str(&format!("{} \n", row(&widths, &cells)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(id: &str, protocol: &str, kind: &str) -> GroupListing {
        GroupListing {
            group_id: id.into(),
            protocol_type: protocol.into(),
            state: String::new(),
            group_type: kind.into(),
        }
    }

    #[test]
    fn groups_are_listed_by_type_and_protocol() {
        let groups = [group("c", "connect", "classic"), group("g", "consumer", "classic")];
        let expected = format!(
            "{:<20} {:<20} {:<20}\n{:<20} {:<20} {:<20} \n",
            "GROUP", "TYPE", "PROTOCOL", "g", "Classic", "consumer"
        );
        let consumers = Filter { of_consumers: true, ..Filter::default() };
        assert_eq!(render(&consumers.select(&groups)), expected);
        let protocol = Filter { protocol: Some("consumer".into()), ..Filter::default() };
        assert_eq!(render(&protocol.select(&groups)), expected);
        let share = Filter { group_type: Some("share".into()), ..Filter::default() };
        assert_eq!(render(&share.select(&groups)).lines().count(), 1);
        assert_eq!(render(&Filter::default().select(&groups)).lines().count(), 3);
    }
}
