//! The connection to the active controller, on any node (`NodeToControllerChannelManager`).

use std::time::Duration;

use kalda_client::HostPort;
use kalda_model::LeaderEpoch;
use kalda_protocol::ErrorCode;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use super::{Link, PeerError, PeerListener};
use crate::cluster::Cluster;
use crate::cluster::quorum::{self, ControllerRequest};
use crate::node::watched::{Watched, Watcher};

/// The pause before the same controller gets the request again.
const RETRY: Duration = Duration::from_millis(50);

/// The location of the active controller, as far as this node knows.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) enum Active {
    /// There is no leader, or this node does not know it yet.
    #[default]
    Unknown,
    /// In this process.
    Here(LeaderEpoch),
    /// In another process, at this address.
    At(LeaderEpoch, HostPort),
}

/// The location of the active controller, for the whole node.
#[derive(Debug, Default)]
pub(crate) struct ActiveController {
    active: Watched<Active>,
}

impl ActiveController {
    /// Called only by the quorum's event loop.
    pub(crate) fn set(&self, active: Active) {
        self.active.modify_if(|known| {
            let is_new = *known != active;
            *known = active;
            is_new
        });
    }

    pub(crate) fn get(&self) -> Active {
        self.active.borrow().clone()
    }

    fn subscribe(&self) -> Watcher<Active> {
        self.active.subscribe()
    }
}

/// The connection to the active controller. A new one is opened when the controller moves.
#[derive(Debug, Default)]
pub(crate) struct ControllerChannel {
    link: Mutex<Option<Link>>,
}

impl ControllerChannel {
    /// Sends a request of this node to the active controller.
    pub(crate) async fn call<R: ControllerRequest>(
        &self,
        cluster: &Cluster,
        request: &R,
    ) -> Result<R::Response, PeerError> {
        let here = async || {
            let decided = quorum::decide_here(cluster, request, *R::VERSIONS.end(), None).await?;
            Some(decided.response)
        };
        let there = async |link: Link| {
            let response = link.call(request).await?;
            let is_moved = R::error_of(&response) == ErrorCode::NotController.code();
            Ok((!is_moved).then_some(response))
        };
        Ok(ask_over(self, cluster, here, there).await?.response)
    }

    async fn link(&self, cluster: &Cluster, address: &HostPort) -> Result<Link, PeerError> {
        let mut known = self.link.lock().await;
        if let Some(link) = &*known
            && link.is_open()
            && link.leads_to(&address.host, address.port)
        {
            return Ok(link.clone());
        }
        let timeout = cluster.node.config.settings.peers.controller_timeout;
        let link = Link::open_for(
            cluster,
            &address.host,
            address.port,
            PeerListener::Controllers,
            timeout,
        )
        .await?;
        *known = Some(link.clone());
        Ok(link)
    }
}

/// The response of the active controller.
pub(crate) struct Outcome<A> {
    pub(crate) response: A,
    /// An earlier attempt failed, or reached a node that is not the active controller. The request
    /// may already have been executed.
    pub(crate) is_repeated: bool,
}

/// Sends a request to the active controller, either `here` in this process or over a connection
/// with `there`, and follows it when it moves. Retries until there is a response or
/// `request.timeout.ms` is over. `None` from `here` or `there` means that the node is not the
/// active controller any more.
pub(crate) async fn ask_active<A>(
    cluster: &Cluster,
    here: impl AsyncFn() -> Option<A>,
    there: impl AsyncFn(Link) -> Result<Option<A>, PeerError>,
) -> Result<Outcome<A>, PeerError> {
    ask_over(&cluster.controller_channel, cluster, here, there).await
}

async fn ask_over<A>(
    channel: &ControllerChannel,
    cluster: &Cluster,
    here: impl AsyncFn() -> Option<A>,
    there: impl AsyncFn(Link) -> Result<Option<A>, PeerError>,
) -> Result<Outcome<A>, PeerError> {
    let mut attempt = Attempt::new(cluster);
    let mut is_repeated = false;
    loop {
        let mut is_asked = false;
        let response = match attempt.next().await? {
            Active::Unknown => continue,
            Active::Here(_) => {
                is_asked = true;
                here().await
            }
            Active::At(_, address) => {
                let asked = async {
                    let link = channel.link(cluster, &address).await?;
                    is_asked = true;
                    there(link).await
                };
                match attempt.unless_moved(asked).await {
                    Some(Ok(response)) => response,
                    Some(Err(error)) => {
                        attempt.note(error);
                        None
                    }
                    None => None,
                }
            }
        };
        if let Some(response) = response {
            return Ok(Outcome { response, is_repeated });
        }
        is_repeated |= is_asked;
    }
}

/// The attempts of one request, until `request.timeout.ms` is over.
pub(crate) struct Attempt {
    watching: Watcher<Active>,
    deadline: Instant,
    tried: Option<Active>,
    last_error: Option<PeerError>,
}

impl Attempt {
    pub(crate) fn new(cluster: &Cluster) -> Self {
        let timeout = cluster.node.config.settings.peers.request_timeout;
        Self {
            watching: cluster.active_controller.subscribe(),
            deadline: Instant::now() + timeout,
            tried: None,
            last_error: None,
        }
    }

    /// The next controller to try. Returns at once on the first call or after a new controller
    /// became active, otherwise after a pause.
    pub(crate) async fn next(&mut self) -> Result<Active, PeerError> {
        loop {
            let active = self.watching.see();
            if self.deadline <= Instant::now() {
                return Err(self.last_error.take().unwrap_or(PeerError::NoController));
            }
            let is_new = self.tried.as_ref() != Some(&active);
            if is_new && active != Active::Unknown {
                self.tried = Some(active.clone());
                return Ok(active);
            }
            let until = match active {
                Active::Unknown => self.deadline,
                _ => self.deadline.min(Instant::now() + RETRY),
            };
            let changed = timeout_at(until, self.watching.changed()).await;
            if changed.is_err() {
                self.tried = None;
            }
        }
    }

    /// Waits for `asked`, unless another controller becomes active: the old one may never respond.
    pub(crate) async fn unless_moved<T>(&mut self, asked: impl Future<Output = T>) -> Option<T> {
        let mut asked = std::pin::pin!(asked);
        loop {
            tokio::select! {
                biased;
                response = &mut asked => return Some(response),
                () = self.watching.changed() => {
                    let active = self.watching.see();
                    if active != Active::Unknown && self.tried.as_ref() != Some(&active) {
                        return None;
                    }
                }
                () = tokio::time::sleep_until(self.deadline) => return None,
            }
        }
    }

    /// Stores the error of the last attempt, for the caller after the timeout.
    pub(crate) fn note(&mut self, error: PeerError) {
        tracing::debug!(%error, "the controller did not respond");
        self.last_error = Some(error);
    }
}
