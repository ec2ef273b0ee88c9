//! Reads that end at the first page that is not in the page cache, so that an event loop does not wait for the disk.
//! Another thread loads the page, and the event loop tries again.

use std::cell::{Cell, RefCell};
use std::io;
use std::sync::Arc;

use kalda_env::DiskFile;

/// The smallest page of any processor.
pub(crate) const PAGE_BYTES: u64 = 4096;

thread_local! {
    /// Whether this thread is in [`only_cached`], and what it has missed there.
    static IS_ONLY_CACHED: Cell<bool> = const { Cell::new(false) };
    static MISSED: RefCell<Option<Box<Uncached>>> = const { RefCell::new(None) };
}

/// Bytes of a file that a read needs from the disk.
#[derive(Clone, Debug)]
pub struct Uncached {
    file: Arc<dyn DiskFile>,
    position: u64,
    len: usize,
}

impl Uncached {
    /// Also loads the bytes up to `end`, for a reader that would miss them one page after the other.
    pub fn extend_to(&mut self, end: u64) {
        self.len = self.len.max(end.saturating_sub(self.position) as usize);
    }

    /// Reads the bytes into the page cache, and waits for them. Returns whether the disk has delivered them.
    #[must_use]
    pub fn load(&self) -> bool {
        self.file.read_exact_at(&mut vec![0; self.len], self.position).is_ok()
    }
}

/// Runs a lookup whose reads of headers, indexes and [slices](crate::LogSlice::read_bytes) do not wait for the disk.
/// Opening a file still can.
///
/// # Errors
/// The first bytes that were not cached. The lookup has seen an error of the disk in their place, and its result is
/// dropped. So it must not act on such an error.
#[inline]
pub fn only_cached<T>(lookup: impl FnOnce() -> T) -> Result<T, Box<Uncached>> {
    /// The thread can outlive a panic.
    struct End;
    impl Drop for End {
        fn drop(&mut self) {
            IS_ONLY_CACHED.set(false);
            MISSED.set(None);
        }
    }
    IS_ONLY_CACHED.set(true);
    let _end = End;
    let result = lookup();
    MISSED.take().map_or(Ok(result), Err)
}

/// Reads exactly `bytes.len()` bytes, unless [`only_cached`] forbids it.
#[inline]
pub(crate) fn read(file: &Arc<dyn DiskFile>, bytes: &mut [u8], position: u64) -> io::Result<()> {
    if !IS_ONLY_CACHED.get() {
        return file.read_exact_at(bytes, position);
    }
    if file.read_cached_at(bytes, position)? {
        return Ok(());
    }
    let uncached = Uncached { file: Arc::clone(file), position, len: bytes.len() };
    MISSED.with_borrow_mut(|first| _ = first.get_or_insert_with(|| Box::new(uncached)));
    Err(io::ErrorKind::WouldBlock.into())
}

/// Reads a range of a file, unless [`only_cached`] forbids it.
///
/// # Errors
/// The disk failed, or the range is not cached.
pub fn read_if_allowed(file: &Arc<dyn DiskFile>, position: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; len];
    read(file, &mut bytes, position).map(|()| bytes)
}

/// Like [`read`], for a few pages that may be old. A miss reads no more than these: see [`DiskFile::prefetch`].
pub(crate) fn peek(file: &Arc<dyn DiskFile>, bytes: &mut [u8], position: u64) -> io::Result<()> {
    if IS_ONLY_CACHED.get() {
        file.prefetch(position, bytes.len() as u64);
    }
    read(file, bytes, position)
}
