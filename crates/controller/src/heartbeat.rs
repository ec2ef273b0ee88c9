//! BrokerHeartbeat: fencing, unfencing and controlled shutdown (`ReplicationControlManager`,
//! `BrokerHeartbeatManager`); also fencing without a heartbeat.

use kalda_metadata::BrokerRegistration;
use kalda_model::{BrokerId, DirectoryId, MonotonicMs};
use kalda_protocol::messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use kalda_protocol::stored::metadata::{BrokerRegistrationChangeRecord, MetadataRecord};

use crate::features::METADATA_VERSION_CORDONED;
use crate::partition_updates::Draft;
use crate::settling::{Fencing, Goal, fencing};
use crate::{BrokerSessions, Controller, Decision};

/// The state of a broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutdownNow,
}

impl Controller<'_> {
    /// Handles BrokerHeartbeat: fences or unfences the broker, or continues its controlled
    /// shutdown. Replicas in log directories that it reports as offline leave their ISRs, and those
    /// in nearly full ones stop leading.
    #[must_use]
    pub fn broker_heartbeat(
        &self,
        request: &BrokerHeartbeatRequest,
        sessions: &mut BrokerSessions,
        now_ms: MonotonicMs,
    ) -> Decision<BrokerHeartbeatResponse> {
        if let Err(code) = self.check_broker_epoch(request.broker_id, request.broker_epoch) {
            let response = BrokerHeartbeatResponse {
                error_code: code.code(),
                ..BrokerHeartbeatResponse::default()
            };
            return Decision { records: Vec::new(), response };
        }
        let broker = &*self.image.brokers[&BrokerId(request.broker_id)];
        let offset = request.current_metadata_offset;
        let registered_at = sessions.on_heartbeat(broker.id, broker.epoch, offset, now_ms);
        let is_caught_up = offset >= registered_at;
        let now = State::of(broker);
        let mut next = self.next_state(broker, request, is_caught_up, sessions);
        let mut draft = Draft::new(self);
        draft.records.extend(enter(broker, now, next));
        let (failed, online): (Vec<_>, Vec<_>) =
            broker.log_dirs.iter().partition(|one| request.offline_log_dirs.contains(one));
        let has_no_directory = !failed.is_empty() && online.is_empty();
        if !failed.is_empty() && !has_no_directory {
            draft.records.push(keeps_directories(broker, online));
        }
        let is_fenced = matches!(next, State::Fenced | State::ShutdownNow);
        let goal = match now {
            State::Fenced if is_fenced => None,
            _ if is_fenced => Some(Goal::Fenced),
            _ if has_no_directory => Some(Goal::OutOfSync),
            _ => (!draft.records.is_empty()).then_some(Goal::AsRegistered),
        };
        draft.records.extend(self.cordoned(broker, request));
        if let Some(goal) = goal {
            sessions.unsettled.insert(broker.id, goal);
            if !self.settle_in(&mut draft, sessions, broker.id) && is_fenced {
                // It is fenced by the last step. The broker asks again until then.
                next = now;
            }
        }
        draft.records.extend(self.renew_leases(broker.id, &request.kalda_leases));
        self.on_disks_reported(request, &mut draft, sessions, now_ms);
        draft.step(|controller| (controller.prefer_longest_logs(request, sessions), ()));
        draft.step(|controller| (Vec::from_iter(controller.store_stamps(request)), ()));
        draft.step(|controller| (controller.grow_default_topics(), ()));
        for wanted in &request.kalda_wanted_replicas {
            draft.step(|controller| (controller.grow_internal_topic(wanted), ()));
        }
        if next == State::ShutdownNow {
            sessions.end(broker.id);
        }
        let response = BrokerHeartbeatResponse {
            is_caught_up,
            is_fenced: matches!(next, State::Fenced | State::ShutdownNow),
            should_shut_down: next == State::ShutdownNow,
            ..BrokerHeartbeatResponse::default()
        };
        Decision { records: draft.records, response }
    }

    /// Fences all brokers whose sessions have expired, and continues what earlier decisions about
    /// brokers began ([`settling`](crate::settling)).
    #[must_use]
    pub fn fence_silent_brokers(
        &self,
        sessions: &mut BrokerSessions,
        now_ms: MonotonicMs,
    ) -> Decision<()> {
        for id in sessions.take_expired(now_ms) {
            sessions.unsettled.insert(id, Goal::Fenced);
        }
        Decision { records: self.settle(sessions), response: () }
    }

    /// Fences a broker whose process has ended: its connection broke, and it cannot be reached.
    #[must_use]
    pub fn fence_broker(&self, sessions: &mut BrokerSessions, id: BrokerId) -> Decision<()> {
        sessions.end(id);
        sessions.unsettled.insert(id, Goal::Fenced);
        Decision { records: self.settle(sessions), response: () }
    }

    /// Works around the log directories of a broker that are nearly full or slow.
    fn on_disks_reported(
        &self,
        request: &BrokerHeartbeatRequest,
        draft: &mut Draft<'_>,
        sessions: &mut BrokerSessions,
        now_ms: MonotonicMs,
    ) {
        let id = BrokerId(request.broker_id);
        sessions.disk_space.on_heartbeat(request);
        draft.records.extend(self.judge_disks(
            id,
            &request.kalda_sync_times,
            &mut sessions.disk_times,
            now_ms,
        ));
        if sessions.unsettled.contains_key(&id) {
            return;
        }
        let (space, changes_max) = (&sessions.disk_space, sessions.changes_per_decision);
        let most = changes_max.saturating_sub(draft.records.len());
        draft.step(|controller| (controller.relieve(id, space, most), ()));
        let most = changes_max.saturating_sub(draft.records.len());
        draft.step(|controller| (controller.avoid_slow_disks(id, space, most), ()));
    }

    fn next_state(
        &self,
        broker: &BrokerRegistration,
        request: &BrokerHeartbeatRequest,
        is_caught_up: bool,
        sessions: &mut BrokerSessions,
    ) -> State {
        match State::of(broker) {
            State::Fenced if request.want_shut_down => State::ShutdownNow,
            State::Fenced if !request.want_fence && is_caught_up => State::Unfenced,
            State::Fenced => State::Fenced,
            State::Unfenced if request.want_fence && request.want_shut_down => State::ShutdownNow,
            State::Unfenced if request.want_fence => State::Fenced,
            State::Unfenced if request.want_shut_down && self.is_needed(broker.id) => {
                State::ControlledShutdown
            }
            State::Unfenced if request.want_shut_down => State::ShutdownNow,
            State::Unfenced => State::Unfenced,
            State::ControlledShutdown
                if sessions.unsettled.contains_key(&broker.id)
                    || self.leads_anything(broker.id) =>
            {
                State::ControlledShutdown
            }
            State::ControlledShutdown => {
                // Its last partition was moved at or before the newest known record.
                let newest = self.image.end_offset.0 - 1;
                let must_be_applied = sessions.shutdown_offset(broker.id, newest);
                if sessions.lowest_active_offset(self.image) >= must_be_applied {
                    State::ShutdownNow
                } else {
                    State::ControlledShutdown
                }
            }
            State::ShutdownNow => State::ShutdownNow,
        }
    }

    /// Stores the cordoned log directories, which get no new replicas, if they have changed.
    fn cordoned(
        &self,
        broker: &BrokerRegistration,
        request: &BrokerHeartbeatRequest,
    ) -> Vec<MetadataRecord> {
        let is_kept = self.image.metadata_version() >= METADATA_VERSION_CORDONED;
        let reported = request.cordoned_log_dirs.as_ref();
        let known = broker.cordoned_log_dirs.as_deref().unwrap_or_default();
        let changed = reported.filter(|now| is_kept && known != now.as_slice());
        let record = changed.map(|now| BrokerRegistrationChangeRecord {
            broker_id: broker.id.0,
            broker_epoch: broker.epoch.0,
            cordoned_log_dirs: Some(now.clone()),
            ..BrokerRegistrationChangeRecord::default()
        });
        record.map(MetadataRecord::BrokerRegistrationChange).into_iter().collect()
    }

    /// Whether other brokers must learn of the shutdown of `id` before it ends.
    fn is_needed(&self, id: BrokerId) -> bool {
        self.leads_anything(id) || (self.is_indispensable_voter(id) && self.image.brokers.len() > 1)
    }

    fn leads_anything(&self, id: BrokerId) -> bool {
        let mut topics = self.image.topics.iter();
        topics.any(|topic| topic.partitions.values().any(|partition| partition.leader == id))
    }
}

impl State {
    fn of(broker: &BrokerRegistration) -> Self {
        match (broker.fenced, broker.in_controlled_shutdown) {
            (true, _) => Self::Fenced,
            (false, true) => Self::ControlledShutdown,
            (false, false) => Self::Unfenced,
        }
    }
}

/// The record for a new state. A broker is fenced after it has left its ISRs.
fn enter(broker: &BrokerRegistration, now: State, next: State) -> Option<MetadataRecord> {
    match next {
        _ if now == next => None,
        State::Fenced | State::ShutdownNow => None,
        State::Unfenced => Some(fencing(broker, Fencing::Unfence)),
        State::ControlledShutdown => {
            let stopping = BrokerRegistrationChangeRecord {
                broker_id: broker.id.0,
                broker_epoch: broker.epoch.0,
                in_controlled_shutdown: 1,
                ..BrokerRegistrationChangeRecord::default()
            };
            Some(MetadataRecord::BrokerRegistrationChange(stopping))
        }
    }
}

/// The record for a broker that keeps only the directories `online`.
fn keeps_directories(broker: &BrokerRegistration, online: Vec<DirectoryId>) -> MetadataRecord {
    MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChangeRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch.0,
        log_dirs: online,
        ..BrokerRegistrationChangeRecord::default()
    })
}
