//! Requests that wait at a partition: producers for acknowledgements, consumers for records.

use std::cell::{Cell, OnceCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};

use kalda_model::Offset;
use kalda_protocol::ErrorCode;
use kalda_replication::Acks;
use kalda_storage::Appended;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The waits of one request at its partitions. Allocates memory only when the first partition must
/// wait. With page-cache durability, most requests do not wait.
#[derive(Debug, Default)]
pub struct ProduceWaits {
    pending: OnceCell<Arc<PendingProduce>>,
    count: Cell<usize>,
}

impl ProduceWaits {
    /// The number of partitions that the request has to wait for.
    pub fn count(&self) -> usize {
        self.count.get()
    }

    /// Lets the request wait for an append that happens later.
    pub fn defer(&self, slot: usize) -> Deferred {
        Deferred(Some(ProduceWait::new(Offset::ZERO, Acks::None, self, slot)))
    }

    /// The pending request, if it has to wait for any partition.
    pub fn into_pending(self) -> Option<Arc<PendingProduce>> {
        let pending = self.pending.into_inner()?;
        // Removes the handler's own count.
        pending.complete_one();
        Some(pending)
    }
}

/// An append that a request waits for. If it is dropped, the producer must look for the leader.
#[derive(Debug)]
pub struct Deferred(Option<ProduceWait>);

impl Deferred {
    /// Runs the append with the waits and the slot of the request, which gets the result.
    pub fn complete(
        mut self,
        append: impl FnOnce(&ProduceWaits, usize) -> Result<Appended, ErrorCode>,
    ) {
        let Some(wait) = self.0.take() else { return };
        let waits = ProduceWaits { pending: Arc::clone(&wait.request).into(), count: Cell::new(0) };
        let outcome = append(&waits, wait.slot);
        wait.request.outcomes.lock().push((wait.slot, outcome));
        wait.complete();
    }
}

impl Drop for Deferred {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(|wait| wait.fail(ErrorCode::NotLeaderOrFollower));
    }
}

/// A request that waits for some of its partitions.
#[derive(Debug)]
pub struct PendingProduce {
    /// The number of partitions that it still waits for, plus one until the handler has set it up.
    outstanding: AtomicUsize,
    /// Deferred appends, and partitions that failed after the append, by the handler's numbers.
    outcomes: Mutex<Vec<(usize, Result<Appended, ErrorCode>)>>,
    /// The request has timed out and no longer waits.
    is_cancelled: AtomicBool,
    done: Notify,
}

impl PendingProduce {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            outstanding: AtomicUsize::new(1),
            outcomes: Mutex::default(),
            is_cancelled: AtomicBool::new(false),
            done: Notify::new(),
        })
    }

    /// Called at the timeout. The partitions remove the wait at their next check.
    pub fn give_up(&self) {
        self.is_cancelled.store(true, Ordering::Release);
    }

    /// Returns when no partition is outstanding.
    pub async fn done(&self) {
        while self.outstanding.load(Ordering::Acquire) > 0 {
            self.done.notified().await;
        }
    }

    /// The errors after the append.
    pub fn failures(&self) -> Vec<(usize, ErrorCode)> {
        self.outcomes().into_iter().filter_map(|(slot, it)| Some((slot, it.err()?))).collect()
    }

    /// These errors, and the offsets of deferred appends. A partition may have both, in any order.
    pub fn outcomes(&self) -> Vec<(usize, Result<Appended, ErrorCode>)> {
        self.outcomes.lock().clone()
    }

    fn complete_one(&self) {
        if self.outstanding.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.done.notify_one();
        }
    }
}

/// The wait of a [`PendingProduce`] for one partition.
#[derive(Debug)]
pub(super) struct ProduceWait {
    /// All records below this offset must be acknowledged.
    pub(super) end: Offset,
    pub(super) acks: Acks,
    request: Arc<PendingProduce>,
    slot: usize,
}

impl ProduceWait {
    pub(super) fn new(end: Offset, acks: Acks, waits: &ProduceWaits, slot: usize) -> Self {
        let request = waits.pending.get_or_init(PendingProduce::new);
        request.outstanding.fetch_add(1, Ordering::AcqRel);
        waits.count.set(waits.count.get() + 1);
        Self { end, acks, request: Arc::clone(request), slot }
    }

    pub(super) fn complete(&self) {
        self.request.complete_one();
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.request.is_cancelled.load(Ordering::Acquire)
    }

    pub(super) fn fail(self, error: ErrorCode) {
        self.request.outcomes.lock().push((self.slot, Err(error)));
        self.request.complete_one();
    }
}

/// A Fetch request that waits for more bytes. Appends reduce `missing`, so that they need not check
/// all partitions of the request.
#[derive(Debug)]
pub struct ParkedFetch {
    missing: AtomicI64,
    is_woken: AtomicBool,
    wake: Notify,
    /// Something changed that should shorten the wait, but not end it at once.
    is_hurried: AtomicBool,
    hurry: Notify,
}

impl ParkedFetch {
    /// Creates a wait that ends when `missing_bytes` more bytes can be read.
    pub fn new(missing_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            missing: AtomicI64::new(i64::try_from(missing_bytes).unwrap_or(i64::MAX)),
            is_woken: AtomicBool::new(false),
            wake: Notify::new(),
            is_hurried: AtomicBool::new(false),
            hurry: Notify::new(),
        })
    }

    /// Returns when there are enough bytes, or a partition changed in another way.
    pub async fn woken(&self) {
        while !self.is_woken.load(Ordering::Acquire) {
            self.wake.notified().await;
        }
    }

    /// Returns when the fetch should not wait for its maximum time.
    pub async fn high_watermark_moved(&self) {
        while !self.is_hurried.load(Ordering::Acquire) {
            self.hurry.notified().await;
        }
    }

    pub(super) fn hurry(&self) {
        if !self.is_hurried.swap(true, Ordering::AcqRel) {
            self.hurry.notify_one();
        }
    }

    /// Ends the wait.
    pub fn wake(&self) {
        self.is_woken.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    /// Counts `bytes` that became visible in one partition. Returns whether the fetch has enough.
    pub(super) fn on_bytes(&self, bytes: usize) -> bool {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let enough = self.missing.fetch_sub(bytes, Ordering::AcqRel) <= bytes;
        if enough {
            self.wake();
        }
        enough
    }
}
