//! TLS over another connection.

use std::cell::Cell;
use std::io::{self, BufRead as _, IoSlice, Write as _};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{BufMut, Bytes};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};

use crate::Stream;
use crate::stream::Sends;

/// A connection with a TLS session. The session buffers at most [`SENDING_MAX`] bytes for a peer
/// that does not read.
#[derive(Debug)]
pub(crate) struct Tls {
    stream: Stream,
    session: Connection,
    /// Received bytes for which the last reader had no room.
    unread: Bytes,
    has_ended: bool,
}

/// The most encrypted bytes that wait for the socket.
const SENDING_MAX: usize = 256 * 1024;

/// The most bytes of one read from the socket. rustls by itself would read 4 KiB at a time.
const RECEIVED_LEN: usize = 64 * 1024;

thread_local! {
    /// The connections of a thread share the buffer for these reads.
    static RECEIVED: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

impl Tls {
    pub(crate) fn server(stream: Stream, config: Arc<ServerConfig>) -> io::Result<Self> {
        let session = ServerConnection::new(config).map_err(io::Error::other)?;
        Ok(Self::new(stream, session.into()))
    }

    pub(crate) fn client(
        stream: Stream,
        config: Arc<ClientConfig>,
        server: ServerName<'static>,
    ) -> io::Result<Self> {
        let session = ClientConnection::new(config, server).map_err(io::Error::other)?;
        Ok(Self::new(stream, session.into()))
    }

    fn new(stream: Stream, mut session: Connection) -> Self {
        session.set_buffer_limit(Some(SENDING_MAX));
        Self { stream, session, unread: Bytes::new(), has_ended: false }
    }

    pub(crate) fn stream(&self) -> &Stream {
        &self.stream
    }

    /// The certificates of the peer, its own first. Empty if it sent none.
    pub(crate) fn peer_certificates(&self) -> Vec<CertificateDer<'static>> {
        let certificates = self.session.peer_certificates().unwrap_or_default();
        certificates.iter().map(|certificate| certificate.clone().into_owned()).collect()
    }

    /// Completes the handshake.
    pub(crate) fn poll_handshake(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.session.is_handshaking() {
            ready!(self.poll_send(context))?;
            if self.session.is_handshaking() {
                ready!(self.stream.poll_read_ready(context))?;
                match self.receive_handshake() {
                    Ok(0) => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    received => drop(received?),
                }
            }
        }
        self.poll_send(context)
    }

    /// Ready when [`Tls::try_read`] may find something. Also sends what waits for the socket, if `sends` is set:
    /// otherwise another task does.
    pub(crate) fn poll_read_ready(
        &mut self,
        context: &mut Context<'_>,
        sends: Sends,
    ) -> Poll<io::Result<()>> {
        match sends {
            Sends::Yes => drop(self.poll_send(context)?),
            Sends::No => self.send()?,
        }
        if self.has_ended || !self.unread.is_empty() || self.has_plaintext()? {
            return Poll::Ready(Ok(()));
        }
        self.stream.poll_read_ready(context)
    }

    /// Decrypts into `room` until it is full or the socket is empty.
    pub(crate) fn try_read(&mut self, room: &mut dyn BufMut) -> io::Result<usize> {
        let (mut received, before) = (RECEIVED.take(), room.remaining_mut());
        received.resize(RECEIVED_LEN, 0);
        let filled = self.fill(room, &mut received);
        RECEIVED.set(received);
        match before - room.remaining_mut() {
            0 => filled.map(|()| 0),
            // The next call finds the error again.
            read => Ok(read),
        }
    }

    fn fill(&mut self, room: &mut dyn BufMut, received: &mut [u8]) -> io::Result<()> {
        let unread = std::mem::take(&mut self.unread);
        let rest = self.decrypt(&unread, room)?;
        self.unread = if rest.is_empty() { Bytes::new() } else { unread.slice_ref(rest) };
        while room.has_remaining_mut() && !self.has_ended {
            let len = self.stream.try_read(received)?;
            // Many Kafka clients close without a notice. A request has a length, so a truncated one is detected anyway.
            self.has_ended = len == 0;
            self.unread = Bytes::copy_from_slice(self.decrypt(&received[..len], room)?);
        }
        Ok(())
    }

    /// Passes `encrypted` through the session into `room`. Returns what is left when `room` is full.
    fn decrypt<'a>(
        &mut self,
        mut encrypted: &'a [u8],
        room: &mut dyn BufMut,
    ) -> io::Result<&'a [u8]> {
        while room.has_remaining_mut() {
            let mut reader = self.session.reader();
            match reader.fill_buf() {
                Ok([]) => {
                    self.has_ended = true;
                    return Ok(&[]);
                }
                Ok(text) => {
                    let len = text.len().min(room.remaining_mut());
                    room.put_slice(&text[..len]);
                    reader.consume(len);
                }
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                Err(_) if encrypted.is_empty() => break,
                Err(_) => {
                    self.session.read_tls(&mut encrypted)?;
                    self.process()?;
                }
            }
        }
        Ok(encrypted)
    }

    /// Encrypts some of the bytes, and sends as much as the socket takes.
    pub(crate) fn try_write(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let written = self.session.writer().write_vectored(slices)?;
        self.send()?;
        if written == 0 && slices.iter().any(|slice| !slice.is_empty()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(written)
    }

    /// Sends everything that waits for the socket.
    pub(crate) fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.session.wants_write() {
            ready!(self.stream.poll_write_ready(context))?;
            self.send()?;
        }
        Poll::Ready(Ok(()))
    }

    /// Sends as much as the socket takes.
    fn send(&mut self) -> io::Result<()> {
        while self.session.wants_write() {
            match self.session.write_tls(&mut Socket(&self.stream)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                sent => drop(sent?),
            }
        }
        Ok(())
    }

    /// Receives once during the handshake. Returns 0 at the end of the stream.
    fn receive_handshake(&mut self) -> io::Result<usize> {
        let received = self.session.read_tls(&mut Socket(&self.stream))?;
        self.process().map(|()| received)
    }

    /// Lets the session handle the records that are complete.
    fn process(&mut self) -> io::Result<()> {
        if let Err(error) = self.session.process_new_packets() {
            // Tells the peer why, if the socket takes it now.
            let _the_first_error_counts = self.send();
            return Err(io::Error::new(io::ErrorKind::InvalidData, error));
        }
        Ok(())
    }

    fn has_plaintext(&mut self) -> io::Result<bool> {
        let state = self.session.process_new_packets();
        let state = state.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        Ok(state.plaintext_bytes_to_read() > 0 || state.peer_has_closed())
    }
}

/// The connection below the session, for rustls.
struct Socket<'a>(&'a Stream);

impl io::Read for Socket<'_> {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(room)
    }
}

impl io::Write for Socket<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use rustls::RootCertStore;
    use rustls::pki_types::PrivateKeyDer;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[expect(
        deprecated,
        reason = "the provider has no post-quantum key exchange, which a test does not need"
    )]
    fn configs() -> (Arc<ServerConfig>, Arc<ClientConfig>) {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let mut trusted = RootCertStore::empty();
        trusted.add(made.cert.der().clone()).unwrap();
        let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let server = ServerConfig::builder_with_provider(provider.clone());
        let server = server.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let server = server.with_single_cert(vec![made.cert.der().clone()], key).unwrap();
        let client = ClientConfig::builder_with_provider(provider);
        let client =
            client.with_safe_default_protocol_versions().unwrap().with_root_certificates(trusted);
        (Arc::new(server), Arc::new(client.with_no_client_auth()))
    }

    async fn sockets() -> (Stream, Stream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (listener.accept().await.unwrap().0.into(), client.into())
    }

    /// More than socket and session buffer in each direction, so both sides must wait for the other.
    #[tokio::test]
    async fn both_directions_carry_more_than_the_buffers() {
        const LEN: usize = 3 * 1024 * 1024;
        let (server_config, client_config) = configs();
        let (server, client) = sockets().await;
        let server = server.into_tls_server(server_config).unwrap();
        let name = ServerName::try_from("localhost").unwrap();
        let client = client.into_tls_client(client_config, name).unwrap();
        let (served, connected) = tokio::join!(server.handshake(), client.handshake());
        served.unwrap();
        connected.unwrap();
        assert_eq!(client.peer_certificates().len(), 1);
        assert!(server.peer_certificates().is_empty() && server.tcp().is_none());
        let (mut reader, mut writer) = client.into_split();
        let sent: Vec<u8> = (0..LEN).map(|at| (at / 1000) as u8).collect();
        let request = sent.clone();
        tokio::spawn(async move {
            writer.write_all(&request).await.unwrap();
            writer.flush().await.unwrap();
        });
        // The server echoes like a connection of the broker: ready, read, write.
        tokio::spawn(async move {
            let mut room = vec![0; 100_000];
            let mut left = LEN;
            while left > 0 {
                std::future::poll_fn(|context| server.poll_read_ready(context)).await.unwrap();
                let read = match server.try_read(&mut room) {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                    read => read.unwrap(),
                };
                let mut rest = &room[..read];
                left -= read;
                while !rest.is_empty() {
                    std::future::poll_fn(|context| server.poll_write_ready(context)).await.unwrap();
                    rest = &rest[server.try_write(rest).unwrap()..];
                }
            }
            // Nothing more is written, but the rest must leave.
            loop {
                std::future::poll_fn(|context| server.poll_read_ready(context)).await.unwrap();
                if server.try_read(&mut room).is_ok() {
                    break;
                }
            }
        });
        let mut received = vec![0; LEN];
        reader.read_exact(&mut received).await.unwrap();
        assert!(received == sent);
    }

    #[tokio::test]
    async fn an_untrusted_server_is_refused() {
        let ((server_config, _), (_, client_config)) = (configs(), configs());
        let (server, client) = sockets().await;
        let server = server.into_tls_server(server_config).unwrap();
        let name = ServerName::try_from("localhost").unwrap();
        let client = client.into_tls_client(client_config, name).unwrap();
        let (served, connected) = tokio::join!(server.handshake(), client.handshake());
        assert_eq!(connected.unwrap_err().kind(), io::ErrorKind::InvalidData);
        assert_eq!(served.unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
