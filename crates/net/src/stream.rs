//! A connection: attached to an event loop, detached from it, or split into its two directions.
//! With or without TLS.

use std::io::{self, IoSlice, Read as _};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BufMut;
use parking_lot::Mutex;
#[cfg(feature = "tls")]
use rustls::pki_types::{CertificateDer, ServerName};
#[cfg(feature = "tls")]
use rustls::{ClientConfig, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

use crate::carrier::{Carried, Carrier};
#[cfg(feature = "tls")]
use crate::tls::Tls;

/// A connection that belongs to an event loop.
#[derive(Debug)]
pub struct Stream(Kind);

#[derive(Debug)]
enum Kind {
    Tcp(TcpStream),
    /// The lock is held for one call only.
    Layered(Arc<Mutex<Layer>>),
}

/// What reads and writes the bytes of a connection that is not just a socket.
#[derive(Debug)]
#[cfg_attr(
    feature = "tls",
    expect(
        clippy::large_enum_variant,
        reason = "it is on the heap, and only simulations have the small one"
    )
)]
enum Layer {
    Carried(Carried),
    #[cfg(feature = "tls")]
    Tls(Tls),
}

/// Whether a task that waits for data also sends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sends {
    Yes,
    No,
}

impl Layer {
    fn into_stream(self) -> Stream {
        Stream(Kind::Layered(Arc::new(Mutex::new(self))))
    }

    #[cfg_attr(not(feature = "tls"), expect(unused_variables))]
    fn poll_read_ready(&mut self, context: &mut Context<'_>, sends: Sends) -> Poll<io::Result<()>> {
        match self {
            Self::Carried(carried) => carried.poll_read_ready(context),
            #[cfg(feature = "tls")]
            Self::Tls(tls) => tls.poll_read_ready(context, sends),
        }
    }

    fn try_read(&mut self, room: &mut dyn BufMut) -> io::Result<usize> {
        match self {
            Self::Carried(carried) => carried.try_read(room),
            #[cfg(feature = "tls")]
            Self::Tls(tls) => tls.try_read(room),
        }
    }

    fn poll_write_ready(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Carried(carried) => carried.poll_write_ready(context),
            #[cfg(feature = "tls")]
            Self::Tls(tls) => tls.poll_send(context),
        }
    }

    fn try_write(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::Carried(carried) => {
                let bytes: Vec<u8> = slices.iter().flat_map(|slice| slice.to_vec()).collect();
                carried.try_write(&bytes)
            }
            #[cfg(feature = "tls")]
            Self::Tls(tls) => tls.try_write(slices),
        }
    }
}

impl From<TcpStream> for Stream {
    fn from(stream: TcpStream) -> Self {
        Self(Kind::Tcp(stream))
    }
}

impl Stream {
    /// A connection that is not a socket.
    #[must_use]
    pub fn carried(carrier: Box<dyn Carrier>) -> Self {
        Layer::Carried(Carried::new(carrier)).into_stream()
    }

    /// Begins a TLS session as the server. Await [`Stream::handshake`] before using it.
    ///
    /// # Errors
    /// The configuration cannot be used.
    #[cfg(feature = "tls")]
    pub fn into_tls_server(self, config: Arc<ServerConfig>) -> io::Result<Self> {
        Ok(Layer::Tls(Tls::server(self, config)?).into_stream())
    }

    /// Begins a TLS session as the client. Await [`Stream::handshake`] before using it.
    ///
    /// # Errors
    /// The configuration cannot be used.
    #[cfg(feature = "tls")]
    pub fn into_tls_client(
        self,
        config: Arc<ClientConfig>,
        server: ServerName<'static>,
    ) -> io::Result<Self> {
        Ok(Layer::Tls(Tls::client(self, config, server)?).into_stream())
    }

    /// Completes the TLS handshake, if this is a TLS session.
    ///
    /// # Errors
    /// `InvalidData` if either side rejects the other, or the error that closed the connection.
    #[cfg(feature = "tls")]
    pub async fn handshake(&self) -> io::Result<()> {
        let Kind::Layered(layer) = &self.0 else { return Ok(()) };
        std::future::poll_fn(|context| match &mut *layer.lock() {
            Layer::Carried(_) => Poll::Ready(Ok(())),
            #[cfg(feature = "tls")]
            Layer::Tls(tls) => tls.poll_handshake(context),
        })
        .await
    }

    /// The certificates of the peer in a TLS session, its own first. Empty if it sent none.
    #[must_use]
    #[cfg(feature = "tls")]
    pub fn peer_certificates(&self) -> Vec<CertificateDer<'static>> {
        let Kind::Layered(layer) = &self.0 else { return Vec::new() };
        match &*layer.lock() {
            Layer::Carried(_) => Vec::new(),
            #[cfg(feature = "tls")]
            Layer::Tls(tls) => tls.peer_certificates(),
        }
    }

    /// The socket, if the bytes of the connection are those of a socket.
    #[must_use]
    pub fn tcp(&self) -> Option<&TcpStream> {
        match &self.0 {
            Kind::Tcp(stream) => Some(stream),
            Kind::Layered(_) => None,
        }
    }

    /// Closes the connection when the other machine confirms nothing for `silence`. Its kernel
    /// confirms also while the process is busy, so this means a broken network or a machine
    /// without power. Does nothing for a connection that is not a plain socket, and outside Linux.
    ///
    /// # Errors
    /// The system refuses the option.
    pub fn close_after(&self, silence: Duration) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        if let Some(socket) = self.tcp().map(socket2::SockRef::from) {
            // Covers data on its way. The probes cover a connection that waits for a response.
            socket.set_tcp_user_timeout(Some(silence))?;
            let pause = (silence / 3).max(Duration::from_secs(1));
            let probes = socket2::TcpKeepalive::new().with_time(pause).with_interval(pause);
            socket.set_tcp_keepalive(&probes)?;
        }
        Ok(())
    }

    /// The local address.
    ///
    /// # Errors
    /// The connection is closed.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Kind::Tcp(stream) => stream.local_addr(),
            Kind::Layered(layer) => match &*layer.lock() {
                Layer::Carried(carried) => carried.local_addr(),
                #[cfg(feature = "tls")]
                Layer::Tls(tls) => tls.stream().local_addr(),
            },
        }
    }

    /// Sets `TCP_NODELAY`.
    ///
    /// # Errors
    /// The connection is closed.
    pub fn set_nodelay(&self) -> io::Result<()> {
        match &self.0 {
            Kind::Tcp(stream) => stream.set_nodelay(true),
            Kind::Layered(layer) => match &*layer.lock() {
                Layer::Carried(_) => Ok(()),
                #[cfg(feature = "tls")]
                Layer::Tls(tls) => tls.stream().set_nodelay(),
            },
        }
    }

    /// Waits until there may be bytes to read, or the end of the stream.
    pub fn poll_read_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &self.0 {
            Kind::Tcp(stream) => stream.poll_read_ready(context),
            Kind::Layered(layer) => layer.lock().poll_read_ready(context, Sends::Yes),
        }
    }

    /// Reads the available bytes; 0 at the end.
    ///
    /// # Errors
    /// `WouldBlock` if there are none, or the error that closed the connection.
    pub fn try_read(&self, mut room: &mut [u8]) -> io::Result<usize> {
        match &self.0 {
            Kind::Tcp(stream) => receive(stream, room),
            Kind::Layered(layer) => layer.lock().try_read(&mut room),
        }
    }

    /// Like [`Stream::try_read`], into the free part of `buffer`.
    ///
    /// # Errors
    /// As [`Stream::try_read`].
    pub fn try_read_buf<B: BufMut>(&self, buffer: &mut B) -> io::Result<usize> {
        match &self.0 {
            Kind::Tcp(stream) => stream.try_read_buf(buffer),
            Kind::Layered(layer) => layer.lock().try_read(buffer),
        }
    }

    /// Waits until bytes can be written.
    pub fn poll_write_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &self.0 {
            Kind::Tcp(stream) => stream.poll_write_ready(context),
            Kind::Layered(layer) => layer.lock().poll_write_ready(context),
        }
    }

    /// Writes some of `bytes`.
    ///
    /// # Errors
    /// `WouldBlock` if the buffer is full, or the error that closed the connection.
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match &self.0 {
            Kind::Tcp(stream) => stream.try_write(bytes),
            Kind::Layered(layer) => layer.lock().try_write(&[IoSlice::new(bytes)]),
        }
    }

    /// Writes some of the bytes in `slices`, in order.
    ///
    /// # Errors
    /// As [`Stream::try_write`].
    pub fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match &self.0 {
            Kind::Tcp(stream) => stream.try_write_vectored(slices),
            Kind::Layered(layer) => layer.lock().try_write(slices),
        }
    }

    /// Detaches the connection from its event loop.
    ///
    /// # Errors
    /// The connection is closed.
    pub fn into_idle(self) -> io::Result<Idle> {
        Ok(match self.0 {
            Kind::Tcp(stream) => Idle(IdleKind::Tcp(stream.into_std()?)),
            Kind::Layered(_) => Idle(IdleKind::Layered(self)),
        })
    }

    /// Splits the connection into its two directions, for separate tasks.
    #[must_use]
    pub fn into_split(self) -> (ReadHalf, WriteHalf) {
        match self.0 {
            Kind::Tcp(stream) => {
                let (reader, writer) = stream.into_split();
                (ReadHalf(ReadKind::Tcp(reader)), WriteHalf(WriteKind::Tcp(writer)))
            }
            Kind::Layered(layer) => {
                let other = Arc::clone(&layer);
                (ReadHalf(ReadKind::Layered(layer)), WriteHalf(WriteKind::Layered(other)))
            }
        }
    }
}

/// Receives once. If the data does not fill `room`, the socket counts as empty, which saves a system call that would
/// find nothing. New data makes the socket readable again.
fn receive(socket: &TcpStream, room: &mut [u8]) -> io::Result<usize> {
    let mut received = 0;
    let outcome = socket.try_io(Interest::READABLE, || {
        received = (&*socket2::SockRef::from(socket)).read(room)?;
        if 0 < received && received < room.len() {
            // Clears the readiness, like a call that finds no data.
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(())
    });
    if received > 0 { Ok(received) } else { outcome.map(|()| 0) }
}

/// A connection that is detached from its event loop.
#[derive(Debug)]
pub struct Idle(IdleKind);

#[derive(Debug)]
enum IdleKind {
    Tcp(std::net::TcpStream),
    Layered(Stream),
}

impl Idle {
    /// Attaches the connection to the caller's event loop.
    ///
    /// # Errors
    /// The connection is closed.
    pub fn watch(self) -> io::Result<Stream> {
        match self.0 {
            IdleKind::Tcp(stream) => Ok(TcpStream::from_std(stream)?.into()),
            IdleKind::Layered(stream) => Ok(stream),
        }
    }
}

/// The receiving direction.
#[derive(Debug)]
pub struct ReadHalf(ReadKind);

#[derive(Debug)]
enum ReadKind {
    Tcp(OwnedReadHalf),
    Layered(Arc<Mutex<Layer>>),
}

impl AsyncRead for ReadHalf {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut self.0 {
            ReadKind::Tcp(reader) => Pin::new(reader).poll_read(context, buffer),
            ReadKind::Layered(layer) => {
                let mut layer = layer.lock();
                loop {
                    ready!(layer.poll_read_ready(context, Sends::No))?;
                    match layer.try_read(buffer) {
                        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                        read => return Poll::Ready(read.map(drop)),
                    }
                }
            }
        }
    }
}

/// The sending direction.
#[derive(Debug)]
pub struct WriteHalf(WriteKind);

#[derive(Debug)]
enum WriteKind {
    Tcp(OwnedWriteHalf),
    Layered(Arc<Mutex<Layer>>),
}

impl AsyncWrite for WriteHalf {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut self.0 {
            WriteKind::Tcp(writer) => Pin::new(writer).poll_write_vectored(context, slices),
            WriteKind::Layered(layer) => {
                let mut layer = layer.lock();
                loop {
                    ready!(layer.poll_write_ready(context))?;
                    match layer.try_write(slices) {
                        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                        written => return Poll::Ready(written),
                    }
                }
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.0 {
            WriteKind::Tcp(writer) => Pin::new(writer).poll_flush(context),
            WriteKind::Layered(layer) => match &mut *layer.lock() {
                Layer::Carried(_) => Poll::Ready(Ok(())),
                #[cfg(feature = "tls")]
                Layer::Tls(tls) => tls.poll_send(context),
            },
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.0 {
            WriteKind::Tcp(writer) => Pin::new(writer).poll_shutdown(context),
            // It closes when both directions are dropped.
            WriteKind::Layered(_) => Poll::Ready(Ok(())),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::task::Waker;

    use super::*;

    /// An idle client connection should not use more memory than its socket.
    #[test]
    fn a_stream_is_no_larger_than_its_socket() {
        assert_eq!(size_of::<Stream>(), size_of::<TcpStream>());
    }

    #[test]
    fn a_small_read_does_not_zero_a_large_buffer() {
        let pieces = Pieces { coming: [b"abc".to_vec()].into(), taken: Arc::default() };
        let (mut reader, _writer) = Stream::carried(Box::new(pieces)).into_split();
        let mut memory = Vec::with_capacity(1 << 20);
        let mut buffer = ReadBuf::uninit(memory.spare_capacity_mut());
        let read =
            Pin::new(&mut reader).poll_read(&mut Context::from_waker(Waker::noop()), &mut buffer);
        assert!(matches!(read, Poll::Ready(Ok(()))));
        assert_eq!(buffer.filled(), b"abc");
        assert_eq!(buffer.initialized(), b"abc");
    }

    /// Returns the given pieces and accepts two bytes at a time.
    #[derive(Debug)]
    struct Pieces {
        coming: VecDeque<Vec<u8>>,
        taken: Arc<Mutex<Vec<u8>>>,
    }

    impl Carrier for Pieces {
        fn local_addr(&self) -> io::Result<SocketAddr> {
            Ok(([10, 0, 0, 1], 1).into())
        }

        fn poll_read(
            &mut self,
            _context: &mut Context<'_>,
            room: &mut [u8],
        ) -> Poll<io::Result<usize>> {
            let Some(piece) = self.coming.pop_front() else { return Poll::Pending };
            room[..piece.len()].copy_from_slice(&piece);
            Poll::Ready(Ok(piece.len()))
        }

        fn poll_write_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let len = bytes.len().min(2);
            self.taken.lock().extend_from_slice(&bytes[..len]);
            Ok(len)
        }
    }

    #[test]
    fn a_carrier_reads_and_writes_like_a_socket() {
        let taken = Arc::<Mutex<Vec<u8>>>::default();
        let coming = VecDeque::from([b"abc".to_vec(), b"de".to_vec(), Vec::new()]);
        let stream = Stream::carried(Box::new(Pieces { coming, taken: Arc::clone(&taken) }));
        let mut context = Context::from_waker(Waker::noop());
        let mut room = [0; 2];
        let kind = |outcome: io::Result<usize>| outcome.map_err(|error| error.kind());
        assert_eq!(kind(stream.try_read(&mut room)), Err(io::ErrorKind::WouldBlock));
        for expected in [&b"ab"[..], b"c", b"de", b"", b""] {
            assert!(stream.poll_read_ready(&mut context).is_ready());
            let read = stream.try_read(&mut room).unwrap();
            assert_eq!(&room[..read], expected);
        }
        let slices = [IoSlice::new(b"x"), IoSlice::new(b"yz")];
        assert_eq!(kind(stream.try_write_vectored(&slices)), Ok(2));
        assert_eq!(*taken.lock(), b"xy");
    }
}
