//! `kalda topic undelete`, `topic purge` and `topic list --deleted`.

use kalda_client::{Admin, ErrorCode};
use kalda_operations::deleted::{self, Deleted};
use kalda_operations::denials::{self, Denials, Names};
use serde_json::json;

use crate::commands::args::{dry_run, flag, json, operand, option, yes};
use crate::commands::restore::INCOMPLETE;
use crate::commands::{Command, Request};
use crate::failure::{Failure, Outcome};
use crate::options::Format;
use crate::output::complain;
use crate::report::time;
use crate::table::{cells, print_table};

pub(super) fn undelete_command() -> Command {
    Command::of_cluster("undelete", "Brings back a topic that was deleted within a day, with its records, settings and the offsets of its groups.", undelete)
        .notes("`kalda topic list --deleted` shows these topics. It exits with 4 if the topic is not whole.")
        .needs("Alter and Describe on the cluster, and Describe on the topic")
        .example("topic undelete orders")
        .args([
            operand("TOPIC"),
            option("as", "NAME", "Give it this name, for example because its own is taken."),
            option("id", "ID", "The id of the topic, if several of that name were deleted."),
            flag("partial", "Go on if records are gone. A partition gets its longest log, and its groups are moved back to the end."),
            dry_run(),
            json(),
        ])
}

pub(super) fn purge_command() -> Command {
    Command::of_cluster(
        "purge",
        "Frees the space of a deleted topic at once. It cannot be brought back afterwards.",
        purge,
    )
    .notes("It exits with 4 if a broker is down. That broker removes its logs when it starts.")
    .needs("Delete on the topic")
    .example("topic purge orders")
    .args([
        operand("TOPIC"),
        option("id", "ID", "Only the deleted topic with this id."),
        dry_run(),
        yes(),
        json(),
    ])
}

pub(super) fn list(request: &Request) -> Outcome {
    let all = request.connected(async |client| Ok(deleted::list(&client.admin()).await?))?;
    let row = |topic: &Deleted| {
        let (head, lacks) =
            (&topic.head, Some(topic.lacks().join("; ")).filter(|lacks| !lacks.is_empty()));
        let [deleted, until] = [head.deleted_ms, head.until_ms].map(time);
        cells![
            head.name,
            topic.id.to_string(),
            topic.partitions.len(),
            topic.bytes(),
            deleted,
            until,
            lacks
        ]
    };
    let header = ["TOPIC", "ID", "PARTITIONS", "SIZE", "DELETED", "KEPT-UNTIL", "LACKS"];
    print_table(Format::of(&request.parsed)?, &header, &Vec::from_iter(all.iter().map(row)))
}

/// The deleted topics that the request names. There is at least one.
async fn named(request: &Request, admin: &Admin) -> Outcome<Vec<Deleted>> {
    let (name, id) = (request.name(), request.parsed.value("id")?);
    let mut all = deleted::named(admin, &[name]).await?;
    all.retain(|topic| id.is_none_or(|id| id == topic.id.to_string()));
    match all.is_empty() {
        true => Err(Failure::Message(format!(
            "The cluster keeps no such deleted topic {name}. `kalda topic list --deleted` shows those that it keeps."
        ))),
        false => Ok(all),
    }
}

fn undelete(request: &Request) -> Outcome {
    let (parsed, old) = (&request.parsed, request.name());
    let name = parsed.value("as")?.unwrap_or(old);
    let (topic, unserved, unmoved) = request.connected(async |client| {
        let admin = client.admin();
        let topic = match <[Deleted; 1]>::try_from(named(request, &admin).await?) {
            Ok([topic]) => topic,
            Err(all) => {
                let line = |topic: &Deleted| format!("\n  --id={}  deleted at {}, {} bytes", topic.id, time(topic.head.deleted_ms), topic.bytes());
                return Err(Failure::Message(format!("Several topics {old} were deleted. Choose one:{}", String::from_iter(all.iter().map(line)))));
            }
        };
        match topic.check(&admin, name).await {
            Err(error) if error.has_code(ErrorCode::TopicAlreadyExists) => {
                return Err(Failure::Message(format!(
                    "There is another topic {name}, which a client may have created. Choose a free name for the deleted one with --as NAME."
                )));
            }
            checked => checked?,
        }
        if !topic.lacks().is_empty() && !parsed.has("partial") {
            return Err(Failure::Message(format!(
                "{old} cannot be brought back whole: {}. To accept that, add --partial.",
                topic.lacks().join("; ")
            )));
        }
        let denials = protection(&admin, Names { original: old, copy: name }).await?;
        if request.is_dry_run() {
            return Ok((topic, Vec::new(), Vec::new()));
        }
        denials.create(&admin, &|note| complain!("{note}")).await?;
        topic.undelete(&admin, name).await?;
        let unserved = topic.unserved(&admin, name).await;
        let unmoved = rewind_groups(&admin, &topic, name).await;
        Ok((topic, unserved, unmoved))
    })?;
    let open = topic.open_transactions().into_iter().map(|(index, offset)| {
        format!("partition {index}: the transactions that were open from offset {offset} on count as aborted in this topic, whatever their outcome in others")
    });
    let unserved = unserved.iter().map(|at| {
        format!(
            "partition {}: its leader does not serve the records. Its log may name the cause",
            at.partition
        )
    });
    let lacks =
        Vec::from_iter(topic.lacks().into_iter().chain(open).chain(unserved).chain(unmoved));
    let what = if name == old { format!("topic {old}") } else { format!("topic {old} as {name}") };
    request.report(
        ["Undeleted", "undelete"],
        &what,
        json!({ "topic": name, "id": topic.id.to_string(), "lacks": lacks }),
    )?;
    lacks.iter().for_each(|lack| complain!("Not whole: {lack}."));
    if lacks.is_empty() { Ok(()) } else { Err(Failure::Code(INCOMPLETE)) }
}

/// Returns what it could not do. The topic is back by now, so that is no failure of the command.
async fn rewind_groups(admin: &Admin, topic: &Deleted, name: &str) -> Vec<String> {
    let unmoved = |who: &str, error| {
        format!("{who} may be beyond the end of a partition, and need `kalda group seek` ({error})")
    };
    let outcomes = match topic.rewind_groups(admin, name).await {
        Ok(outcomes) => outcomes,
        Err(error) => return vec![unmoved("groups", error)],
    };
    let mut lacks = Vec::new();
    for (group, outcome) in outcomes {
        match outcome {
            Ok(()) => {
                complain!("Moved the group {group} back to the end of the remaining records.")
            }
            Err(error) => lacks.push(unmoved(&format!("the group {group}"), error)),
        }
    }
    lacks
}

/// Under another name, the records must have no new readers.
async fn protection(admin: &Admin, names: Names<'_>) -> Outcome<Denials> {
    if names.original == names.copy {
        return Ok(Denials::default());
    }
    // Alter on the cluster includes Describe.
    let acls = denials::visible_acls(admin).await?.unwrap_or_default();
    let readers = Vec::from_iter(denials::new_readers(&acls, names));
    if !readers.is_empty() {
        return Err(Failure::Message(format!(
            "{} may read {}, and not {}. Choose another name.",
            readers.join(", "),
            names.copy,
            names.original
        )));
    }
    Ok(Denials::plan(admin, &acls, &[names]).await?)
}

fn purge(request: &Request) -> Outcome {
    let name = request.name();
    request.connected(async |client| {
        let admin = client.admin();
        let all = named(request, &admin).await?;
        for topic in &all {
            topic.check_purge(&admin).await?;
        }
        request.confirm(&format!("Purge the deleted topic {name} for good"))?;
        let is_complete = request.is_dry_run() || purge_all(&admin, &all).await?;
        request.report(
            ["Purged", "purge"],
            &format!("deleted topic {name}"),
            json!({ "topic": name }),
        )?;
        if is_complete { Ok(()) } else { Err(Failure::Code(INCOMPLETE)) }
    })
}

/// Returns whether all brokers have removed their logs, and names the others.
pub(super) async fn purge_all(admin: &Admin, all: &[Deleted]) -> Outcome<bool> {
    let mut is_complete = true;
    for topic in all {
        for broker in topic.purge(admin).await? {
            complain!(
                "Broker {broker} has not confirmed that the deleted {} is gone. It removes its logs when it runs.",
                topic.head.name
            );
            is_complete = false;
        }
    }
    Ok(is_complete)
}
