//! The work of the active controller in the quorum's loop: requests, and periodic checks.

use std::sync::Arc;

use kalda_controller::{BrokerSessions, Controller, Decision};
use kalda_metadata::Notes;
use kalda_model::{LeaderEpoch, MonotonicMs};
use kalda_protocol::stored::metadata::{AbortTransactionRecord, MetadataRecord, NoOpRecord};
use kalda_raft::decision_batches;
use kalda_raft::quorum::Decision as QuorumDecision;

use super::Deciding;
use super::active::{Active, first_records};
use super::driver::QuorumLoop;
use super::failures::probe;
use super::handle::{Command, Completion, Unavailable};
use crate::node::start_error::{MIGRATING, missing_metadata};

/// The maximum number of elections in one decision. If it is reached, the next run follows at once.
const ELECTIONS_PER_RUN: usize = 1000;
/// The recovery state of a leader that may lack records (KIP-704).
const RECOVERING: i8 = 1;
/// The pause between two looks at the leases of shrinks.
const SHRINKS_INTERVAL_MS: i64 = 1_000;

impl QuorumLoop {
    /// Starts the controller on this node.
    pub(super) fn activate(&mut self, epoch: LeaderEpoch) {
        let settings = &self.cluster.node.config.settings.controller;
        let mut sessions = BrokerSessions::new(settings.session_timeout_ms)
            .with_heartbeats_every(settings.heartbeat_interval_ms);
        sessions.on_became_active(self.loader.image(), self.now_ms());
        let mut active = Active::new(epoch, self.loader.clone(), sessions);
        active.confirmed_ms = self.now_ms();
        active.balance_at = self.next_balance();
        active.unclean_at = self.next_unclean();
        active.noop_at = self.next_noop(&active);
        active.tokens_at = self.next_tokens();
        active.shrinks_at = self.now_ms() + SHRINKS_INTERVAL_MS;
        active.deletions_at = active.shrinks_at;
        let is_in_transaction = active.loader.is_in_transaction();
        self.active = Some(active);
        tracing::info!("this node is the active controller (epoch {epoch})");
        if is_in_transaction {
            // The previous leader failed during this transaction. New records must not become part
            // of it.
            let reason = Some("the controller failed before the end of the transaction".to_owned());
            let abort = AbortTransactionRecord { reason };
            self.append(vec![MetadataRecord::AbortTransaction(abort)], None, self.now_ms());
        }
        if self.active.as_ref().is_some_and(|it| it.image().is_migrating_from_zookeeper()) {
            return self.cluster.node.stop.ask(Some(MIGRATING.to_owned()));
        }
        let is_new = self.active.as_ref().is_some_and(|it| it.image().features.is_empty());
        let mut records = Vec::new();
        if is_new {
            // Partitions without metadata show that this is not a new cluster. A new one would
            // treat them as unknown.
            let left =
                self.cluster.node.directories.iter().map(|one| one.unopened_partitions()).sum();
            if left > 0 {
                let line = missing_metadata(&self.cluster.node.config, left);
                return self.cluster.node.stop.ask(Some(line));
            }
            records = first_records(&self.cluster, &self.directory);
        }
        let end = self.quorum.log().end_offset();
        self.decide_alone(|controller, _, _| {
            records.extend(controller.begin_term(end));
            records.extend(controller.create_initial_user());
            Decision { records, response: () }
        });
        // The previous leader may have been a broker too, in the same process.
        self.fence_former_leader();
        if let Some(active) = &self.active {
            let image = active.image();
            image.brokers.keys().for_each(|id| probe(&self.cluster, image, *id));
        }
    }

    pub(super) fn decide(&mut self, command: Command) {
        let (end, now_ms) = (self.quorum.log().end_offset(), self.now_ms());
        let Some(active) = &mut self.active else {
            (command.decide)(None);
            return;
        };
        // Without no-op records, an idle controller has no proof, and relies on the fetches of the voters.
        let has_proof =
            self.quorum.log().voters().len() > 1 && active.noop_at != MonotonicMs::NEVER;
        let confirmed_ms = if has_proof { active.confirmed_ms } else { now_ms };
        let mut deciding = Deciding {
            controller: self.cluster.node.controller_on(active.loader.image()),
            sessions: &mut active.sessions,
            cluster_id: &self.cluster.node.cluster_id,
            config: &self.cluster.node.config,
            has_authorizer: self.cluster.access_control.is_enabled(),
            quotas: &self.cluster.quotas,
            balancing: &self.cluster.balancing,
            caller: None,
            quorum: &self.quorum,
            kraft_version_rises_to: None,
            next_offset: end,
            confirmed_ms,
            now_ms,
            wall_ms: self.cluster.node.clock.wall_ms(),
        };
        let decided = (command.decide)(Some(&mut deciding));
        let rises_to = deciding.kraft_version_rises_to;
        let Some((records, completion)) = decided else { return };
        if !records.is_empty() {
            let has_settings = records.iter().any(is_setting);
            if has_settings {
                active.shrinks_at = active.shrinks_at.min(now_ms + SHRINKS_INTERVAL_MS);
                active.deletions_at = active.deletions_at.min(now_ms + SHRINKS_INTERVAL_MS);
            }
            if let Some(version) = rises_to {
                self.raise_kraft_version(version);
            }
            self.append(records, Some(completion), now_ms);
            if has_settings {
                self.elect_unclean_next();
            }
            return;
        }
        // The response may depend on uncommitted records.
        if let Some(completion) = active.await_newest(completion) {
            completion(Ok(self.committed_end));
        }
    }

    /// The decision has already checked the upgrade with the quorum, in the same state.
    fn raise_kraft_version(&mut self, version: i16) {
        let (rng, now_ms) = (Arc::clone(&self.cluster.node.rng), self.now_ms());
        match self.quorum.upgrade(version, now_ms, &*rng) {
            Ok((_, effects)) => {
                tracing::info!(
                    "the voters are now records in the metadata log: kraft.version {version}"
                );
                self.perform(effects);
            }
            Err(why) => tracing::error!(%why, "cannot change kraft.version"),
        }
    }

    /// Makes a decision without a request. Returns the number of its records.
    pub(super) fn decide_alone(
        &mut self,
        decide: impl FnOnce(&Controller<'_>, &mut BrokerSessions, MonotonicMs) -> Decision<()>,
    ) -> usize {
        let now_ms = self.now_ms();
        let Some(active) = &mut self.active else { return 0 };
        let controller = self.cluster.node.controller_on(active.loader.image());
        let records = decide(&controller, &mut active.sessions, now_ms).records;
        let count = records.len();
        if count > 0 {
            self.append(records, None, now_ms);
        }
        count
    }

    /// Appends and replays records. They are published after the commit.
    fn append(
        &mut self,
        mut records: Vec<MetadataRecord>,
        completion: Option<Completion>,
        decided_ms: MonotonicMs,
    ) {
        let refuse = |completion: Option<Completion>, why: Unavailable| {
            if let Some(completion) = completion {
                completion(Err(why));
            }
        };
        let (rng, wall_ms) =
            (Arc::clone(&self.cluster.node.rng), self.cluster.node.clock.wall_ms());
        let Some(active) = &mut self.active else {
            return refuse(completion, Unavailable::NotActive);
        };
        let (epoch, expected_end) = (active.epoch, self.quorum.log().end_offset());
        let level = active.image().metadata_version();
        records.iter_mut().for_each(|record| record.reduce_to(level));
        let batches = match decision_batches(&records, level, expected_end, epoch, wall_ms) {
            Ok(batches) => batches,
            Err(error) => return refuse(completion, Unavailable::Disk(error.to_string())),
        };
        let decision = QuorumDecision { epoch, expected_end, batches };
        let now_ms = self.cluster.node.clock.monotonic_ms();
        let (end, effects) = match self.quorum.append(decision, now_ms, &*rng) {
            Ok(appended) => appended,
            Err(error) => {
                tracing::debug!(%error, "cannot append a decision");
                return refuse(completion, Unavailable::NotActive);
            }
        };
        let replayed = active.loader.replay(&records, end, epoch);
        let changes = replayed.expect("the controller decides only what its own image allows");
        let is_unclean = |record: &&MetadataRecord| matches!(record, MetadataRecord::PartitionChange(it) if it.leader_recovery_state == RECOVERING);
        let unclean = records.iter().filter(is_unclean).count();
        self.cluster.unclean_elections.add(unclean as u64);
        let now_us = self.cluster.node.clock.monotonic_us();
        active.push(end, changes.unwrap_or_default(), completion, decided_ms, now_us);
        active.noop_at = MonotonicMs::NEVER;
        let noop_at = self.active.as_ref().map(|active| self.next_noop(active));
        if let (Some(active), Some(at)) = (&mut self.active, noop_at) {
            active.noop_at = at;
        }
        self.perform(effects);
    }

    /// Executes periodic work that is due: at most one decision about many partitions, because the
    /// quorum must be served in between. The rest is still due afterwards.
    pub(super) fn manage(&mut self) {
        if self.retry_at.is_some() {
            return;
        }
        let now_ms = self.now_ms();
        if let Some(active) = &mut self.active
            && let Some(since_ms) = active.waiting_since_ms()
        {
            active.sessions.on_commit_awaited(since_ms, now_ms);
        }
        let due = |at: Option<MonotonicMs>| at.is_some_and(|at| at <= now_ms);
        let active = self.active.as_ref();
        let expiry = active.and_then(|active| active.sessions.next_expiry_ms());
        let late = active.and_then(|active| active.sessions.next_late_ms());
        let balance = active.map(|active| active.balance_at);
        let unclean = active.map(|active| active.unclean_at);
        let noop = active.map(|active| active.noop_at);
        let tokens = active.map(|active| active.tokens_at);
        if due(late)
            && let Some(active) = &mut self.active
        {
            for id in active.sessions.take_late(now_ms) {
                probe(&self.cluster, active.image(), id);
            }
        }
        if due(expiry) {
            self.log_silent_brokers();
            self.decide_alone(|controller, sessions, now_ms| {
                controller.fence_silent_brokers(sessions, now_ms)
            });
            self.elect_unclean_next();
        } else if due(balance) {
            let count =
                self.decide_alone(|controller, sessions, _| controller.balance_leaders(sessions));
            let next = if count < ELECTIONS_PER_RUN { self.next_balance() } else { now_ms };
            if let Some(active) = &mut self.active {
                active.balance_at = next;
            }
        } else if due(unclean) {
            let count =
                self.decide_alone(|controller, _, _| controller.elect_unclean_where_allowed());
            let next = if count < ELECTIONS_PER_RUN { self.next_unclean() } else { now_ms };
            if let Some(active) = &mut self.active {
                active.unclean_at = next;
            }
        }
        if due(tokens) {
            let wall_ms = self.cluster.node.clock.wall_ms();
            self.decide_alone(|controller, _, _| controller.remove_expired_tokens(wall_ms));
            let next = self.next_tokens();
            if let Some(active) = &mut self.active {
                active.tokens_at = next;
            }
        }
        if due(self.active.as_ref().map(|active| active.shrinks_at)) {
            self.end_lapsed_shrinks();
        }
        if due(self.active.as_ref().map(|active| active.deletions_at)) {
            self.forget_deletions();
        }
        if due(noop) {
            self.append(vec![MetadataRecord::NoOp(NoOpRecord::default())], None, now_ms);
        }
    }

    fn forget_deletions(&mut self) {
        let (now_ms, wall_ms) = (self.now_ms(), self.cluster.node.clock.wall_ms());
        self.decide_alone(|controller, _, _| controller.forget_deletions(wall_ms));
        if let Some(active) = &mut self.active {
            let next = self.cluster.node.controller_on(active.image()).next_deletion_end();
            // The wall clock may jump.
            let pause_ms = next.map(|end_ms| (end_ms - wall_ms).clamp(SHRINKS_INTERVAL_MS, 60_000));
            active.deletions_at = pause_ms.map_or(MonotonicMs::NEVER, |pause_ms| now_ms + pause_ms);
        }
    }

    fn end_lapsed_shrinks(&mut self) {
        let (now_ms, wall_ms) = (self.now_ms(), self.cluster.node.clock.wall_ms());
        if self.decide_alone(|controller, _, _| controller.end_lapsed_shrinks(wall_ms)) > 0 {
            tracing::warn!("a shrink is cancelled, because its tool has fallen silent");
        }
        if let Some(active) = &mut self.active {
            let goes_on = self.cluster.node.controller_on(active.image()).has_shrinks();
            active.shrinks_at =
                if goes_on { now_ms + SHRINKS_INTERVAL_MS } else { MonotonicMs::NEVER };
        }
    }

    /// Elects leaders for partitions without one, in topics that allow unclean elections, as soon
    /// as the loop has served others.
    pub(super) fn elect_unclean_next(&mut self) {
        let now_ms = self.now_ms();
        if let Some(active) = &mut self.active {
            active.unclean_at = now_ms;
        }
    }

    fn next_unclean(&self) -> MonotonicMs {
        self.now_ms() + self.cluster.node.config.settings.controller.unclean_interval_ms
    }

    fn next_tokens(&self) -> MonotonicMs {
        let interval_ms = self.cluster.node.config.settings.controller.tokens_interval_ms;
        interval_ms.map_or(MonotonicMs::NEVER, |interval_ms| self.now_ms() + interval_ms)
    }

    fn next_balance(&self) -> MonotonicMs {
        let interval_ms = self.cluster.node.config.settings.controller.balance_interval_ms;
        interval_ms.map_or(MonotonicMs::NEVER, |interval_ms| self.now_ms() + interval_ms)
    }

    /// The time of the next no-op record (`metadata.max.idle.interval.ms`). A single node needs
    /// none.
    fn next_noop(&self, active: &Active) -> MonotonicMs {
        let interval_ms = self.cluster.node.config.settings.controller.idle_interval_ms;
        let others = active.image().brokers.keys().any(|id| *id != self.cluster.node.id);
        let is_alone = !others && self.quorum.log().voters().len() < 2;
        let interval_ms = interval_ms.filter(|_| !is_alone);
        interval_ms.map_or(MonotonicMs::NEVER, |interval_ms| self.now_ms() + interval_ms)
    }
}

/// Whether a record changes a setting, and not the state that controllers keep in settings.
fn is_setting(record: &MetadataRecord) -> bool {
    matches!(record, MetadataRecord::Config(it) if Notes::named(it.resource_type, &it.resource_name) != Some(Notes::General))
}
