//! Requests to the share coordinator of a share partition, on this broker or another one.
//!
//! Called by the leaders of partitions, and by the group coordinator. Requests are repeated while the
//! coordinator is moving or loading.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_coordinator::Caller;
use kalda_coordinator::ShardRequest;
use kalda_coordinator::share::{
    DeleteShareState, Deliveries, Due, InitializeShareState, ReadShareState, ReadShareSummary,
    ShareKeyOf, ShareStateShard, StateBatch, StoredShareState, WriteShareState, encode_marks,
    exact_batches,
};
use kalda_extensions::state::queue::{Marks, Outcomes, Progress};
use kalda_model::TopicId;
use kalda_model::{BrokerId, Offset};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::{
    delete_share_group_state as delete, initialize_share_group_state as initialize,
    read_share_group_state as read, read_share_group_state_summary as summary,
    write_share_group_state as write,
};

use crate::coordinators::Coordinators;
use crate::coordinators::runtime::{Gathered, Gathering, remote};
use crate::node::pauses::Pauses;

/// The pause before the first repetition. It doubles each time.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// How often a request is sent: for about six seconds.
const ATTEMPTS_MAX: u32 = 8;

/// A write with more batches and marks gets a request of its own, so that no request grows too large.
const GATHERED_BATCHES_MAX: usize = 100;

/// A request about one share partition.
pub(crate) trait StateRequest:
    ShardRequest<ShareStateShard, Response = Result<Self::Value, ErrorCode>> + Clone
{
    type Value: Send + std::fmt::Debug + 'static;

    fn key(&self) -> &ShareKeyOf;

    /// Sends the request to another broker.
    async fn send(
        &self,
        coordinators: &Arc<Coordinators>,
        to: BrokerId,
    ) -> Result<Self::Value, ErrorCode>;
}

/// Sends a request to the coordinator until there is a final response.
pub(crate) async fn ask<R: StateRequest>(
    coordinators: &Arc<Coordinators>,
    request: R,
) -> Result<R::Value, ErrorCode> {
    let key = request.key().text();
    let mut pauses = Pauses::new(FIRST_PAUSE, Duration::MAX);
    let mut attempts = 1;
    loop {
        let error = match once(coordinators, &key, &request).await {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        let is_passing = matches!(
            error,
            ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotCoordinator
                | ErrorCode::NetworkException
        );
        if !is_passing || attempts >= ATTEMPTS_MAX || coordinators.node.is_stopping() {
            return Err(error);
        }
        tokio::time::sleep(pauses.next()).await;
        attempts += 1;
    }
}

async fn once<R: StateRequest>(
    coordinators: &Arc<Coordinators>,
    key: &str,
    request: &R,
) -> Result<R::Value, ErrorCode> {
    let shares = &coordinators.shares;
    // Boxed, so that a request to this broker needs no memory for the others.
    let coordinator = match shares.leader_of(coordinators, key) {
        Ok(leader) => leader,
        Err(_) => Box::pin(shares.coordinator_of(coordinators, key)).await?,
    };
    if coordinator != coordinators.node.id {
        return Box::pin(request.send(coordinators, coordinator)).await;
    }
    let caller = Caller { api_version: i16::MAX, ..Caller::default() };
    shares.ask(coordinators, key, &caller, request.clone()).await.flatten()
}

/// The result of a request with one partition.
fn only<T>(mut results: Vec<T>) -> Result<T, ErrorCode> {
    results.pop().ok_or(ErrorCode::UnknownServerError)
}

fn check(code: i16) -> Result<(), ErrorCode> {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => Ok(()),
        error => Err(error.unwrap_or(ErrorCode::UnknownServerError)),
    }
}

/// An offset in a message, where -1 stands for none.
pub(crate) fn wire(offset: Option<Offset>) -> i64 {
    offset.map_or(-1, |offset| offset.0)
}

/// The reverse of [`wire`].
pub(crate) fn from_wire(offset: i64) -> Option<Offset> {
    (offset >= 0).then_some(Offset(offset))
}

/// A coordinator of an earlier release says nothing, which means that all records are due and needed.
pub(crate) fn due(summary: &summary::PartitionResult) -> Due {
    Due {
        later: summary.kalda_not_due,
        first: summary.kalda_first_due.max(summary.start_offset),
        needed_from: summary.kalda_needed_from,
    }
}

impl StateRequest for InitializeShareState {
    type Value = ();

    fn key(&self) -> &ShareKeyOf {
        &self.key
    }

    async fn send(&self, coordinators: &Arc<Coordinators>, to: BrokerId) -> Result<(), ErrorCode> {
        let partition = initialize::PartitionData {
            partition: self.key.partition,
            state_epoch: self.state_epoch,
            start_offset: wire(self.start),
            kalda_progress: self.progress.as_ref().map(Progress::encode).unwrap_or_default().into(),
        };
        let topic = initialize::InitializeStateData {
            topic_id: self.key.topic_id,
            partitions: vec![partition],
        };
        let request = initialize::InitializeShareGroupStateRequest {
            group_id: self.key.group.clone(),
            topics: vec![topic],
        };
        let response = remote::ask(&coordinators.cluster, to, &request).await?;
        check(only(only(response.results)?.partitions)?.error_code)
    }
}

impl StateRequest for ReadShareState {
    type Value = StoredShareState;

    fn key(&self) -> &ShareKeyOf {
        &self.key
    }

    async fn send(
        &self,
        coordinators: &Arc<Coordinators>,
        to: BrokerId,
    ) -> Result<StoredShareState, ErrorCode> {
        let partition =
            read::PartitionData { partition: self.key.partition, leader_epoch: self.leader_epoch };
        let topic =
            read::ReadStateData { topic_id: self.key.topic_id, partitions: vec![partition] };
        let request = read::ReadShareGroupStateRequest {
            group_id: self.key.group.clone(),
            topics: vec![topic],
        };
        let response = remote::ask(&coordinators.cluster, to, &request).await?;
        let state = only(only(response.results)?.partitions)?;
        check(state.error_code)?;
        let batches: Result<Vec<_>, _> = exact_batches(state.state_batches, state.kalda_batches)
            .into_iter()
            .map(StateBatch::try_from)
            .collect();
        Ok(StoredShareState {
            state_epoch: state.state_epoch,
            leader_epoch: self.leader_epoch,
            deliveries: Deliveries {
                start: from_wire(state.start_offset),
                batches: batches.map_err(|_| ErrorCode::UnknownServerError)?,
                marks: Marks::decode(&state.kalda_marks).unwrap_or_default(),
                outcomes: Outcomes::decode(&state.kalda_outcomes),
            },
            done: -1,
            ..StoredShareState::default()
        })
    }
}

impl StateRequest for ReadShareSummary {
    type Value = Option<StoredShareState>;

    fn key(&self) -> &ShareKeyOf {
        &self.key
    }

    async fn send(
        &self,
        coordinators: &Arc<Coordinators>,
        to: BrokerId,
    ) -> Result<Self::Value, ErrorCode> {
        let partition = summary::PartitionData { partition: self.key.partition, leader_epoch: -1 };
        let topic = summary::ReadStateSummaryData {
            topic_id: self.key.topic_id,
            partitions: vec![partition],
        };
        let request = summary::ReadShareGroupStateSummaryRequest {
            group_id: self.key.group.clone(),
            topics: vec![topic],
        };
        let response = remote::ask(&coordinators.cluster, to, &request).await?;
        let state = only(only(response.results)?.partitions)?;
        check(state.error_code)?;
        Ok(Some(StoredShareState {
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            deliveries: Deliveries {
                start: from_wire(state.start_offset),
                ..Deliveries::default()
            },
            done: state.delivery_complete_count,
            failed: state.kalda_failed,
            first_failed: state.kalda_first_failed,
            due: due(&state),
        }))
    }
}

impl StateRequest for WriteShareState {
    type Value = ();

    fn key(&self) -> &ShareKeyOf {
        &self.key
    }

    async fn send(&self, coordinators: &Arc<Coordinators>, to: BrokerId) -> Result<(), ErrorCode> {
        Gathering::send(coordinators, to, self.clone()).response().await.flatten()
    }
}

impl Gathered for WriteShareState {
    type Response = Result<(), ErrorCode>;

    /// A request is about one group, and a broker may serve many.
    const IN_FLIGHT_MAX: usize = 128;

    fn gathering(coordinators: &Coordinators) -> &Gathering<Self> {
        &coordinators.shares.outbox
    }

    fn excludes(&self, earlier: &Self) -> bool {
        self.key.group != earlier.key.group
            || self.key == earlier.key
            || is_large(self)
            || is_large(earlier)
    }

    async fn ask(
        coordinators: &Arc<Coordinators>,
        to: BrokerId,
        gathered: &[Self],
    ) -> Result<Vec<Self::Response>, ErrorCode> {
        let response = remote::ask(&coordinators.cluster, to, &write_request(gathered)).await?;
        let mut codes = BTreeMap::new();
        for topic in &response.results {
            codes.extend(
                topic.partitions.iter().map(|it| ((topic.topic_id, it.partition), it.error_code)),
            );
        }
        let result = |Self { key, .. }: &Self| {
            check(*codes.get(&(key.topic_id, key.partition)).ok_or(ErrorCode::UnknownServerError)?)
        };
        Ok(gathered.iter().map(result).collect())
    }
}

fn is_large(write: &WriteShareState) -> bool {
    let marks = write.marks.iter().flat_map(Marks::all).take(GATHERED_BATCHES_MAX + 1);
    write.batches.len() + marks.count() > GATHERED_BATCHES_MAX
}

/// The request for writes of one group.
fn write_request(writes: &[WriteShareState]) -> write::WriteShareGroupStateRequest {
    let mut by_topic: BTreeMap<TopicId, Vec<write::PartitionData>> = BTreeMap::new();
    for write in writes {
        by_topic.entry(write.key.topic_id).or_default().push(write::PartitionData {
            partition: write.key.partition,
            state_epoch: write.state_epoch,
            leader_epoch: write.leader_epoch,
            start_offset: wire(write.start),
            delivery_complete_count: write.done,
            state_batches: write.batches.iter().map(|batch| (*batch).into()).collect(),
            kalda_marks: encode_marks(write.marks.as_ref()),
            kalda_outcomes: write.outcomes.encode().into(),
        });
    }
    let topic = |(topic_id, partitions)| write::WriteStateData { topic_id, partitions };
    write::WriteShareGroupStateRequest {
        group_id: writes.first().map(|write| write.key.group.clone()).unwrap_or_default(),
        topics: by_topic.into_iter().map(topic).collect(),
    }
}

impl StateRequest for DeleteShareState {
    type Value = ();

    fn key(&self) -> &ShareKeyOf {
        &self.key
    }

    async fn send(&self, coordinators: &Arc<Coordinators>, to: BrokerId) -> Result<(), ErrorCode> {
        let partition = delete::PartitionData { partition: self.key.partition };
        let topic =
            delete::DeleteStateData { topic_id: self.key.topic_id, partitions: vec![partition] };
        let request = delete::DeleteShareGroupStateRequest {
            group_id: self.key.group.clone(),
            topics: vec![topic],
        };
        let response = remote::ask(&coordinators.cluster, to, &request).await?;
        check(only(only(response.results)?.partitions)?.error_code)
    }
}
