//! Kalda's choice between the journal and a direct sync, with the limits of `crates/storage/src/log/route.rs`.

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};

use super::disk::Job;

/// A group of less than this shows a light load.
const LIGHT_BYTES: usize = 128 << 10;
/// Under a heavy load, a segment with this much in one group is synced directly.
const PIECE_BYTES_MAX: usize = 32 << 10;
/// So is one that usually has this much.
const USUAL_BYTES_MAX: usize = 20 << 10;
/// A segment that uses the journal is synced in the background after this much.
const BUSY_BYTES: usize = 256 << 10;

/// The thread that syncs a segment, and what the segment has got.
pub(super) struct Lane {
    queue: mpsc::Sender<Job>,
    /// Shared with the jobs in `queue` that a producer waits for.
    waiting: Arc<()>,
    usual_bytes: usize,
    unsynced_bytes: usize,
}

impl Lane {
    pub(super) fn new(queue: mpsc::Sender<Job>) -> Self {
        Self { queue, waiting: Arc::default(), usual_bytes: 0, unsynced_bytes: 0 }
    }

    fn sync(&mut self, job: Job) {
        self.unsynced_bytes = 0;
        self.queue.send(job).expect("the thread ends only with its queue");
    }
}

/// Hands the large pieces of a group to the threads of their segments, and leaves the others to the journal.
pub(super) fn divert(lanes: &mut [Lane], group: &mut Vec<Job>) {
    let mut pieces = BTreeMap::<usize, usize>::new();
    for batch in group.iter().flat_map(|it| &it.batches) {
        *pieces.entry(batch.segment).or_default() += batch.bytes.len();
    }
    let is_heavy = pieces.values().sum::<usize>() >= LIGHT_BYTES;
    pieces.retain(|segment, bytes| {
        let lane = &mut lanes[*segment];
        lane.usual_bytes = (7 * lane.usual_bytes + *bytes) / 8;
        let is_large = *bytes >= PIECE_BYTES_MAX || lane.usual_bytes >= USUAL_BYTES_MAX;
        // A log has one flush at a time, so its batches gather behind a direct sync.
        let is_direct = is_heavy && (is_large || Arc::strong_count(&lane.waiting) > 1);
        lane.unsynced_bytes += *bytes;
        if !is_direct && lane.unsynced_bytes >= BUSY_BYTES {
            lane.sync(Job::new(Vec::new(), mpsc::channel().0));
        }
        is_direct
    });
    group.retain_mut(|job| {
        for batch in job.batches.extract_if(.., |it| pieces.contains_key(&it.segment)) {
            let lane = &mut lanes[batch.segment];
            let _lane = Some(Arc::clone(&lane.waiting));
            lane.sync(Job { _lane, ..Job::new(Vec::new(), job.waiter.clone()) });
        }
        !job.batches.is_empty()
    });
}
