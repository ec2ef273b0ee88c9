//! The relay between the clients of a test and its broker.
//!
//! Clients connect to it, so that the address stays the same when the broker restarts, and so that
//! a test can inject faults. It has a thread of its own and works while the test blocks.
//!
//! TLS hides the requests. Such a connection is relayed as bytes, and loses no single responses.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use kalda_protocol::ApiKey;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::watch;

/// The first byte of a connection with TLS. A request begins with its length, which is far smaller.
const TLS_HANDSHAKE: u8 = 0x16;

/// Faults that a test injects between its clients and the broker.
#[derive(Debug)]
pub struct Faults {
    /// Increases when all connections end.
    generation: watch::Sender<u64>,
    /// Changes when the open connections fall silent.
    silenced: watch::Sender<()>,
    is_frozen: watch::Sender<bool>,
    /// How long each frame is on its way.
    latency: Mutex<Duration>,
    /// How many responses to each API get lost.
    lost: Mutex<BTreeMap<i16, u32>>,
}

impl Faults {
    /// Closes all connections of clients. They can connect again.
    pub fn disconnect(&self) {
        self.generation.send_modify(|generation| *generation += 1);
    }

    /// The open connections deliver nothing any more, and do not close, as after a power cut. New ones work.
    pub fn silence(&self) {
        self.silenced.send_replace(());
    }

    /// Delivers no further bytes until [`thaw`](Self::thaw), as when the network fails silently.
    pub fn freeze(&self) {
        self.is_frozen.send_replace(true);
    }

    /// Delivers the held and all further bytes.
    pub fn thaw(&self) {
        self.is_frozen.send_replace(false);
    }

    /// Delivers each further request and response after this time, as over a long distance.
    pub fn delay(&self, latency: Duration) {
        *self.latency.lock() = latency;
    }

    /// Loses the next response to this API: the broker handles the request, and then the connection
    /// breaks. Repeated calls add up. Connections with TLS lose none.
    pub fn lose_response(&self, api: ApiKey) {
        *self.lost.lock().entry(api.value()).or_default() += 1;
    }

    fn loses(&self, api: i16) -> bool {
        let mut lost = self.lost.lock();
        let count = lost.get_mut(&api).filter(|count| **count > 0);
        count.map(|count| *count -= 1).is_some()
    }
}

/// The running relay.
pub(super) struct Relay {
    address: SocketAddr,
    shared: Arc<Shared>,
    /// Ends the thread when it is dropped.
    _running: watch::Sender<()>,
}

struct Shared {
    faults: Faults,
    broker: Mutex<Option<SocketAddr>>,
    /// The number of relayed connections.
    open: watch::Sender<usize>,
}

impl Relay {
    /// Listens at this port; at any free one if it is 0.
    pub(super) fn start(port: u16) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port));
        let listener = listener.unwrap_or_else(|error| panic!("port {port}: {error}"));
        listener.set_nonblocking(true).expect("sockets can be non-blocking");
        let address = listener.local_addr().expect("the listener is bound");
        let faults = Faults {
            generation: watch::Sender::new(0),
            silenced: watch::Sender::new(()),
            is_frozen: watch::Sender::new(false),
            latency: Mutex::default(),
            lost: Mutex::default(),
        };
        let shared =
            Arc::new(Shared { faults, broker: Mutex::new(None), open: watch::Sender::new(0) });
        let (running, mut ended) = watch::channel(());
        let relaying = Arc::clone(&shared);
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime for the relay").block_on(async move {
                tokio::select! {
                    () = accept(listener, &relaying) => {}
                    // Only the end of the sender completes this.
                    _ = ended.changed() => {}
                }
            });
        });
        Self { address, shared, _running: running }
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(super) fn faults(&self) -> &Faults {
        &self.shared.faults
    }

    /// Closes all connections and refuses others. After that, no client gets a response.
    pub(super) async fn cut(&self) {
        self.lead_to(None);
        self.faults().disconnect();
        let mut open = self.shared.open.subscribe();
        // The sender lives as long as the relay.
        let _closed = open.wait_for(|open| *open == 0).await.is_ok();
    }

    /// Connects clients to this address from now on, or refuses them.
    pub(super) fn lead_to(&self, broker: Option<SocketAddr>) {
        *self.shared.broker.lock() = broker;
    }
}

async fn accept(listener: TcpListener, shared: &Arc<Shared>) {
    let listener = tokio::net::TcpListener::from_std(listener).expect("it is a listener");
    while let Ok((client, _)) = listener.accept().await {
        let shared = Arc::clone(shared);
        let mut generation = shared.faults.generation.subscribe();
        let mut silenced = shared.faults.silenced.subscribe();
        shared.open.send_modify(|open| *open += 1);
        tokio::spawn(async move {
            let mut relaying = Box::pin(connect(client, &shared));
            tokio::select! {
                biased;
                // The future keeps its sockets open, but does not run.
                _ = silenced.changed() => drop(generation.changed().await),
                _ = generation.changed() => {}
                () = &mut relaying => {}
            }
            drop(relaying);
            shared.open.send_modify(|open| *open -= 1);
        });
    }
}

async fn connect(client: TcpStream, shared: &Shared) {
    let broker = *shared.broker.lock();
    // Dropping the client's socket refuses the connection.
    let Some(broker) = broker else { return };
    if let Ok(broker) = TcpStream::connect(broker).await {
        // Either side may end it.
        let _ended = relay(client, broker, &shared.faults).await;
    }
}

async fn relay(client: TcpStream, broker: TcpStream, faults: &Faults) -> io::Result<()> {
    client.set_nodelay(true)?;
    broker.set_nodelay(true)?;
    let mut first = [0];
    client.peek(&mut first).await?;
    match first {
        [TLS_HANDSHAKE] => relay_bytes(client, broker, faults).await,
        _ => relay_frames(client, broker, faults).await,
    }
}

/// Relays bytes until one side closes the connection.
async fn relay_bytes(
    mut client: TcpStream,
    mut broker: TcpStream,
    faults: &Faults,
) -> io::Result<()> {
    let (from_client, to_client) = client.split();
    let (from_broker, to_broker) = broker.split();
    let one_way = async |mut from: ReadHalf<'_>, mut to: WriteHalf<'_>| {
        let mut bytes = vec![0; 64 * 1024];
        loop {
            let length = from.read(&mut bytes).await?;
            if length == 0 {
                return Ok(());
            }
            pass(faults).await;
            to.write_all(&bytes[..length]).await?;
        }
    };
    tokio::select! {
        outcome = one_way(from_client, to_broker) => outcome,
        outcome = one_way(from_broker, to_client) => outcome,
    }
}

/// Relays frames until one side closes the connection or a response gets lost.
async fn relay_frames(
    mut client: TcpStream,
    mut broker: TcpStream,
    faults: &Faults,
) -> io::Result<()> {
    let (mut from_client, mut to_client) = client.split();
    let (mut from_broker, mut to_broker) = broker.split();
    // The API of each request, by its correlation id.
    let requests = Mutex::new(BTreeMap::new());
    let asking = async {
        loop {
            let frame = read_frame(&mut from_client).await?;
            if let (Some(api), Some(id)) = (frame[4..].first_chunk(), frame.get(8..12)) {
                requests.lock().insert(id.to_vec(), i16::from_be_bytes(*api));
            }
            pass(faults).await;
            to_broker.write_all(&frame).await?;
        }
    };
    let responding = async {
        loop {
            let frame = read_frame(&mut from_broker).await?;
            let api = requests.lock().remove(frame.get(4..8).unwrap_or_default());
            if api.is_some_and(|api| faults.loses(api)) {
                return Ok(());
            }
            pass(faults).await;
            to_client.write_all(&frame).await?;
        }
    };
    tokio::select! {
        outcome = asking => outcome,
        outcome = responding => outcome,
    }
}

/// Waits for the latency, and while the network is frozen.
async fn pass(faults: &Faults) {
    let latency = *faults.latency.lock();
    if !latency.is_zero() {
        tokio::time::sleep(latency).await;
    }
    let mut is_frozen = faults.is_frozen.subscribe();
    // The sender lives as long as the relay, so this always waits.
    let _has_thawed = is_frozen.wait_for(|is_frozen| !is_frozen).await.is_ok();
}

/// A request or response with its length.
async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = stream.read_u32().await?;
    let mut frame = length.to_be_bytes().to_vec();
    // `take` reserves no memory for a length that is not true.
    let read = stream.take(length.into()).read_to_end(&mut frame).await?;
    match read == length as usize {
        true => Ok(frame),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}
