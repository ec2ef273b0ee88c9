//! What clients work on: transactions that never end, groups that are behind, and jobs that fail.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::{Admin, Error, ListedOffset, OffsetSpec};
use kalda_extensions::jobs::{HOLD, JobStatus, State};
use kalda_inspect::health::{ClusterState, some_of};
use kalda_model::TopicPartition;
use kalda_protocol::ErrorCode;

use super::{Finding, Target, unchecked, why};
use crate::kafka::acls::text::quoted;
use crate::kafka::transactions::hanging;

/// The age of the oldest unread record from which a group is behind.
const BEHIND_MS: i64 = 5 * 60 * 1000;
const BEHIND_MINUTES: i64 = BEHIND_MS / 60_000;

/// Whether a partition has an open transaction that no coordinator knows.
pub(super) async fn transactions(
    admin: &Admin,
    state: &ClusterState,
    target: &Target,
) -> Vec<Finding> {
    let partitions = state.topics.iter().flat_map(|topic| {
        let led = topic.partitions.iter().filter(|partition| partition.leader.is_some());
        led.map(|partition| TopicPartition::new(topic.name.as_str(), partition.index))
    });
    match hanging::search(admin, &partitions.collect::<Vec<_>>()).await {
        Ok(found) => found
            .iter()
            .map(|open| {
                let (partition, start) = (&open.partition, open.state.current_txn_start_offset);
                let arguments = format!(
                    "transactions abort --topic {} --partition {} --start-offset {start}",
                    partition.topic, partition.partition
                );
                Finding::new(
                    format!("A transaction in {partition} never ends, so that readers of committed records stop at offset {start}."),
                    target.command(&arguments),
                )
            })
            .collect(),
        Err(failure) => {
            unchecked("The transactions", &why(failure), target.command("transactions list"))
        }
    }
}

/// Whether backups, erasures, the mirror and the object store work. `None` if some brokers cannot tell, and the others
/// have no failure. Also returns a note for each hold.
pub(super) async fn jobs(admin: &Admin, target: &Target) -> (Option<Vec<Finding>>, Vec<String>) {
    let command = target.command("jobs");
    let finding = |job: &JobStatus| {
        let topic = job.topic.as_ref().map_or(String::new(), |topic| format!(" in {topic}"));
        Finding::new(format!("The {}{topic} fails: {}", job.kind, job.detail), &command)
    };
    match kalda_moves::jobs::list(admin).await {
        Ok(listed) => {
            let failed: Vec<_> =
                listed.jobs.iter().filter(|job| job.state == State::Failed).map(finding).collect();
            let holds = listed.jobs.iter().filter(|job| job.kind == HOLD);
            let notes = holds.map(|hold| hold_note(hold, target)).collect();
            ((listed.unable.is_empty() || !failed.is_empty()).then_some(failed), notes)
        }
        Err(error) => (Some(unchecked("The jobs", &error, command)), Vec::new()),
    }
}

fn hold_note(hold: &JobStatus, target: &Target) -> String {
    let (topic, copier) = (hold.topic.as_deref().unwrap_or_default(), &hold.id);
    let release = target.command(&format!("jobs --release {copier}"));
    format!("The compaction of {topic} waits for {copier}. If that copier has ended: {release}")
}

/// `None` unless a broker is short of memory for producer ids.
pub(super) fn producers(state: &ClusterState, target: &Target) -> Option<Vec<Finding>> {
    let text = state.alerts.iter().find(|it| it["rule"] == "ProducerIds")?["text"].as_str()?;
    let fix = format!(
        "Let applications reuse their producers, or raise the limit. If no producer retries for an hour: {}",
        target.command("broker alter --all -c producer.id.expiration.ms=3600000")
    );
    Some(vec![Finding::new(format!("Too many producers: {text}."), fix)])
}

/// Whether consumer groups keep up.
pub(super) async fn groups(admin: &Admin, target: &Target, now_ms: i64) -> Vec<Finding> {
    let listed = match admin.list_groups().await {
        Ok(listed) => listed,
        Err(error) => {
            return unchecked("The groups", &error, target.command("group list"));
        }
    };
    let mut findings = Vec::new();
    for group in listed.iter().filter(|group| group.is_of_consumers()) {
        let id = &group.group_id;
        let behind = match behind(admin, id, now_ms).await {
            Ok(behind) => behind,
            Err(error) => {
                let describe = target.command(&format!("group describe {}", quoted(id)));
                findings.extend(unchecked(&format!("Group {id}"), &error, describe));
                continue;
            }
        };
        if behind.is_empty() {
            continue;
        }
        let names: Vec<String> = behind.iter().map(ToString::to_string).collect();
        let names = some_of(&names);
        findings.push(match group.state.as_str() {
            "Empty" => Finding::new(
                format!("Group {id} has no members, and unread records in {names}."),
                format!(
                    "Start its consumers, or if it is abandoned: {}",
                    target.command(&format!("group delete {}", quoted(id)))
                ),
            ),
            _ => Finding::new(
                format!("Group {id} is more than {BEHIND_MINUTES} minutes behind in {names}."),
                target.command(&format!("group describe {}", quoted(id))),
            ),
        });
    }
    findings
}

type Listed = kalda_client::Result<ListedOffset>;

/// The partitions whose first unread record is older than [`BEHIND_MS`].
async fn behind(
    admin: &Admin,
    group: &str,
    now_ms: i64,
) -> kalda_client::Result<BTreeSet<TopicPartition>> {
    let committed = admin.list_group_offsets(group).await?;
    let partitions = committed.keys().cloned();
    let recent: BTreeMap<TopicPartition, OffsetSpec> =
        partitions.clone().map(|it| (it, OffsetSpec::Timestamp(now_ms - BEHIND_MS))).collect();
    let latest = partitions.map(|it| (it, OffsetSpec::Latest)).collect();
    let (recent, latest) = (admin.list_offsets(&recent).await?, admin.list_offsets(&latest).await?);
    let mut behind = BTreeSet::new();
    for (partition, at) in committed {
        let found = |listed: &BTreeMap<TopicPartition, Listed>| match listed.get(&partition) {
            // The offsets of a deleted topic remain for a while.
            None | Some(Err(Error::Api { code: ErrorCode::UnknownTopicOrPartition, .. })) => {
                Ok(None)
            }
            Some(Ok(listed)) => Ok(listed.offset),
            Some(Err(error)) => Err(error.clone()),
        };
        // Without a recent record, all of them are old.
        let first = found(&recent)?.or(found(&latest)?);
        if first.is_some_and(|first| at.offset < first.0) {
            behind.insert(partition);
        }
    }
    Ok(behind)
}
