//! Deletes the records of `__share_group_state` that no state needs any more.

use std::sync::Arc;

use kalda_coordinator::share::ShareStateShard;

use crate::coordinators::Coordinators;
use crate::coordinators::runtime::LiveShard;
use crate::node::Node;

/// Runs until the broker stops.
pub(crate) async fn run(coordinators: Arc<Coordinators>) {
    loop {
        tokio::select! {
            biased;
            () = coordinators.node.stopping() => return,
            () = tokio::time::sleep(coordinators.node.config.settings.shares.prune_interval) => {}
        }
        for shard in coordinators.shares.all() {
            prune(&coordinators.node, &shard);
        }
    }
}

fn prune(node: &Node, shard: &LiveShard<ShareStateShard>) {
    let Some(needed_from) = shard.observe_whole(ShareStateShard::needed_from) else { return };
    let now_ms = node.clock.wall_ms();
    let partition = shard.partition();
    let deleted = partition.try_leader_log(shard.leader_epoch(), |log, state| {
        let before = needed_from.min(state.high_watermark());
        let is_due = before > log.log_start_offset();
        is_due.then(|| log.delete_records_before(before, now_ms)).transpose()
    });
    // If another broker leads now, it deletes the records.
    if let Ok(Some(_)) = deleted {
        partition.directory().note_removal();
    }
}
