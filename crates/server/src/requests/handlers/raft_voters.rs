//! AddRaftVoter, RemoveRaftVoter and UpdateRaftVoter (keys 80–82, KIP-853): change the voters
//! of the metadata quorum. Its leader decides them. Brokers forward the first two to it.

use std::time::Duration;

use kalda_extensions::voters::no_majority;
use kalda_model::{BrokerId, LeaderEpoch, Uuid};
use kalda_protocol::messages::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse};
use kalda_protocol::messages::remove_raft_voter::{
    RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use kalda_protocol::messages::update_raft_voter::{
    CurrentLeader, UpdateRaftVoterRequest, UpdateRaftVoterResponse,
};
use kalda_protocol::{ErrorCode, Request as WireRequest};
use kalda_raft::quorum::{Refusal, ReplicaKey, Request, ResponseBody, Voter, VoterEndpoint};

use crate::cluster::peer::{Link, PeerError, PeerListener, ask_active};
use crate::cluster::quorum::wire::{check_cluster, code};
use crate::requests::broker::Broker;
use crate::requests::dispatch::{Handle, RequestContext};
use kalda_controller::KRAFT_VERSION;

impl Handle for AddRaftVoterRequest {
    async fn handle(self, cx: &RequestContext) -> AddRaftVoterResponse {
        let endpoints = self.listeners.iter().map(|listener| VoterEndpoint {
            listener: listener.name.clone(),
            host: listener.host.clone(),
            port: listener.port,
        });
        let adding = Change::Add {
            key: key(self.voter_id, self.voter_directory_id),
            endpoints: endpoints.collect(),
            timeout_ms: i64::from(self.timeout_ms),
            until_committed: self.ack_when_committed,
        };
        let error_of = |response: &AddRaftVoterResponse| response.error_code;
        let outcome = change(cx, &self, self.cluster_id.as_ref(), adding, error_of);
        let (error_code, error_message) = match outcome.await {
            Ok(Changed::There(response)) => return response,
            Ok(Changed::Here(error, text)) => (error.code(), text),
            Err(error) => (ErrorCode::RequestTimedOut.code(), Some(error.to_string())),
        };
        AddRaftVoterResponse { error_code, error_message, ..AddRaftVoterResponse::default() }
    }
}

impl Handle for RemoveRaftVoterRequest {
    async fn handle(self, cx: &RequestContext) -> RemoveRaftVoterResponse {
        let voter = key(self.voter_id, self.voter_directory_id);
        let error_of = |response: &RemoveRaftVoterResponse| response.error_code;
        let removing = Change::Remove(voter);
        let outcome = change(cx, &self, self.cluster_id.as_ref(), removing, error_of);
        let (error_code, error_message) = match outcome.await {
            Ok(Changed::There(response)) => return response,
            Ok(Changed::Here(error, text)) => (error.code(), text),
            Err(error) => (ErrorCode::RequestTimedOut.code(), Some(error.to_string())),
        };
        RemoveRaftVoterResponse { error_code, error_message, ..RemoveRaftVoterResponse::default() }
    }
}

impl Handle for UpdateRaftVoterRequest {
    async fn handle(self, cx: &RequestContext) -> UpdateRaftVoterResponse {
        let failed = |error: ErrorCode| UpdateRaftVoterResponse {
            error_code: error.code(),
            ..UpdateRaftVoterResponse::default()
        };
        if let Err(error) = check_cluster(&cx.broker.cluster.node, self.cluster_id.as_ref()) {
            return failed(error);
        }
        let endpoints = self.listeners.iter().map(|listener| VoterEndpoint {
            listener: listener.name.clone(),
            host: listener.host.clone(),
            port: listener.port,
        });
        let versions = &self.kraft_version_feature;
        let voter = Voter {
            key: key(self.voter_id, self.voter_directory_id),
            endpoints: endpoints.collect(),
            kraft_versions: (versions.min_supported_version, versions.max_supported_version),
        };
        let request = Request::UpdateVoter { epoch: LeaderEpoch(self.current_leader_epoch), voter };
        let Some(asked) = cx.broker.cluster.quorum.ask(request).await else {
            return failed(ErrorCode::BrokerNotAvailable);
        };
        let address = asked.leader_address.as_ref();
        let current_leader = CurrentLeader {
            leader_id: asked.response.leader.map_or(-1, |leader| leader.0),
            leader_epoch: asked.response.epoch.0,
            host: address.map(|address| address.host.clone()).unwrap_or_default(),
            port: address.map_or(0, |address| i32::from(address.port)),
        };
        let error_code = code(asked.response.refusal).code();
        UpdateRaftVoterResponse { error_code, current_leader, ..UpdateRaftVoterResponse::default() }
    }
}

/// A change of the voters.
enum Change {
    Add { key: ReplicaKey, endpoints: Vec<VoterEndpoint>, timeout_ms: i64, until_committed: bool },
    Remove(ReplicaKey),
}

/// The outcome of a change.
enum Changed<A> {
    /// The outcome on this node, which is the leader.
    Here(ErrorCode, Option<String>),
    /// The response of another node, which is the leader.
    There(A),
}

/// Requests a change from the leader, on this node or another.
async fn change<R: WireRequest>(
    cx: &RequestContext,
    request: &R,
    cluster_id: Option<&String>,
    change: Change,
    error_of: impl Fn(&R::Response) -> i16,
) -> Result<Changed<R::Response>, PeerError> {
    if let Err(error) = check_cluster(&cx.broker.cluster.node, cluster_id) {
        return Ok(Changed::Here(error, None));
    }
    let broker = &cx.broker;
    if broker.is_controller_listener(&cx.peer) {
        return Ok(here(cx, &change).await);
    }
    // A node that is no longer the leader returns NOT_LEADER_OR_FOLLOWER.
    let here = async || match here(cx, &change).await {
        Changed::Here(ErrorCode::NotLeaderOrFollower, _) => None,
        changed => Some(changed),
    };
    let there = async |link: Link| {
        let response = link.call(request).await?;
        let is_moved = error_of(&response) == ErrorCode::NotLeaderOrFollower.code();
        Ok((!is_moved).then_some(Changed::There(response)))
    };
    Ok(ask_active(&broker.cluster, here, there).await?.response)
}

async fn here<A>(cx: &RequestContext, change: &Change) -> Changed<A> {
    let is_removal = matches!(change, Change::Remove(_));
    let change = match change {
        Change::Remove(voter) => Request::RemoveVoter { voter: *voter },
        Change::Add { key, endpoints, timeout_ms, until_committed } => {
            match kraft_versions(&cx.broker, endpoints, *timeout_ms).await {
                Ok(kraft_versions) => {
                    let voter = Voter { key: *key, endpoints: endpoints.clone(), kraft_versions };
                    let (timeout_ms, until_committed) = (*timeout_ms, *until_committed);
                    Request::AddVoter { voter, timeout_ms, until_committed }
                }
                Err((error, why)) => return Changed::Here(error, Some(why)),
            }
        }
    };
    let Some(asked) = cx.broker.cluster.quorum.ask(change).await else {
        return Changed::Here(ErrorCode::BrokerNotAvailable, None);
    };
    let refusal = asked.response.refusal;
    let text = match &asked.response.body {
        ResponseBody::SilentVoters(silent) => Some(no_majority(silent)),
        _ if is_removal && refusal == Some(Refusal::InvalidRequest) => {
            Some("The last voter cannot be removed.".to_owned())
        }
        _ => refusal.map(why),
    };
    Changed::Here(code(refusal), text)
}

/// Connects to a new voter, and returns the range of `kraft.version` that it supports.
async fn kraft_versions(
    broker: &Broker,
    endpoints: &[VoterEndpoint],
    timeout_ms: i64,
) -> Result<(i16, i16), (ErrorCode, String)> {
    let names = &broker.node.config.quorum.listener_names;
    let named =
        endpoints.iter().find(|it| names.iter().any(|name| it.listener.eq_ignore_ascii_case(name)));
    let Some(endpoint) = named else {
        let text = format!("The new voter has no listener named {}.", names.join(" or "));
        return Err((ErrorCode::InvalidRequest, text));
    };
    let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0).max(1));
    let timeout = timeout.min(broker.node.config.settings.peers.quorum_timeout);
    match Link::open_for(
        &broker.cluster,
        &endpoint.host,
        endpoint.port,
        PeerListener::Controllers,
        timeout,
    )
    .await
    {
        // A node without this feature supports only version 0.
        Ok(link) => Ok(link.supported_feature(KRAFT_VERSION).unwrap_or((0, 0))),
        Err(error) => {
            let text = format!(
                "The new voter does not respond at {}:{}: {error}",
                endpoint.host, endpoint.port
            );
            Err((ErrorCode::RequestTimedOut, text))
        }
    }
}

fn why(refusal: Refusal) -> String {
    match refusal {
        Refusal::RequestTimedOut => {
            "The replica has not caught up with the leader, or another change is in progress.".to_owned()
        }
        Refusal::UnsupportedVersion => {
            "The voters of this cluster are static: kraft.version is 0.".to_owned()
        }
        Refusal::InvalidRequest => {
            "The voter does not support the kraft.version of this cluster, or the request has no directory id.".to_owned()
        }
        other => code(Some(other)).message().to_owned(),
    }
}

fn key(id: i32, directory: Uuid) -> ReplicaKey {
    let directory = (directory != Uuid::ZERO).then_some(directory);
    ReplicaKey { id: BrokerId(id), directory }
}
