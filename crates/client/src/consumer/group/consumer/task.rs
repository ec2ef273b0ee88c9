//! The background task that performs the steps of a membership under the consumer protocol.
//!
//! It ends when the consumer closes, when the membership fails, or when it is aborted.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_model::{CollectTree as _, Uuid};
use kalda_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::membership::{Assigned, Membership, Step};
use crate::cluster::AutoCreate;
use crate::consumer::group::link::{GroupEvent, Link};
use crate::consumer::group::subscription::Subscription;
use crate::{Error, Result};

/// The state of the task.
pub(in crate::consumer::group) struct Task {
    pub(in crate::consumer::group) link: Link,
    pub(in crate::consumer::group) membership: Membership,
    pub(in crate::consumer::group) subscription: Subscription,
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
        if self.membership.is_member() {
            self.leave(self.membership.leave_request()).await;
        }
    }

    /// Performs the next step. Returns false after the last one.
    async fn perform_step(&mut self) -> bool {
        let shared = Arc::clone(&self.link.shared);
        self.membership.on_poll(shared.last_poll());
        let step = self.membership.next(shared.now());
        self.link.log(&step);
        match step {
            Step::FindCoordinator => {
                let outcome = self.find().await;
                self.membership.on_found(outcome);
            }
            Step::Heartbeat(request) => {
                let outcome = self.link.call(&request).await;
                self.membership.on_heartbeat(shared.now(), outcome);
                if self.membership.is_member() {
                    shared.set_committer(self.membership.committer());
                }
            }
            Step::Name(assigned) => {
                let outcome = self.names(&assigned).await;
                self.membership.on_named(outcome);
            }
            Step::Leave(request) => {
                self.link.warn_without_polls();
                self.leave(request).await;
            }
            Step::Revoke(revocation) => self.link.send(GroupEvent::Revoke(revocation)),
            Step::Assign(partitions) => self.link.send(GroupEvent::Assigned(partitions)),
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

    /// Finds the coordinator. Also requests the subscribed topics, which creates them if brokers
    /// create topics automatically.
    async fn find(&mut self) -> Result<()> {
        self.refresh(self.link.auto_create).await?;
        self.link.find_coordinator().await
    }

    async fn refresh(&self, auto_create: AutoCreate) -> Result<()> {
        let topics = match &self.subscription {
            Subscription::Topics(names) => Some(names.clone()),
            Subscription::Pattern(_) => None,
        };
        self.link.cluster.refresh(topics, auto_create).await.map(drop)
    }

    /// The known names of the assigned topics.
    async fn names(&self, assigned: &Assigned) -> Result<BTreeMap<Uuid, String>> {
        let known = || {
            self.link.cluster.with_metadata(|metadata| {
                let name = |id: &Uuid| Some((*id, metadata.topic_name(*id)?.to_owned()));
                assigned.keys().filter_map(name).collect_tree::<BTreeMap<_, _>>()
            })
        };
        let names = known();
        if names.len() == assigned.len() {
            return Ok(names);
        }
        self.refresh(AutoCreate::Forbidden).await?;
        Ok(known())
    }

    async fn leave(&self, request: ConsumerGroupHeartbeatRequest) {
        let left = async {
            let response = self.link.call(&request).await?;
            Error::check(response.error_code, response.error_message)
        };
        self.link.await_leaving(left).await;
    }
}
