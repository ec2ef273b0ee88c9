//! Host names and their last addresses.
//!
//! Every connection starts a lookup, so a host that has moved is found at once. The cache matters only when
//! lookups are slow or fail. A name has one lookup at a time, which finishes even if all callers give up.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::{Net, Stream};

/// How long a connection between nodes waits for a lookup, if it has an earlier address.
const PATIENCE: Duration = Duration::from_millis(50);
/// The pause between two lookups while an address does not respond.
const LOOK_AGAIN: Duration = Duration::from_millis(250);
/// How long an address may be silent before the next one of its name is tried too.
const NEXT_ADDRESS: Duration = Duration::from_millis(250);
/// A lookup that takes this long is worth a warning.
const SLOW: Duration = Duration::from_secs(1);
/// How long clients use the result of a slow lookup. Java keeps every result this long.
const KEPT: Duration = Duration::from_secs(30);
const WARN_EVERY: Duration = Duration::from_secs(60);
/// The most names that are remembered, and so the most lookups at a time.
const NAMES_MAX: usize = 2048;

/// Takes the addresses of a name. Their ports do not matter.
pub type OnResolved = Box<dyn FnOnce(io::Result<Vec<SocketAddr>>) + Send>;

/// Asks a name server.
pub trait Resolver: Send + Sync + Debug {
    /// Starts a lookup, and does not wait for it.
    ///
    /// # Errors
    /// The system cannot start a thread.
    fn start(&self, host: &str, on_resolved: OnResolved) -> io::Result<()>;
}

/// The names that a process has looked up. Clones share them.
#[derive(Clone, Debug)]
pub struct Names {
    resolver: Arc<dyn Resolver>,
    entries: Arc<Mutex<BTreeMap<String, Entry>>>,
}

/// A connection to another node.
#[derive(Debug)]
pub struct Connected {
    /// The connection.
    pub stream: Stream,
    /// Its address, if that is from an earlier lookup. It may belong to another node by now.
    pub unconfirmed: Option<IpAddr>,
}

type Addresses = Arc<[SocketAddr]>;

#[derive(Debug, Default)]
struct Entry {
    last_good: Option<Answer>,
    /// When the running lookup began.
    running_since: Option<Instant>,
    waiting: Vec<oneshot::Sender<io::Result<Addresses>>>,
    warned_at: Option<Instant>,
}

#[derive(Clone, Debug)]
struct Answer {
    addresses: Addresses,
    asked_at: Instant,
    took: Duration,
}

impl Names {
    /// An empty cache.
    pub fn new(resolver: impl Resolver + 'static) -> Self {
        Self { resolver: Arc::new(resolver), entries: Arc::default() }
    }

    /// Connects as a client does: to a current address. After a slow lookup, the next attempt need not wait.
    ///
    /// # Errors
    /// As [`Net::connect`].
    pub async fn connect(&self, net: &dyn Net, host: &str, port: u16) -> io::Result<Stream> {
        let lookup = self.look_up(host);
        let is_kept = |it: &Answer| it.took >= SLOW && it.asked_at.elapsed() < it.took + KEPT;
        let addresses = match self.last_good(host).filter(is_kept) {
            Some(kept) => kept.addresses,
            None => lookup.await?,
        };
        Ok(dial(net, &addresses, port).await?.stream)
    }

    /// Connects to another node. If the lookup is slow or fails, it uses the last good address, however old.
    ///
    /// # Errors
    /// As [`Net::connect`].
    pub async fn connect_to_peer(
        &self,
        net: &dyn Net,
        host: &str,
        port: u16,
    ) -> io::Result<Connected> {
        let confirmed = |it| Connected { unconfirmed: None, ..it };
        let (patience, lookup) = (self.patience(host), self.look_up(host));
        let (addresses, is_current) = match self.last_good(host) {
            None => (lookup.await?, true),
            Some(last) => match timeout(patience, lookup).await {
                Ok(Ok(current)) => (current, true),
                _ => (last.addresses, false),
            },
        };
        // The address of a deleted pod neither accepts nor refuses.
        let moved = tokio::select! {
            biased;
            done = dial(net, &addresses, port) => return if is_current { done.map(confirmed) } else { done },
            moved = self.until_moved(host, &addresses) => moved,
        };
        dial(net, &moved, port).await.map(confirmed)
    }

    /// Starts a lookup, unless one runs. The result is remembered even if the future is dropped.
    pub fn look_up(
        &self,
        host: &str,
    ) -> impl Future<Output = io::Result<Arc<[SocketAddr]>>> + use<> {
        let (sender, result) = oneshot::channel();
        match host.parse() {
            Ok(ip) => drop(sender.send(Ok([SocketAddr::new(ip, 0)].into()))),
            Err(_) => self.join_or_start(host, sender),
        }
        async {
            result.await.unwrap_or_else(|_| {
                Err(io::Error::other("too many lookups of host names are running"))
            })
        }
    }

    /// Whether the last good address comes from a lookup that began at `time` or later.
    #[must_use]
    pub fn is_resolved_since(&self, host: &str, time: Instant) -> bool {
        host.parse::<IpAddr>().is_ok() || self.last_good(host).is_some_and(|it| it.asked_at >= time)
    }

    /// Whether the last good lookup has found the host at other addresses only.
    #[must_use]
    pub fn has_left(&self, host: &str, ip: IpAddr) -> bool {
        self.last_good(host).is_some_and(|it| it.addresses.iter().all(|other| other.ip() != ip))
    }

    fn last_good(&self, host: &str) -> Option<Answer> {
        self.entries.lock().get(host)?.last_good.clone()
    }

    /// A name server that is known to be slow is not waited for.
    fn patience(&self, host: &str) -> Duration {
        let entries = self.entries.lock();
        let Some(entry) = entries.get(host) else { return PATIENCE };
        if entry.last_good.as_ref().is_some_and(|it| it.took >= SLOW) {
            return Duration::ZERO;
        }
        PATIENCE.saturating_sub(entry.running_since.map_or(Duration::ZERO, |it| it.elapsed()))
    }

    async fn until_moved(&self, host: &str, from: &[SocketAddr]) -> Addresses {
        loop {
            sleep(LOOK_AGAIN).await;
            // It does not wait for this lookup, because the one before may have ended during the pause.
            drop(self.look_up(host));
            if let Some(Answer { addresses, .. }) = self.last_good(host)
                && addresses.iter().any(|it| !from.contains(it))
            {
                return addresses;
            }
        }
    }

    fn join_or_start(&self, host: &str, sender: oneshot::Sender<io::Result<Addresses>>) {
        let mut entries = self.entries.lock();
        if entries.len() >= NAMES_MAX && !entries.contains_key(host) {
            let idle = entries.iter().filter(|(_, it)| it.running_since.is_none());
            let oldest = idle.min_by_key(|(_, it)| it.last_good.as_ref().map(|it| it.asked_at));
            let Some(oldest) = oldest.map(|(name, _)| name.clone()) else { return };
            entries.remove(&oldest);
        }
        let entry = entries.entry(host.to_owned()).or_default();
        entry.waiting.retain(|it| !it.is_closed());
        entry.waiting.push(sender);
        if entry.running_since.is_some() {
            return;
        }
        entry.running_since = Some(Instant::now());
        drop(entries);
        let (names, name) = (self.clone(), host.to_owned());
        let on_resolved = Box::new(move |result| names.on_resolved(&name, result));
        if let Err(error) = self.resolver.start(host, on_resolved) {
            self.on_resolved(host, Err(error));
        }
    }

    fn on_resolved(&self, host: &str, result: io::Result<Vec<SocketAddr>>) {
        let mut entries = self.entries.lock();
        let Some(entry) = entries.get_mut(host) else { return };
        let Some(asked_at) = entry.running_since.take() else { return };
        let (result, took) = (result.map(Addresses::from), asked_at.elapsed());
        if let Ok(addresses) = &result {
            entry.last_good = Some(Answer { addresses: Arc::clone(addresses), asked_at, took });
        }
        let unresolved = |error: &io::Error| {
            io::Error::new(error.kind(), format!("the host name cannot be resolved: {error}"))
        };
        for waiting in entry.waiting.drain(..) {
            let _gave_up = waiting.send(result.as_ref().cloned().map_err(unresolved));
        }
        // The caller reports a name that never had an address.
        let is_odd = entry.last_good.is_some() && (took >= SLOW || result.is_err());
        if !is_odd || entry.warned_at.is_some_and(|it| it.elapsed() < WARN_EVERY) {
            return;
        }
        entry.warned_at = Some(Instant::now());
        drop(entries);
        let ms = took.as_millis();
        match result {
            Ok(_) => tracing::warn!(
                "the lookup of {host} took {ms} ms. Check the name servers in /etc/resolv.conf"
            ),
            Err(error) => tracing::warn!("the lookup of {host} failed after {ms} ms: {error}"),
        }
    }
}

/// Connects to the first address that accepts. The next attempt begins when one fails or is slow, and the earlier
/// ones go on, as in [RFC 8305](https://www.rfc-editor.org/rfc/rfc8305#section-5).
async fn dial(net: &dyn Net, addresses: &[SocketAddr], port: u16) -> io::Result<Connected> {
    let mut untried = addresses.iter().copied();
    let (mut attempts, mut refusal) =
        (Vec::new(), io::Error::other("the host name has no address"));
    loop {
        if let Some(mut address) = untried.next() {
            address.set_port(port);
            attempts.push((address.ip(), net.connect_to(address)));
        }
        if attempts.is_empty() {
            return Err(refusal);
        }
        let ended = poll_fn(|cx| {
            let mut polled =
                attempts.iter_mut().map(|(_, attempt)| attempt.as_mut().poll(cx)).enumerate();
            let ended = polled.find(|(_, result)| result.is_ready());
            ended.map_or(Poll::Pending, |(index, result)| result.map(|result| (index, result)))
        });
        let (index, result) = tokio::select! {
            biased;
            ended = ended => ended,
            () = sleep(NEXT_ADDRESS), if untried.len() > 0 => continue,
        };
        let (ip, _) = attempts.remove(index);
        match result {
            Ok(stream) => return Ok(Connected { stream, unconfirmed: Some(ip) }),
            Err(error) => refusal = error,
        }
    }
}

#[cfg(test)]
mod tests;
