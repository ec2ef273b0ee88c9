//! `export-config`: writes the file of a running cluster, or converts the files of another tool.

use std::collections::BTreeSet;

use kalda_protocol::messages::create_partitions::STAGING_PREFIX;

use super::apply::listed;
use super::current::Current;
use super::files::load;
use super::state::{HIDDEN, PARTITIONS, REPLICAS, SECTIONS, State, Subject, is_temporary};
use super::{convert, write};
use crate::columns::visible;
use crate::commands::args::{operands, option};
use crate::commands::topic::VIEW_SOURCE;
use crate::commands::{Command, Request};
use crate::connect::{admin_client, block_on};
use crate::failure::{Failure, Outcome};
use crate::options::{Encoding, Parsed};
use crate::output::complain;

pub(in crate::commands) fn command() -> Command {
    Command::of_cluster("export-config", "Prints the topics, settings, users, quotas and ACLs of a cluster as a file for `kalda apply`.", run)
        .example("export-config >cluster.yaml")
        .args([
            option("only", "SECTIONS", "Some of brokers, topics, groups, client-metrics, users, quotas, acls and topic-rules, with commas between them."),
            option("from", "julie|kafka-gitops|strimzi", "Convert the files of this tool, which follow the options, instead of reading a cluster.").conflicts_with_all(["bootstrap-server", "command-config", "command-property", "profile"]),
            operands("FILE").required(false),
        ])
}

fn run(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let files = &request.words;
    if parsed.has("from") == files.is_empty() {
        return Err(Failure::usage("Files belong to --from, as in: --from julie descriptor.yaml"));
    }
    let sections = match parsed.has("only") {
        true => listed(parsed, "only", &SECTIONS)?,
        false => SECTIONS.into(),
    };
    let (mut state, ignored) = match parsed.value("from")? {
        Some(tool) => {
            let converted = convert::from(tool, &load(files.iter().map(String::as_str))?)?;
            converted.wanted.left_out.iter().for_each(|note| complain!("{}", visible(note)));
            (converted.wanted.state, converted.wanted.ignored)
        }
        None => (of_cluster(parsed, &sections)?, BTreeSet::new()),
    };
    state.retain(|subject, _| sections.contains(subject.section()));
    Encoding::Yaml.print(&write::document(&state, &ignored))
}

fn of_cluster(parsed: &Parsed, sections: &BTreeSet<&'static str>) -> Outcome<State> {
    let admin = admin_client(parsed, "kalda-export-config")?.admin();
    let mut state = block_on(Current::read(&admin, sections, &|topic| !topic.is_internal))?.state;
    // The copy that a running shrink fills.
    state.retain(
        |subject, _| !matches!(subject, Subject::Topic(name) if name.starts_with(STAGING_PREFIX)),
    );
    for (subject, settings) in &mut state {
        if settings.contains_key(VIEW_SOURCE) {
            // They follow from its source.
            settings.retain(|key, _| key != PARTITIONS && key != REPLICAS);
        } else if matches!(subject, Subject::Topic(_)) && !settings.contains_key(REPLICAS) {
            complain!("{subject}: replicas is left out, because the partitions differ");
        }
        for (key, _) in settings.iter().filter(|(_, value)| *value == HIDDEN) {
            complain!("{subject}: {key} is left out, because brokers do not return secrets");
        }
        settings.retain(|key, value| value.as_str() != HIDDEN && !is_temporary(key));
    }
    state.retain(|subject, settings| !settings.is_empty() || matches!(subject, Subject::Acl(..)));
    Ok(state)
}
