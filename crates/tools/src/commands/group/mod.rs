//! `kalda group`: the same verbs for consumer, share and streams groups.

mod lag;
mod seek;

use kalda_client::admin::{ConfigResource, GroupListing, ResourceType};
use kalda_inspect::events::Query;
use kalda_inspect::groups::Kind;
use kalda_operations::groups;
use kalda_operations::settings::Owner;

use super::args::{dry_run, flag, json, operand, option, topic_id, yes};
use super::{Command, Request, events, settings};
use crate::failure::{Failure, Outcome};
use crate::kafka::{consumer_groups, share_groups, streams_groups};
use crate::options::Format;
use crate::output::stdout;
use crate::table::{cells, print_table};
use std::io::Write as _;

pub(super) fn command() -> Command {
    Command::noun("group", "Manages consumer, share and streams groups.").verbs([
        Command::of_cluster("describe", "Shows the offsets and the lag of a group, and its last rebalances.", describe)
            .notes("The lag is the number of records that the group still has to read. It includes partitions without a commit. The last events follow on the standard error.")
            .needs("Describe on the group and its topics")
            .example("group describe billing")
            .args([
                operand("GROUP"),
                flag("members", "Show the members instead of the offsets."),
                settings::shown().conflicts_with("members"),
                flag("topology", "Show the topology of a streams group instead.").conflicts_with_all(["members", "settings", "json"]),
                events::only().conflicts_with_all(["members", "settings", "topology"]),
                json(),
            ]),
        Command::of_cluster("alter", "Changes the settings of a group, also before it has its first member.", alter)
            .needs("AlterConfigs and DescribeConfigs on the group")
            .example("group alter billing -c share.auto.offset.reset=earliest")
            .args([operand("GROUP"), settings::config(), settings::unset(), dry_run(), json()])
            .some_of(&["config", "unset"]),
        Command::of_cluster("list", "Lists the groups of all kinds.", list)
            .example("group list --json")
            .args([json()]),
        Command::of_cluster("seek", "Moves the offsets of a group.", seek::run)
            .notes("The members of a running consumer group rejoin, and repeat what they have not committed. Share and streams groups must have no members.")
            .needs("Read on the group and its topics")
            .example("group seek billing --to 1h-ago")
            .args([
                operand("GROUP"),
                option("to", "POSITION", seek::TARGETS).required(true),
                option("topic", "TOPIC", "Only this topic, or some partitions as in orders:0,1. Can be repeated. (default: all topics of the group)").short('t'),
                topic_id().requires("topic"),
 flag("new", "Create a consumer group with these offsets, if there is none. Needs -t."),
                dry_run(),
                yes(),
                json(),
            ]),
        Command::of_cluster("delete", "Deletes a group that has no members, with its offsets.", delete)
            .needs("Delete on the group")
            .example("group delete billing")
            .args([operand("GROUP"), flag("prefix", "Delete all groups without members whose ids begin with GROUP."), dry_run(), yes(), json()]),
    ])
}

fn require(request: &Request) -> Outcome<GroupListing> {
    request.connected(async |client| match client.admin().find_group(request.name()).await? {
        Some(group) => Ok(group),
        None => Err(groups::unknown_group(&client.admin(), request.name()).await.into()),
    })
}

fn delete(request: &Request) -> Outcome {
    request.operate(groups::Delete {
        group: request.name().to_owned(),
        is_prefix: request.parsed.has("prefix"),
    })
}

fn list(request: &Request) -> Outcome {
    let (mut all, mut short) = (Vec::new(), Vec::new());
    request.connected(async |client| {
        let admin = client.admin();
        for node in admin.nodes().await? {
            let (groups, is_complete) = admin.list_some_groups_at(node.id).await?;
            all.extend(groups);
            if !is_complete {
                short.push(node.id);
            }
        }
        Ok(())
    })?;
    // A group whose coordinator has just moved may be listed twice.
    all.sort();
    all.dedup_by(|a, b| a.group_id == b.group_id);
    let rows = Vec::from_iter(all.iter().map(|it| cells![it.group_id, it.group_type, it.state]));
    print_table(Format::of(&request.parsed)?, &["GROUP", "TYPE", "STATE"], &rows)?;
    match short.first() {
        None => Ok(()),
        Some(broker) => Err(Failure::Message(format!(
            "The list is incomplete: broker {broker} has more groups than it has memory to list. `kalda doctor` says more."
        ))),
    }
}

fn describe(request: &Request) -> Outcome {
    if request.parsed.has("settings") {
        return settings::describe(request, &resource(request));
    }
    let query = Query::Group(request.name().to_owned());
    if request.parsed.has("events") {
        return events::print_only(request, &query);
    }
    if !request.parsed.has("members") && !request.parsed.has("topology") {
        let outcome = lag::print(request);
        // They also say why a group is gone.
        if !matches!(&outcome, Err(Failure::Client(error)) if error.is_retriable() || error.is_authentication())
        {
            events::add(request, &query);
        }
        return outcome;
    }
    let kind = Kind::of(&require(request)?);
    if request.parsed.has("topology") && kind != Kind::Streams {
        return Err(Failure::usage("Only a streams group has a topology."));
    }
    let (parsed, mut output) = (&request.parsed, stdout());
    request.connected(async |client| {
        let (admin, name) = (&client.admin(), request.name());
        match kind {
            Kind::Consumer | Kind::Other => {
                consumer_groups::describe(parsed, admin, &mut output, &request.words).await
            }
            Kind::Streams => streams_groups::describe(parsed, admin, &mut output, name).await,
            Kind::Share => {
                output.write_all(share_groups::describe(parsed, admin, name).await?.as_bytes())?;
                Ok(output.flush()?)
            }
        }
    })
}

fn resource(request: &Request) -> ConfigResource {
    ConfigResource { kind: ResourceType::Group, name: request.name().to_owned() }
}

fn alter(request: &Request) -> Outcome {
    request.operate(settings::changes(request, Owner::Group(request.name().to_owned()))?)
}
