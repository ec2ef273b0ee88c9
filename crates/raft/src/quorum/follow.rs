//! The follower's Fetch and FetchSnapshot: appending to, truncating and replacing its log.

use kalda_model::{BrokerId, LeaderEpoch, MonotonicMs, Offset};

use super::effect::{Effect, Fault};
use super::log_view::{LogView, OffsetAndEpoch};
use super::message::{
    Batch, Body, FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, Request,
};
use super::role::Role;
use super::{Moment, Quorum};
use crate::snapshot::SnapshotId;

/// The pause between two requests for the leader, as a multiple of the retry backoff.
const DISCOVERY_BACKOFFS: i64 = 5;

impl Quorum {
    pub(super) fn poll_unattached(&mut self, deadline: MonotonicMs, at: Moment<'_>) -> MonotonicMs {
        let wake_at = if self.may_stand() { deadline } else { MonotonicMs::NEVER };
        if wake_at <= at.now {
            self.become_prospective(at);
            return at.now;
        }
        wake_at.min(self.discover(at))
    }

    pub(super) fn poll_follower(&mut self, at: Moment<'_>) -> MonotonicMs {
        let Role::Follower(following) = &self.role else { return MonotonicMs::NEVER };
        let (leader, deadline) = (following.leader, following.fetch_deadline);
        let is_replacing = following.snapshot.is_some();
        let is_late = deadline <= at.now;
        if is_late && self.may_stand() {
            self.become_prospective(at);
            return at.now;
        }
        let wake_at = if self.may_stand() || !is_late { deadline } else { MonotonicMs::NEVER };
        if is_late {
            // An observer cannot start an election, but it can ask other nodes for a new leader. A
            // candidate's log may already contain it as a voter, so it must not reject that
            // candidate's pre-vote.
            if let Role::Follower(following) = &mut self.role {
                following.has_fetched = false;
            }
            return wake_at.min(self.discover(at));
        }
        if self.rejects_leader() {
            return wake_at;
        }
        let (is_due, is_replacing_voter) =
            (following.announce_at <= at.now, following.is_replacing_voter);
        // Until this node is added, the quorum lacks a voter.
        let is_urgent = |it: &Request| is_replacing_voter && matches!(it, Request::AddVoter { .. });
        if (is_due || is_replacing_voter)
            && self.peers.ready_at(leader) <= at.now
            && let Some(change) = self.own_change().filter(|it| is_due || is_urgent(it))
        {
            // No fetch can be sent before the response. The pause between two such requests leaves
            // time to catch up.
            let pause_ms = self.settings.request_timeout_ms + self.settings.fetch_timeout_ms;
            if let Role::Follower(following) = &mut self.role {
                following.announce_at = at.now + pause_ms;
                following.is_replacing_voter = matches!(change, Request::RemoveVoter { .. });
            }
            return wake_at.min(self.send(leader, change, at));
        }
        let is_flushed = self.log.flushed_offset() == self.log.end_offset();
        let sign_at = if is_flushed || is_replacing {
            MonotonicMs(i64::MIN)
        } else {
            self.next_sign_at(deadline)
        };
        if at.now < sign_at {
            return wake_at.min(sign_at);
        }
        let Some(request) = self.next_fetch() else { return wake_at };
        if let (Role::Follower(following), Request::Fetch(fetch)) = (&mut self.role, &request)
            && self.peers.ready_at(leader) <= at.now
        {
            following.reported_end = Some(fetch.end.offset);
        }
        wake_at.min(self.send(leader, request, at))
    }

    /// Whether this replica can start an election. Not while a snapshot replaces its log. A voter
    /// whose removal may be uncommitted can still stand: it may have the only copy of the newest
    /// records, and it does not vote for shorter logs.
    pub(super) fn may_stand(&self) -> bool {
        let mut sets = self.log.voters_since(self.high_watermark);
        let is_voter = sets.any(|voters| voters.contains(&self.local));
        self.installing.is_none()
            && !self.is_excluded
            && is_voter
            && (self.log.end_offset() == Offset::ZERO || self.is_up_to_date(self.log.end()))
    }

    /// Looks for the leader: sends a fetch to a random peer, with a pause after each.
    fn discover(&mut self, at: Moment<'_>) -> MonotonicMs {
        if self.peers.has_any_in_flight(at.now) {
            return self.peers.next_deadline(at.now);
        }
        if at.now < self.discover_at {
            return self.discover_at;
        }
        let Some(mut request) = self.fetch_request() else { return MonotonicMs::NEVER };
        let Some(peer) = self.any_peer(at) else { return MonotonicMs::NEVER };
        if self.election.is_newcomer && self.leader() != Some(peer) {
            // Other newcomers need its log end offset, but a leader must not take it for a
            // follower.
            request = FetchRequest { replica: self.local, epoch: LeaderEpoch(0), ..request };
        }
        self.discover_at = at.now + self.settings.retry_backoff_ms * DISCOVERY_BACKOFFS;
        self.send(peer, Request::Fetch(request), at)
    }

    /// When to send the next fetch during a slow flush. The log cannot grow before the flush ends,
    /// but without fetches the leader and the follower would take each other for dead.
    fn next_sign_at(&self, fetch_deadline: MonotonicMs) -> MonotonicMs {
        let last_response_at = fetch_deadline - self.settings.fetch_timeout_ms;
        last_response_at + self.settings.fetch_timeout_ms / 4
    }

    fn next_fetch(&self) -> Option<Request> {
        let Role::Follower(following) = &self.role else { return None };
        match following.snapshot {
            Some((id, position)) => Some(Request::FetchSnapshot(FetchSnapshotRequest {
                replica: self.fetches_as(),
                epoch: self.epoch(),
                id,
                position: position?,
            })),
            None => self.fetch_request().map(Request::Fetch),
        }
    }

    /// Reports only flushed records, because the leader commits what a majority has reported.
    fn fetch_request(&self) -> Option<FetchRequest> {
        self.installing.is_none().then(|| FetchRequest {
            replica: self.fetches_as(),
            epoch: self.epoch(),
            end: self.log.flushed_end(),
            // An empty voter must see that records were committed. A higher value would delay the leader's response.
            high_watermark: self.high_watermark.max(self.committed_before.min(Offset(1))),
            wait_ms_max: self.settings.fetch_wait_ms_max,
        })
    }

    /// The leader's process has ended. A random delay keeps the followers from standing at the same
    /// time.
    pub(super) fn on_gone(&mut self, node: BrokerId, at: Moment<'_>) {
        let pause = self.settings.gone_backoff_ms(at.rng);
        let Role::Follower(following) = &mut self.role else { return };
        if following.leader == node {
            following.has_fetched = false;
            following.fetch_deadline = following.fetch_deadline.min(at.now + pause);
        }
    }

    /// Restarts the fetch timeout after a response of the leader. Returns false if `from` is not
    /// the leader.
    fn on_leader_response(&mut self, from: BrokerId, at: Moment<'_>) -> bool {
        let Role::Follower(following) = &mut self.role else { return false };
        if following.leader != from {
            return false;
        }
        following.has_fetched = true;
        following.fetch_deadline = at.now + self.settings.fetch_timeout_ms;
        true
    }

    pub(super) fn on_fetch_response(
        &mut self,
        from: BrokerId,
        fetch: FetchResponse,
        at: Moment<'_>,
    ) {
        if !self.on_leader_response(from, at) || !self.has_reported_all() {
            return;
        }
        if let Some(diverging) = fetch.diverging {
            self.truncate_diverging(from, diverging, at);
        } else if let Some(id) = fetch.snapshot {
            self.begin_snapshot(from, id, at);
        } else {
            let (committed, has_more) = (fetch.high_watermark, !fetch.batches.is_empty());
            self.append_fetched(fetch.batches);
            let high_watermark = committed.min(self.log.end_offset());
            if high_watermark > self.high_watermark {
                self.high_watermark = high_watermark;
                self.effects.push(Effect::HighWatermark(high_watermark));
                self.remember_voters();
            }
            self.note_committed(committed, has_more);
            self.compare_voters(committed);
        }
    }

    /// Whether the last fetch reported the whole log. If not, it was sent during a flush, and its
    /// response is based on a shorter log.
    fn has_reported_all(&self) -> bool {
        let Role::Follower(following) = &self.role else { return false };
        following.reported_end == Some(self.log.end_offset())
    }

    /// The end of the records that no leader may remove.
    fn committed(&self) -> Offset {
        self.high_watermark.max(self.committed_before)
    }

    fn truncate_diverging(&mut self, from: BrokerId, diverging: OffsetAndEpoch, at: Moment<'_>) {
        let to = self.log.truncation_offset(diverging);
        let high_watermark = self.committed();
        if to < high_watermark {
            self.effects.push(Effect::Fault(Fault::BelowHighWatermark { to, high_watermark }));
            self.peers.pause(from, self.retry_at(at));
        } else if to < self.log.end_offset() {
            self.log.truncate(to);
            self.effects.push(Effect::Truncate(to));
        } else {
            self.peers.pause(from, self.retry_at(at));
        }
    }

    /// Appends the batches that continue the log. Batches of a later epoch than the leader's are
    /// ignored: the old leader read them after a new one had taken over (KAFKA-18723).
    fn append_fetched(&mut self, batches: Vec<Batch>) {
        let mut appended = Vec::new();
        for batch in batches {
            let is_whole = match &batch.body {
                Body::Data(_) => batch.record_count > 0,
                Body::Control(records) => {
                    i64::try_from(records.len()) == Ok(batch.record_count) && !records.is_empty()
                }
            };
            let epochs = self.log.end().epoch..=self.epoch();
            let is_next = batch.base_offset == self.log.end_offset();
            if !is_whole || !is_next || !epochs.contains(&batch.epoch) {
                break;
            }
            self.log.append(&batch);
            appended.push(batch);
        }
        if !appended.is_empty() {
            self.effects.push(Effect::Append(appended));
        }
    }

    fn begin_snapshot(&mut self, from: BrokerId, id: SnapshotId, at: Moment<'_>) {
        if id.end_offset < self.committed() {
            let (to, high_watermark) = (id.end_offset, self.committed());
            self.effects.push(Effect::Fault(Fault::BelowHighWatermark { to, high_watermark }));
            self.peers.pause(from, self.retry_at(at));
        } else if let Role::Follower(following) = &mut self.role {
            following.snapshot = Some((id, Some(0)));
        }
    }

    pub(super) fn on_snapshot_response(
        &mut self,
        from: BrokerId,
        piece: FetchSnapshotResponse,
        at: Moment<'_>,
    ) {
        if !self.on_leader_response(from, at) {
            return;
        }
        let pause_until = self.retry_at(at);
        let Role::Follower(following) = &mut self.role else { return };
        let Some((id, Some(position))) = following.snapshot else { return };
        let next = piece.position.saturating_add(piece.bytes.len() as u64);
        let is_expected = piece.id == id && piece.position == position && next <= piece.size;
        let is_last = next == piece.size;
        if !is_expected || (piece.bytes.is_empty() && !is_last) {
            following.snapshot = None;
            return self.peers.pause(from, pause_until);
        }
        following.snapshot = Some((id, (!is_last).then_some(next)));
        if is_last {
            self.installing = Some(id);
        }
        self.effects.push(Effect::WriteSnapshot { id, position, bytes: piece.bytes, is_last });
    }

    /// The leader has a newer snapshot. The next fetch returns its id.
    pub(super) fn restart_snapshot(&mut self) {
        if let Role::Follower(following) = &mut self.role {
            following.snapshot = None;
        }
    }

    pub(super) fn on_snapshot_installed(&mut self, log: LogView) {
        if self.installing.take().is_none() {
            return;
        }
        self.restart_snapshot();
        self.log = log;
        if self.log.start_offset() > self.high_watermark {
            self.high_watermark = self.log.start_offset();
            self.effects.push(Effect::HighWatermark(self.high_watermark));
        }
    }

    pub(super) fn on_snapshot_unusable(&mut self, id: SnapshotId, at: Moment<'_>) {
        if self.installing.take_if(|installing| *installing == id).is_some() {
            self.restart_snapshot();
            if let Some(leader) = self.leader() {
                self.peers.pause(leader, self.retry_at(at));
            }
        }
    }

    pub(super) fn on_snapshot_taken(&mut self, id: SnapshotId) {
        let is_committed = id.end_offset <= self.high_watermark && id.end_offset > Offset::ZERO;
        let end = OffsetAndEpoch { offset: id.end_offset, epoch: id.epoch };
        if is_committed && self.log.holds(end) {
            self.log.on_snapshot(id);
        }
    }
}
