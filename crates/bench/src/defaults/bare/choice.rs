//! Kalda's choice between the journal and a direct sync, and its rounds of such syncs. The limits are those of
//! `crates/storage/src/log/route.rs` and `crates/storage/src/flusher/rounds.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use super::disk::{Job, spawn};

/// A group of less than this shows a light load.
const LIGHT_BYTES: usize = 128 << 10;
/// Under a heavy load, a segment with this much in one group is synced directly.
const PIECE_BYTES_MAX: usize = 32 << 10;
/// So is one that usually has this much.
const USUAL_BYTES_MAX: usize = 20 << 10;
/// A segment that uses the journal is synced in the background after this much.
const BUSY_BYTES: usize = 256 << 10;
/// A round of this number of segments is followed by a pause of half its time, up to [`PAUSE_MAX`].
const ROUND_LEN_MIN: usize = 5;
const PAUSE_MAX: Duration = Duration::from_millis(25);

/// Sends large pieces to rounds of direct syncs.
pub(super) struct Choice {
    lanes: Vec<Lane>,
    rounds: mpsc::Sender<Job>,
}

/// The thread that syncs a segment, and what the segment has got.
struct Lane {
    queue: mpsc::Sender<Job>,
    /// Shared with the jobs of rounds that a producer waits for.
    waiting: Arc<()>,
    usual_bytes: usize,
    unsynced_bytes: usize,
}

impl Choice {
    /// Each queue leads to the thread that syncs one segment.
    pub(super) fn start(queues: Vec<mpsc::Sender<Job>>) -> Self {
        let lane =
            |queue| Lane { queue, waiting: Arc::default(), usual_bytes: 0, unsynced_bytes: 0 };
        let lanes = queues.iter().cloned().map(lane).collect();
        Self { lanes, rounds: spawn(move |jobs| sync_round(&queues, jobs)) }
    }

    /// Takes the large pieces out of a group, and leaves the others to the journal.
    pub(super) fn divert(&mut self, group: &mut Vec<Job>) {
        let mut pieces = BTreeMap::<usize, usize>::new();
        for batch in group.iter().flat_map(|it| &it.batches) {
            *pieces.entry(batch.segment).or_default() += batch.bytes.len();
        }
        let is_heavy = pieces.values().sum::<usize>() >= LIGHT_BYTES;
        pieces.retain(|segment, bytes| self.lanes[*segment].is_direct(*bytes, is_heavy));
        group.retain_mut(|job| {
            let batches =
                Vec::from_iter(job.batches.extract_if(.., |it| pieces.contains_key(&it.segment)));
            if !batches.is_empty() {
                let _lanes =
                    batches.iter().map(|it| Arc::clone(&self.lanes[it.segment].waiting)).collect();
                send(&self.rounds, Job { _lanes, ..Job::new(batches, job.waiter.clone()) });
            }
            !job.batches.is_empty()
        });
    }
}

impl Lane {
    fn is_direct(&mut self, bytes: usize, is_heavy: bool) -> bool {
        self.usual_bytes = (7 * self.usual_bytes + bytes) / 8;
        let is_large = bytes >= PIECE_BYTES_MAX || self.usual_bytes >= USUAL_BYTES_MAX;
        // A log has one flush at a time, so its batches gather behind a direct sync.
        let is_direct = is_heavy && (is_large || Arc::strong_count(&self.waiting) > 1);
        self.unsynced_bytes = if is_direct { 0 } else { self.unsynced_bytes + bytes };
        if self.unsynced_bytes >= BUSY_BYTES {
            self.unsynced_bytes = 0;
            send(&self.queue, Job::new(Vec::new(), mpsc::channel().0));
        }
        is_direct
    }
}

/// Syncs the segments of these jobs at the same time, ends the jobs, and pauses.
fn sync_round(queues: &[mpsc::Sender<Job>], jobs: &mut Vec<Job>) -> io::Result<()> {
    let segments = BTreeSet::from_iter(jobs.iter().flat_map(|it| &it.batches).map(|it| it.segment));
    let (begun, (waiter, failures)) = (Instant::now(), mpsc::channel());
    segments.iter().for_each(|it| send(&queues[*it], Job::new(Vec::new(), waiter.clone())));
    drop(waiter);
    if failures.recv().is_ok() {
        return Err(io::Error::other("a sync of the round has failed"));
    }
    jobs.clear();
    if segments.len() >= ROUND_LEN_MIN {
        std::thread::sleep((begun.elapsed() / 2).min(PAUSE_MAX));
    }
    Ok(())
}

fn send(queue: &mpsc::Sender<Job>, job: Job) {
    queue.send(job).expect("the thread ends only with its queue");
}
