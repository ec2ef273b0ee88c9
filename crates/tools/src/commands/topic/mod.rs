//! `kalda topic`. A name is always a name, and never a pattern as in Kafka's tool.

mod copy;
mod dead_letters;
mod deleted;
mod erase;
mod erase_keys;
mod erase_mirrors;
mod erase_preview;
mod erase_read;
mod erase_report;
mod erasure;
mod expiry;
mod file;
mod journaled;
mod line;
mod list;
mod placement;
mod replica;
mod resend;
mod resent;
mod settings;
mod shrink;
mod target;
mod trim;
mod usage;

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::{
    ConfigResource, NewTopic, Operation, ResourceKind, TopicListing, TopicRef,
};
use kalda_client::{Admin, Error, ErrorCode, OffsetSpec, TopicPartition};
use kalda_model::{CollectTree as _, Tree as _};
use kalda_operations::empty::Emptying;
use kalda_operations::kinds::{self, is_internal};
use serde_json::json;

use super::args::{dry_run, flag, json, number, operand, operands, yes};
use super::request::unknown;
use super::settings::{alter as alter_settings, changes, config, unset};
use super::{Command, Request};
use crate::connect::{block_on, gather};
use crate::failure::{Failure, Outcome};
use crate::kafka::share_groups::redrive;
use crate::options::Format;
use crate::output::complain;
use crate::table::{cells, print_table};
pub(crate) use settings::VIEW_SOURCE;

pub(super) fn command() -> Command {
    let partitions = || number("partitions", "COUNT", "The number of partitions.").short('p');
    Command::noun("topic", "Manages topics and their records.").verbs([
        Command::of_cluster("create", "Creates topics. What you leave out has the default of the cluster.", create)
            .notes("A view shows the records of another topic: -c view.source=orders -c view.filter=key=eu")
            .needs("Create on the topic")
            .example("topic create orders -p 3 -c retention.ms=7d")
            .args([
                operands("TOPIC"),
                partitions(),
                number("replicas", "COUNT", "The number of replicas of each partition.").short('r'),
                config(),
                flag("if-not-exists", "Leave a topic that exists as it is."),
                dry_run(),
                json(),
            ]),
        list::command(),
        Command::of_cluster("describe", "Shows the partitions of a topic, and the settings that are not the default.", describe)
            .example("topic describe orders --offsets")
            .args([operand("TOPIC"), flag("offsets", "Show where each partition begins and ends instead."), json()]),
        Command::of_cluster("alter", "Changes settings, or adds partitions. New partitions change where keys go.", alter)
            .needs("AlterConfigs on the topic, and Alter to add partitions")
            .example("topic alter orders -c retention.ms=30d")
            .args([
                operand("TOPIC"),
                partitions(),
                config(),
                unset(),
                dry_run(),
                yes(),
                json(),
            ]),
        Command::of_cluster("empty", "Deletes all records of a topic. The topic and its offsets stay.", empty)
            .needs("Delete and DescribeConfigs on the topic")
            .example("topic empty orders")
            .args([operand("TOPIC"), dry_run(), yes(), json()]),
        Command::of_cluster("delete", "Deletes topics with all their records.", delete)
            .notes("For a day, `kalda topic undelete` brings a topic back, and `kalda topic purge` frees its space.")
            .needs("Delete on the topic")
            .example("topic delete orders")
            .args([operands("TOPIC"), dry_run(), yes(), json()]),
        deleted::undelete_command(),
        deleted::purge_command(),
        copy::copy_command(),
        copy::export_command(),
        copy::import_command(),
        erase::command(),
        Command::of_cluster("redrive", "Sends the records of a dead letter topic back to their topics.", redrive)
            .notes("Each dead letter is sent once. Every group of its topic receives the record again.")
            .needs("Read on the dead letter topic, Write on the other topics, and Read and AlterConfigs on the group redrive-TOPIC")
            .example("topic redrive dlq.orders")
            .args([operand("TOPIC")]),
        resend::command(),
        shrink::command(),
        trim::command(),
        usage::command(),
    ])
}

/// The topics of the request. All must exist before anything changes.
async fn existing(request: &Request, admin: &Admin) -> Outcome<Vec<TopicListing>> {
    refuse_repeated(request)?;
    let all = admin.list_named_or_all_topics(&request.words).await?;
    let find = |name: &String| {
        let found = all.iter().find(|it| it.name == *name).cloned();
        found.ok_or_else(|| unknown("topic", name, all.iter().map(|it| &*it.name)))
    };
    request.words.iter().map(find).collect()
}

fn refuse_internal(request: &Request, tool: &str) -> Outcome {
    // `topic trim` takes partitions after a colon.
    match request.words.iter().filter_map(|it| it.split(':').next()).find(|it| is_internal(it)) {
        Some(name) => Err(Failure::Message(format!(
            "{name} holds state of the cluster. If you mean it, use `kalda {tool}`."
        ))),
        None => Ok(()),
    }
}

fn refuse_repeated(request: &Request) -> Outcome {
    match BTreeSet::of(&request.words).len() < request.words.len() {
        true => Err(Failure::usage("A name is there twice.")),
        false => Ok(()),
    }
}

fn create(request: &Request) -> Outcome {
    refuse_repeated(request)?;
    let (parsed, configs) = (&request.parsed, crate::commands::restore::settings(&request.parsed)?);
    let (partitions, replication_factor) =
        (parsed.number("partitions")?, parsed.number("replicas")?);
    let model = NewTopic { partitions, replication_factor, configs, ..NewTopic::default() };
    request.connected(async |client| {
        let (admin, mut wanted) = (client.admin(), Vec::new());
        for name in &request.words {
            let topic = NewTopic { name: name.clone(), ..model.clone() };
            match admin.create_topic(&topic, true).await {
                Err(Error::Api { code: ErrorCode::TopicAlreadyExists, .. })
                    if parsed.has("if-not-exists") =>
                {
                    complain!("The topic {name} exists.");
                }
                checked => wanted.push(checked.map(|()| topic)?),
            }
        }
        kalda_operations::totals::check(&admin, &Vec::from_iter(&wanted)).await?;
        for topic in wanted {
            if !request.is_dry_run() {
                admin.create_topic(&topic, false).await?;
            }
            request.report(
                ["Created", "create"],
                &format!("topic {}", topic.name),
                json!({ "topic": topic.name }),
            )?;
        }
        Ok(())
    })
}

fn describe(request: &Request) -> Outcome {
    request.connected(async |client| existing(request, &client.admin()).await)?;
    if request.parsed.has("offsets") {
        return offsets(request);
    }
    request.connected(async |client| {
        let admin = client.admin();
        let topic = admin.describe_topic(&request.name().into(), i32::MAX).await?;
        crate::kafka::topics::print_described(&request.parsed, &admin, &[topic]).await
    })?;
    if request.parsed.has("json") {
        return Ok(());
    }
    let table = request.connected(async |client| {
        Ok(kalda_moves::jobs::of_table(&client.admin(), request.name()).await)
    })?;
    table.map_or(Ok(()), |job| {
        let line = format!("\nIceberg table {}: {}", job.id, job.detail);
        crate::report::print(Format::of(&request.parsed)?, &line, &serde_json::Value::Null)
    })
}

fn offsets(request: &Request) -> Outcome {
    let rows = request.connected(async |client| {
        let admin = client.admin();
        let count = admin.describe_topic(&request.name().into(), i32::MAX).await?.partitions.len();
        let all = (0..).take(count).map(|it| TopicPartition::new(request.name(), it));
        let mut rows = Vec::from_iter(all.clone().map(|it| cells![it.partition]));
        for spec in [OffsetSpec::Earliest, OffsetSpec::Latest] {
            let listed =
                admin.list_offsets(&all.clone().map(|it| (it, spec)).collect_tree()).await?;
            for (row, listed) in rows.iter_mut().zip(listed.into_values()) {
                row.push(listed?.offset.map(|it| it.0).into());
            }
        }
        Ok(rows)
    })?;
    print_table(Format::of(&request.parsed)?, &["PARTITION", "START", "END"], &rows)
}

fn alter(request: &Request) -> Outcome {
    let (name, count) = (request.name(), request.parsed.number::<i32>("partitions")?);
    let changes = changes(request)?;
    if changes.is_empty() && count.is_none() {
        return Err(Failure::usage("Name a change with -c, --unset or -p."));
    }
    let parts = changes
        .iter()
        .map(|it| format!("{}={}", it.name, it.value.as_deref().unwrap_or("default")));
    let parts = Vec::from_iter(count.map(|it| format!("{it} partitions")).into_iter().chain(parts));
    let what = format!("topic {name} to {}", parts.join(", "));
    request.connected(async |client| {
        let (admin, resource) = (client.admin(), ConfigResource::topic(name));
        existing(request, &admin).await?;
        let present = admin.partition_counts(&request.words).await?.into_values().next();
        if let Some(count) = count.filter(|it| Some(*it) < present) {
            return Err(Failure::Message(format!(
                "For fewer partitions, run: kalda topic shrink {name} --partitions {count}"
            )));
        }
        // Partitions cannot be taken back, so both changes are checked first.
        let count = count.filter(|it| Some(*it) != present);
        if let Some(count) = count {
            admin.check_partitions(name, count, &[]).await?;
        }
        if !changes.is_empty() {
            alter_settings(request, &admin, (&resource, &format!("topic {name}")), &changes)
                .await?;
        }
        match count.filter(|_| !request.is_dry_run()) {
            Some(count) => Ok(admin.create_partitions(name, count, &[]).await?),
            None => Ok(()),
        }
    })?;
    let configs = BTreeMap::of(changes.iter().map(|it| (&it.name, &it.value)));
    let data = json!({ "topic": name, "partitions": count, "configs": configs });
    request.report(["Changed", "change"], &what, data)
}

fn empty(request: &Request) -> Outcome {
    refuse_internal(request, "delete-records")?;
    let name = request.name();
    request.connected(async |client| {
        let admin = client.admin();
        let id = existing(request, &admin).await?[0].id;
        request.check_right(&admin, Operation::Delete, (ResourceKind::Topic, name)).await?;
        if request.will_ask() {
            Emptying::prepare(&admin, name, id).await?;
            request.confirm(&format!("Delete all records of the topic {name}"))?;
        }
        let emptying = Emptying::prepare(&admin, name, id).await?;
        if !request.is_dry_run() {
            emptying.perform(&admin).await?;
        }
        request.report(["Emptied", "empty"], &format!("topic {name}"), json!({ "topic": name }))
    })
}

fn redrive(request: &Request) -> Outcome {
    request.connected(async |client| existing(request, &client.admin()).await)?;
    let settings = gather(&request.parsed, &["command-config"], &[])?;
    block_on(redrive::run(&request.parsed, settings, request.name()))
}

fn delete(request: &Request) -> Outcome {
    refuse_internal(request, "topics --delete")?;
    request.connected(async |client| {
        let admin = client.admin();
        let mut topics = existing(request, &admin).await?;
        for name in &request.words {
            request.check_right(&admin, Operation::Delete, (ResourceKind::Topic, name)).await?;
        }
        if request.is_dry_run() || topics.len() > 1 {
            let views = views_among(request, &admin).await?;
            topics.sort_by_key(|it| !views.contains(&it.name));
        }
        request.confirm(&format!("Delete {} with all records", request.words.join(", ")))?;
        for TopicListing { name, id, .. } in topics {
            if !request.is_dry_run() {
                // The name may belong to another topic by the time that a person has answered.
                admin
                    .delete_topic(if id.is_zero() {
                        TopicRef::Name(name.clone())
                    } else {
                        TopicRef::Id(id)
                    })
                    .await?;
            }
            request.report(
                ["Deleted", "delete"],
                &format!("topic {name}"),
                json!({ "topic": name }),
            )?;
        }
        Ok(())
    })
}

/// The views of the topics of a request. The request must name them too, or the controller would keep their source.
async fn views_among(request: &Request, admin: &Admin) -> Outcome<Vec<String>> {
    let (all, mut views) = (kinds::all(admin).await?, Vec::new());
    for (source, kind) in request.words.iter().filter_map(|name| all.get_key_value(name)) {
        if kind.is_protected() {
            return Err(Failure::Message(format!(
                "{source} is protected. Remove its setting deletion.protection first."
            )));
        }
        if let Some(view) = kind.views.iter().find(|view| !request.words.contains(view)) {
            return Err(Failure::Message(format!(
                "The view {view} shows the records of {source}. Delete the view too, or neither."
            )));
        }
        views.extend_from_slice(&kind.views);
    }
    Ok(views)
}
