//! The leader's Fetch and FetchSnapshot. The fetch offset also confirms which records a follower
//! has flushed.

use bytes::Bytes;
use kalda_model::{LeaderEpoch, MonotonicMs, Offset};

use super::effect::{Effect, RequestId};
use super::log_view::Fit;
use super::message::{
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, Refusal, ResponseBody,
};
use super::role::{Leading, Parked, Progress, Role};
use super::voters::ReplicaKey;
use super::{Moment, Quorum};

/// The largest number of tracked replicas. Any client can claim to be an observer.
const REPLICAS_MAX: usize = 2000;
/// Observers without a fetch for this time are removed.
const OBSERVER_SESSION_MS: i64 = 300_000;

impl Quorum {
    pub(super) fn on_fetch(&mut self, id: RequestId, fetch: &FetchRequest, at: Moment<'_>) {
        let is_sane = fetch.end.offset >= Offset::ZERO && fetch.replica.id != self.local.id;
        if is_sane {
            self.note_end(fetch.replica.id, fetch.epoch, fetch.end);
            self.note_objection(fetch, at);
        }
        let refusal = self.leader_refusal(fetch.epoch);
        if let Some(refusal) = refusal.or((!is_sane).then_some(Refusal::InvalidRequest)) {
            return self.respond(id, Some(refusal), ResponseBody::Plain);
        }
        self.release_parked(fetch.replica);
        let fit = self.log.fit(fetch.end);
        let end = (fit == Fit::Prefix).then_some(fetch.end.offset);
        let is_tracked = self.track(fetch.replica, end, at);
        let high_watermark = self.high_watermark;
        let body = FetchResponse { high_watermark, ..FetchResponse::default() };
        match fit {
            Fit::Prefix => {}
            Fit::Diverging(end) => {
                let body = FetchResponse { diverging: Some(end), ..body };
                return self.respond(id, None, ResponseBody::Fetch(body));
            }
            Fit::Snapshot(snapshot) => {
                let body = FetchResponse { snapshot: Some(snapshot), ..body };
                return self.respond(id, None, ResponseBody::Fetch(body));
            }
        }
        self.advance_high_watermark(at);
        let parked = Parked {
            request: id,
            from: fetch.end.offset,
            high_watermark: fetch.high_watermark,
            deadline: at.now + fetch.wait_ms_max.clamp(0, self.settings.fetch_timeout_ms / 2),
        };
        match &mut self.role {
            Role::Leader(leading) if is_tracked => {
                leading.parked.insert(fetch.replica, parked);
            }
            _ => self.respond_to_fetch(parked),
        }
    }

    pub(super) fn on_fetch_snapshot(
        &mut self,
        id: RequestId,
        fetch: &FetchSnapshotRequest,
        at: Moment<'_>,
    ) {
        let refusal = self.leader_refusal(fetch.epoch);
        let is_self = fetch.replica.id == self.local.id;
        if let Some(refusal) = refusal.or(is_self.then_some(Refusal::InvalidRequest)) {
            return self.respond(id, Some(refusal), ResponseBody::Plain);
        }
        let end = match &self.role {
            Role::Leader(leading) => leading.replicas.get(&fetch.replica).and_then(|it| it.end),
            _ => None,
        };
        self.track(fetch.replica, end, at);
        let body = ResponseBody::FetchSnapshot(FetchSnapshotResponse {
            id: fetch.id,
            position: fetch.position,
            size: 0,
            bytes: Bytes::new(),
        });
        if self.log.snapshot() == Some(fetch.id) {
            let response = self.response(None, body);
            self.effects.push(Effect::RespondSnapshot { request: id, response });
        } else {
            self.respond(id, Some(Refusal::SnapshotNotFound), body);
        }
    }

    pub(super) fn leader_refusal(&self, epoch: LeaderEpoch) -> Option<Refusal> {
        if epoch < self.epoch() {
            Some(Refusal::FencedLeaderEpoch)
        } else if epoch > self.epoch() {
            Some(Refusal::UnknownLeaderEpoch)
        } else {
            (!matches!(self.role, Role::Leader(_))).then_some(Refusal::NotLeader)
        }
    }

    /// Stores the progress of a replica. Returns false if it is not tracked.
    fn track(&mut self, replica: ReplicaKey, end: Option<Offset>, at: Moment<'_>) -> bool {
        let leader_end = self.log.end_offset();
        let voters = self.log.voters().clone();
        let Role::Leader(leading) = &mut self.role else { return false };
        let known = leading.replicas.get(&replica).copied();
        if known.is_none() {
            let is_live =
                |progress: &Progress| progress.last_fetch_ms + OBSERVER_SESSION_MS > at.now;
            leading.replicas.retain(|key, progress| voters.contains(key) || is_live(progress));
            if leading.replicas.len() >= REPLICAS_MAX && !voters.contains(&replica) {
                return false;
            }
        }
        let caught_up_before = known.and_then(|it| it.last_caught_up_ms);
        let last_caught_up_ms = match (end, known) {
            (Some(end), _) if end >= leader_end => Some(at.now),
            (Some(end), Some(known)) if end >= known.leader_end => Some(known.last_fetch_ms),
            _ => caught_up_before,
        };
        let progress = Progress { end, last_fetch_ms: at.now, last_caught_up_ms, leader_end };
        leading.replicas.insert(replica, progress);
        true
    }

    /// Ends the waiting fetch of a replica that sent another one.
    fn release_parked(&mut self, replica: ReplicaKey) {
        let Role::Leader(leading) = &mut self.role else { return };
        if let Some(parked) = leading.parked.remove(&replica) {
            let high_watermark = self.high_watermark;
            let body = FetchResponse { high_watermark, ..FetchResponse::default() };
            self.respond(parked.request, None, ResponseBody::Fetch(body));
        }
    }

    pub(super) fn on_roll_call(&mut self, at: Moment<'_>) {
        let Role::Leader(leading) = &mut self.role else { return };
        let is_voter = |replica: &ReplicaKey| self.log.voters().voter(replica.id).is_some();
        for (_, parked) in leading.parked.iter_mut().filter(|(replica, _)| is_voter(replica)) {
            parked.deadline = at.now;
        }
    }

    /// Responds to waiting fetches that have new data or whose wait time is over.
    pub(super) fn respond_to_parked(&mut self, at: Moment<'_>) -> MonotonicMs {
        let (end, high_watermark) = (self.log.end_offset(), self.high_watermark);
        let Role::Leader(leading) = &mut self.role else { return MonotonicMs::NEVER };
        let is_due = |parked: &Parked| {
            let has_news = end > parked.from || high_watermark > parked.high_watermark;
            has_news || parked.deadline <= at.now
        };
        let due: Vec<_> = leading.parked.values().copied().filter(is_due).collect();
        leading.parked.retain(|_, parked| !is_due(parked));
        let wake_at = leading.parked.values().map(|parked| parked.deadline).min();
        for parked in due {
            self.respond_to_fetch(parked);
        }
        wake_at.unwrap_or(MonotonicMs::NEVER)
    }

    fn respond_to_fetch(&mut self, parked: Parked) {
        let high_watermark = self.high_watermark;
        let body = FetchResponse { high_watermark, ..FetchResponse::default() };
        let response = self.response(None, ResponseBody::Fetch(body));
        let request = parked.request;
        if parked.from < self.log.end_offset() && parked.from >= self.log.start_offset() {
            let read_from = parked.from;
            self.effects.push(Effect::RespondRecords { request, response, read_from });
        } else {
            self.effects.push(Effect::Respond { request, response });
        }
    }
}

impl Leading {
    /// The time of the replica's last fetch, or the beginning of this leadership.
    pub(super) fn last_fetch_at(&self, replica: Option<&Progress>) -> MonotonicMs {
        replica.map_or(self.since, |progress| progress.last_fetch_ms)
    }
}
