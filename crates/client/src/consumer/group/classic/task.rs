//! The background task that performs the steps of a classic membership.
//!
//! It ends when the consumer closes, when the membership fails, or when it is aborted.

use std::sync::Arc;

use bytes::Bytes;
use kalda_model::CollectTree as _;
use kalda_protocol::Request;
use kalda_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use kalda_protocol::messages::leave_group::LeaveGroupRequest;
use kalda_protocol::messages::sync_group::SyncGroupRequest;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::membership::{Membership, Step};
use crate::connection::Connection;
use crate::consumer::group::assignor::PartitionCounts;
use crate::consumer::group::link::{GroupEvent, Link};
use crate::{Error, Result, coordinator};

/// The state of the task.
pub(in crate::consumer::group) struct Task {
    pub(in crate::consumer::group) link: Link,
    pub(in crate::consumer::group) membership: Membership,
}

impl Task {
    /// Runs until the consumer closes, then leaves the group.
    pub(in crate::consumer::group) async fn run(mut self, mut closing: oneshot::Receiver<()>) {
        loop {
            tokio::select! {
                biased;
                // Dropping the consumer does not end the task here: it aborts it.
                _ = &mut closing => break,
                can_continue = self.perform_step() => if !can_continue { return },
            }
        }
        if let Some(request) = self.membership.leave() {
            self.link.await_leaving(self.leave(request)).await;
        }
    }

    /// Performs the next step. Returns false after the last one.
    async fn perform_step(&mut self) -> bool {
        let shared = Arc::clone(&self.link.shared);
        self.membership.on_poll(shared.last_poll());
        let step = self.membership.next(shared.now());
        shared.set_rebalancing(self.membership.is_rebalancing());
        self.link.log(&step);
        match step {
            Step::FindCoordinator => {
                let outcome = self.link.find_coordinator().await;
                self.membership.on_found(outcome);
            }
            Step::List => {
                let outcome = self.link.cluster.list_topics().await;
                self.membership.on_listed(shared.now(), outcome);
            }
            Step::Join(request) => {
                let outcome = self.join(&request).await;
                self.membership.on_joined(shared.now(), outcome);
            }
            Step::Count(topics) => {
                let outcome = self.count(topics).await;
                self.membership.on_counts(shared.now(), outcome);
            }
            Step::Sync(request) => {
                let outcome = self.sync(&request).await;
                self.membership.on_synced(shared.now(), outcome);
            }
            Step::Heartbeat(request) => {
                let outcome = self.link.call(&request).await;
                let outcome = outcome.and_then(|response| Error::check(response.error_code, None));
                self.membership.on_heartbeat(shared.now(), outcome);
                self.link.fetching.with_metadata(|metadata| {
                    let count_of = |topic: &str| Some(metadata.topic(topic)?.partition_count());
                    self.membership.on_metadata(shared.now(), count_of);
                });
            }
            Step::Leave(request) => {
                self.link.warn_without_polls();
                self.link.await_leaving(self.leave(request)).await;
            }
            Step::Revoke(revocation) => self.link.send(GroupEvent::Revoke(revocation)),
            Step::Assign(partitions) => {
                shared.set_committer(self.membership.committer());
                self.link.send(GroupEvent::Assigned(partitions));
            }
            Step::BackOff(failures) => sleep(self.link.cluster.retry_wait(failures)).await,
            Step::Wait(until) => {
                if self.link.wait(until, self.membership.is_idle()).await {
                    self.membership.on_applied();
                }
            }
            Step::Fail(error) => {
                self.link.send(GroupEvent::Failed(error));
                return false;
            }
        }
        true
    }

    /// Uses its own connection: the coordinator responds when all members have joined, and on a
    /// shared connection later requests would wait as well.
    async fn join(&self, request: &JoinGroupRequest) -> Result<JoinGroupResponse> {
        let extra_ms = u64::try_from(request.rebalance_timeout_ms).unwrap_or_default();
        self.call_alone(request, extra_ms).await
    }

    /// Uses its own connection too: the coordinator responds when the leader has sent the
    /// assignments.
    async fn sync(&self, request: &SyncGroupRequest) -> Result<Bytes> {
        let response = self.call_alone(request, 0).await?;
        Error::check(response.error_code, None)?;
        Ok(response.assignment)
    }

    /// Sends a request on a new connection, and waits `extra_ms` longer than `request.timeout.ms`.
    async fn call_alone<R: Request>(&self, request: &R, extra_ms: u64) -> Result<R::Response> {
        let cluster = &self.link.cluster;
        let mut config = cluster.config().clone();
        config.request_timeout_ms = config.request_timeout_ms.saturating_add(extra_ms);
        let (node, witness) = (self.link.node()?, self.link.connection().await?);
        let call = async {
            let net = &*cluster.environment().net;
            Connection::open(net, &node.address, &config).await?.call(request).await
        };
        // A machine that fails closes no connection, and would look like a long rebalance.
        tokio::select! {
            biased;
            response = call => response,
            error = coordinator::until_lost(&witness, &self.link.group, node.id) => Err(error),
        }
    }

    async fn leave(&self, request: LeaveGroupRequest) -> Result<()> {
        let connection = self.link.connection().await?;
        let version = connection.version::<LeaveGroupRequest>(i16::MAX)?;
        // Up to version 2 the request names one member, from version 3 on a list.
        let request = match version {
            ..3 => LeaveGroupRequest { members: Vec::new(), ..request },
            3.. => LeaveGroupRequest { member_id: String::new(), ..request },
        };
        let response = connection.start(&request, version)?.response(&connection).await?;
        Error::check(response.error_code, None)
    }

    async fn count(&self, topics: Vec<String>) -> Result<PartitionCounts> {
        self.link.cluster.refresh(Some(topics.clone()), self.link.auto_create).await?;
        Ok(self.link.cluster.with_metadata(|metadata| {
            let count = |topic: String| {
                let count = metadata.topic(&topic)?.partition_count();
                Some((topic, count))
            };
            topics.into_iter().filter_map(count).collect_tree()
        }))
    }
}
