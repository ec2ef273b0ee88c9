//! Writes the groups of a journal: one at a time, each with one write and one sync.

use std::io;
use std::sync::Arc;

use kalda_env::{DiskFile, OpenMode};

use super::Journal;
use super::format::{self, BLOCK, GROUP_HEAD};
use super::state::Slot;
use crate::error::{Blame, StorageError};

#[derive(Debug, Default)]
pub(super) struct Writer {
    /// The current file, and the position of the next group in it.
    file: Option<Arc<dyn DiskFile>>,
    position: u64,
    sequence: u64,
    /// The group that is being written. After a shortage, it waits for the next attempt.
    group: Vec<u8>,
    /// The first error of the disk. A later sync could succeed without the lost pages.
    failure: Option<String>,
}

impl Writer {
    pub(super) fn continue_at(&mut self, file: Arc<dyn DiskFile>, position: u64, sequence: u64) {
        (self.file, self.position, self.sequence) = (Some(file), position, sequence);
    }

    /// All files are gone, so no entry matters any more.
    pub(super) fn on_removed(&mut self) {
        (self.file, self.group) = (None, Vec::new());
    }
}

impl Journal {
    /// Makes all entries durable that were added before the call. Any thread may call it.
    ///
    /// # Errors
    /// The disk failed. Or a resource ran out: then the journal closes, and the logs must be synced directly.
    pub(crate) fn commit(&self) -> Result<(), StorageError> {
        let mut writer = self.writer();
        if let Some(failure) = &writer.failure {
            return Err(self.failed(io::Error::other(failure.clone())));
        }
        let cuts = self.state().take_entries(&mut writer.group);
        if writer.group.len() <= GROUP_HEAD {
            return Ok(());
        }
        let len = writer.group.len();
        match self.write_group(&mut writer) {
            Ok(slot) => {
                writer.group.clear();
                let (mut state, written) = (self.state(), writer.position);
                // A group never waits for a file: the current one grows instead.
                state.current = Some(Slot { len: slot.len.max(written), written, ..slot });
                state.left = slot.len.saturating_sub(written);
                state.durable_cuts = cuts;
                Ok(())
            }
            Err(error) => {
                writer.group.truncate(len);
                Err(self.on_failure(&mut writer, error))
            }
        }
    }

    /// Returns the file that has got the group.
    fn write_group(&self, writer: &mut Writer) -> Result<Slot, StorageError> {
        let len = writer.group.len().next_multiple_of(BLOCK) as u64;
        let fits = self.state().left >= len;
        if !fits && let Err(error) = self.switch(writer) {
            if writer.file.is_none() || error.blame() == Blame::Disk {
                return Err(error);
            }
            self.close();
        }
        let current = self.state().current;
        let (Some(slot), Some(file)) = (current, &writer.file) else {
            return Err(StorageError::Interrupted { path: self.dir.clone() });
        };
        // A replay looks for groups only at the beginning of blocks, and the first block has the salt.
        assert!(writer.position.is_multiple_of(BLOCK as u64), "a group begins with a block");
        assert!(writer.position > 0, "a group follows the header of its file");
        format::seal(&mut writer.group, slot.salt, writer.sequence);
        let written = file.write_all_at(&writer.group, writer.position);
        let synced = written.and_then(|()| file.sync_data());
        synced.map_err(|source| StorageError::Disk { path: self.path(slot.number), source })?;
        writer.position += len;
        writer.sequence = writer.sequence.wrapping_add(1);
        Ok(slot)
    }

    /// Continues in a spare file, if there is one.
    pub(super) fn switch(&self, writer: &mut Writer) -> Result<(), StorageError> {
        let Some(next) = self.state().spare.front().copied() else { return Ok(()) };
        let path = self.path(next.number);
        let file = self.disk.open(&path, OpenMode::ReadWrite).map_err(StorageError::disk(path))?;
        (writer.file, writer.position) = (Some(file), BLOCK as u64);
        self.change(|state| {
            state.spare.pop_front();
            state.full.extend(state.current.replace(Slot { is_used: true, ..next }));
            state.left = next.len - BLOCK as u64;
        });
        Ok(())
    }

    /// Closes the journal. Returns the error for the caller, whose own files are not at fault.
    fn on_failure(&self, writer: &mut Writer, error: StorageError) -> StorageError {
        self.close();
        match error.blame() {
            Blame::Disk => writer.failure = Some(error.to_string()),
            Blame::Shortage(_) => {}
            Blame::Files => {
                tracing::warn!("the journal starts over: {error}");
                return StorageError::Interrupted { path: self.dir.clone() };
            }
        }
        error
    }
}
