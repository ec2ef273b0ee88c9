//! Reads a whole segment with the stored batches in the place of its placeholders, a step at a time.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kalda_env::DiskFile;
use kalda_model::{LeaderEpoch, Offset};
use kalda_partitions::hosted::Records;
use kalda_protocol::ErrorCode;
use kalda_records::BatchIter;
use kalda_records::placeholder::{Reference, hides_keys};
use kalda_tier::diskless::stored_len;

use super::Restored;
use super::read::window;
use crate::replicas::tier::TierError;
use crate::replicas::tier::loads::Reader;

/// The size of a step.
const STEP_BYTES: usize = 1 << 20;

/// A segment that is being read.
pub(in crate::replicas::tier) struct Restoring {
    reader: Reader,
    /// The size with the stored batches.
    pub(in crate::replicas::tier) size: u64,
    rest: Records,
    /// Batches that were restored and not taken.
    ready: Bytes,
}

impl Restoring {
    pub(in crate::replicas::tier) async fn of(
        reader: Reader,
        file: Arc<dyn DiskFile>,
        len: u64,
    ) -> Result<Self, TierError> {
        let whole = Records::File { file, position: 0, len: len as usize };
        let local = whole.clone();
        let known = reader.tier.aside(move || size_of(&local)).await?.map_err(unreadable)?;
        let mut this =
            Self { reader, size: known.unwrap_or(0), rest: whole.clone(), ready: Bytes::new() };
        while known.is_none() && !this.rest.is_empty() {
            this.size += this.step().await?.len() as u64;
        }
        Ok(Self { rest: whole, ..this })
    }

    /// Adds the next `len` bytes to `out`.
    pub(in crate::replicas::tier) async fn take(
        &mut self,
        len: usize,
        out: &mut BytesMut,
    ) -> Result<(), TierError> {
        let end = out.len() + len;
        while out.len() < end {
            if self.ready.is_empty() {
                self.ready = self.step().await?;
            }
            out.extend_from_slice(&self.ready.split_to(self.ready.len().min(end - out.len())));
        }
        Ok(())
    }

    /// Writes the segment to a file without a name, if the disk has room for that file and for a copy of it.
    pub(super) async fn into_file(mut self) -> Result<(Arc<dyn DiskFile>, u64), TierError> {
        let (tier, directory) = (Arc::clone(&self.reader.tier), self.reader.hosted.directory());
        let no_room = |why: &dyn std::fmt::Display| {
            TierError::Unavailable(format!("{} has no room: {why}", directory.shown_path()))
        };
        let (path, for_file) = (directory.path().to_owned(), Arc::clone(&tier));
        let out = tier.aside(move || for_file.unnamed_file(&path)).await?;
        let (out, mut written) = (out.map_err(|why| no_room(&why))?, 0);
        while !self.rest.is_empty() {
            if crate::replicas::space::spare_bytes(&tier.node, &directory) < 2 * self.size - written
            {
                return Err(no_room(&format!(
                    "a segment needs {} bytes for its conversion",
                    2 * self.size
                )));
            }
            let (batches, file, position) = (self.step().await?, Arc::clone(&out), written);
            written += batches.len() as u64;
            let wrote = tier.aside(move || file.write_all_at(&batches, position)).await?;
            wrote.map_err(|why| no_room(&why))?;
        }
        Ok((out, written))
    }

    async fn step(&mut self) -> Result<Bytes, TierError> {
        if self.rest.is_empty() {
            return Err(unreadable(ErrorCode::CorruptMessage));
        }
        let step = self.reader.until(|| self.reader.restore(&self.rest, (STEP_BYTES, true))).await;
        let Restored { batches, local_len } = step.map_err(unreadable)?;
        self.rest = self.rest.slice(local_len..self.rest.len());
        Ok(batches)
    }
}

/// The size of a segment with its stored batches. `None` if compaction may have removed a part of them.
fn size_of(local: &Records) -> Result<Option<u64>, ErrorCode> {
    let (mut size, mut at) = (0, 0);
    while at < local.len() {
        for batch in BatchIter::new(&window(local, at)?).map_while(Result::ok) {
            at += batch.size();
            size += match Reference::of(&batch) {
                None => batch.size() as u64,
                Some(reference) if hides_keys(&batch) => stored_len(&reference),
                Some(_) => return Ok(None),
            };
        }
    }
    Ok(Some(size))
}

/// The offset and the leader epoch of the first placeholder in a segment.
pub(super) fn first_placeholder(
    local: &Records,
) -> Result<Option<(Offset, LeaderEpoch)>, TierError> {
    let mut at = 0;
    while at < local.len() {
        for batch in BatchIter::new(&window(local, at).map_err(unreadable)?).map_while(Result::ok) {
            if Reference::of(&batch).is_some() {
                return Ok(Some((batch.base_offset(), batch.leader_epoch())));
            }
            at += batch.size();
        }
    }
    Ok(None)
}

fn unreadable(code: ErrorCode) -> TierError {
    match code {
        ErrorCode::CorruptMessage => TierError::Damaged("an object is damaged".to_owned()),
        _ => TierError::Unavailable("the object store cannot be read".to_owned()),
    }
}
