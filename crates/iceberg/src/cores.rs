//! Spreads work over the cores. The threads inherit the low priority of the writer, so they take only free time.

use std::num::NonZero;
use std::sync::LazyLock;
use std::thread;

use parking_lot::Mutex;

/// Less work than for so many bytes does not pay for a thread.
const THREAD_BYTES_MIN: usize = 64 << 10;

static CORES: LazyLock<usize> =
    LazyLock::new(|| thread::available_parallelism().map_or(1, NonZero::get));

/// The number of threads for work on so many bytes.
pub(crate) fn threads_for(bytes: usize) -> usize {
    (bytes / THREAD_BYTES_MIN).clamp(1, *CORES)
}

/// Does the `jobs` on the calling thread and on further ones. Returns the results in the order of the jobs.
pub(crate) fn spread<T, R: Send>(
    threads: usize,
    jobs: impl Iterator<Item = T> + Send,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let (jobs, results) = (Mutex::new(jobs.enumerate()), Mutex::new(Vec::new()));
    let run = || {
        for (index, job) in std::iter::from_fn(|| jobs.lock().next()) {
            let result = work(job);
            results.lock().push((index, result));
        }
    };
    thread::scope(|scope| {
        // If the system refuses a thread, the others do its jobs.
        (1..threads).for_each(|_| drop(thread::Builder::new().spawn_scoped(scope, run)));
        run();
    });
    let mut results = results.into_inner();
    results.sort_unstable_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}
