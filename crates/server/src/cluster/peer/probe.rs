//! Finds out whether a node that has fallen silent is down, long before its timeout.
//!
//! A verdict needs many failed attempts that overlap, so lost packets do not lead to one. The code counts
//! attempts and not time, because a lack of CPU time slows down both nodes.

use std::future::poll_fn;
use std::io::ErrorKind;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use kalda_client::HostPort;
use kalda_model::BrokerId;
use kalda_net::Net;
use tokio::time::{sleep, timeout};

use super::link::PeerNet;
use super::{Link, PeerListener, lookups};
use crate::cluster::Cluster;

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// How often a node is probed although it responds. A process that is being killed closes its sockets one by
/// one, and its listener is one of them.
const PROBES_MIN: u128 = 4;
/// The fewest attempts before a verdict. Longer timeouts in the settings raise the number.
const ATTEMPTS_MIN: u128 = 10;
/// Every third probe also asks for a response, because a single connection may just have lost packets.
const PROBES_PER_GREETING: u128 = 3;
/// How long the response to a metadata fetch may take before the leader is probed. The leader may
/// wait half a second for new records.
const FETCH_PATIENCE: Duration = Duration::from_millis(750);

/// Why a node counts as down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Gone {
    /// The machine refuses connections: the process has ended.
    Refuses,
    /// The machine accepts connections, but the process does not respond: it is frozen.
    Silent,
    /// No connection attempt is completed: the machine is off, or the network between is broken. That may be
    /// the network of the node that looks.
    Unreachable,
}

impl std::fmt::Display for Gone {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Refuses => "it refuses connections",
            Self::Silent => "it accepts connections but does not respond",
            Self::Unreachable => "it cannot be reached",
        })
    }
}

/// Checks whether `node` is down. With Apache Kafka in the cluster, only the end of a process counts.
pub(crate) async fn look_at(
    cluster: &Cluster,
    node: BrokerId,
    address: &HostPort,
    listener: PeerListener,
) -> Option<Gone> {
    if !lookups::has_current_address(cluster, node, &address.host).await {
        return None;
    }
    let gone = probe(cluster, address, listener).await?;
    let counts = match gone {
        Gone::Refuses => return Some(gone),
        Gone::Silent => true,
        // A firewall may let brokers reach controllers, and not the other way round.
        Gone::Unreachable => cluster.peers.has_reached(&address.host),
    };
    (counts && cluster.node.image().is_kalda_among_kalda(node)).then_some(gone)
}

/// Waits for the response to a metadata fetch. If it takes too long, probes the leader in the
/// meantime, and calls `on_gone` if it is down. Also returns whether the leader was probed.
pub(crate) async fn watch_over<T>(
    cluster: &Cluster,
    (leader, address): (BrokerId, &HostPort),
    response: impl Future<Output = T>,
    on_gone: impl FnOnce(),
) -> (T, bool) {
    let mut response = pin!(response);
    if let Ok(response) = timeout(FETCH_PATIENCE, &mut response).await {
        return (response, false);
    }
    tokio::select! {
        biased;
        response = &mut response => return (response, true),
        found = look_at(cluster, leader, address, PeerListener::Controllers) => {
            if found.is_some() {
                on_gone();
            }
        }
    }
    (response.await, true)
}

async fn probe(cluster: &Cluster, address: &HostPort, listener: PeerListener) -> Option<Gone> {
    let settings = &cluster.node.config.settings;
    // One second with the default timeouts.
    let patience_ms = match listener {
        PeerListener::Brokers => settings.lifecycle.session_timeout.as_millis() / 9,
        PeerListener::Controllers => {
            u128::from(settings.quorum.fetch_timeout_ms.unsigned_abs()) / 2
        }
    };
    let attempts = (patience_ms / PAUSE.as_millis()).max(ATTEMPTS_MIN);
    let (mut greetings, mut has_responded) = (Vec::new(), false);
    for probe in 0..attempts {
        if let Err(gone) = connect(&PeerNet::of(cluster), address, attempts).await {
            return (gone == Gone::Refuses || !has_responded).then_some(gone);
        }
        if !has_responded && probe % PROBES_PER_GREETING == 0 {
            greetings.push(Box::pin(Link::open(cluster, &address.host, address.port, listener)));
        }
        let pause = sleep(PAUSE);
        // Even a closed connection counts as a response.
        has_responded = has_responded || timeout(PAUSE, first_of(&mut greetings)).await.is_ok();
        if has_responded && probe + 1 >= PROBES_MIN {
            return None;
        }
        pause.await;
    }
    Some(Gone::Silent)
}

/// Begins another attempt after each pause, until the machine accepts or refuses one of them.
async fn connect(net: &dyn Net, address: &HostPort, attempts: u128) -> Result<(), Gone> {
    let mut running = Vec::new();
    for _ in 0..attempts {
        running.push(net.connect(&address.host, address.port));
        let answer = async {
            loop {
                match first_of(&mut running).await {
                    Ok(_) => return Ok(()),
                    Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                        return Err(Gone::Refuses);
                    }
                    Err(_) => {}
                }
            }
        };
        if let Ok(answer) = timeout(PAUSE, answer).await {
            return answer;
        }
    }
    Err(Gone::Unreachable)
}

/// Removes the first future that completes, and returns its output. Waits for ever if there is none.
async fn first_of<F: Future + ?Sized>(futures: &mut Vec<Pin<Box<F>>>) -> F::Output {
    poll_fn(|context| {
        for at in 0..futures.len() {
            if let Poll::Ready(output) = futures[at].as_mut().poll(context) {
                drop(futures.swap_remove(at));
                return Poll::Ready(output);
            }
        }
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use kalda_net::{Listener, Pending, Stream};
    use tokio::time::Instant;

    use super::*;

    /// Loses the first attempts, and refuses the others after a quarter of a second.
    #[derive(Debug)]
    struct Lossy {
        lost: usize,
        attempts: AtomicUsize,
    }

    impl Net for Lossy {
        fn connect<'a>(&'a self, _: &'a str, _: u16) -> Pending<'a, Stream> {
            Box::pin(async {
                match self.attempts.fetch_add(1, Ordering::Relaxed) {
                    0 => Err(ErrorKind::HostUnreachable.into()),
                    attempt if attempt < self.lost => std::future::pending().await,
                    _ => {
                        sleep(Duration::from_millis(250)).await;
                        Err(ErrorKind::ConnectionRefused.into())
                    }
                }
            })
        }

        fn bind(&self, _: &str, _: u16, _: i32) -> io::Result<Box<dyn Listener>> {
            Err(ErrorKind::Unsupported.into())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_slow_answer_among_many_lost_attempts_is_enough() {
        let address = HostPort { host: "node".to_owned(), port: 1 };
        for (lost, gone, ms) in [(7, Gone::Refuses, 950), (10, Gone::Unreachable, 1000)] {
            let (net, begun) = (Lossy { lost, attempts: AtomicUsize::new(0) }, Instant::now());
            assert_eq!(connect(&net, &address, ATTEMPTS_MIN).await, Err(gone));
            assert_eq!(begun.elapsed().as_millis(), ms);
        }
    }
}
