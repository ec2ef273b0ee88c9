//! What the quorum's loop does when the disk of the metadata log is slow or hangs.
//!
//! The active controller resigns. Any other node reads the committed metadata past its own log: a broker must learn
//! that its partitions have other leaders, or its clients would wait until their requests time out.

use std::sync::Arc;

use kalda_controller::slow_disks::{SLOW_SYNC_MS, is_far_slower};
use kalda_metadata::Changes;
use kalda_model::BrokerId;
use kalda_net::task::spawn_local;
use kalda_raft::fetched_records;
use kalda_raft::quorum::{
    FetchRequest, Input, OffsetAndEpoch, ReplicaKey, ReplicaProgress, Request, Response,
    ResponseBody,
};

use super::driver::QuorumLoop;
use super::handle::Event;

use crate::cluster::disk_watch::Samples;

/// The controller first moves the partitions on its disk, and lets the brokers see that.
const RESIGN_AFTER_MS: i64 = 1_000;

/// From this time for a sync on, the node does not wait for its log.
const READ_AHEAD_MS: i64 = 500;

/// The election timeouts that each sign of slow voters adds, and their limit.
const PATIENCE_STEP: i64 = 3;
const PATIENCE_MAX: i64 = 12;

impl QuorumLoop {
    /// Gives an election more time if a disk is known to be slow, and after each epoch without a commit.
    pub(super) fn adjust_patience(&mut self) {
        let failed = self.quorum.epoch().0 - self.committed_epoch.max(self.start_epoch).0;
        let is_slow = self.active.is_none() && self.loader.image().slow_disks().next().is_some();
        let signs = i64::from(failed.max(0)) + i64::from(is_slow);
        self.quorum.set_patience(PATIENCE_MAX.min(signs * PATIENCE_STEP));
    }

    pub(super) fn on_slow_sync(&mut self) {
        self.resign_if_slow();
        if self.cluster.disk_watch.of_metadata().read(Samples::latest_ms) >= READ_AHEAD_MS {
            self.read_ahead();
        }
    }

    fn resign_if_slow(&mut self) {
        let (now_ms, disk) = (self.now_ms(), self.cluster.disk_watch.of_metadata());
        let Some(active) = &mut self.active else { return };
        active.commits.running_ms =
            active.waiting_since_ms().map_or(0, |since_ms| now_ms - since_ms);
        let is_there = |it: &&ReplicaProgress| {
            it.is_voter && it.last_caught_up_ms.is_some_and(|at| now_ms - at < 2 * RESIGN_AFTER_MS)
        };
        let own = self.cluster.node.id;
        let others = self
            .quorum
            .describe()
            .iter()
            .filter(is_there)
            .filter(|it| it.replica.id != own)
            .count();
        let can_be_replaced = others > self.quorum.log().voters().len() / 2
            && active.confirmed_ms + 2 * RESIGN_AFTER_MS > now_ms;
        // Beside busy partitions, the writes of this node delay the commits too. Then the brokers' disks are the measure.
        // A disk still counts as slow after it has recovered, so its latest syncs must be slow too.
        let sustained_ms = disk.read(Samples::sustained_ms);
        let is_judged = sustained_ms >= SLOW_SYNC_MS / 2
            && disk.is_judged_slow(&self.cluster.node)
            && active.image().slow_disks().count() == 1;
        let is_slow = can_be_replaced
            && (is_judged || is_far_slower(sustained_ms, active.commits.usual_ms()));
        active.slow_since_ms = is_slow.then(|| active.slow_since_ms.unwrap_or(now_ms));
        if active.slow_since_ms.is_none_or(|since_ms| now_ms - since_ms < RESIGN_AFTER_MS) {
            return;
        }
        disk.on_behind_quorum();
        if self.cluster.node.controller_on(active.image()).avoids_slow_disks() {
            tracing::warn!(
                "this node resigns as the active controller: {} is slow",
                self.directory.shown_path()
            );
            self.handle(Input::Resign);
        }
    }

    fn read_ahead(&mut self) {
        let leader = self.quorum.leader().filter(|leader| *leader != self.cluster.node.id);
        let Some((leader, address)) = leader.and_then(|id| Some((id, self.address(id)?))) else {
            return;
        };
        if self.cluster.node.epoch().0 < 0 || std::mem::replace(&mut self.is_reading_ahead, true) {
            return;
        }
        let request = Request::Fetch(FetchRequest {
            // Without an id, the fetch offset confirms nothing.
            replica: ReplicaKey { id: BrokerId::NONE, directory: None },
            epoch: self.quorum.epoch(),
            end: OffsetAndEpoch { offset: self.committed_end, epoch: self.committed_epoch },
            high_watermark: self.committed_end,
            wait_ms_max: 0,
        });
        let (cluster, links) = (Arc::clone(&self.cluster), self.links.clone());
        spawn_local(async move {
            let response = links.call(&cluster, (leader, &address), &request).await;
            cluster.quorum.send(Event::ReadAhead(response.ok()));
        });
    }

    pub(super) fn on_read_ahead(&mut self, response: Option<Response>) {
        self.is_reading_ahead = false;
        let response = response.filter(|_| self.active.is_none());
        let Some(Response { refusal: None, body: ResponseBody::Fetch(fetched), epoch, .. }) =
            response
        else {
            return;
        };
        let mut changes = Changes::default();
        for batch in &fetched.batches {
            let end = batch.base_offset.plus(batch.record_count);
            if batch.base_offset != self.committed_end
                || end > fetched.high_watermark
                || batch.epoch > epoch
            {
                continue;
            }
            let Ok(records) = fetched_records(batch) else { break };
            let committed = kalda_raft::Committed { records, end_offset: end, epoch: batch.epoch };
            let Some(news) = self.replay(&committed) else { return };
            changes.extend(news);
        }
        self.cluster.history.set_ahead_of_log(true);
        self.publish(changes);
    }
}
