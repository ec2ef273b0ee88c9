//! Checks both clusters, and tells the brokers of the target to follow the source.

use std::collections::BTreeMap;

use kalda_client::admin::{AlterOp, NewTopic};
use kalda_client::{Admin, BrokerId, ErrorCode};
use kalda_inspect::calls;
use kalda_inspect::schemas::copy::{OtherRegistry, Plan};
use kalda_protocol::messages::init_producer_id::InitProducerIdRequest;

use super::access::Access;
use super::plan::cluster_id;
use super::requests::{self, Topics, Wait};
use super::topics::{self, Planner, TargetTopics};
use super::{Clusters, MirrorPlan, Problem, ProducerIds, progress, schemas, source};
use crate::batches::Position;
use crate::error::refuse;
use crate::leaders::any_broker;
use crate::locations::{Granting, ensure_allowed};
use crate::query::{self};
use crate::{Error, Notes, Result, producer_ids};

/// How many more producer ids the source may give out during the mirror.
const SPARE_IDS: i64 = 1 << 34;

/// What [`start`] does.
#[derive(Clone, Debug, Default)]
pub struct StartOptions {
    /// The plan, without the id of the cluster and the producer ids.
    pub plan: MirrorPlan,
    /// Whether it only checks, and changes nothing in the target.
    pub is_dry_run: bool,
}

/// Starts the mirror, or changes the one from the same source. Returns the selected topics.
///
/// # Errors
/// A cluster cannot be reached, or topics cannot be mirrored. The error names each such topic with the cause.
pub async fn start(
    clusters: Clusters<'_>,
    options: StartOptions,
    notes: Notes<'_>,
) -> Result<Vec<String>> {
    start_with(clusters, None, options, notes).await
}

/// As [`start`], for a plan with a `registry`.
///
/// # Errors
/// Those of [`start`], or the schemas of the registry cannot be copied.
pub async fn start_with(
    clusters: Clusters<'_>,
    registry: Option<&OtherRegistry>,
    options: StartOptions,
    notes: Notes<'_>,
) -> Result<Vec<String>> {
    let Clusters { source, target } = clusters;
    let (mut plan, running) = (options.plan, MirrorPlan::read(target).await?);
    check_brokers(target).await?;
    MirrorPlan::check_right(target).await?;
    let mut schemas = Plan::default();
    if let Some(registry) = registry {
        schemas = schemas::prepare(registry, target, &mut plan).await?;
    }
    let filter = plan.filter()?;
    plan.cluster_id = source_id(clusters, running.as_ref()).await?;
    let (selected, mut here) =
        (topics::selected(clusters, &plan, &filter).await?, TargetTopics::read(target).await?);
    if selected.is_empty() && plan.topics.is_some() {
        return refuse("no topic that this user may describe in the source matches --topic");
    }
    // A new start copies the switched topics again that the operator has deleted.
    let deleted = here.progress.switched_topics.iter().filter(|it| !here.topics.contains_key(*it));
    let deleted = Vec::from_iter(deleted.cloned());
    here.progress.switched_topics.retain(|it| !deleted.contains(it));
    let stamp = source::check_history(source, here.progress.stamp.as_ref()).await?;
    let mut changes = Planner::default().changes(clusters, &plan, &selected, &here).await?;
    changes.problems.extend(unreadable(source, &selected).await?);
    changes.problems.extend(refused(target, &changes.new).await);
    // Their producers have the ids of another reservation.
    for topic in here.unswitched().filter(|_| running.is_none()) {
        changes.problems.push(Problem::of(&topic.name, "an earlier mirror has left it; delete it"));
    }
    changes.notes.extend(source::hidden_topics(source, &plan, notes).await?);
    changes.notes.iter().chain(&schemas.notes).for_each(|note| notes(format!("{note}.")));
    let access = Access::read(clusters, &plan, notes).await;
    changes.problems.extend(access.as_ref().err().map(Problem::general));
    if !changes.problems.is_empty() {
        let lines: Vec<_> = changes.problems.into_iter().map(|it| it.text).collect();
        return refuse(format!("nothing was changed, because of this:\n  {}", lines.join("\n  ")));
    }
    kalda_operations::totals::check(target, &Vec::from_iter(&changes.new)).await?;
    let granting = if options.is_dry_run { Granting::DryRun } else { Granting::Write };
    ensure_allowed(target, &plan.locations(), granting, notes).await?;
    if !options.is_dry_run {
        // A record must not arrive before its schema.
        schemas.perform(target).await?;
        plan.producer_ids = match running {
            Some(running) => running.producer_ids,
            None => {
                MirrorPlan::remove(target).await?;
                reserve(clusters, notes).await?
            }
        };
        if let Some(stamp) = &stamp {
            progress::write_stamp(target, stamp).await?;
        }
        progress::alter_switched_topics(target, AlterOp::Subtract, &deleted).await?;
        plan.write(target).await?;
        access?.copy(clusters, notes).await?;
    }
    Ok(selected.into_keys().collect())
}

async fn source_id(clusters: Clusters<'_>, running: Option<&MirrorPlan>) -> Result<String> {
    let id = cluster_id(clusters.source).await.map_err(|error| match error {
        Error::Cluster(error) => Error::about("the source")(error),
        other => other,
    })?;
    if id == cluster_id(clusters.target).await? {
        return refuse(format!("source and target have the same cluster id, {id}"));
    }
    if let Some(other) = running.filter(|it| it.cluster_id != id) {
        return refuse(format!(
            "this cluster mirrors {} already; end that with `kalda mirror switch --all`",
            other.servers
        ));
    }
    Ok(id)
}

async fn refused(target: &Admin, topics: &[NewTopic]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for new in topics {
        let refused = target.create_topic(new, true).await.err();
        problems.extend(refused.map(|error| Problem::of(&new.name, error)));
    }
    problems
}

/// Any other broker would let producers write to a mirrored topic.
async fn check_brokers(target: &Admin) -> Result<()> {
    for node in target.nodes().await? {
        if calls::ask(target, node.id, &query::mirror()).await?.is_none() {
            return refuse(format!(
                "broker {} cannot run a mirror: it runs Apache Kafka or an earlier release",
                node.id
            ));
        }
    }
    Ok(())
}

/// Fetches beyond the end of each topic. That needs the right to read, and returns no records.
async fn unreadable(source: &Admin, topics: &Topics) -> Result<Vec<Problem>> {
    let mut by_leader: BTreeMap<BrokerId, Vec<Position>> = BTreeMap::new();
    for topic in topics.values() {
        let led = |name: kalda_client::TopicPartition| {
            Some((requests::leader(topic, name.partition)?, name))
        };
        if let Some((leader, name)) = requests::partitions(topic).find_map(led) {
            let position = requests::position(name, topic.id, i64::MAX / 2);
            by_leader.entry(leader).or_default().push(position);
        }
    }
    let mut problems = Vec::new();
    for (leader, positions) in by_leader {
        for (name, data) in requests::fetch(source, leader, &positions, Wait::ForNewRecords).await?
        {
            if data.error_code == ErrorCode::TopicAuthorizationFailed.code() {
                problems.push(Problem::of(&name.topic, "this user may not read it in the source"));
            }
        }
    }
    Ok(problems)
}

/// The ids stay the same if the target has given out none. Otherwise they move above all those of the source, whose
/// running producers keep theirs.
async fn reserve(clusters: Clusters<'_>, notes: Notes<'_>) -> Result<ProducerIds> {
    let count = ids_in_use(clusters.source).await.saturating_add(SPARE_IDS);
    if let Some(first) = producer_ids::reserve(clusters.target, Some(0), count).await? {
        return Ok(ProducerIds { first, count });
    }
    producer_ids::retire(clusters.target, count).await?;
    notes("A producer that already runs in this cluster may have the id of one in the source. Restart it before it writes to a mirrored topic.".to_owned());
    match producer_ids::reserve(clusters.target, None, count).await? {
        Some(first) => Ok(ProducerIds { first, count }),
        None => refuse("this cluster has no producer ids left"),
    }
}

/// About the highest producer id of the source, or 0 if it does not tell. It is far from 0 only in
/// a cluster that was the target of a mirror.
async fn ids_in_use(source: &Admin) -> i64 {
    if let Ok(Some(facts)) = calls::ask_any(source, &query::facts()).await
        && facts.next_producer_id > 0
    {
        return facts.next_producer_id;
    }
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let Ok(connection) = any_broker(source).await else { return 0 };
    connection.call(&request).await.map_or(0, |response| response.producer_id.max(0))
}
