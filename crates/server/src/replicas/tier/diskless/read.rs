//! Puts the stored batches in the place of placeholders.
//!
//! As in the tier, a fetch never waits here. A miss starts requests, and the partition wakes the fetch.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use kalda_net::task::spawn_local;
use kalda_partitions::hosted::Records;
use kalda_protocol::ErrorCode;
use kalda_records::placeholder::Reference;
use kalda_records::{BatchIter, BatchView, claimed_size};
use kalda_tier::Cached;
use kalda_tier::diskless::{self, Piece};

use crate::replicas::tier::loads::Reader;
use crate::replicas::tier::{TierError, key_of};

/// How much of a log is read at a time. A few placeholders may fill a whole response.
const WINDOW_BYTES: usize = 16 << 10;
/// How far the broker requests batches before a consumer needs them: in bytes, as a multiple of the
/// fetch size, and in batches.
const AHEAD_BYTES: usize = 8 << 20;
const AHEAD_FETCHES: usize = 8;
const AHEAD_BATCHES: usize = 1024;
/// The number of requests that one fetch starts.
const REQUESTS_MAX: usize = 32;

/// Batches for a consumer.
pub(in crate::replicas::tier) struct Restored {
    pub(in crate::replicas::tier) batches: Bytes,
    /// The number of local bytes that they stand for.
    pub(in crate::replicas::tier) local_len: usize,
}

impl Reader {
    /// The batches for the first of `local`, up to `max_bytes`. `None` while the first is on its way.
    pub(in crate::replicas::tier) fn restore(
        &self,
        local: &Records,
        (max_bytes, min_one_batch): (usize, bool),
    ) -> Result<Option<Restored>, ErrorCode> {
        let (mut out, mut local_len, mut is_waiting) = (Vec::new(), 0, false);
        'all: while local_len < local.len() {
            for batch in BatchIter::new(&window(local, local_len)?).map_while(Result::ok) {
                let (reference, before) = (Reference::of(&batch), out.len());
                let size = reference.map_or(batch.size(), |it| it.len as usize);
                if before + size > max_bytes && !(before == 0 && min_one_batch) {
                    break 'all;
                }
                match self.add(&batch, reference, &mut out) {
                    Ok(true) => local_len += batch.size(),
                    Err(error) if before == 0 => return Err(error),
                    _ => {
                        is_waiting = before == 0;
                        break 'all;
                    }
                }
            }
        }
        let ahead_bytes = max_bytes.saturating_mul(AHEAD_FETCHES).min(AHEAD_BYTES);
        self.request(&local.slice(local_len..local.len()), ahead_bytes);
        Ok((!is_waiting).then(|| Restored { batches: out.into(), local_len }))
    }

    /// Adds a batch to `out`. Returns `false` if it is not in memory.
    fn add(
        &self,
        batch: &BatchView<'_>,
        reference: Option<Reference>,
        out: &mut Vec<u8>,
    ) -> Result<bool, ErrorCode> {
        let Some(reference) = reference else {
            out.extend_from_slice(batch.bytes());
            return Ok(true);
        };
        let stored = match self.cached(&reference) {
            Some(Cached::Ready(stored)) => stored,
            Some(Cached::Failed(error)) => return Err(error),
            Some(Cached::Loading) | None => return Ok(false),
        };
        diskless::restore(key_of(&self.hosted), batch, &stored, out).map_err(|why| {
            let (key, offset) =
                (self.tier.diskless.keys.object(reference.object), batch.base_offset());
            let why = format!("the object {key} is damaged at offset {offset}: {why}");
            self.on_failed(&TierError::Damaged(why))
        })?;
        Ok(true)
    }

    fn cached(&self, reference: &Reference) -> Option<Cached<Bytes, ErrorCode>> {
        self.tier.diskless.pieces.lock().find(reference, self.tier.node.clock.monotonic_ms())
    }

    /// Requests the batches for the first of `local`. It takes the rest of an object with it.
    fn request(&self, local: &Records, bytes_max: usize) {
        let (mut missing, mut at) = (Vec::<Reference>::new(), 0);
        let (mut bytes, mut count) = (0, 0);
        'all: while at < local.len() {
            let Ok(window) = window(local, at) else { break };
            at += window.len();
            for batch in BatchIter::new(&window).map_while(Result::ok) {
                let reference = Reference::of(&batch);
                let is_neighbour = reference.zip(missing.last()).is_some_and(|(next, last)| {
                    next.object == last.object && next.position == last.position + last.len
                });
                if (bytes > bytes_max || count > AHEAD_BATCHES) && !is_neighbour {
                    break 'all;
                }
                bytes += reference.map_or(batch.size(), |it| it.len as usize);
                count += 1;
                missing.extend(reference.filter(|it| self.cached(it).is_none()));
            }
        }
        let now_ms = self.tier.node.clock.monotonic_ms();
        for piece in diskless::joined(missing).into_iter().take(REQUESTS_MAX) {
            if !self.tier.diskless.pieces.lock().admit(&piece, now_ms) {
                break;
            }
            spawn_local(self.clone().load(piece));
        }
    }

    async fn load(self, piece: Piece) {
        let (tier, (id, range)) = (&self.tier, piece.clone());
        let (diskless, len) = (&tier.diskless, range.end - range.start);
        let turn = diskless.reads.acquire().await;
        tier.pace(&tier.fetch_quota, len as usize).await;
        let loaded = tier.store.range(&diskless.keys.object(id), range).await;
        drop(turn);
        diskless.counts.fetches.fetch_add(1, Relaxed);
        diskless.counts.fetched_bytes.fetch_add(if loaded.is_ok() { len } else { 0 }, Relaxed);
        let loaded = loaded.inspect(|_| tier.on_read(key_of(&self.hosted)));
        let loaded = loaded.map_err(|error| self.on_failed(&error));
        diskless.pieces.lock().on_loaded(&piece, loaded, tier.node.clock.monotonic_ms());
        self.on_load_ended();
    }
}

/// Whole batches from `at` on: at least one.
pub(super) fn window(local: &Records, at: usize) -> Result<Bytes, ErrorCode> {
    let read = |len: usize| {
        let part = local.slice(at..local.len().min(at.saturating_add(len)));
        part.read().map_err(|_| ErrorCode::KafkaStorageError)
    };
    let mut bytes = read(WINDOW_BYTES)?;
    let first = claimed_size(&bytes).map_err(|_| ErrorCode::CorruptMessage)?;
    if first > bytes.len() {
        bytes = read(first)?;
    }
    match BatchIter::new(&bytes).map_while(Result::ok).map(|batch| batch.size()).sum() {
        0 => Err(ErrorCode::CorruptMessage),
        whole => Ok(bytes.slice(..whole)),
    }
}
