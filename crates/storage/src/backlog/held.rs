//! A file that is in memory until the backlog creates it. From then on, it passes every call to the real file.

use std::io;
use std::os::fd::BorrowedFd;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use kalda_env::DiskFile;

use super::lock;
use crate::segment::cut_to;

#[derive(Debug, Default)]
pub(super) struct HeldFile {
    /// Never locked during a system call.
    buffer: Mutex<Buffer>,
    /// Set under the lock of `buffer`.
    real: OnceLock<Arc<dyn DiskFile>>,
}

#[derive(Debug, Default)]
struct Buffer {
    bytes: Vec<u8>,
    /// The first position that has changed since the last copy to the real file.
    changed_from: Option<usize>,
}

enum Content<'a> {
    InMemory(MutexGuard<'a, Buffer>),
    OnDisk(&'a dyn DiskFile),
}

impl HeldFile {
    /// Copies the content to `file` until no write has come in between. After an error, it can be repeated.
    pub(super) fn move_to(&self, file: Arc<dyn DiskFile>) -> io::Result<()> {
        lock(&self.buffer).changed_from = Some(0);
        cut_to(&*file, 0)?;
        loop {
            let mut buffer = lock(&self.buffer);
            let Some(from) = buffer.changed_from.take() else {
                let _set_once = self.real.set(file);
                buffer.bytes = Vec::new();
                return Ok(());
            };
            let rest = buffer.bytes[from..].to_vec();
            drop(buffer);
            file.write_all_at(&rest, from as u64)?;
            cut_to(&*file, (from + rest.len()) as u64)?;
        }
    }

    pub(super) fn held_bytes(&self) -> u64 {
        lock(&self.buffer).bytes.len() as u64
    }

    /// `None` when the real file has it.
    pub(super) fn content(&self) -> Option<Vec<u8>> {
        match self.locate() {
            Content::InMemory(buffer) => Some(buffer.bytes.clone()),
            Content::OnDisk(_) => None,
        }
    }

    fn locate(&self) -> Content<'_> {
        let on_disk = || self.real.get().map(|real| Content::OnDisk(&**real));
        on_disk().unwrap_or_else(|| {
            let buffer = lock(&self.buffer);
            on_disk().unwrap_or(Content::InMemory(buffer))
        })
    }
}

impl Buffer {
    fn write(&mut self, bytes: &[u8], position: usize) {
        let end = position + bytes.len();
        self.on_change(position);
        self.bytes.resize(end.max(self.bytes.len()), 0);
        self.bytes[position..end].copy_from_slice(bytes);
    }

    fn on_change(&mut self, position: usize) {
        self.changed_from = Some(self.changed_from.unwrap_or(self.bytes.len()).min(position));
    }
}

impl DiskFile for HeldFile {
    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<usize> {
        match self.locate() {
            Content::OnDisk(file) => file.read_at(bytes, position),
            Content::InMemory(buffer) => io::Read::read(
                &mut buffer.bytes.get(position as usize..).unwrap_or_default(),
                bytes,
            ),
        }
    }

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.write_all_parts_at(&[bytes], position)
    }

    fn write_all_parts_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        let mut buffer = match self.locate() {
            Content::OnDisk(file) => return file.write_all_parts_at(parts, position),
            Content::InMemory(buffer) => buffer,
        };
        let mut position = position as usize;
        for part in parts {
            buffer.write(part, position);
            position += part.len();
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        // The backlog was abandoned before it created the file.
        self.real.get().ok_or(io::ErrorKind::NotFound)?.sync_data()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        match self.locate() {
            Content::OnDisk(file) => file.set_len(len),
            Content::InMemory(mut buffer) => {
                buffer.on_change(len as usize);
                buffer.bytes.resize(len as usize, 0);
                Ok(())
            }
        }
    }

    fn len(&self) -> io::Result<u64> {
        match self.locate() {
            Content::OnDisk(file) => file.len(),
            Content::InMemory(buffer) => Ok(buffer.bytes.len() as u64),
        }
    }

    fn is_cached(&self, position: u64) -> bool {
        self.real.get().is_none_or(|file| file.is_cached(position))
    }

    fn read_cached_at(&self, bytes: &mut [u8], position: u64) -> io::Result<bool> {
        match self.real.get() {
            Some(file) => file.read_cached_at(bytes, position),
            None => self.read_exact_at(bytes, position).map(|()| true),
        }
    }

    fn prefetch(&self, position: u64, len: u64) {
        self.real.get().inspect(|file| file.prefetch(position, len));
    }

    fn read_ahead(&self, position: u64, len: u64) -> io::Result<()> {
        self.real.get().map_or(Ok(()), |file| file.read_ahead(position, len))
    }

    fn forget(&self, position: u64, len: u64) {
        self.real.get().inspect(|file| file.forget(position, len));
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        self.real.get()?.as_fd()
    }
}
