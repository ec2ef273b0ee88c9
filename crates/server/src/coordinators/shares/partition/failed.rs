//! Lists, retries and drops the failed records of a share partition.

use std::sync::Arc;

use kalda_extensions::calls::queue::Step;
use kalda_extensions::state::queue::Marks;
use kalda_protocol::ErrorCode;
use tokio::sync::oneshot;

use super::LivePartition;
use crate::coordinators::Coordinators;

impl LivePartition {
    /// Returns the records that are failed after the step, once it is stored.
    pub(crate) async fn serve_failed(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        step: &Step,
    ) -> Result<Marks, ErrorCode> {
        let served = self.serve(coordinators, step).await;
        if !coordinators.share_groups.sessions.has_group(&self.key.group) {
            self.retire(coordinators);
        }
        served
    }

    async fn serve(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        step: &Step,
    ) -> Result<Marks, ErrorCode> {
        let log_start =
            self.hosted.with_leader_log(self.leader_epoch, |log, _| log.log_start_offset())?;
        let (stored, pending) = oneshot::channel();
        let left = {
            let mut state = self.lock()?;
            state.partition.on_log_start(log_start);
            let (left, write) = match step {
                Step::List => {
                    self.write_changes(coordinators, &mut state);
                    return Ok(state.partition.failed());
                }
                Step::Retry(ranges) => state.partition.retry(ranges, log_start),
                Step::Drop(ranges) => (Marks::default(), state.partition.drop_failed(ranges)),
                Step::DropForgotten => (Marks::default(), state.partition.drop_forgotten()),
            };
            state.acknowledging.push((write, stored));
            self.write_changes(coordinators, &mut state);
            left
        };
        pending.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)).map(|()| left)
    }
}
