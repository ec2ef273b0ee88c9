//! The requests of a consumer: metadata, offsets and records. Each is a job, whose result comes back
//! as an [`Event`] during a poll.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kalda_model::{BrokerId, CollectTree as _, TopicPartition};
use kalda_net::task::boxed;
use kalda_protocol::ErrorCode;
use tokio::time::Instant;

use super::Consumer;
use super::fetcher::{self, Fetch, FetchedPartition, Requested};
use super::position::{Position, Standing};
use super::records::Fetched;
use super::replaced::Replacement;
use super::session::Session;
use super::truncation::{Check, Checked, Checks};
use crate::offsets::{self, Listed, OffsetSpec};
use crate::{Error, Result, loss, metrics};

/// The result of a job.
pub(super) enum Event {
    Fetched {
        node: BrokerId,
        fetch: Fetch,
        session: Session,
        outcome: Result<fetcher::Results>,
    },
    Listed(BTreeMap<TopicPartition, OffsetSpec>, Listed),
    Checked(Checked),
    Confirmed(Replacement, Result<()>),
    Refreshed(Result<()>),
    /// A backoff has ended.
    BackoffOver,
    /// It is time to ask again for the leaders that are missing.
    LeadersDue,
}

impl Consumer {
    pub(super) fn start_jobs(&mut self) {
        if self.is_backing_off {
            return;
        }
        if self.needs_refresh && !self.is_refreshing {
            self.start_refresh();
        }
        self.start_listing();
        self.start_fetches();
        self.await_leaders();
    }

    /// Refreshes the metadata with a backoff of its own while a partition has no leader. The others are still read.
    fn await_leaders(&mut self) {
        if self.is_refreshing || self.is_awaiting_leaders {
            return;
        }
        let is_leaderless = |at| !self.is_resting(at) && self.cluster.leader(at).is_none();
        if !self.assigned.keys().any(is_leaderless) {
            self.leaderless_refreshes = 0;
            return;
        }
        self.is_awaiting_leaders = true;
        self.leaderless_refreshes = self.leaderless_refreshes.saturating_add(1);
        let wait = self.cluster.retry_wait(self.leaderless_refreshes);
        self.jobs.spawn(boxed(async move {
            tokio::time::sleep(wait).await;
            Event::LeadersDue
        }));
    }

    fn start_refresh(&mut self) {
        let topics: BTreeSet<String> =
            self.assigned.keys().map(|partition| partition.topic.to_string()).collect_tree();
        let topics = Some(topics.into_iter().collect());
        let (cluster, auto_create) = (Arc::clone(&self.cluster), self.auto_create());
        (self.needs_refresh, self.is_refreshing) = (false, true);
        self.jobs.spawn(boxed(async move {
            Event::Refreshed(cluster.refresh(topics, auto_create).await.map(drop))
        }));
    }

    fn start_listing(&mut self) {
        if self.is_listing {
            return;
        }
        let specs: BTreeMap<TopicPartition, OffsetSpec> = self
            .assigned
            .iter()
            .filter_map(|(partition, assigned)| {
                let spec = assigned.position.spec()?;
                self.cluster.leader(partition).map(|_| (partition.clone(), spec))
            })
            .collect_tree();
        if specs.is_empty() {
            return;
        }
        self.is_listing = true;
        let (cluster, isolation) = (Arc::clone(&self.cluster), self.config.isolation_level);
        self.jobs.spawn(boxed(async move {
            let listed = offsets::list(&cluster, &specs, isolation).await;
            Event::Listed(specs, listed)
        }));
    }

    /// The nodes whose last response is not read completely. A fetch of their other partitions could
    /// wait for records, and delay the next fetch of those that have some (KAFKA-17182).
    fn nodes_with_buffered(&self, now: Instant) -> BTreeSet<BrokerId> {
        let node = |fetched: &Fetched| {
            let assigned = self.assigned.get(&fetched.partition)?;
            let leader = self.cluster.leader(&fetched.partition)?;
            let is_read = !self.is_resting(&fetched.partition);
            is_read.then(|| assigned.replica(now).unwrap_or(leader.id))
        };
        self.buffered.iter().filter_map(node).collect_tree()
    }

    fn start_fetches(&mut self) {
        let now = Instant::now();
        let full = self.nodes_with_buffered(now);
        let buffered: BTreeSet<&TopicPartition> =
            self.buffered.iter().map(|fetched| &fetched.partition).collect_tree();
        let mut by_node: BTreeMap<BrokerId, Fetch> = BTreeMap::new();
        let (mut checks, mut replaced) = (Checks::new(), None);
        for (partition, assigned) in &self.assigned {
            let is_read = !self.is_resting(partition);
            let Some(offset) = assigned.position.offset().filter(|_| is_read) else {
                continue;
            };
            if buffered.contains(partition) {
                continue;
            }
            let Some((topic, leader)) = self.cluster.route(partition) else { continue };
            match assigned.standing(topic, leader.epoch) {
                Standing::Valid => {}
                Standing::Replaced(known) => {
                    let name = Arc::clone(&partition.topic);
                    replaced = Some(Replacement { name, known, reported: topic });
                    continue;
                }
                Standing::Unchecked(epoch) => {
                    checks.insert(partition.clone(), Check { offset, epoch, topic, leader });
                    continue;
                }
            }
            let node = assigned.replica(now).unwrap_or(leader.id);
            if !self.fetching.contains(&node) && !full.contains(&node) {
                let requested = Requested { offset, topic, epoch: leader.epoch };
                by_node.entry(node).or_default().add(partition, requested);
            }
        }
        self.start_checks(checks);
        if let Some(replacement) = replaced {
            self.start_confirming(replacement);
        }
        for (node, fetch) in by_node {
            self.fetching.insert(node);
            let (cluster, config) = (Arc::clone(&self.cluster), self.config.clone());
            let mut session = self.sessions.remove(&node).unwrap_or_default();
            self.jobs.spawn(boxed(async move {
                let outcome = fetch.send(&cluster, &config, node, &mut session).await;
                Event::Fetched { node, fetch, session, outcome }
            }));
        }
    }

    /// Starts a backoff after a retriable error.
    fn back_off(&mut self) {
        if self.is_backing_off {
            return;
        }
        self.failures += 1;
        self.is_backing_off = true;
        let wait = self.cluster.retry_wait(self.failures);
        self.jobs.spawn(boxed(async move {
            tokio::time::sleep(wait).await;
            Event::BackoffOver
        }));
    }

    pub(super) fn on_event(&mut self, event: Event) {
        match event {
            Event::BackoffOver => self.is_backing_off = false,
            Event::LeadersDue => (self.is_awaiting_leaders, self.needs_refresh) = (false, true),
            Event::Refreshed(outcome) => {
                self.is_refreshing = false;
                self.on_refreshed(outcome);
            }
            Event::Listed(specs, listed) => {
                self.is_listing = false;
                for (partition, outcome) in listed {
                    // A seek may have changed the position in the meantime.
                    let wanted = self.assigned.get(&partition).and_then(|own| own.position.spec());
                    if wanted == specs.get(&partition).copied() {
                        self.on_listed(&partition, outcome);
                    }
                }
            }
            Event::Checked(checked) => {
                self.is_checking = false;
                for (partition, check, outcome) in checked {
                    self.on_checked(&partition, check, outcome);
                }
            }
            Event::Confirmed(replacement, outcome) => {
                self.is_confirming = false;
                match outcome {
                    Ok(()) => self.on_replaced(&replacement),
                    Err(error) => self.on_error(error),
                }
            }
            Event::Fetched { node, fetch, session, outcome } => {
                self.fetching.remove(&node);
                match outcome {
                    Ok(results) => {
                        self.sessions.insert(node, session);
                        self.failures = 0;
                        self.on_fetched(&fetch, results);
                    }
                    Err(error) => {
                        for assigned in self.assigned.values_mut() {
                            assigned.leave_replica(node);
                        }
                        self.on_error(error);
                    }
                }
            }
        }
    }

    fn on_refreshed(&mut self, outcome: Result<()>) {
        if let Err(error) = outcome {
            return self.on_error(error);
        }
        metrics::start(&self.cluster);
        let topics: BTreeSet<&str> = self.assigned.keys().map(|p| &*p.topic).collect_tree();
        let failed = topics.into_iter().find_map(|topic| {
            let code = self.cluster.with_metadata(|metadata| metadata.topic_error(topic))?;
            Some((topic.to_owned(), code))
        });
        match failed {
            None => {}
            Some((topic, code @ ErrorCode::InvalidTopicException)) => {
                let message = format!("Invalid topics: [{topic}]");
                self.on_error(Error::Api { code, message });
            }
            Some((topic, code @ ErrorCode::TopicAuthorizationFailed)) => {
                let message = format!("Not authorized to access topics: [{topic}]");
                self.on_error(Error::Api { code, message });
            }
            Some((_, code)) => self.on_error(code.into()),
        }
    }

    fn on_listed(&mut self, partition: &TopicPartition, outcome: Result<offsets::ListedOffset>) {
        let listed = match outcome {
            Ok(listed) => listed,
            Err(error) => return self.on_error(error),
        };
        let Some(old) = self.assigned.get(partition).map(|assigned| assigned.position) else {
            return;
        };
        let position = match (old, listed.offset) {
            (Position::OutOfRange(offset), Some(start)) => self.reset(partition, offset..start.0),
            (_, Some(offset)) => Position::At(offset.0),
            // No record has this timestamp yet; a new one will.
            (_, None) => Position::Unknown(OffsetSpec::Latest),
        };
        if let Some(assigned) = self.assigned.get_mut(partition) {
            (assigned.position, assigned.epoch, assigned.valid_in) = (position, None, None);
        }
    }

    /// Where to continue after a position that is out of range. `missed` goes from there to the start of the log.
    fn reset(&self, partition: &TopicPartition, missed: Range<i64>) -> Position {
        let Range { start: offset, end: log_start } = missed;
        if missed.is_empty() {
            tracing::info!(
                "offset {offset} of {partition} is out of range; applying auto.offset.reset"
            );
            return Position::Unknown(self.reset_spec().unwrap_or(OffsetSpec::Latest));
        }
        let (position, next) = match self.config.skips_after_retention {
            true => (Position::Unknown(OffsetSpec::Latest), "the end, as auto.offset.reset says"),
            false => (Position::At(log_start), "the first record that remains"),
        };
        loss::report(format_args!(
            "offsets {offset} to {} of {partition} were deleted before this consumer read them; continuing at {next}",
            log_start - 1
        ));
        position
    }

    fn on_fetched(&mut self, fetch: &Fetch, results: fetcher::Results) {
        for (partition, result) in results {
            let Some(requested) = fetch.requested(&partition) else { continue };
            let Some(assigned) = self.assigned.get_mut(&partition) else { continue };
            // A seek may have changed the position in the meantime.
            if assigned.position.offset() != Some(requested.offset) {
                continue;
            }
            if let Ok(FetchedPartition { preferred: Some(replica), .. }) = &result {
                // The leader returns no records: the replica is in the rack of this client (KIP-392).
                let age = Duration::from_millis(self.config.client.metadata_max_age_ms);
                assigned.preferred = Some((*replica, Instant::now() + age));
                continue;
            }
            let was_follower = result.is_err() && assigned.preferred.take().is_some();
            match result {
                Err(Error::Api { code: ErrorCode::OffsetOutOfRange, .. }) if was_follower => {
                    // The follower may be behind. The leader decides.
                }
                Ok(data) => {
                    assigned.high_watermark = Some(data.high_watermark);
                    self.cluster.counters.on_fetched(&partition.topic, data.records.len() as u64);
                    assigned.valid_in = Some((requested.topic, requested.epoch));
                    let assigned = self.assigned.get_key_value(&partition);
                    let fetched = Fetched::new(
                        assigned.map_or(partition.clone(), |(assigned, _)| assigned.clone()),
                        requested.offset,
                        data,
                        self.config.isolation_level,
                        self.config.check_crcs,
                    );
                    let fetched =
                        fetched.within(self.config.batch_bytes_max, self.cluster.memory.clone());
                    self.buffered.push_back(fetched);
                }
                Err(Error::Api { code: ErrorCode::OffsetOutOfRange, .. })
                    if assigned.is_later_than(requested.epoch) =>
                {
                    // There is a newer leader that the metadata does not have yet.
                    self.on_error(ErrorCode::FencedLeaderEpoch.into());
                }
                Err(Error::Api { code: ErrorCode::OffsetOutOfRange, .. }) => {
                    self.on_out_of_range(&partition, requested.offset);
                }
                Err(error) => self.on_error(error),
            }
        }
    }

    fn on_out_of_range(&mut self, partition: &TopicPartition, offset: i64) {
        match self.reset_spec() {
            Some(_) => {
                if let Some(assigned) = self.assigned.get_mut(partition) {
                    assigned.position = Position::OutOfRange(offset);
                }
            }
            None => {
                let code = ErrorCode::OffsetOutOfRange;
                let message = format!(
                    "Fetch position {offset} is out of range for partition {partition} and auto.offset.reset is none"
                );
                self.failure = Some(Error::Api { code, message });
            }
        }
    }

    pub(super) fn on_error(&mut self, error: Error) {
        if error.is_stale_metadata() {
            self.needs_refresh = true;
        }
        if error.is_retriable() {
            self.back_off();
        } else {
            self.failure = Some(error);
        }
    }
}
