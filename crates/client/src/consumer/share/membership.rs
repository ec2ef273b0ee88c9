//! The background task that sends the heartbeats of a share group's member.

use std::sync::Arc;
use std::time::Duration;

use kalda_env::random_uuid_bytes;
use kalda_model::Uuid;
use kalda_net::task::spawn;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::Partition;
use crate::cluster::{AutoCreate, Cluster};
use crate::{Error, Result, coordinator};

const JOIN: i32 = 0;
const LEAVE: i32 = -1;
/// How long leaving the group may delay closing the consumer.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// What the consumer knows of its membership.
#[derive(Clone, Debug, Default)]
struct State {
    assignment: Vec<Partition>,
    failure: Option<Error>,
}

/// A member of a share group.
#[derive(Debug)]
pub(super) struct Membership {
    member_id: String,
    state: watch::Receiver<State>,
    leaving: Option<oneshot::Sender<()>>,
    task: JoinHandle<()>,
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Membership {
    pub(super) fn start(cluster: Arc<Cluster>, group: String, topics: Vec<String>) -> Self {
        let member_id =
            Uuid::from_bytes(random_uuid_bytes(&*cluster.environment().rng)).to_string();
        let (sender, state) = watch::channel(State::default());
        let (leaving, closing) = oneshot::channel();
        let task = Task { cluster, group, member_id: member_id.clone(), topics, state: sender };
        let task = spawn(task.run(closing));
        Self { member_id, state, leaving: Some(leaving), task }
    }

    pub(super) fn member_id(&self) -> String {
        self.member_id.clone()
    }

    pub(super) fn assignment(&self) -> Vec<Partition> {
        self.state.borrow().assignment.clone()
    }

    /// Whether the membership failed for good.
    pub(super) fn check(&self) -> Result<()> {
        self.state.borrow().failure.clone().map_or(Ok(()), Err)
    }

    /// Returns when the assignment has changed.
    pub(super) async fn changed(&mut self) {
        if self.state.changed().await.is_err() {
            // The task has ended, so nothing changes any more.
            std::future::pending().await
        }
    }

    /// Leaves the group.
    pub(super) async fn leave(&mut self) {
        if let Some(leaving) = self.leaving.take()
            && leaving.send(()).is_ok()
        {
            // The coordinator removes the member later if this takes too long.
            let _late = timeout(LEAVE_TIMEOUT, &mut self.task).await;
        }
    }
}

/// Joins a group and leaves it at once. The group then has a state for each partition of these topics.
pub(super) async fn visit(cluster: &Arc<Cluster>, group: &str, topics: Vec<String>) -> Result<()> {
    let member_id = Uuid::from_bytes(random_uuid_bytes(&*cluster.environment().rng)).to_string();
    let (cluster, state) = (Arc::clone(cluster), watch::Sender::default());
    let task = Task { cluster, group: group.to_owned(), member_id, topics, state };
    task.beat(JOIN).await?;
    task.beat(LEAVE).await.map(drop)
}

struct Task {
    cluster: Arc<Cluster>,
    group: String,
    member_id: String,
    topics: Vec<String>,
    state: watch::Sender<State>,
}

impl Task {
    async fn run(self, mut closing: oneshot::Receiver<()>) {
        let mut epoch = JOIN;
        let mut failures = 0;
        loop {
            let wait = match self.beat(epoch).await {
                Ok(response) => {
                    failures = 0;
                    epoch = response.member_epoch;
                    self.assign(&response).await;
                    Duration::from_millis(
                        u64::try_from(response.heartbeat_interval_ms).unwrap_or(0),
                    )
                }
                Err(error) => match error.code() {
                    Some(ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId) => {
                        epoch = JOIN;
                        self.state.send_modify(|state| state.assignment.clear());
                        continue;
                    }
                    _ if error.is_retriable() || matches!(error, Error::Disconnected { .. }) => {
                        failures += 1;
                        self.cluster.retry_wait(failures)
                    }
                    _ => return self.state.send_modify(|state| state.failure = Some(error)),
                },
            };
            tokio::select! {
                biased;
                _ = &mut closing => break,
                () = sleep(wait) => {}
            }
        }
        if let Err(error) = self.beat(LEAVE).await {
            tracing::debug!("leaving the share group {} failed: {error}", self.group);
        }
    }

    async fn beat(&self, member_epoch: i32) -> Result<ShareGroupHeartbeatResponse> {
        let (_, connection) = coordinator::reach(&self.cluster, &self.group).await?;
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.member_id.clone(),
            member_epoch,
            rack_id: None,
            subscribed_topic_names: (member_epoch == JOIN).then(|| self.topics.clone()),
        };
        let response = connection.call(&request).await?;
        Error::check(response.error_code, response.error_message.clone())?;
        Ok(response)
    }

    async fn assign(&self, response: &ShareGroupHeartbeatResponse) {
        let Some(assignment) = &response.assignment else { return };
        // The consumer needs the leaders of its partitions.
        let topics = Some(self.topics.clone());
        if let Err(error) = self.cluster.refresh(topics, AutoCreate::Forbidden).await {
            tracing::debug!("the leaders are not known yet: {error}");
        }
        let topics = assignment.topic_partitions.iter();
        let partitions =
            topics.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)));
        let assignment = partitions.collect();
        self.state.send_modify(|state| state.assignment = assignment);
    }
}
