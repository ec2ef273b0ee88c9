//! How partitions notify fetch sessions, so that a fetch reads only partitions that changed
//! (KIP-227). The cost of a session depends on its traffic, not on its number of partitions.
//!
//! A partition has the [`Watch`] of every session that contains it, and marks it when something
//! changes. The session takes the marked watches. The partition is locked while it marks them, so
//! marking must not take the lock of a partition or of a session.

use std::sync::{Arc, Weak};

use kalda_model::Uuid;
use parking_lot::Mutex;

use super::waits::ParkedFetch;
use super::{HostedPartition, Isolation, State};

/// What changed in a partition for its readers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    /// The bytes that are below the high watermark now.
    pub(super) visible_bytes: usize,
    pub(super) committed: Committed,
}

/// What changed for `read_committed` readers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Committed {
    /// No transaction is or was open: they can read the same bytes.
    AllVisible,
    /// A transaction has ended. Only a read can find how many bytes became visible.
    More,
    Nothing,
}

/// A topic as in the request: by name up to v12, by id from v13 on.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum TopicRef {
    /// By name.
    Name(Arc<str>),
    /// By id.
    Id(Uuid),
}

/// The changes in the partitions of one session since its last fetch.
#[derive(Debug, Default)]
pub struct FetchSignals {
    /// Whether the session belongs to a replica.
    is_of_replica: bool,
    marked: Mutex<Marks>,
    parked: Mutex<Option<(Arc<ParkedFetch>, Isolation)>>,
    /// The partition that has the watch of each slot. A topic that was deleted and created again has a new
    /// one. Locked before a partition.
    hosted: Mutex<Vec<Weak<HostedPartition>>>,
}

/// One partition in one session. A broker can have millions, so it has no allocation of its own.
#[derive(Clone, Debug)]
pub struct Watch {
    signals: Weak<FetchSignals>,
    /// The session's number for the partition.
    pub slot: u32,
}

/// A set of slots that is read without a look at the unmarked ones.
#[derive(Debug, Default)]
struct Marks {
    bits: Vec<u64>,
    /// The indexes of the words that are not zero.
    words: Vec<u32>,
}

impl FetchSignals {
    /// What a slot costs here and in its partition, in bytes.
    pub const SLOT_BYTES: usize = size_of::<Weak<HostedPartition>>() + size_of::<Watch>() * 9 / 8;

    /// The changes for a new session with this number of partitions.
    pub fn new(is_of_replica: bool, slots: usize) -> Arc<Self> {
        let hosted = Mutex::new(Vec::with_capacity(slots));
        Arc::new(Self { is_of_replica, hosted, ..Self::default() })
    }

    /// The watch of a slot.
    pub fn watch(self: &Arc<Self>, slot: u32) -> Watch {
        Watch { signals: Arc::downgrade(self), slot }
    }

    /// Makes the next fetch read this partition.
    pub fn mark(&self, slot: u32) {
        let Marks { bits, words } = &mut *self.marked.lock();
        let word = slot / u64::BITS;
        bits.resize(bits.len().max(word as usize + 1), 0);
        if bits[word as usize] == 0 {
            words.push(word);
        }
        bits[word as usize] |= 1 << (slot % u64::BITS);
    }

    /// Takes the marked slots. The caller must read the partitions after this call: later changes
    /// mark them again.
    pub fn take_marked(&self) -> Vec<u32> {
        let Marks { bits, words } = &mut *self.marked.lock();
        let mut slots = Vec::new();
        for word in words.drain(..) {
            let mut rest = std::mem::take(&mut bits[word as usize]);
            while rest != 0 {
                slots.push(word * u64::BITS + rest.trailing_zeros());
                rest &= rest - 1;
            }
        }
        slots
    }

    /// Removes the watch of a slot from its partition.
    pub fn end(self: &Arc<Self>, slot: u32) {
        let mut all = self.hosted.lock();
        let hosted = all.get_mut(slot as usize).and_then(|it| std::mem::take(it).upgrade());
        let Some(hosted) = hosted else { return };
        let signals = Arc::clone(self);
        hosted.apply(move |_, state| {
            let watches = signals.watches_in(state);
            watches.retain(|it| it.slot != slot || it.signals.as_ptr() != Arc::as_ptr(&signals));
            if watches.capacity() > 2 * watches.len() + 4 {
                watches.shrink_to_fit();
            }
        });
    }

    fn watches_in<'a>(&self, state: &'a mut State) -> &'a mut Vec<Watch> {
        if self.is_of_replica { &mut state.replica_watches } else { &mut state.watches }
    }

    /// Registers a fetch that waits for more. Returns `false` if there is more already.
    pub fn park(&self, parked: &Arc<ParkedFetch>, isolation: Isolation) -> bool {
        *self.parked.lock() = Some((Arc::clone(parked), isolation));
        self.marked.lock().words.is_empty()
    }

    /// Removes a fetch that no longer waits.
    pub fn unpark(&self, parked: &Arc<ParkedFetch>) {
        let mut waiting = self.parked.lock();
        if waiting.as_ref().is_some_and(|(other, _)| Arc::ptr_eq(other, parked)) {
            *waiting = None;
        }
    }

    fn on_progress(&self, progress: Progress) {
        let parked = self.parked.lock();
        let Some((parked, isolation)) = &*parked else { return };
        match (isolation, progress.committed) {
            (Isolation::ReadUncommitted | Isolation::LogEnd, _) | (_, Committed::AllVisible) => {
                parked.on_bytes(progress.visible_bytes);
            }
            (Isolation::ReadCommitted, Committed::More) => parked.wake(),
            (Isolation::ReadCommitted, Committed::Nothing) => {}
        }
    }

    fn on_append(&self, bytes: usize) {
        if let Some((parked, _)) = &*self.parked.lock() {
            parked.on_bytes(bytes);
        }
    }

    fn hurry(&self) {
        if let Some((parked, _)) = &*self.parked.lock() {
            parked.hurry();
        }
    }

    fn wake(&self) {
        if let Some((parked, _)) = &*self.parked.lock() {
            parked.wake();
        }
    }
}

impl HostedPartition {
    /// Adds `watch` to this partition, so that it is marked after each change.
    pub fn tell(self: &Arc<Self>, watch: &Watch) {
        let Some(signals) = watch.signals.upgrade() else { return };
        let (mut hosted, slot) = (signals.hosted.lock(), watch.slot as usize);
        if slot >= hosted.len() {
            hosted.resize(slot + 1, Weak::new());
        }
        if std::ptr::eq(hosted[slot].as_ptr(), Arc::as_ptr(self)) {
            return;
        }
        hosted[slot] = Arc::downgrade(self);
        let (signals, watch) = (Arc::clone(&signals), watch.clone());
        self.apply(move |_, state| {
            if !signals.is_of_replica
                && state.committed_waits.is_empty()
                && state.watches.is_empty()
            {
                state.note_stable();
            }
            let watches = signals.watches_in(state);
            if watches.len() == watches.capacity() {
                // Doubling would waste a fifth of what a session costs.
                watches.reserve_exact(watches.len() / 8 + 2);
            }
            watches.push(watch);
        });
    }
}

/// Marks all watches after a change of the high watermark, and removes those of closed sessions.
pub(super) fn on_progress(watches: &mut Vec<Watch>, progress: Progress) {
    each(watches, |signals| signals.on_progress(progress));
}

/// Marks all watches, which belong to replicas, after an append.
pub(super) fn on_append(watches: &mut Vec<Watch>, bytes: usize) {
    each(watches, |signals| signals.on_append(bytes));
}

/// Marks all watches, which belong to replicas, and shortens their waits.
pub(super) fn hurry(watches: &mut Vec<Watch>) {
    each(watches, FetchSignals::hurry);
}

/// Marks all watches and ends their waits: after a change of leader or log start, and when the
/// partition is removed.
pub(super) fn on_change(watches: &mut Vec<Watch>) {
    each(watches, FetchSignals::wake);
}

fn each(watches: &mut Vec<Watch>, notify: impl Fn(&FetchSignals)) {
    watches.retain(|watch| {
        let Some(signals) = watch.signals.upgrade() else { return false };
        signals.mark(watch.slot);
        notify(&signals);
        true
    });
}
