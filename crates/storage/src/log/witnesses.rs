//! Writes and removes the [witnesses](crate::witness) of a log.
//!
//! A witness comes after the flush that has synced its segment, and goes before the segment changes. So a crash
//! can leave a segment without a witness, but no witness that is wrong. None needs a sync of its own.

use std::io::ErrorKind;

use kalda_env::OpenMode;
use kalda_model::Uuid;
use kalda_records::BatchView;

use super::compact::Source;
use super::{Log, LogLife};
use crate::error::StorageError;
use crate::hop::Headers;
use crate::index::AbortedTxn;
use crate::names::{Home, LOG, TXN_INDEX};
use crate::witness::{SealedFile, Witness};

/// The segments that lack a witness. [`Unwitnessed::look`] runs without the partition's lock.
#[derive(Debug)]
pub struct Unwitnessed {
    home: Home,
    life: LogLife,
    changes: u64,
    sealed: Vec<Source>,
    seen: Vec<Witness>,
}

impl Unwitnessed {
    /// Reads the first batch of each sealed segment. One that cannot be read waits for the next roll or start.
    pub fn look(&mut self) {
        for source in self.sealed.drain(..) {
            match look_at(&self.home, source) {
                Ok(witness) => self.seen.push(witness),
                Err(error) => tracing::debug!("a segment gets its witness later: {error}"),
            }
        }
    }
}

impl Log {
    /// Called after a flush. `None` if all segments have the witness that they need.
    pub fn plan_witnesses(&mut self) -> Option<Unwitnessed> {
        let active = self.active();
        let has_first_abort = active.witness.is_none() && active.known_aborted() > 0;
        let is_due = std::mem::take(&mut self.may_lack_witnesses) || has_first_abort;
        is_due.then(|| self.unwitnessed())?
    }

    /// Creates the files, unless the log has changed since the plan. The flush after that change plans again.
    pub fn store_witnesses(&mut self, found: Unwitnessed) {
        if !self.is_current(&found.life) || self.unsynced.changes() != found.changes {
            return;
        }
        for witness in found.seen {
            // Retention may have removed it.
            let place = self.segments.binary_search_by_key(&witness.base, |segment| segment.base);
            if let Ok(Err(error)) = place.map(|index| self.set_witness(index, witness)) {
                return tracing::debug!("a segment gets its witness later: {error}");
            }
        }
    }

    /// All steps on this thread.
    pub(super) fn write_witnesses(&mut self) {
        if let Some(mut found) = self.unwitnessed() {
            found.look();
            self.store_witnesses(found);
        }
    }

    fn unwitnessed(&self) -> Option<Unwitnessed> {
        // The quorum checks its log itself, and a snapshot can replace its segments.
        if self.topic_id == Some(Uuid::METADATA_TOPIC) || self.unsynced.has_changes() {
            return None;
        }
        let lacks_witness = |index: &usize| {
            self.segments[*index].witness.as_ref().is_none_or(|known| known.sealed.is_none())
        };
        let sealed = (0..self.segments.len() - 1).filter(lacks_witness);
        let sealed = Vec::from_iter(sealed.map(|index| self.source(index)));
        let (active, aborted) = (self.active(), self.active().known_aborted());
        let is_needed = match &active.witness {
            Some(known) => aborted > known.aborted,
            // Nothing else shows where a tiered log continues once its sealed segments have left the disk.
            None => aborted > 0 || self.config.tiering.is_some() && active.base > self.log_start,
        };
        let of_active = is_needed.then_some(Witness { base: active.base, aborted, sealed: None });
        (is_needed || !sealed.is_empty()).then(|| Unwitnessed {
            home: self.home.clone(),
            life: self.life(),
            changes: self.unsynced.changes(),
            sealed,
            seen: Vec::from_iter(of_active),
        })
    }

    /// Creates the witness of a segment, or renames the one that it has.
    pub(super) fn set_witness(&mut self, index: usize, new: Witness) -> Result<(), StorageError> {
        let (disk, path) = (&self.home.disk, new.path(&self.home));
        let old = self.segments[index].witness.as_deref();
        if old == Some(&new) {
            return Ok(());
        }
        let renamed = old.map(|old| disk.rename(&old.path(&self.home), &path));
        // An operator may have removed all `.deleted` files.
        let stored = match renamed {
            Some(Err(error)) if error.kind() != ErrorKind::NotFound => Err(error),
            Some(Ok(())) => Ok(()),
            Some(Err(_)) | None => disk.open(&path, OpenMode::Create).map(drop),
        };
        stored.map_err(StorageError::disk(path))?;
        self.segments[index].witness = Some(Box::new(new));
        Ok(())
    }

    /// Writes the transaction index of a segment, and tells its witness.
    pub(super) fn replace_aborted(
        &mut self,
        index: usize,
        aborted: &[AbortedTxn],
    ) -> Result<(), StorageError> {
        self.segments[index].replace_aborted(&self.home, aborted)?;
        match self.segments[index].witness.as_deref() {
            Some(old) => self.set_witness(index, Witness { aborted: aborted.len() as u64, ..*old }),
            None => Ok(()),
        }
    }

    /// Call it before the segments from `first` on are cut or removed. Waits for the disk, which could otherwise
    /// store the cut first.
    pub(super) fn drop_witnesses_from(&mut self, first: usize) -> Result<(), StorageError> {
        let mut has_any = false;
        // The newest first, so that each one that is left still has its successor.
        for segment in self.segments[first..].iter_mut().rev() {
            if let Some(witness) = &segment.witness {
                remove(&self.home, witness)?;
                (segment.witness, has_any) = (None, true);
            }
        }
        let synced = if has_any { self.home.disk.sync_dir(&self.home.dir) } else { Ok(()) };
        synced.map_err(StorageError::disk(&self.home.dir))
    }
}

pub(super) fn remove(home: &Home, witness: &Witness) -> Result<(), StorageError> {
    let path = witness.path(home);
    match home.disk.remove_file(&path) {
        Err(source) if source.kind() != ErrorKind::NotFound => {
            Err(StorageError::Disk { path, source })
        }
        _ => Ok(()),
    }
}

fn look_at(home: &Home, Source { base, size, end }: Source) -> Result<Witness, StorageError> {
    let (first_crc, modified_ms) = (first_crc(home, base, size)?, modified_ms(home, base));
    let sealed = Some(SealedFile { end, size, first_crc, modified_ms });
    Ok(Witness { base, aborted: stored_aborted(home, base)?, sealed })
}

/// See [`SealedFile::first_crc`].
pub(super) fn first_crc(home: &Home, base: i64, size: u64) -> Result<u32, StorageError> {
    let at = home.at(base, LOG);
    let file = home.disk.open(&at.path(), OpenMode::Read).map_err(|error| at.failed(error))?;
    let Some(Ok(first)) = Headers::new(file.clone(), 0, size).next() else { return Ok(0) };
    let mut bytes = vec![0; first.header.size];
    file.read_exact_at(&mut bytes, 0).map_err(|error| at.failed(error))?;
    Ok(BatchView::new(&bytes).ok().filter(BatchView::is_intact).map_or(0, |batch| batch.crc()))
}

/// See [`SealedFile::modified_ms`].
pub(super) fn modified_ms(home: &Home, base: i64) -> i64 {
    home.disk.modified_ms(&home.path(base, LOG)).unwrap_or(0).max(0)
}

/// The number of entries in the file of a transaction index.
pub(super) fn stored_aborted(home: &Home, base: i64) -> Result<u64, StorageError> {
    let at = home.at(base, TXN_INDEX);
    match home.disk.len(&at.path()) {
        Ok(len) => Ok(len / AbortedTxn::BYTES as u64),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
        Err(error) => Err(at.failed(error)),
    }
}
