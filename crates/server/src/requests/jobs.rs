//! The long work that this broker knows of. `kalda jobs`, the metrics and the alerts all use this list.

use std::collections::BTreeMap;

use kalda_extensions::jobs::{self, JobStatus, State};
use kalda_extensions::settings::ERASE_ORDERS;
use kalda_extensions::state::erasure::Order;
use kalda_extensions::state::shrink::began_ms;
use kalda_extensions::state::store::RESTORING;
use kalda_metadata::{Image, shrink};
use kalda_model::BrokerId;
use kalda_protocol::messages::describe_cluster::DescribeClusterRequest;
use kalda_security::{CLUSTER_NAME, Operation, ResourceKind};
use parking_lot::Mutex;

use super::backup::BackupSettings;
use super::broker::Broker;
use super::dispatch::RequestContext;
use crate::node::Node;

/// A backup may take this long beyond two intervals.
const BACKUP_GRACE_MS: i64 = 3_600_000;

/// The state and the detail of the erasures that this broker follows, by topic and id.
pub(crate) type Followed = Mutex<BTreeMap<(String, u64), (State, String)>>;

pub(crate) fn list(broker: &Broker) -> Vec<JobStatus> {
    let image = broker.node.image();
    let of_cluster = backup(broker).into_iter().chain(mirror(broker));
    let of_store = broker.replicas.tier.iter().flat_map(|tier| tier.failed_jobs(&image));
    of_cluster
        .chain(erasures(broker, &image))
        .chain(shrinks(&image))
        .chain(restores(&image))
        .chain(super::tables::jobs(broker, &image))
        .chain(super::holds::jobs(&broker.node, &image))
        .chain(of_store)
        .chain(broker.replicas.unserved_job(&image))
        .collect()
}

/// The jobs as a client may see them.
pub(super) fn shown(cx: &RequestContext) -> Vec<JobStatus> {
    let (mut all, control) = (list(&cx.broker), &cx.broker.cluster.access_control);
    all.retain(|job| job.topic.as_ref().is_none_or(|it| control.shows_topic(&cx.caller, it)));
    // The problems of a mirror name topics and addresses of its source.
    for job in all.iter_mut().filter(|job| job.kind == jobs::MIRROR && job.state == State::Failed) {
        if !cx.access().shows(Operation::Alter, ResourceKind::Cluster, CLUSTER_NAME) {
            job.detail = "the cause needs Alter on the cluster".to_owned();
        }
    }
    all
}

/// The job of a topic's table, for those to whom the catalog shows that table.
pub(super) fn of_table(cx: &RequestContext, topic: &str) -> Vec<JobStatus> {
    if !cx.access().shows(Operation::Read, ResourceKind::Topic, topic) {
        return Vec::new();
    }
    let mut all = super::tables::jobs(&cx.broker, &cx.broker.node.image());
    all.retain(|job| job.topic.as_deref() == Some(topic));
    all
}

/// Only the broker that makes the backups has a state.
fn backup(broker: &Broker) -> Option<JobStatus> {
    let (plan, schedule) = (BackupSettings::of(&broker.node)?, broker.backups.state());
    let job = |state, detail| Some(JobStatus::new(jobs::BACKUP, state, detail));
    if let Some(error) = schedule.error {
        return job(State::Failed, error);
    }
    let Some(newest) = schedule.newest else {
        return job(
            State::Running,
            if schedule.is_running { "makes the first backup" } else { "" }.to_owned(),
        );
    };
    let age_ms = broker.node.clock.wall_ms().0 - newest.time_ms;
    let is_late = age_ms - BACKUP_GRACE_MS > plan.interval_ms.saturating_mul(2);
    let detail = format!("backup {} is the newest, and {} min old", newest.number, age_ms / 60_000);
    job(if is_late { State::Failed } else { State::Running }, detail)
}

fn mirror(broker: &Broker) -> Option<JobStatus> {
    let report = broker.mirror.lock();
    report.plan.as_ref()?;
    let of_survey = report.survey.iter().flat_map(|survey| &survey.problems);
    if let Some(problem) = report.problems.iter().chain(of_survey).next() {
        return Some(JobStatus::new(jobs::MIRROR, State::Failed, &problem.text));
    }
    let detail = report.survey.as_ref().map(|survey| {
        let lag: i64 = survey.topics.iter().filter_map(|topic| topic.lag).sum();
        format!("{lag} offsets behind its source")
    });
    Some(JobStatus::new(jobs::MIRROR, State::Running, detail.unwrap_or_default()))
}

fn erasures(broker: &Broker, image: &Image) -> Vec<JobStatus> {
    let followed = broker.erasures.lock();
    let job = |(topic, order): (String, Order)| {
        let (state, detail) = followed.get(&(topic.clone(), order.id)).cloned().unwrap_or_default();
        JobStatus {
            topic: Some(topic),
            id: format!("{:016x}", order.id),
            since_ms: Some(order.time_ms),
            ..JobStatus::new(jobs::ERASURE, state, detail)
        }
    };
    open_orders(image).map(job).collect()
}

/// The erasures of all topics.
pub(crate) fn open_orders(image: &Image) -> impl Iterator<Item = (String, Order)> {
    image.topics_with(ERASE_ORDERS).flat_map(|(topic, orders)| {
        Order::list(orders).into_iter().map(|order| (topic.name.to_string(), order))
    })
}

/// A shrink whose tool has failed ends with its lease.
fn shrinks(image: &Image) -> impl Iterator<Item = JobStatus> {
    shrink::leases(image).filter_map(|(staging, lease)| {
        let detail = if lease.is_pause() {
            "producers wait for the last records"
        } else {
            "copies the records"
        };
        Some(JobStatus {
            topic: Some(image.topics.by_id(lease.original)?.name.to_string()),
            since_ms: began_ms(&staging.name),
            ..JobStatus::new(jobs::SHRINK, State::Running, detail)
        })
    })
}

fn restores(image: &Image) -> impl Iterator<Item = JobStatus> {
    let detail = "producers wait; if its command has ended, run the same command again to continue";
    image.topics_with(RESTORING).map(move |(topic, _)| JobStatus {
        topic: Some(topic.name.to_string()),
        ..JobStatus::new(jobs::RESTORE, State::Running, detail)
    })
}

/// The brokers that are asked to do long work before this one.
pub(crate) fn brokers_before(node: &Node) -> Vec<BrokerId> {
    let image = node.image();
    image.brokers.values().filter(|it| it.id < node.id && !it.fenced).map(|it| it.id).collect()
}

/// Whether no broker with a lower id runs and knows this call. Apache Kafka and earlier releases cannot do all work.
pub(crate) async fn is_first_with(broker: &Broker, call: &str) -> bool {
    let cluster = &broker.cluster;
    let request = DescribeClusterRequest { kalda_query: call.to_owned(), ..Default::default() };
    for lower in brokers_before(&broker.node) {
        let response = crate::coordinators::runtime::remote::ask(cluster, lower, &request).await;
        if response.is_ok_and(|response| !response.kalda_result.is_empty()) {
            return false;
        }
    }
    true
}
