//! `kalda partition`: where the replicas of partitions are, and which of them leads.

mod list;
mod moves;

use kalda_client::Admin;
use kalda_client::admin::{Operation, ResourceKind, TopicDescription};
use kalda_operations::Named;
use kalda_operations::partitions::Elect;
use kalda_operations::positions::Scope;

use super::args::{dry_run, flag, json, operand, yes};
use super::request::unknown;
use super::{Command, Request};
use crate::failure::{Failure, Outcome};
use crate::topic_arg::TopicArg;

pub(super) const SOME: &str = "TOPIC may name some of its partitions, as in orders:0,1.";

pub(super) fn command() -> Command {
    Command::noun("partition", "Shows partitions, moves their replicas, and elects leaders.").verbs([
        list::list_command(),
        list::sizes_command(),
        moves::move_command(),
        moves::cancel_command(),
        Command::of_cluster("elect", "Lets the first replica of partitions lead again.", elect)
            .notes(SOME)
            .needs("Alter on the cluster")
            .example("partition elect orders:0")
            .args([
                operand("TOPIC").required(false),
                flag("all", "All topics."),
                flag("unclean", "Instead, let any replica lead the partitions without a leader. The records that it lacks are lost."),
                dry_run(),
                yes(),
                json(),
            ])
            .one_of(&["TOPIC", "all"]),
    ])
}

/// The topic of `orders` or `orders:0,1`, with only the named partitions.
pub(super) async fn chosen(admin: &Admin, word: &str) -> Outcome<TopicDescription> {
    let TopicArg { name, partitions } = TopicArg::parse(word).map_err(Failure::usage)?;
    let all = admin.list_named_or_all_topics(std::slice::from_ref(&name)).await?;
    if all.iter().all(|it| it.name != name) {
        return Err(unknown("topic", &name, all.iter().map(|it| &*it.name)));
    }
    let mut topic = admin.describe_topic(&name.as_str().into(), i32::MAX).await?;
    let Some(named) = partitions else { return Ok(topic) };
    topic.partitions.retain(|it| named.contains(&it.index));
    match named.iter().find(|index| topic.partitions.iter().all(|it| it.index != **index)) {
        Some(index) => Err(Failure::Message(format!("There is no partition {name}-{index}."))),
        None => Ok(topic),
    }
}

/// The topic that the request names, or all topics in the order of their names.
async fn chosen_or_all(request: &Request, admin: &Admin) -> Outcome<Vec<TopicDescription>> {
    if !request.words.is_empty() {
        return Ok(vec![chosen(admin, request.name()).await?]);
    }
    let mut all = admin.describe_all_topics().await?;
    all.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(all)
}

async fn check_right(request: &Request, admin: &Admin) -> Outcome {
    request.check_right(admin, Operation::Alter, (ResourceKind::Cluster, "")).await
}

fn elect(request: &Request) -> Outcome {
    let topics = request.connected(async |client| chosen_or_all(request, &client.admin()).await)?;
    let of_topic = |topic: &TopicDescription| {
        (
            Named::with(&topic.name, topic.id),
            topic.partitions.iter().map(|partition| partition.index).collect(),
        )
    };
    request.operate(Elect {
        partitions: topics.iter().map(of_topic).collect(),
        is_unclean: request.parsed.has("unclean"),
    })
}

/// Reads `orders` or `orders:0,1`.
pub(super) fn scope(request: &Request, word: &str) -> Outcome<Scope> {
    let TopicArg { name, partitions } = TopicArg::parse(word).map_err(Failure::usage)?;
    Ok(Scope { topic: request.topic(&name)?, partitions })
}
