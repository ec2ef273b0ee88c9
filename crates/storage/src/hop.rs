//! Reading the batches of a log file in order.
//!
//! [`Headers`] and [`Hops`] read only the headers, some kilobytes at a time, for lookups. [`Scan`]
//! reads everything and checks each CRC, for recovery.

use std::io;
use std::sync::Arc;

use kalda_env::DiskFile;
use kalda_model::Offset;
use kalda_records::{BATCH_OVERHEAD, BatchHeader, BatchView, MalformedBatch, claimed_size};

use crate::cached::{self, PAGE_BYTES};
use crate::error::StorageError;
use crate::names::{Home, LOG};
use crate::segment::Placed;
use crate::walk::check_offsets;

const HOP_BYTES: usize = PAGE_BYTES as usize;

/// Reads the batch headers in a range of a log file.
#[derive(Debug)]
pub struct Headers {
    file: Arc<dyn DiskFile>,
    position: u64,
    end: u64,
    window: [u8; HOP_BYTES],
    window_at: u64,
    window_len: usize,
    /// Whether the last batch was longer than a window, so that a longer read would be useless.
    is_sparse: bool,
}

impl Headers {
    /// The headers from `position` to `end`, where batches begin.
    #[must_use]
    pub fn new(file: Arc<dyn DiskFile>, position: u64, end: u64) -> Self {
        let window = [0; HOP_BYTES];
        Self { file, position, end, window, window_at: 0, window_len: 0, is_sparse: false }
    }

    fn read(&mut self) -> io::Result<Placed> {
        let in_window = self.position.checked_sub(self.window_at).map(|at| at as usize);
        let at = match in_window {
            Some(at) if at + BATCH_OVERHEAD <= self.window_len => at,
            _ => {
                self.read_window()?;
                0
            }
        };
        let header = BatchHeader::peek(&self.window[at..self.window_len]).map_err(invalid)?;
        if header.size as u64 > self.end - self.position {
            return Err(invalid("the batch is longer than the file"));
        }
        self.is_sparse = header.size > HOP_BYTES;
        Ok(Placed { position: self.position, header })
    }

    fn read_window(&mut self) -> io::Result<()> {
        // The next page may have to come from the disk.
        let in_page = (PAGE_BYTES - self.position % PAGE_BYTES) as usize;
        let wanted = if self.is_sparse { BATCH_OVERHEAD } else { in_page.max(BATCH_OVERHEAD) };
        let len = (self.end - self.position).min(wanted as u64) as usize;
        cached::peek(&self.file, &mut self.window[..len], self.position)?;
        self.window_at = self.position;
        self.window_len = len;
        Ok(())
    }
}

/// Ends after an error: the disk failed, or there is no whole batch (`InvalidData`).
impl Iterator for Headers {
    type Item = io::Result<Placed>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.position >= self.end {
            return None;
        }
        let placed = self.read();
        self.position = match &placed {
            Ok(placed) => placed.position + placed.header.size as u64,
            Err(_) => self.end,
        };
        Some(placed)
    }
}

fn invalid(reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// Reads the batch headers of a segment, up to the first invalid one.
#[derive(Debug)]
pub(crate) struct Hops<'a> {
    home: &'a Home,
    base: i64,
    headers: Headers,
    /// The lowest valid base offset of the next batch.
    expected: i64,
}

impl<'a> Hops<'a> {
    pub(crate) fn new(
        home: &'a Home,
        base: i64,
        file: Arc<dyn DiskFile>,
        position: u64,
        end: u64,
    ) -> Self {
        Self { home, base, headers: Headers::new(file, position, end), expected: base }
    }

    /// The next batch; `None` at the end. After damage, a [`crate::walk::Walk`] finds the rest.
    pub(crate) fn next(&mut self) -> Result<Option<Placed>, StorageError> {
        let positions = self.headers.position..self.headers.end;
        let damaged = |reason: String| StorageError::Records {
            path: self.home.path(self.base, LOG),
            positions,
            offsets: Offset(self.expected)..Offset(i64::MAX),
            reason,
        };
        let placed = match self.headers.next() {
            None => return Ok(None),
            Some(Ok(placed)) => placed,
            Some(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
                return Err(damaged(error.to_string()));
            }
            Some(Err(error)) => return Err(self.home.at(self.base, LOG).failed(error)),
        };
        check_offsets(&placed.header, self.expected).map_err(damaged)?;
        self.expected = placed.header.last_offset().0.saturating_add(1);
        Ok(Some(placed))
    }
}

/// Why a scan stopped before the end of the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Damage {
    /// The bytes are not a batch, or the batch is incomplete.
    Malformed(MalformedBatch),
    /// The checksum does not match.
    Crc,
    /// The offsets decrease.
    Offsets,
}

impl std::fmt::Display for Damage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Malformed(error) => error.fmt(f),
            Self::Crc => f.write_str("the checksum does not match"),
            Self::Offsets => f.write_str("the offsets decrease"),
        }
    }
}

const SCAN_BYTES: usize = 1 << 20;

/// Reads a whole log file in large parts.
#[derive(Debug)]
pub(crate) struct Scan<'a> {
    home: &'a Home,
    base: i64,
    file: Arc<dyn DiskFile>,
    pub(crate) position: u64,
    end: u64,
    buffer: Vec<u8>,
    buffer_at: u64,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(
        home: &'a Home,
        base: i64,
        file: Arc<dyn DiskFile>,
        position: u64,
        end: u64,
    ) -> Self {
        Self { home, base, file, position, end, buffer: Vec::new(), buffer_at: position }
    }

    /// The batch at the current position, or what is damaged there. Its base offset must be at
    /// least `expected`. `None` at the end of the file. Does not move the position: see
    /// [`Scan::advance`].
    pub(crate) fn peek(
        &mut self,
        expected: i64,
    ) -> Result<Option<Result<BatchView<'_>, Damage>>, StorageError> {
        if self.position >= self.end {
            return Ok(None);
        }
        let left = self.end - self.position;
        self.ensure(left.min(BATCH_OVERHEAD as u64) as usize)?;
        let size = match claimed_size(self.ahead()) {
            Ok(size) => size,
            Err(error) => return Ok(Some(Err(Damage::Malformed(error)))),
        };
        if size as u64 > left {
            let needed = MalformedBatch::Incomplete { needed: size };
            return Ok(Some(Err(Damage::Malformed(needed))));
        }
        self.ensure(size)?;
        let checked = match BatchView::new(self.ahead()) {
            Err(error) => Err(Damage::Malformed(error)),
            Ok(view) if !view.is_intact() => Err(Damage::Crc),
            Ok(view) if view.base_offset().0 < expected || view.last_offset_delta() < 0 => {
                Err(Damage::Offsets)
            }
            Ok(view) => Ok(view),
        };
        Ok(Some(checked))
    }

    /// Moves the position.
    pub(crate) fn advance(&mut self, bytes: u64) {
        self.position += bytes;
    }

    fn ahead(&self) -> &[u8] {
        &self.buffer[(self.position - self.buffer_at) as usize..]
    }

    /// Reads until `len` bytes from the position are in the buffer. The file must have them.
    fn ensure(&mut self, len: usize) -> Result<(), StorageError> {
        let have = (self.buffer_at + self.buffer.len() as u64).saturating_sub(self.position);
        if self.position >= self.buffer_at && have >= len as u64 {
            return Ok(());
        }
        let wanted = (self.end - self.position).min(len.max(SCAN_BYTES) as u64) as usize;
        self.buffer.resize(wanted, 0);
        self.buffer_at = self.position;
        let path = self.home.path(self.base, LOG);
        self.file.read_exact_at(&mut self.buffer, self.position).map_err(StorageError::disk(path))
    }
}
