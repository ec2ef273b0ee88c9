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
pub(super) mod expiry;
mod file;
mod journaled;
mod line;
mod list;
mod placement;
mod prefixes;
mod redrive;
mod replica;
mod resend;
mod resent;
mod settings;
mod shrink;
mod target;
mod trim;
mod usage;

use kalda_client::admin::TopicListing;
use kalda_client::{Admin, OffsetSpec, TopicPartition};
use kalda_inspect::events::Query;
use kalda_model::CollectTree as _;
use kalda_operations::Named;
use kalda_operations::records::Empty;
use kalda_operations::settings::{Alter, Owner};
use kalda_operations::topics::{Create, Delete, Wanted};

use super::args::{dry_run, flag, json, number, operand, operands, topic_id, yes};
use super::request::unknown;
use super::settings::{changes, config, unset};
use super::{Command, Request, events};
use crate::failure::{Failure, Outcome};
use crate::options::Format;
use crate::output::print_line;
use crate::table::{cells, print_table};
pub(crate) use redrive::send_back;
pub(crate) use settings::VIEW_SOURCE;
pub(super) use usage::moment;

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
            .notes("Its last refusals of clients, and changes of leaders and ISRs, follow on the standard error.")
            .example("topic describe orders --offsets")
            .args([operand("TOPIC"), flag("offsets", "Show where each partition begins and ends instead."), events::only().conflicts_with("offsets"), json()]),
        Command::of_cluster("alter", "Changes settings, or adds partitions. New partitions change where keys go.", alter)
            .needs("AlterConfigs on the topic, and Alter to add partitions")
            .example("topic alter orders -c retention.ms=30d")
            .args([
                operand("TOPIC"),
                partitions(),
                config(),
                unset(),
 topic_id(),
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
            .args([operands("TOPIC"), topic_id(), dry_run(), yes(), json()]),
        deleted::undelete_command(),
        deleted::purge_command(),
        copy::copy_command(),
        copy::export_command(),
        copy::import_command(),
        erase::command(),
        redrive::command(),
resend::command(),
        shrink::command(),
        trim::command(),
        usage::command(),
    ])
}

/// The topics of the request. All must exist before anything changes.
async fn existing(request: &Request, admin: &Admin) -> Outcome<Vec<TopicListing>> {
    let all = admin.list_named_or_all_topics(&request.words).await?;
    let find = |name: &String| {
        let found = all.iter().find(|it| it.name == *name).cloned();
        found.ok_or_else(|| unknown("topic", name, all.iter().map(|it| &*it.name)))
    };
    request.words.iter().map(find).collect()
}

fn create(request: &Request) -> Outcome {
    let (parsed, settings) =
        (&request.parsed, crate::commands::restore::settings(&request.parsed)?);
    let model = Wanted {
        name: String::new(),
        partitions: parsed.number("partitions")?,
        replicas: parsed.number("replicas")?,
        settings,
    };
    let topics =
        request.words.iter().map(|name| Wanted { name: name.clone(), ..model.clone() }).collect();
    request.operate(Create { topics, if_not_exists: parsed.has("if-not-exists") })
}

fn describe(request: &Request) -> Outcome {
    request.connected(async |client| existing(request, &client.admin()).await)?;
    if request.parsed.has("offsets") {
        return offsets(request);
    }
    let query = Query::Topic(request.name().to_owned());
    if request.parsed.has("events") {
        return events::print_only(request, &query);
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
    if let Some(job) = table {
        print_line(&format!("\nIceberg table {}: {}", job.id, job.detail))?;
    }
    events::add(request, &query);
    Ok(())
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
    let changes = changes(request, Owner::Topic(request.topic(request.name())?))?;
    request.operate(Alter { partitions: request.parsed.number("partitions")?, ..changes })
}

fn empty(request: &Request) -> Outcome {
    request.operate(Empty { topic: Named::now(request.name()), ..Empty::default() })
}

fn delete(request: &Request) -> Outcome {
    if request.parsed.has("id") && request.words.len() > 1 {
        return Err(Failure::usage("--id needs a single topic."));
    }
    request.operate(Delete {
        topics: request.words.iter().map(|name| request.topic(name)).collect::<Outcome<_>>()?,
    })
}
