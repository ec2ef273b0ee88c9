//! Topics and partitions. Each broker reports the partitions that it leads, so that sums over all
//! brokers are right. What no broker leads is reported by one of them.

use std::cmp::Ordering;

use kalda_inspect::partitions::{Replicas, is_named_last};
use kalda_metadata::{Image, PartitionRegistration};
use kalda_metrics::{Family, Labels, Page};
use kalda_model::BrokerId;
use kalda_partitions::hosted::{COUNTS, Count, ReplicaStatus};

use super::families::{
    CURRENT_OFFSET, HANGING_TRANSACTIONS, IN_SYNC_REPLICAS, IS_PREFERRED, IS_UNDER_REPLICATED,
    ISR_EXPANDS, ISR_SHRINKS, LEADERS, LOG_SIZE, OLDEST_OFFSET, PARTITION_LEADER,
    PARTITION_REPLICAS, REPLICA_LAG, REPLICA_LAG_MAX, REPLICAS, TOPIC_BYTES_IN, TOPIC_BYTES_OUT,
    TOPIC_FAILED_FETCHES, TOPIC_FAILED_PRODUCES, TOPIC_FETCHES, TOPIC_PARTITIONS, TOPIC_PRODUCES,
    TOPIC_RECORDS_IN, TOPIC_REPLICA_BYTES_OUT, UNAVAILABLE, UNDER_MIN_ISR, UNDER_REPLICATED,
};
use crate::requests::broker::Broker;

/// A transaction counts as hanging when its last record is older than the longest timeout and this
/// (`ProducerStateManager.LATE_TRANSACTION_BUFFER_MS`).
const LATE_MS: i64 = 5 * 60 * 1000;
/// How many unavailable partitions of each state are named.
const NAMED_MAX: usize = 100;

/// The topics and partitions that this broker reports.
pub(super) struct Topics<'a> {
    pub(super) partitions: Vec<Shown<'a>>,
    pub(super) topics: Vec<OfTopic>,
    /// Replicas with a transaction that its coordinator must have ended.
    pub(super) hanging: usize,
}

/// A topic with a replica on this broker.
pub(super) struct OfTopic {
    pub(super) labels: Labels,
    /// The number of partitions, if this broker reports it.
    partitions: Option<usize>,
    /// The requests for its partitions on this broker.
    pub(super) traffic: [u64; COUNTS],
}

/// A partition that this broker reports.
pub(super) struct Shown<'a> {
    pub(super) labels: Labels,
    topic: &'a str,
    pub(super) registration: &'a PartitionRegistration,
    /// Whether this broker reports more than its own replica.
    pub(super) is_owner: bool,
    /// The replica on this broker.
    pub(super) replica: Option<ReplicaStatus>,
}

impl Shown<'_> {
    /// Whether the ISR lacks a replica.
    pub(super) fn is_under_replicated(&self) -> bool {
        let PartitionRegistration { replicas, adding_replicas, isr, .. } = self.registration;
        Replicas { all: replicas.len(), adding: adding_replicas.len(), in_sync: isr.len() }
            .is_under_replicated()
    }

    /// The size of the ISR, compared with `min.insync.replicas`, if this broker leads.
    pub(super) fn isr_against_min(&self) -> Option<Ordering> {
        self.replica?.isr_against_min
    }
}

impl<'a> Topics<'a> {
    /// Reads the state of all topics. `is_reporter` is whether this broker reports partitions
    /// without a leader.
    pub(super) fn collect(broker: &Broker, image: &'a Image, is_reporter: bool) -> Self {
        let transaction_ms = i64::from(broker.node.config.settings.transactions.max_timeout_ms);
        let late = broker.node.clock.wall_ms() - (transaction_ms + LATE_MS);
        let mut seen = Self { partitions: Vec::new(), topics: Vec::new(), hanging: 0 };
        for topic in image.topics.iter() {
            let mut traffic = broker.replicas.partitions.removed_traffic(topic.id);
            let (mut partitions, mut is_hosted) = (None, false);
            let mut prefix = Labels::new([("topic", &*topic.name)]);
            for (index, registration) in &topic.partitions {
                let is_owner = match registration.leader {
                    BrokerId::NONE => is_reporter,
                    leader => leader == broker.node.id,
                };
                if is_owner && *index == 0 {
                    partitions = Some(topic.partitions.len());
                }
                let is_here = registration.replicas.contains(&broker.node.id);
                if !is_owner && !is_here {
                    continue;
                }
                let hosted = broker.replicas.partitions.find(topic.id, *index);
                if let Some(hosted) = &hosted {
                    is_hosted = true;
                    let counts = hosted.traffic.values();
                    traffic.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
                }
                let replica = hosted.and_then(|hosted| hosted.status());
                let open = replica.and_then(|replica| replica.open_transaction);
                seen.hanging += usize::from(open.is_some_and(|last| last < late));
                let labels = prefix.with_number("partition", (*index).into());
                seen.partitions.push(Shown {
                    labels,
                    topic: &topic.name,
                    registration,
                    is_owner,
                    replica,
                });
            }
            if is_hosted || partitions.is_some() {
                let labels = std::mem::take(&mut prefix);
                seen.topics.push(OfTopic { labels, partitions, traffic });
            }
        }
        seen
    }

    /// The partitions that this broker leads.
    pub(super) fn led(&self, broker: &Broker) -> impl Iterator<Item = &Shown<'a>> {
        let node = broker.node.id;
        self.partitions.iter().filter(move |it| it.registration.leader == node)
    }

    /// Writes the metrics of all topics and partitions.
    pub(super) fn write(&self, broker: &Broker, page: &mut Page) {
        self.write_totals(broker, page);
        page.family(&TOPIC_PARTITIONS);
        for topic in &self.topics {
            topic.partitions.iter().for_each(|count| page.value(&topic.labels, *count));
        }
        for (family, count) in &TRAFFIC {
            page.family(family);
            for topic in &self.topics {
                page.value(&topic.labels, topic.traffic[*count as usize]);
            }
        }
        self.write_partitions(page);
    }

    fn write_totals(&self, broker: &Broker, page: &mut Page) {
        let led = || self.led(broker);
        let is_under_min_isr = |it: &&Shown<'_>| it.isr_against_min() == Some(Ordering::Less);
        let changes = &broker.replicas.isr_changes;
        page.single(&REPLICAS, self.partitions.iter().filter(|it| it.replica.is_some()).count());
        page.single(&LEADERS, led().count());
        page.single(&UNDER_REPLICATED, led().filter(|it| it.is_under_replicated()).count());
        page.single(&UNDER_MIN_ISR, led().filter(is_under_min_isr).count());
        page.family(&UNAVAILABLE);
        let owned = self.partitions.iter().filter(|it| it.is_owner);
        name(
            "leaderless",
            owned.filter(|it| it.registration.leader == BrokerId::NONE).collect(),
            page,
        );
        name("under_min_isr", led().filter(is_under_min_isr).collect(), page);
        page.single(&ISR_SHRINKS, changes.shrinks.get());
        page.single(&ISR_EXPANDS, changes.expands.get());
        page.single(&REPLICA_LAG_MAX, self.follower_lags().map(|(_, lag)| lag).max().unwrap_or(0));
        page.single(&HANGING_TRANSACTIONS, self.hanging);
    }

    fn follower_lags(&self) -> impl Iterator<Item = (&Shown<'a>, i64)> {
        self.partitions.iter().filter_map(|it| Some((it, it.replica?.follower_lag?)))
    }

    fn write_partitions(&self, page: &mut Page) {
        let owned = || self.partitions.iter().filter(|it| it.is_owner);
        for (family, value) in &FROM_REPLICA {
            page.family(family);
            for (it, replica) in owned().filter_map(|it| Some((it, it.replica.as_ref()?))) {
                page.value(&it.labels, value(replica));
            }
        }
        for (family, value) in &FROM_REGISTRATION {
            page.family(family);
            owned().for_each(|it| page.value(&it.labels, value(it.registration)));
        }
        page.family(&LOG_SIZE);
        for (it, replica) in self.partitions.iter().filter_map(|it| Some((it, it.replica?))) {
            page.value(&it.labels, replica.size_bytes);
        }
        page.family(&REPLICA_LAG);
        self.follower_lags().for_each(|(it, lag)| page.value(&it.labels, lag));
    }
}

/// Names partitions in a bad state, with the brokers that they lack.
fn name(state: &str, mut partitions: Vec<&Shown<'_>>, page: &mut Page) {
    partitions.sort_by_key(|partition| is_named_last(partition.topic));
    for partition in partitions.iter().take(NAMED_MAX) {
        let PartitionRegistration { replicas, isr, leader, .. } = partition.registration;
        // Without ELR, the last member of an ISR stays in it.
        let missing = replicas.iter().filter(|id| *leader == BrokerId::NONE || !isr.contains(id));
        let missing = Vec::from_iter(missing.map(ToString::to_string)).join(",");
        page.value(&partition.labels.with("state", state).with("missing", &missing), 1_u64);
    }
}

type FromReplica = fn(&ReplicaStatus) -> i64;
type FromRegistration = fn(&PartitionRegistration) -> i64;

const FROM_REPLICA: [(Family, FromReplica); 2] =
    [(CURRENT_OFFSET, |it| it.high_watermark.0), (OLDEST_OFFSET, |it| it.start.0)];
const FROM_REGISTRATION: [(Family, FromRegistration); 5] = [
    (PARTITION_LEADER, |it| i64::from(it.leader.0)),
    (PARTITION_REPLICAS, |it| it.replicas.len() as i64),
    (IN_SYNC_REPLICAS, |it| it.isr.len() as i64),
    (IS_PREFERRED, |it| i64::from(it.replicas.first() == Some(&it.leader))),
    // The name and the meaning are kafka_exporter's, which does not know of reassignments.
    (IS_UNDER_REPLICATED, |it| i64::from(it.isr.len() < it.replicas.len())),
];
const TRAFFIC: [(Family, Count); COUNTS] = [
    (TOPIC_PRODUCES, Count::Produces),
    (TOPIC_FAILED_PRODUCES, Count::FailedProduces),
    (TOPIC_RECORDS_IN, Count::RecordsIn),
    (TOPIC_BYTES_IN, Count::BytesIn),
    (TOPIC_FETCHES, Count::Fetches),
    (TOPIC_FAILED_FETCHES, Count::FailedFetches),
    (TOPIC_BYTES_OUT, Count::BytesOut),
    (TOPIC_REPLICA_BYTES_OUT, Count::ReplicaBytesOut),
];
