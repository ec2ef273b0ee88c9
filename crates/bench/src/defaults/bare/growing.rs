//! A journal that does not exist before the load. It is filled with zeros only as far as the groups need it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Instant;

use super::disk::{CHECKPOINT, Job};

/// As in Kalda, a group shares no block with an earlier one, which a torn write could harm.
const BLOCK: usize = 4096;
/// What is filled at a time, and what a checkpoint frees.
const EXTENT_BYTES: usize = 1 << 20;

pub(super) struct GrowingJournal {
    file: File,
    segments: Arc<[File]>,
    /// The size of the file.
    len: u64,
    /// Where the next group begins, and the room that its extent has left.
    position: u64,
    left: usize,
    /// The beginnings of extents: those with groups since the last checkpoint began, and those without any.
    used: Vec<u64>,
    free: Vec<u64>,
    begun: Instant,
    /// Returns the extents that it has freed.
    checkpoint: Option<JoinHandle<io::Result<Vec<u64>>>>,
}

impl GrowingJournal {
    pub(super) fn create(directory: &Path, segments: Arc<[File]>) -> io::Result<Self> {
        Ok(Self {
            file: File::create_new(directory.join("journal"))?,
            segments,
            len: 0,
            position: 0,
            left: 0,
            used: Vec::new(),
            free: Vec::new(),
            begun: Instant::now(),
            checkpoint: None,
        })
    }

    pub(super) fn write(&mut self, jobs: &[Job]) -> io::Result<()> {
        let mut group = Vec::new();
        jobs.iter().flat_map(|it| &it.batches).for_each(|it| group.extend_from_slice(&it.bytes));
        for block in group.chunks(BLOCK) {
            if self.left == 0 {
                self.take_extent()?;
            }
            self.file.write_all_at(block, self.position)?;
            (self.position, self.left) = (self.position + BLOCK as u64, self.left - BLOCK);
        }
        self.file.sync_data()
    }

    fn take_extent(&mut self) -> io::Result<()> {
        if let Some(ended) = self.checkpoint.take_if(|it| it.is_finished()) {
            self.free.extend(ended.join().expect("nothing panics")?);
        }
        if self.checkpoint.is_none() && self.begun.elapsed() > CHECKPOINT {
            let (segments, used) = (Arc::clone(&self.segments), std::mem::take(&mut self.used));
            let sync = move || segments.iter().try_for_each(File::sync_data).map(|()| used);
            (self.checkpoint, self.begun) = (Some(thread::spawn(sync)), Instant::now());
        }
        let start = self.free.pop().map_or_else(|| self.grow(), Ok)?;
        self.used.push(start);
        (self.position, self.left) = (start, EXTENT_BYTES);
        Ok(())
    }

    /// Returns the beginning of a new extent.
    fn grow(&mut self) -> io::Result<u64> {
        let start = self.len;
        self.len += EXTENT_BYTES as u64;
        // After one large write, the kernel would keep the extent in large pages, and write all of one for each group.
        (start..self.len)
            .step_by(BLOCK)
            .try_for_each(|at| self.file.write_all_at(&[0; BLOCK], at))?;
        self.file.sync_data().map(|()| start)
    }
}
