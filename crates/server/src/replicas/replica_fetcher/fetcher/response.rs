//! What a fetcher does with the leader's response: appends, truncations, and pauses after errors.

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;

use kalda_extensions::events::{Event, Kind, Subject};
use kalda_model::TopicId;
use kalda_partitions::hosted::{FollowError, Followed};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::fetch::{FetchResponse, PartitionData};
use kalda_replication::{FetchPosition, OutOfRange};
use tokio::time::Instant;

use super::{BACKOFF_MIN, Fetcher};
use crate::replicas::replica_fetcher::round::{self, Evidence, Mismatch, Resolved, Round};
use crate::replicas::replica_fetcher::{Key, error_of, leader_offsets};
use crate::replicas::{space, stale_leader, tier};

/// How often partitions on a full disk look for space, and for records that the leader has deleted.
const FULL_PAUSE: Duration = Duration::from_secs(1);
/// The first version that names topics by id.
const TOPIC_IDS: i16 = 13;

impl Fetcher {
    pub(super) async fn on_response(&mut self, response: FetchResponse, version: i16) {
        let error = error_of(response.error_code);
        match error {
            ErrorCode::None => {}
            ErrorCode::FetchSessionIdNotFound
            | ErrorCode::InvalidFetchSessionEpoch
            | ErrorCode::FetchSessionTopicIdError => {
                self.session.on_lost();
                return self.restart_session();
            }
            error => {
                tracing::warn!("broker {} refused a fetch: {error}", self.slot.leader);
                self.restart_session();
                return self.pause_all().await;
            }
        }
        self.backoff = BACKOFF_MIN;
        if std::mem::take(&mut self.is_failing) {
            tracing::info!("copying from broker {} continues", self.slot.leader);
        }
        self.await_pages(&response, version).await;
        let mut round = Round::default();
        self.on_partitions(&response, version, &mut round);
        if !round.out_of_range.is_empty() {
            self.on_out_of_range(&mut round).await;
        }
        if !round.mismatches.is_empty() {
            self.resolve(round.mismatches).await;
        }
        self.replicas.housekeeper.save_followed_starts(&self.replicas.node);
        let until = Instant::now() + FULL_PAUSE;
        for key in std::mem::take(&mut self.full) {
            self.paused.insert(key, until);
            self.changed.insert(key);
        }
        self.session.on_response(response.session_id);
        if self.session.is_new() {
            self.changed.extend(self.partitions.keys());
        }
    }

    fn on_partitions(&mut self, response: &FetchResponse, version: i16, round: &mut Round) {
        let _together = kalda_storage::Together::begin();
        for topic in &response.responses {
            let Some(id) = self.topic_id(topic.topic_id, &topic.topic, version) else { continue };
            for data in &topic.partitions {
                self.on_partition((id, data.partition_index), data, round);
            }
        }
    }

    pub(super) fn topic_id(&self, id: TopicId, name: &str, version: i16) -> Option<TopicId> {
        if version >= TOPIC_IDS {
            return Some(id);
        }
        self.replicas.node.image().topics.by_name(name).map(|topic| topic.id)
    }

    fn on_partition(&mut self, key: Key, data: &PartitionData, round: &mut Round) {
        let Some(partition) = self.partitions.get(&key) else { return };
        let Some(asked) = self.session.asked(key).map(|asked| asked.position) else { return };
        self.changed.insert(key);
        let error = error_of(data.error_code);
        let now_ms = self.replicas.node.clock.monotonic_ms();
        match error {
            ErrorCode::None if self.lacks_page(key) => {
                return self.pause(key, "the disk has not read the end of its log yet");
            }
            ErrorCode::None => {}
            error if partition.hosted.on_fetch_refused(&asked, error, now_ms) => {
                return self.replicas.on_taken_over(&partition.hosted);
            }
            ErrorCode::OffsetOutOfRange => {
                round.out_of_range.push((key, asked));
                return;
            }
            error => {
                if let (ErrorCode::OffsetMovedToTieredStorage, Some(tier)) =
                    (error, &self.replicas.tier)
                {
                    tier::start_after_tier(tier, &partition.hosted, asked);
                }
                return self.pause(key, &error.to_string());
            }
        }

        space::announce(&self.replicas, data.records.as_deref().map_or(0, <[u8]>::len));
        let has_room = self.has_room(&partition.hosted);
        if !has_room {
            self.full.insert(key);
        }
        let mut copied = round::copied(&asked, data, self.replicas.node.clock.wall_ms());
        if !has_room {
            copied.records = &[];
        }
        let quotas = &self.replicas.replication_quotas;
        if let Some(quota) = quotas.of_follower(&self.replicas.node, &partition.hosted) {
            quota.on_passed(copied.records.len(), now_ms);
        }
        if copied.may_truncate() {
            let (hosted, evidence) =
                (Arc::clone(&partition.hosted), Evidence::Fetched(Box::new(data.clone())));
            return round.mismatches.push(Mismatch { hosted, asked, evidence });
        }
        let followed = partition.hosted.on_copied(&copied);
        if matches!(followed, Ok(Followed::Done)) {
            self.choose_lane(key, &copied);
        }
        self.on_followed(key, asked, followed);
    }

    async fn resolve(&mut self, mismatches: Vec<Mismatch>) {
        let now_ms = self.replicas.node.clock.wall_ms();
        let resolved = self
            .replicas
            .node
            .on_disk("kalda-truncate", move || round::resolve(mismatches, now_ms))
            .await;
        for Resolved { mismatch, followed } in resolved {
            let key = (mismatch.hosted.topic_id, mismatch.hosted.index);
            if matches!(followed, Ok(Followed::Truncated)) {
                self.on_truncated(&mismatch);
            }
            match (mismatch.evidence, followed) {
                (Evidence::Range(_), Ok(Followed::Done)) => {
                    self.pause(key, "the leader rejected an offset that is in its range")
                }
                (_, followed) => self.on_followed(key, mismatch.asked, followed),
            }
        }
    }

    fn on_truncated(&self, Mismatch { hosted, asked, .. }: &Mismatch) {
        let Ok(end) = hosted.with_log(|log, _| log.log_end_offset()) else { return };
        let (node, leader, index) = (&self.replicas.node, self.slot.leader, hosted.index);
        let replica = format!("partition {index}: the replica on broker {}", node.id);
        let (text, remedy) = match end.cmp(&asked.offset) {
            Ordering::Equal => return,
            Ordering::Less => (
                format!(
                    "{replica} has dropped the offsets {end} to {}, because the new leader, broker {leader}, lacks them",
                    asked.offset.0 - 1
                ),
                "No producer with acks=all got a confirmation for them, unless `kalda cluster losses` lists them.",
            ),
            Ordering::Greater => (
                format!(
                    "{replica} has deleted its log and goes on at offset {end}, because the retention of its leader, broker {leader}, has passed it"
                ),
                "",
            ),
        };
        let subject = Subject::topic(&hosted.topic, hosted.topic_id);
        node.note(
            Event::new(Kind::LogTruncated, subject, &format!("{index}@{end}"), &text)
                .advising(remedy),
        );
    }

    fn on_followed(
        &mut self,
        key: Key,
        asked: FetchPosition,
        followed: Result<Followed, FollowError>,
    ) {
        let Some(partition) = self.partitions.get_mut(&key) else { return };
        match followed {
            Ok(_) => partition.backoff = BACKOFF_MIN,
            Err(FollowError::CommittedAtRisk(error)) => {
                stale_leader::replace(&self.replicas, &partition.hosted, asked, error);
            }
            Err(error) => self.pause(key, &error.to_string()),
        }
    }

    /// Pauses one partition after an error. The others continue.
    fn pause(&mut self, key: Key, why: &str) {
        let longest = self.backoff_max();
        let Some(partition) = self.partitions.get_mut(&key) else { return };
        let (topic, index) = (&partition.hosted.topic, partition.hosted.index);
        tracing::debug!("{topic}-{index} is not copied from broker {}: {why}", self.slot.leader);
        self.paused.insert(key, Instant::now() + partition.backoff);
        partition.backoff = (partition.backoff * 2).min(longest);
        self.changed.insert(key);
    }

    /// Requests the leader's log range for partitions with OFFSET_OUT_OF_RANGE, and restarts their
    /// logs if necessary.
    async fn on_out_of_range(&mut self, round: &mut Round) {
        let Some(link) = self.link.clone() else { return };
        let asked = std::mem::take(&mut round.out_of_range);
        let of: Vec<_> = asked
            .iter()
            .filter_map(|(key, position)| Some((&*self.partitions.get(key)?.hosted, *position)))
            .collect();
        let offsets = leader_offsets::ask(&self.replicas.node, &link, &of).await;
        for (key, position) in asked {
            let found = match offsets.get(&key) {
                Some(Ok(found)) => *found,
                Some(Err(error)) => {
                    self.pause(key, &error.to_string());
                    continue;
                }
                None => {
                    self.pause(key, "the leader did not return its offsets");
                    continue;
                }
            };
            let OutOfRange { leader_start, leader_end } = found;
            let Some(partition) = self.partitions.get(&key) else { continue };
            tracing::info!(
                "{}-{}: the leader has offsets {leader_start} to {leader_end}, not {}",
                partition.hosted.topic,
                partition.hosted.index,
                position.offset
            );
            let (hosted, evidence) = (Arc::clone(&partition.hosted), Evidence::Range(found));
            round.mismatches.push(Mismatch { hosted, asked: position, evidence });
        }
    }
}
