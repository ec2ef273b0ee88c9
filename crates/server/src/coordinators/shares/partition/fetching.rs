//! Reads the next records of a share partition from its log, and locks them for a member.

use std::sync::Arc;

use kalda_coordinator::share::partition::{
    Acquired, Acquisition, Fetched as ReadRecords, FetchedBatch,
};
use kalda_metadata::Image;
use kalda_model::Offset;
use kalda_partitions::hosted::{
    Count, FetchedRecords, ReadLimits, Reading, Records, TopicRef, Wanted, Who,
};
use kalda_protocol::ErrorCode;
use kalda_storage::Uncached;

use super::{Fetched, LivePartition, State, clock};
use crate::coordinators::Coordinators;
use crate::coordinators::shares::GroupRules;
use crate::coordinators::shares::reading::{DECODED_MAX, look_into};
use crate::coordinators::shares::waits::Waits;
use crate::node::uncached::Pages;
use crate::replicas::Replicas;

impl LivePartition {
    /// Locks the next records for a member, and reads them. Returns the first page that it misses if it has none yet.
    pub(crate) fn fetch(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        image: &Image,
        rules: &GroupRules,
        acquisition: &mut Acquisition,
        (max_bytes, pages): (usize, Pages),
    ) -> Result<Result<Fetched, Box<Uncached>>, ErrorCode> {
        let now_ms = coordinators.node.clock.monotonic_ms();
        let mut state = self.lock_for_fetch(coordinators)?;
        state.partition.note_clock(clock(coordinators));
        state.partition.expire(&rules.partition, now_ms);
        let mut records: Vec<Records> = Vec::new();
        let mut left_bytes = max_bytes;
        let (mut seen, mut missed) = (None, None);
        let (mut last_from, mut sent_last) = (None, None);
        let mut decoded = 0;
        let mut has_more = false;
        while !acquisition.is_over() && left_bytes > 0 {
            let Some(from) = state.partition.next_offset(&rules.partition) else {
                state.is_full = true;
                break;
            };
            // A client would skip a second excerpt of one batch.
            if last_from.replace(from) == Some(from) || Some(from) <= sent_last {
                break;
            }
            if decoded >= DECODED_MAX {
                has_more = true;
                break;
            }
            let limits = ReadLimits {
                max_bytes: left_bytes.min(state.sizes.of(acquisition.left())),
                at_least_one_batch: records.is_empty(),
                throttled_max_bytes: None,
                is_only_cached: pages == Pages::Cached,
            };
            let read = match self.read(&coordinators.replicas, image, rules, from, limits) {
                // The log was truncated at its start.
                Err(ErrorCode::OffsetOutOfRange) => {
                    let log_start = self
                        .hosted
                        .with_leader_log(self.leader_epoch, |log, _| log.log_start_offset())?;
                    if log_start <= from {
                        return Err(ErrorCode::OffsetOutOfRange);
                    }
                    state.partition.on_log_start(log_start, &rules.partition);
                    continue;
                }
                // There is no other replica with these records. A group must not stop at them: Kafka's
                // client rejects damaged records too.
                Err(ErrorCode::CorruptMessage) => match self.hosted.damage_at(from) {
                    Some(damaged) => {
                        let (first, last) = (damaged.start, damaged.end.plus(-1));
                        let lost = FetchedBatch { first, last, is_hidden: true };
                        let found = ReadRecords {
                            from,
                            batches: &[lost],
                            delayed: &[],
                            unreadable: &[],
                            keys: &[],
                        };
                        state.partition.acquire(found, acquisition, &rules.partition, now_ms);
                        continue;
                    }
                    // This read has detected the damage. The next one ends before it.
                    None => self.read(&coordinators.replicas, image, rules, from, limits)?,
                },
                read => read?,
            };
            state.partition.on_log_start(read.log_start_offset, &rules.partition);
            let looked = match read.uncached.clone() {
                Some(uncached) => Err(uncached),
                None => pages
                    .allow(|| {
                        look_into(
                            &read,
                            rules,
                            (state.partition.keys_known_end(), &mut state.timeless),
                            clock(coordinators),
                        )
                    })
                    .map_err(|uncached| read.records().rest_from(uncached)),
            };
            let (batches, Waits { delayed, unreadable, keys }) = match looked {
                Ok(looked) => looked.map_err(|_| ErrorCode::KafkaStorageError)?,
                Err(uncached) => {
                    missed = Some(uncached);
                    break;
                }
            };
            if batches.batches.is_empty() {
                seen = Some(read);
                break;
            }
            state.sizes = batches.sizes();
            decoded += keys.len().max(delayed.len() + unreadable.len());
            let before = acquisition.ranges().last().map(|range| range.last);
            let found = ReadRecords {
                from,
                batches: &batches.batches,
                delayed: &delayed,
                unreadable: &unreadable,
                keys: &keys,
            };
            state.partition.acquire(found, acquisition, &rules.partition, now_ms);
            let is_new = |range: &&Acquired| before.is_none_or(|before| range.last > before);
            let mut new = acquisition.ranges().iter().filter(is_new);
            if let (Some(first), Some(last)) = (new.next(), acquisition.ranges().last()) {
                let first = before.map_or(first.first, |before| first.first.max(before.plus(1)));
                sent_last =
                    batches.batches.iter().map(|batch| batch.last).find(|end| *end >= last.last);
                for part in
                    batches.parts(read.records(), (first, last.last), &mut state.places, pages)
                {
                    left_bytes = left_bytes.saturating_sub(part.len());
                    records.push(part);
                }
            }
        }
        self.write_changes(coordinators, &mut state);
        if let Some(missed) = missed.filter(|_| records.is_empty()) {
            return Ok(Err(missed));
        }
        let acquired = acquisition.ranges().to_vec();
        let was_costly = decoded >= DECODED_MAX;
        let fetched = Fetched {
            records,
            acquired,
            seen,
            has_more,
            was_costly,
            is_alone: acquisition.is_alone(),
        };
        self.hosted.traffic.add(Count::BytesOut, fetched.len());
        Ok(Ok(fetched))
    }

    fn read(
        &self,
        replicas: &Replicas,
        image: &Image,
        rules: &GroupRules,
        from: Offset,
        limits: ReadLimits,
    ) -> Result<FetchedRecords, ErrorCode> {
        let wanted = Wanted {
            topic: TopicRef::Id(self.key.topic_id),
            partition: self.key.partition,
            current_leader_epoch: self.leader_epoch.0,
            fetch_offset: from.0,
            last_fetched_epoch: -1,
            log_start_offset: -1,
            max_bytes: limits.max_bytes,
            watch: None,
        };
        let reading = Reading {
            who: Who::Consumer { rack: None },
            isolation: rules.isolation,
            image,
            now_ms: replicas.node.clock.monotonic_ms(),
            is_rack_aware: false,
        };
        replicas.read(&self.hosted, &wanted, &reading, limits).map_err(|error| match error {
            ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch => {
                ErrorCode::NotLeaderOrFollower
            }
            error => error,
        })
    }

    /// Also tells the partition how far it may read ahead now.
    fn lock_for_fetch(
        &self,
        coordinators: &Coordinators,
    ) -> Result<parking_lot::MutexGuard<'_, State>, ErrorCode> {
        let shares = &coordinators.share_groups;
        let count = shares.partitions.count();
        let mut state = self.lock()?;
        let bytes_max = shares.memory.bytes_max(state.memory.bytes(), count);
        state.partition.set_bytes_max(bytes_max);
        Ok(state)
    }
}
