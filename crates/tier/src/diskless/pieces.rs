//! The parts of objects that a broker has in memory. Objects never change, so no part gets stale.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use kalda_model::MonotonicMs;
use kalda_records::placeholder::{ObjectId, Reference};

use crate::Cached;

/// How long readers get an error before the store gets another request.
const FAILED_MS: i64 = 1_000;
/// What an entry costs besides its bytes.
const ENTRY_BYTES: u64 = 256;

/// A range of an object.
pub type Piece = (ObjectId, Range<u64>);

/// Pieces up to a total size. The oldest goes first, because consumers do not come back.
#[derive(Debug)]
pub struct Pieces<E> {
    capacity: u64,
    /// By object and first byte.
    entries: BTreeMap<(ObjectId, u64), Entry<E>>,
    /// The entries that are not loading, oldest first, with their weights.
    order: VecDeque<((ObjectId, u64), u64)>,
    kept: u64,
    loading: u64,
}

#[derive(Debug)]
struct Entry<E> {
    end: u64,
    state: Cached<Bytes, E>,
    since_ms: MonotonicMs,
}

impl<E: Clone> Pieces<E> {
    /// Keeps `capacity` bytes. Half as many more may be on their way.
    #[must_use]
    pub fn new(capacity: u64) -> Self {
        Self { capacity, entries: BTreeMap::new(), order: VecDeque::new(), kept: 0, loading: 0 }
    }

    /// The bytes at a reference. `None` if they must be requested.
    pub fn find(&self, reference: &Reference, now_ms: MonotonicMs) -> Option<Cached<Bytes, E>> {
        let (id, wanted) = (reference.object, reference.range());
        let ((_, start), entry) = self.entries.range((id, 0)..=(id, wanted.start)).next_back()?;
        match &entry.state {
            _ if entry.end < wanted.end => None,
            Cached::Ready(bytes) => {
                let part = (wanted.start - start) as usize..(wanted.end - start) as usize;
                Some(Cached::Ready(bytes.slice(part)))
            }
            Cached::Failed(_) if now_ms - entry.since_ms >= FAILED_MS => None,
            state => Some(state.clone()),
        }
    }

    /// If it returns `true`, the caller must request the piece and call [`Pieces::on_loaded`].
    pub fn admit(&mut self, (id, range): &Piece, now_ms: MonotonicMs) -> bool {
        let has_room = self.loading == 0 || self.loading + weight(range) <= self.capacity / 2;
        if has_room {
            self.loading += weight(range);
            let entry = Entry { end: range.end, state: Cached::Loading, since_ms: now_ms };
            self.entries.insert((*id, range.start), entry);
        }
        has_room
    }

    /// Stores the result of a request.
    pub fn on_loaded(&mut self, piece: &Piece, result: Result<Bytes, E>, now_ms: MonotonicMs) {
        self.loading -= weight(&piece.1);
        self.keep(piece, result.map_or_else(Cached::Failed, Cached::Ready), now_ms);
    }

    /// Keeps an object that this broker has written, for the consumers at the end of the logs.
    pub fn on_written(&mut self, id: ObjectId, bytes: Bytes, now_ms: MonotonicMs) {
        self.keep(&(id, 0..bytes.len() as u64), Cached::Ready(bytes), now_ms);
    }

    /// Frees the pieces that came before `since_ms`.
    pub fn expire(&mut self, since_ms: MonotonicMs) {
        while let Some((key, _)) = self.order.front()
            && self.entries.get(key).is_none_or(|entry| entry.since_ms < since_ms)
        {
            self.drop_oldest();
        }
    }

    fn keep(&mut self, (id, range): &Piece, state: Cached<Bytes, E>, now_ms: MonotonicMs) {
        self.kept += weight(range);
        while self.kept > self.capacity && !self.order.is_empty() {
            self.drop_oldest();
        }
        self.order.push_back(((*id, range.start), weight(range)));
        self.entries.insert((*id, range.start), Entry { end: range.end, state, since_ms: now_ms });
    }

    fn drop_oldest(&mut self) {
        if let Some((key, weight)) = self.order.pop_front() {
            self.entries.remove(&key);
            self.kept -= weight;
        }
    }
}

fn weight(range: &Range<u64>) -> u64 {
    range.end - range.start + ENTRY_BYTES
}
