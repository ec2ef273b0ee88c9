//! What clients work on: transactions that never end, and jobs that fail.

use kalda_client::Admin;
use kalda_extensions::calls::node::COORDINATOR_MEMORY;
use kalda_extensions::jobs::{HOLD, JobStatus, State};
use kalda_extensions::state::hold::QUEUE_PREFIX;
use kalda_inspect::health::ClusterState;
use kalda_inspect::transactions::{Open, search};

use super::{Finding, Target, unchecked};

/// Whether a partition has an open transaction that no coordinator knows.
pub(super) async fn transactions(
    admin: &Admin,
    state: &ClusterState,
    target: &Target,
    now_ms: i64,
) -> Vec<Finding> {
    let found = search(admin, &state.topics, now_ms).await;
    let hangs = |open: &Open| {
        let of = found.client(open).map(|client| format!(" of {client}")).unwrap_or_default();
        let (partition, start) = (&open.partition, open.state.current_txn_start_offset);
        let arguments = format!(
            "transactions abort --topic {} --partition {} --start-offset {start}",
            partition.topic, partition.partition
        );
        Finding::new(
            format!(
                "A transaction{of} in {partition} never ends, so that readers of committed records stop at offset {start}."
            ),
            target.command(&arguments),
        )
    };
    let gaps = found.gaps().into_iter();
    let gaps =
        gaps.flat_map(|gap| unchecked("The transactions", &gap, target.command("cluster health")));
    found.hanging.iter().map(hangs).chain(gaps).collect()
}

/// `None` unless a restore keeps producers out, or a broker refuses the location of a backup or a mirror.
pub(super) fn blocked(state: &ClusterState, target: &Target) -> Option<Vec<Finding>> {
    let finding =
        |why: &String| Finding::new(format!("Work is blocked: {why}"), target.command("jobs"));
    (!state.blocked.is_empty()).then(|| state.blocked.iter().map(finding).collect())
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
            // A queue's hold ends with the queue.
            let holds = listed
                .jobs
                .iter()
                .filter(|job| job.kind == HOLD && !job.id.starts_with(QUEUE_PREFIX));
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

/// `None` unless a share group has failed records.
pub(super) fn failed_records(state: &ClusterState, target: &Target) -> Option<Vec<Finding>> {
    let alerts = state.alerts.iter().filter(|alert| alert["rule"] == "FailedRecords");
    let findings = alerts.filter_map(|alert| {
        Some(Finding::new(
            format!("The {}.", alert["text"].as_str()?),
            target.command(alert["command"].as_str()?),
        ))
    });
    Some(Vec::from_iter(findings)).filter(|findings| !findings.is_empty())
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

/// `None` unless a broker is short of memory for groups and transactional ids.
pub(super) fn coordinators(state: &ClusterState, target: &Target) -> Option<Vec<Finding>> {
    let fix = format!(
        "Let applications reuse their group ids and transactional ids. Give the brokers more memory, lower offsets.retention.minutes or transactional.id.expiration.ms, or delete abandoned groups: {}",
        target.command("group delete --prefix BEGINNING-OF-THEIR-IDS")
    );
    let alerts = state.alerts.iter().filter(|it| it["rule"] == COORDINATOR_MEMORY);
    let texts = alerts.filter_map(|alert| alert["text"].as_str());
    let findings =
        Vec::from_iter(texts.map(|text| {
            Finding::new(format!("Too many groups or transactional ids: {text}."), &*fix)
        }));
    (!findings.is_empty()).then_some(findings)
}
