//! Responses on their way to the socket: bytes from memory and ranges of files, in order.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::task::{Poll, ready};

use bytes::{Buf as _, Bytes, BytesMut};
use kalda_env::DiskFile;
use kalda_net::Stream;
use rustix::net::SendFlags;
use tokio::io::Interest;

use super::page_cache;

/// The maximum size of one `sendfile`, so that one reader cannot block the thread.
const SENDFILE_LEN_MAX: u64 = 512 * 1024;

/// The maximum number of slices in one `writev`.
const SLICES_MAX: usize = 32;
/// How much of a file is copied at a time if the kernel cannot send it, as with TLS.
const COPY_LEN: usize = 128 * 1024;

thread_local! {
    /// The buffer for these copies.
    static COPY: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// From this size on, the responses of a connection count against the budget of the node.
const LARGE_BYTES: usize = 128 << 10;

/// A part of a response.
#[derive(Clone, Debug)]
pub(crate) enum Piece {
    Bytes(Bytes),
    /// `len` bytes of a file from `position`. The file stays open while this exists, even if it is
    /// deleted.
    File {
        file: Arc<dyn DiskFile>,
        position: u64,
        len: u64,
    },
}

impl Piece {
    pub(crate) fn file(file: &Arc<dyn DiskFile>, position: u64, len: usize) -> Self {
        Self::File { file: Arc::clone(file), position, len: len as u64 }
    }

    pub(crate) fn len(&self) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes.len() as u64,
            Self::File { len, .. } => *len,
        }
    }
}

/// One complete response, beginning with its length.
#[derive(Clone, Debug, Default)]
pub(crate) struct EncodedResponse {
    pub(crate) pieces: Vec<Piece>,
}

impl EncodedResponse {
    /// Creates a response from `encoded`, which begins with a gap of four bytes for the length.
    pub(crate) fn from_encoded(mut encoded: BytesMut) -> Self {
        Self::seal(&mut encoded);
        Self { pieces: vec![Piece::Bytes(encoded.freeze())] }
    }

    /// Creates a response from `pieces`, the first of which begins with a gap for the length. Writes
    /// what `throttle` returns for this length to the field at `throttle_at`.
    pub(crate) fn from_pieces(
        mut pieces: Vec<Piece>,
        throttle_at: usize,
        throttle: impl FnOnce(usize) -> i32,
    ) -> Self {
        let total: u64 = pieces.iter().map(Piece::len).sum();
        let len = usize::try_from(total).unwrap_or(usize::MAX);
        let throttle_time_ms = throttle(len - 4);
        if let Some(Piece::Bytes(head)) = pieces.first_mut() {
            let mut complete = BytesMut::from(&head[..]);
            Self::announce(&mut complete, len);
            complete[throttle_at..][..4].copy_from_slice(&throttle_time_ms.to_be_bytes());
            *head = complete.freeze();
        }
        Self { pieces }
    }

    /// Creates a response that already begins with its length.
    pub(crate) fn from_sealed(bytes: Bytes) -> Self {
        Self { pieces: vec![Piece::Bytes(bytes)] }
    }

    /// Reads the whole response, without its length, on another thread.
    pub(crate) async fn into_bytes(self) -> io::Result<Bytes> {
        let read = tokio::task::spawn_blocking(move || {
            let mut bytes = BytesMut::new();
            for piece in self.pieces {
                match piece {
                    Piece::Bytes(more) => bytes.extend_from_slice(&more),
                    Piece::File { file, position, len } => {
                        let (start, len) = (bytes.len(), usize::try_from(len).unwrap_or(0));
                        bytes.resize(start + len, 0);
                        let mut done = 0;
                        while done < len {
                            let read =
                                file.read_at(&mut bytes[start + done..], position + done as u64)?;
                            if read == 0 {
                                return Err(io::ErrorKind::UnexpectedEof.into());
                            }
                            done += read;
                        }
                    }
                }
            }
            Ok(bytes.freeze().slice(4..))
        });
        read.await.map_err(io::Error::other)?
    }

    /// Writes the length of a response into the gap at its beginning.
    pub(crate) fn seal(encoded: &mut [u8]) {
        Self::announce(encoded, encoded.len());
    }

    /// Like [`EncodedResponse::seal`], for the beginning of a response that has `len` bytes in all.
    fn announce(encoded: &mut [u8], len: usize) {
        let len = i32::try_from(len - 4).unwrap_or(i32::MAX);
        encoded[..4].copy_from_slice(&len.to_be_bytes());
    }
}

/// The responses that are not yet written to one connection.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    pieces: VecDeque<Piece>,
    /// The bytes at the beginning of the first piece that are known to be in the page cache.
    cached_len: u64,
    /// The bytes in memory that were pushed since the outbox was empty.
    memory_bytes: usize,
}

impl Outbox {
    pub(crate) fn extend(&mut self, response: Option<EncodedResponse>) {
        response.into_iter().for_each(|response| self.push(response));
    }

    pub(crate) fn push(&mut self, response: EncodedResponse) {
        self.memory_bytes = self.memory_bytes();
        for piece in response.pieces.into_iter().filter(|piece| piece.len() > 0) {
            if let Piece::Bytes(bytes) = &piece {
                self.memory_bytes += bytes.len();
            }
            self.pieces.push_back(piece);
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        if self.is_empty() { 0 } else { self.memory_bytes }
    }

    pub(super) fn is_large(&self) -> bool {
        self.memory_bytes() >= LARGE_BYTES
    }

    /// Sends borrowed bytes, and keeps those that the socket does not accept at once.
    pub(crate) fn send(&mut self, stream: &Stream, mut bytes: &[u8]) -> io::Result<()> {
        if self.is_empty() {
            let sent = match stream.tcp() {
                Some(socket) => socket.try_io(Interest::WRITABLE, || {
                    Ok(rustix::net::send(socket, bytes, SendFlags::NOSIGNAL)?)
                }),
                None => stream.try_write(bytes),
            };
            match sent {
                Ok(sent) => bytes = &bytes[sent..],
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        if !bytes.is_empty() {
            self.push(EncodedResponse::from_sealed(Bytes::copy_from_slice(bytes)));
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    /// Writes some of the pieces. Waits until the socket accepts data.
    pub(crate) async fn write_some(&mut self, stream: &Stream) -> io::Result<()> {
        if self.cached_len == 0
            && let Some(Piece::File { file, position, len }) = self.pieces.front()
        {
            let range = *position..position + (*len).min(SENDFILE_LEN_MAX);
            if !page_cache::has(&**file, &range) {
                // Boxed because it is rare: an idle connection needs no memory for it.
                Box::pin(page_cache::load(Arc::clone(file), range.clone())).await?;
            }
            self.cached_len = range.end - range.start;
        }
        poll_fn(|context| {
            loop {
                // TLS would take only a part of a copy, and the rest would be read again.
                if stream.tcp().is_none() {
                    ready!(stream.poll_write_ready(context))?;
                }
                match self.try_write_some(stream) {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                        ready!(stream.poll_write_ready(context))?;
                    }
                    other => return Poll::Ready(other),
                }
            }
        })
        .await
    }

    fn try_write_some(&mut self, stream: &Stream) -> io::Result<()> {
        match self.pieces.front_mut() {
            None => Ok(()),
            Some(Piece::Bytes(_)) => self.write_bytes(stream),
            Some(Piece::File { file, position, len }) => {
                let sent = send_file(stream, file.as_ref(), *position, self.cached_len)?;
                self.cached_len -= sent;
                *position += sent;
                *len -= sent;
                if *len == 0 {
                    self.pieces.pop_front();
                }
                Ok(())
            }
        }
    }

    fn write_bytes(&mut self, stream: &Stream) -> io::Result<()> {
        let slices: Vec<IoSlice<'_>> = self
            .pieces
            .iter()
            .map_while(|piece| match piece {
                Piece::Bytes(bytes) => Some(IoSlice::new(bytes)),
                Piece::File { .. } => None,
            })
            .take(SLICES_MAX)
            .collect();
        let mut written = match (&slices[..], self.pieces.get(1), stream.tcp()) {
            // The kernel sends the beginning of a response together with the records that follow.
            ([head], Some(Piece::File { .. }), Some(socket)) => {
                socket.try_io(Interest::WRITABLE, || {
                    let flags = SendFlags::NOSIGNAL | SendFlags::MORE;
                    Ok(rustix::net::send(socket, head, flags)?)
                })?
            }
            _ => stream.try_write_vectored(&slices)?,
        };
        while let Some(Piece::Bytes(bytes)) = self.pieces.front_mut() {
            if written < bytes.len() {
                bytes.advance(written);
                break;
            }
            written -= bytes.len();
            self.pieces.pop_front();
        }
        Ok(())
    }
}

fn send_file(stream: &Stream, file: &dyn DiskFile, position: u64, len: u64) -> io::Result<u64> {
    let sent = match (file.as_fd(), stream.tcp()) {
        (Some(descriptor), Some(socket)) => socket.try_io(Interest::WRITABLE, || {
            let mut position = position;
            let len = usize::try_from(len).unwrap_or(usize::MAX);
            Ok(rustix::fs::sendfile(socket, descriptor, Some(&mut position), len)?)
        })?,
        _ => COPY.with_borrow_mut(|copy| {
            copy.resize(COPY_LEN, 0);
            let len = COPY_LEN.min(usize::try_from(len).unwrap_or(COPY_LEN));
            match file.read_at(&mut copy[..len], position)? {
                0 => Ok(0),
                read => stream.try_write(&copy[..read]),
            }
        })?,
    };
    match sent {
        // The length was already sent: the client must not read the next response as records.
        0 => {
            Err(io::Error::new(io::ErrorKind::UnexpectedEof, "a segment is shorter than its index"))
        }
        sent => Ok(sent as u64),
    }
}
