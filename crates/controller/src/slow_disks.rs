//! Finds a log directory that is far slower than those of the other replicas, and works around it.
//!
//! The best that one disk does is compared with the worst that the others do. So nothing moves when all
//! disks are slow or busy. The measurements are not in the log, but the verdict is.

use std::collections::{BTreeMap, BTreeSet};

use kalda_metadata::config::broker_key;
use kalda_metadata::liveness::{DiskId, tolerance_record};
use kalda_metadata::{Image, PartitionRegistration, TopicImage};
use kalda_model::{BrokerId, CollectTree as _, MonotonicMs};
use kalda_protocol::messages::broker_heartbeat::SyncTimes;
use kalda_protocol::stored::metadata::MetadataRecord;

use crate::Controller;
use crate::disk_space::DiskSpace;
use crate::partition_updates::Bookmark;

/// A disk whose syncs take less time is never slow.
pub const SLOW_SYNC_MS: i64 = 50;

/// How many times slower than the others a slow disk is.
const FACTOR: i64 = 5;

/// How long a disk must look slow. After a stall of the whole cluster, the other brokers report in this time.
const SUSPECT_MS: i64 = 400;

/// The number of partitions that show with which directories a disk shares its replicas.
const SAMPLE_PARTITIONS: usize = 256;

/// Whether a disk whose syncs all need `sustained_ms` is slow beside disks that need up to `peak_ms`.
#[must_use]
pub fn is_far_slower(sustained_ms: i64, peak_ms: i64) -> bool {
    sustained_ms >= SLOW_SYNC_MS.max(peak_ms.saturating_mul(FACTOR))
}

/// What the heartbeats have reported to this controller.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct DiskTimes {
    peak_ms: BTreeMap<DiskId, i64>,
    /// Brokers that measure nothing: those of Apache Kafka. As leaders, they would keep waiting for a slow
    /// replica.
    unaware: BTreeSet<BrokerId>,
    /// Since when the reports of a disk have contradicted its state in the metadata.
    changed_ms: BTreeMap<DiskId, MonotonicMs>,
}

impl DiskTimes {
    /// The median peak of the healthy directories that have other replicas of the partitions in `disk`.
    fn of_peers(&self, image: &Image, disk: DiskId) -> Option<i64> {
        let partitions = image.topics.iter().flat_map(|topic| topic.partitions.values());
        let shared = partitions.filter(|it| {
            it.replicas.len() > 1
                && it.replicas.contains(&disk.broker)
                && DiskId::of(it, disk.broker) == disk
        });
        let disks = shared
            .take(SAMPLE_PARTITIONS)
            .flat_map(|it| it.replicas.iter().map(|id| DiskId::of(it, *id)));
        let mut peers: BTreeSet<DiskId> = disks.collect_tree();
        peers.retain(|peer| {
            let is_active =
                image.brokers.get(&peer.broker).is_some_and(|broker| broker.is_active());
            *peer != disk && is_active && image.slow_disks().all(|(slow, _)| slow != *peer)
        });
        let mut peaks: Vec<i64> =
            peers.iter().map(|peer| self.peak_ms.get(peer).copied()).collect::<Option<_>>()?;
        peaks.sort_unstable();
        peaks.get(peaks.len() / 2).copied()
    }
}

impl Controller<'_> {
    /// `log.dir.slow.avoidance.enable`.
    #[must_use]
    pub fn avoids_slow_disks(&self) -> bool {
        self.own_setting("log.dir.slow.avoidance.enable")
            .is_none_or(|it| !it.trim().eq_ignore_ascii_case("false"))
    }

    /// The records for the log directories of broker `id` that have become slow, or have been well for
    /// `replica.lag.time.max.ms`.
    pub(crate) fn judge_disks(
        &self,
        id: BrokerId,
        reported: &[SyncTimes],
        times: &mut DiskTimes,
        now_ms: MonotonicMs,
    ) -> Vec<MetadataRecord> {
        times.peak_ms.retain(|disk, _| disk.broker != id);
        times.unaware.retain(|other| *other != id && self.is_active(*other));
        times.unaware.extend(reported.is_empty().then_some(id));
        let slow: Vec<DiskId> = self.image.slow_disks().map(|(disk, _)| disk).collect();

        let is_gone = |disk: &&DiskId| {
            disk.broker == id && reported.iter().all(|it| it.directory != disk.directory)
        };
        let mut records: Vec<_> =
            slow.iter().filter(is_gone).map(|disk| disk.record(None)).collect();
        for report in reported {
            let disk = DiskId { broker: id, directory: report.directory };
            times.peak_ms.insert(disk, report.peak_ms);
            let was_slow = slow.contains(&disk);
            // A disk near the limit must not come and go.
            let own_ms = report.sustained_ms.saturating_mul(if was_slow { 2 } else { 1 });
            let peers_ms =
                (own_ms >= SLOW_SYNC_MS).then(|| times.of_peers(self.image, disk)).flatten();
            let is_slow = peers_ms.is_some_and(|peers_ms| is_far_slower(own_ms, peers_ms));
            let since_ms = times.changed_ms.remove(&disk).unwrap_or(now_ms);
            if is_slow == was_slow {
                continue;
            }
            if now_ms - since_ms >= if is_slow { SUSPECT_MS } else { self.lag_ms_max() } {
                records.push(disk.record(is_slow.then_some(&report.path)));
            } else {
                times.changed_ms.insert(disk, since_ms);
            }
        }
        let has_slow = !slow.is_empty() || !records.is_empty();
        let is_tolerated = has_slow && !(times.unaware.is_empty() && self.avoids_slow_disks());
        if is_tolerated != self.image.tolerates_slow_disks() {
            records.push(tolerance_record(is_tolerated));
        }
        records
    }

    /// Moves the leaderships in the slow directories of broker `id`, and removes their replicas from the ISRs that
    /// can do without them. Changes at most `most` partitions. The next heartbeat continues.
    pub(crate) fn avoid_slow_disks(
        &self,
        id: BrokerId,
        space: &DiskSpace,
        most: usize,
    ) -> Vec<MetadataRecord> {
        let avoided = self.image.avoided_disks();
        if !avoided.has_broker(id) {
            return Vec::new();
        }
        let selects = |it: &PartitionRegistration| {
            (it.isr.contains(&id) && avoided.has_replica(it, id)).then_some(())
        };
        self.change_some(
            &mut Bookmark::default(),
            most,
            selects,
            |topic: &TopicImage, index, partition, rules, ()| {
                let is_fit = |other| {
                    self.is_active(other)
                        && self.has_online_replica(partition, other)
                        && !avoided.has_replica(partition, other)
                        && !space.is_short(partition, other)
                };
                let can_be_relieved = match partition.leader == id {
                    true => partition.isr.iter().any(|other| is_fit(*other)),
                    false => is_fit(partition.leader),
                };
                let sidelined = avoided
                    .sidelined(partition, rules.min_insync.effective(partition.replicas.len()));
                can_be_relieved.then(|| {
                    self.change_with(topic, index, partition, rules, &is_fit, |change| {
                        change.isr.retain(|member| !sidelined.contains(member));
                    })
                })?
            },
        )
    }

    fn lag_ms_max(&self) -> i64 {
        self.own_setting("replica.lag.time.max.ms")
            .and_then(|ms| ms.trim().parse().ok())
            .unwrap_or(0)
    }

    fn own_setting(&self, name: &str) -> Option<String> {
        self.sources().broker(broker_key(name)?).value
    }
}
