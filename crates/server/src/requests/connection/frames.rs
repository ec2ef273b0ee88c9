//! Splits the bytes from a socket into frames: a big-endian length of four bytes, then the request.
//!
//! Data arrives in a scratch buffer that all connections of a thread share, and most requests are
//! served there. A request that cannot be served there, or has not arrived completely, moves to the
//! connection's own buffer. So an idle connection needs no buffer. A frame that is larger than the
//! scratch buffer is read directly into its own buffer, after its memory is accounted for.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use kalda_net::Stream;
use kalda_net::memory::{Budget, Grant};

/// The size of the shared scratch buffer, and of one read.
const SCRATCH_LEN: usize = 256 * 1024;
/// A frame up to this size is buffered without accounting. A longer frame is accounted for in full
/// as soon as its length is known.
const CARRIED_LEN_MAX: usize = 128 * 1024;
/// How much of a longer frame must have arrived before its length counts. A client that only announces
/// a large request gets no part of the memory that other clients need.
const PROVEN_LEN: usize = 8 * 1024;
/// The initial size of the buffer for responses to frames that are served in place.
const RESPONSES_LEN: usize = 4 * 1024;
/// A larger buffer is released after use.
const RESPONSES_LEN_KEPT: usize = 256 * 1024;

thread_local! {
    static SCRATCH: RefCell<Scratch> = RefCell::new(Scratch {
        received: vec![0; SCRATCH_LEN],
        responses: BytesMut::with_capacity(RESPONSES_LEN),
    });
}

/// The buffers that the connections of a thread share while one of them reads.
struct Scratch {
    received: Vec<u8>,
    responses: BytesMut,
}

/// One request as it arrived, without its length.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) body: Bytes,
    /// Its part of the memory budget, released when the frame is dropped.
    pub(crate) _grant: Option<Grant>,
}

/// Why the broker closes a connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    /// The length is negative or larger than `socket.request.max.bytes`.
    #[error("{}", refusal_of(*.0, *.1))]
    Length(i32, usize),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl FrameError {
    /// Whether the client began a TLS handshake.
    pub(crate) fn is_tls(&self) -> bool {
        matches!(self, Self::Length(first, _) if is_tls_hello(*first))
    }
}

/// Whether a length is the type of a TLS handshake and the major version of TLS.
fn is_tls_hello(len: i32) -> bool {
    len.to_be_bytes().starts_with(&[0x16, 0x03])
}

/// Names the client's protocol, if the first bytes are those of HTTP or TLS.
fn refusal_of(len: i32, len_max: usize) -> String {
    const HTTP: [&[u8; 4]; 8] =
        [b"GET ", b"POST", b"PUT ", b"HEAD", b"DELE", b"OPTI", b"CONN", b"PRI "];
    let first = len.to_be_bytes();
    if HTTP.contains(&&first) {
        return "the client sent an HTTP request, but this port uses the Kafka protocol".to_owned();
    }
    if is_tls_hello(len) {
        return "the client began a TLS handshake, but this listener has no TLS: set security.protocol=PLAINTEXT or SASL_PLAINTEXT in the client".to_owned();
    }
    format!("a request of {len} bytes is not between 0 and socket.request.max.bytes ({len_max})")
}

/// Serves frames directly in the receive buffer.
pub(super) trait InPlaceService {
    type Error: From<FrameError>;

    /// Serves one frame and writes its response to `responses`. Returns `false` to leave this frame
    /// and all later ones to the connection.
    fn serve(&mut self, frame: &[u8], responses: &mut BytesMut) -> Result<bool, Self::Error>;

    /// Sends the written responses, after the last frame that can be served in place.
    fn send(&mut self, responses: &[u8], stream: &Stream) -> Result<(), Self::Error>;
}

/// The unread bytes of one connection.
#[derive(Debug)]
pub(crate) struct Frames {
    carried: BytesMut,
    memory: Arc<Budget>,
    grant: Option<Grant>,
    /// The largest valid request.
    pub(super) len_max: usize,
}

impl Frames {
    pub(crate) fn new(memory: Arc<Budget>, frame_len_max: usize) -> Self {
        Self { carried: BytesMut::new(), memory, grant: None, len_max: frame_len_max }
    }

    /// The next frame that was not served in place, if it has arrived completely.
    pub(crate) fn take(&mut self) -> Result<Option<Frame>, FrameError> {
        let Some(len) = self.len_of_first(&self.carried)? else { return Ok(None) };
        if self.carried.len() < 4 + len {
            return Ok(None);
        }
        self.carried.advance(4);
        let body = self.carried.split_to(len).freeze();
        if self.carried.is_empty() {
            self.carried = BytesMut::new();
        }
        Ok(Some(Frame { body, _grant: self.grant.take() }))
    }

    /// Whether [`Self::take`] would return a frame.
    pub(crate) fn has_complete(&self) -> Result<bool, FrameError> {
        Ok(self.len_of_first(&self.carried)?.is_some_and(|len| self.carried.len() >= 4 + len))
    }

    /// Whether only the beginning of a frame has arrived.
    pub(crate) fn is_partial(&self) -> bool {
        !self.carried.is_empty()
    }

    /// Whether the current frame needs memory from the budget before more of it is read, and none
    /// is available.
    pub(crate) fn must_wait_for_memory(&mut self) -> Result<bool, FrameError> {
        let Some(bytes) = self.unaccounted()? else { return Ok(false) };
        self.grant = self.memory.try_take(bytes);
        Ok(self.grant.is_none())
    }

    /// Waits for the memory of the current frame. The caller must first finish its pending
    /// requests, because they may hold the memory.
    pub(crate) async fn wait_for_memory(&mut self) -> Result<(), FrameError> {
        if let Some(bytes) = self.unaccounted()? {
            self.grant = Some(self.memory.take(bytes).await);
        }
        Ok(())
    }

    /// The size of the current frame, if it must be accounted for and is not yet.
    #[inline]
    fn unaccounted(&self) -> Result<Option<usize>, FrameError> {
        Ok(self.len_of_large(&self.carried)?.filter(|_| self.grant.is_none()))
    }

    /// Reads once from the socket and serves complete frames in place. Returns the number of bytes, 0
    /// at the end of the stream, or `None` if there is no data yet. The caller must wait for the
    /// memory of a large frame first.
    pub(super) fn fill<S: InPlaceService>(
        &mut self,
        stream: &Stream,
        service: &mut S,
    ) -> Result<Option<usize>, S::Error> {
        if self.grant.is_some() {
            return Ok(unless_empty(self.fill_large(stream))?);
        }
        SCRATCH.with_borrow_mut(|scratch| {
            let Scratch { received, responses } = scratch;
            let before = self.carried.len();
            received[..before].copy_from_slice(&self.carried);
            let Some(read) = unless_empty(stream.try_read(&mut received[before..]))? else {
                return Ok(None);
            };
            let received = &received[..before + read];
            let served = self.serve_in_place(received, responses, stream, service)?;
            self.carry(&received[served..])?;
            Ok(Some(read))
        })
    }

    /// Serves frames in place in the connection's own buffer.
    pub(super) fn serve_carried<S: InPlaceService>(
        &mut self,
        stream: &Stream,
        service: &mut S,
    ) -> Result<(), S::Error> {
        // A large frame must be taken together with its part of the budget.
        if self.grant.is_some() {
            return Ok(());
        }
        let served = SCRATCH.with_borrow_mut(|scratch| {
            self.serve_in_place(&self.carried, &mut scratch.responses, stream, service)
        })?;
        self.carried.advance(served);
        if self.carried.is_empty() {
            self.carried = BytesMut::new();
        }
        Ok(())
    }

    /// Serves frames from the beginning of `received`, and sends their responses. Returns their size in bytes.
    fn serve_in_place<S: InPlaceService>(
        &self,
        received: &[u8],
        responses: &mut BytesMut,
        stream: &Stream,
        service: &mut S,
    ) -> Result<usize, S::Error> {
        responses.clear();
        let mut served = 0;
        while let Some(len) = self.len_of_first(&received[served..])? {
            let Some(frame) = received.get(served + 4..served + 4 + len) else { break };
            if !service.serve(frame, responses)? {
                break;
            }
            served += 4 + len;
        }
        if !responses.is_empty() {
            service.send(responses, stream)?;
        }
        if responses.capacity() > RESPONSES_LEN_KEPT {
            *responses = BytesMut::with_capacity(RESPONSES_LEN);
        }
        Ok(served)
    }

    /// Keeps the bytes that were not served.
    fn carry(&mut self, rest: &[u8]) -> Result<(), FrameError> {
        if rest.is_empty() {
            self.carried = BytesMut::new();
            return Ok(());
        }
        self.carried.clear();
        // Reserves the memory of a large frame at once, if available, so that the frame is not
        // copied again.
        if let Some(len) = self.len_of_large(rest)?.filter(|len| *len > rest.len()) {
            self.grant = self.memory.try_take(len);
            if self.grant.is_some() {
                self.carried.reserve(len);
            }
        }
        self.carried.extend_from_slice(rest);
        Ok(())
    }

    /// Reads more of a large frame, and nothing after it. The whole frame is accounted for,
    /// although pages without data use no memory yet.
    fn fill_large(&mut self, stream: &Stream) -> io::Result<usize> {
        let len = self.carried.first_chunk().map_or(0, |len| u32::from_be_bytes(*len) as usize);
        let missing = (4 + len).saturating_sub(self.carried.len());
        self.carried.reserve(missing);
        stream.try_read_buf(&mut (&mut self.carried).limit(missing))
    }

    /// The size of the first frame in `bytes`, if it must be accounted for.
    #[inline]
    fn len_of_large(&self, bytes: &[u8]) -> Result<Option<usize>, FrameError> {
        let len = self.len_of_first(bytes)?;
        let is_large = |len: &usize| *len > CARRIED_LEN_MAX && bytes.len() >= PROVEN_LEN;
        Ok(len.filter(is_large).map(|len| 4 + len))
    }

    /// The length of the first frame in `bytes`, if the length field has arrived.
    #[inline]
    fn len_of_first(&self, bytes: &[u8]) -> Result<Option<usize>, FrameError> {
        let Some(prefix) = bytes.first_chunk::<4>() else { return Ok(None) };
        let len = i32::from_be_bytes(*prefix);
        match usize::try_from(len) {
            Ok(valid) if valid <= self.len_max => Ok(Some(valid)),
            _ => Err(FrameError::Length(len, self.len_max)),
        }
    }
}

/// The result of a read, or `None` if the socket has no data yet.
fn unless_empty(read: io::Result<usize>) -> Result<Option<usize>, FrameError> {
    match read {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        read => Ok(Some(read?)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frames(bytes: &[u8]) -> Frames {
        let mut frames = Frames::new(Budget::new(1000), 100);
        frames.carried.extend_from_slice(bytes);
        frames
    }

    #[test]
    fn frames_are_split_and_an_incomplete_one_waits() {
        let mut frames = frames(b"\0\0\0\x02ab\0\0\0\0\0\0\0\x05x");
        assert_eq!(&frames.take().unwrap().unwrap().body[..], b"ab");
        assert_eq!(&frames.take().unwrap().unwrap().body[..], b"");
        assert!(frames.take().unwrap().is_none());
        assert!(frames.is_partial());
    }

    #[test]
    fn a_length_above_the_limit_is_rejected_before_the_request_arrives() {
        assert!(matches!(
            frames(b"\x7f\xff\xff\xff").take(),
            Err(FrameError::Length(i32::MAX, 100))
        ));
        assert!(matches!(frames(b"\xff\xff\xff\xff").take(), Err(FrameError::Length(-1, 100))));
        assert!(frames(b"\x7f\xff").take().unwrap().is_none());
    }

    /// CVE-2022-34917: memory was taken for the announced length.
    #[test]
    fn an_announced_length_takes_no_memory() {
        let memory = Budget::new(1 << 30);
        let mut frames = Frames::new(Arc::clone(&memory), 100 << 20);
        let announced = [&(100_u32 << 20).to_be_bytes()[..], &[0; 100]].concat();
        frames.carry(&announced).unwrap();
        assert!(!frames.must_wait_for_memory().unwrap());
        assert!(frames.grant.is_none() && frames.carried.capacity() < 4096);
        frames.carry(&[&announced[..], &[0; PROVEN_LEN]].concat()).unwrap();
        assert!(frames.grant.is_some());
    }

    #[test]
    fn other_protocols_are_named() {
        let refusal = |bytes: &[u8]| frames(bytes).take().unwrap_err().to_string();
        assert!(refusal(b"GET / HTTP/1.1").contains("an HTTP request"));
        assert!(refusal(b"\x16\x03\x01\x02\x00").contains("security.protocol=PLAINTEXT"));
        assert_eq!(
            refusal(b"\x00\x00\x01\x00"),
            "a request of 256 bytes is not between 0 and socket.request.max.bytes (100)"
        );
    }

    /// Serves frames of up to four bytes in place, by echoing them.
    struct Short {
        sent: Vec<u8>,
    }

    impl InPlaceService for Short {
        type Error = FrameError;

        fn serve(&mut self, frame: &[u8], responses: &mut BytesMut) -> Result<bool, FrameError> {
            responses.extend_from_slice(if frame.len() > 4 { b"" } else { frame });
            Ok(frame.len() <= 4)
        }

        fn send(&mut self, responses: &[u8], _: &Stream) -> Result<(), FrameError> {
            self.sent.extend_from_slice(responses);
            Ok(())
        }
    }

    fn framed(body: &[u8]) -> Vec<u8> {
        [&(body.len() as u32).to_be_bytes()[..], body].concat()
    }

    /// All frames arrive once and in order, however the bytes are split, and a large frame only
    /// after its memory was granted.
    #[tokio::test(flavor = "current_thread")]
    async fn frames_are_complete_however_the_bytes_are_split() {
        let large = vec![7; CARRIED_LEN_MAX + 70_000];
        let bodies: [&[u8]; 6] = [b"one", b"four", b"longer", b"two", &large, b"end"];
        let sent: Vec<u8> = bodies.iter().flat_map(|body| framed(body)).collect();
        for step in [1, 5, 13, 4096, sent.len()] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            let client = tokio::net::TcpStream::connect(address).await.unwrap();
            let stream = Stream::from(listener.accept().await.unwrap().0);
            let mut frames = Frames::new(Budget::new(1 << 20), 1 << 20);
            let mut service = Short { sent: Vec::new() };
            let mut seen = Vec::new();
            // The beginning in small steps, the rest at once.
            let small = sent.len().min(400);
            let steps = sent[..small].chunks(step).chain([&sent[small..]]);
            for piece in steps.filter(|piece| !piece.is_empty()) {
                let (mut written, mut read) = (0, 0);
                while read < piece.len() {
                    if written < piece.len() {
                        written += client.try_write(&piece[written..]).unwrap_or(0);
                    }
                    assert!(!frames.must_wait_for_memory().unwrap());
                    std::future::poll_fn(|context| stream.poll_read_ready(context)).await.unwrap();
                    read += frames.fill(&stream, &mut service).unwrap().unwrap_or(0);
                    seen.append(&mut std::mem::take(&mut service.sent));
                    while let Some(frame) = frames.take().unwrap() {
                        assert_eq!(frame._grant.is_some(), frame.body.len() > CARRIED_LEN_MAX);
                        seen.extend_from_slice(&frame.body);
                    }
                }
            }
            assert!(!frames.is_partial());
            assert_eq!(seen, bodies.concat(), "in steps of {step}");
        }
    }
}
