//! Sends the requests of the quorum to other nodes. Each response or failure returns to the loop as an event.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use kalda_client::HostPort;
use kalda_model::{BrokerId, LeaderEpoch};
use kalda_net::task::spawn_local;
use kalda_protocol::ErrorCode;
use kalda_raft::quorum::{Correlation, Request, Response};

use super::handle::Event;
use super::other_history::{self, Compared};
use super::wire;
use crate::cluster::Cluster;
use crate::cluster::peer::{self, Gone, Link, PeerError, PeerListener};

/// The connections to other nodes. Ordered, so that every run closes them in the same order.
#[derive(Clone, Default)]
pub(super) struct Links(Rc<RefCell<BTreeMap<BrokerId, Peer>>>);

#[derive(Clone)]
struct Peer {
    link: Link,
    /// What the history of the process at the other end was to this node's, and in which epoch.
    compared: Rc<Cell<Option<(Compared, LeaderEpoch)>>>,
}

impl Links {
    /// Sends a request in its own task.
    pub(super) fn send(
        &self,
        cluster: &Arc<Cluster>,
        (to, address): (BrokerId, HostPort),
        correlation: Correlation,
        request: Request,
    ) {
        if matches!(request, Request::BeginQuorumEpoch { .. }) {
            // A vote that waits for a hanging disk would hold back the news of the leader on its connection.
            self.0.borrow_mut().retain(|id, peer| *id != to || !peer.is_busy());
        }
        let (cluster, links) = (Arc::clone(cluster), self.clone());
        let is_fetch = matches!(request, Request::Fetch(_) | Request::FetchSnapshot(_));
        spawn_local(async move {
            let handle = &cluster.quorum;
            let (result, is_probed) = match links.open(&cluster, to, &address).await {
                Ok(peer) => {
                    let response = async {
                        peer.check_history(&cluster, &address, &request).await?;
                        wire::send(&cluster, &peer.link, to, &request).await
                    };
                    match is_fetch {
                        true => {
                            let on_gone = || handle.send(Event::Gone(to));
                            peer::watch_over(&cluster, (to, &address), response, on_gone).await
                        }
                        false => (response.await, false),
                    }
                }
                Err(error) => (Err(error), false),
            };
            handle.send(match result {
                Ok((response, nodes)) => Event::Response { from: to, correlation, response, nodes },
                Err(error) => {
                    tracing::debug!(%error, "controller {to} at {address} did not respond");
                    if error.code() == Some(ErrorCode::InconsistentClusterId) {
                        handle.send(Event::Foreign(address));
                    } else if is_fetch && !is_probed {
                        let gone = peer::look_at(&cluster, to, &address, PeerListener::Controllers);
                        if matches!(gone.await, Some(Gone::Refuses | Gone::Silent)) {
                            handle.send(Event::Gone(to));
                        }
                    }
                    Event::Failed { to, correlation }
                }
            });
        });
    }

    /// Sends a request whose response is not for the quorum.
    pub(super) async fn call(
        &self,
        cluster: &Cluster,
        (to, address): (BrokerId, &HostPort),
        request: &Request,
    ) -> Result<Response, PeerError> {
        let peer = self.open(cluster, to, address).await?;
        peer.check_history(cluster, address, request).await?;
        Ok(wire::send(cluster, &peer.link, to, request).await?.0)
    }

    async fn open(
        &self,
        cluster: &Cluster,
        to: BrokerId,
        HostPort { host, port }: &HostPort,
    ) -> Result<Peer, PeerError> {
        let known = self.0.borrow().get(&to).cloned();
        if let Some(peer) = known.filter(|it| it.link.is_open() && it.link.leads_to(host, *port)) {
            return Ok(peer);
        }
        let timeout = cluster.node.config.settings.peers.quorum_timeout;
        let link = Link::open_for(cluster, host, *port, PeerListener::Controllers, timeout).await?;
        let peer = Peer { link, compared: Rc::default() };
        self.0.borrow_mut().insert(to, peer.clone());
        Ok(peer)
    }
}

impl Peer {
    /// Whether a request has no response yet. The task of each one has a clone.
    fn is_busy(&self) -> bool {
        Rc::strong_count(&self.compared) > 1
    }

    /// Fails if `request` would fetch metadata of another history, or win a voter of one.
    async fn check_history(
        &self,
        cluster: &Cluster,
        address: &HostPort,
        request: &Request,
    ) -> Result<(), PeerError> {
        let last = self.compared.get();
        let was_other = matches!(last, Some((Compared::Other, _)));
        let (epoch, follows_pre_vote) = match request {
            Request::Fetch(fetch) => (fetch.epoch, false),
            Request::FetchSnapshot(fetch) => (fetch.epoch, false),
            Request::Vote(vote) => (vote.epoch, !vote.pre_vote),
            Request::BeginQuorumEpoch { epoch, .. } => (*epoch, true),
            // These follow one of the above. A leader that stops has no time for another comparison.
            _ if was_other => return Err(PeerError::NoController),
            _ => return Ok(()),
        };
        // The comparison of a pre-vote serves its whole election. A delay after it would split more votes.
        let is_recent = !was_other && last.is_some_and(|(_, then)| then.0 >= epoch.0 - 1);
        if last == Some((Compared::Settled, epoch)) || follows_pre_vote && is_recent {
            return Ok(());
        }
        let compared = other_history::compare(cluster, &self.link).await?;
        self.compared.set(Some((compared, epoch)));
        if compared != Compared::Other {
            return Ok(());
        }
        // Of two leaders, the one without a majority resigns, and ends at its next request.
        let leads = matches!(request, Request::BeginQuorumEpoch { .. });
        if !leads && other_history::object(cluster, &self.link).await? {
            cluster.quorum.send(Event::OtherHistory(address.clone()));
        } else if !was_other {
            other_history::warn(cluster, address);
        }
        Err(PeerError::NoController)
    }
}
