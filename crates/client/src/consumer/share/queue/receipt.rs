//! Settles jobs by their receipts, at the leaders of their partitions.

use std::sync::Arc;
use std::time::Duration;

use kalda_model::{TopicPartition, Uuid};
use kalda_net::task::spawn;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::source::{NO_MEMBER, NO_SESSION, PATIENCE, check_support};
use super::{RETRY, may_pass};
use crate::cluster::{AutoCreate, Cluster};
use crate::consumer::share::{Acknowledge, FINAL, GAP};
use crate::{Client, Error, Result};

/// The acknowledgement that renews a lock.
const RENEW: i8 = 4;

/// Names one delivery of a job. It is void once the lock has ended, or the partition has another leader.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Receipt {
    /// The share group.
    pub queue: String,
    /// The partition of the job.
    pub partition: TopicPartition,
    /// The id of its topic.
    pub topic_id: Uuid,
    /// The number under which the leader has locked it.
    pub holder: i32,
    /// Its offset.
    pub offset: i64,
}

/// What becomes of a job.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Settlement {
    /// It is done.
    Accept,
    /// This attempt has failed.
    Release {
        /// How long the job waits, in place of the queue's pause.
        delay: Option<Duration>,
        /// The queue keeps it if this was the last attempt.
        reason: String,
    },
    /// It fails without a further attempt, for this reason.
    Reject(String),
    /// No handler has seen it, so it loses no attempt.
    GiveBack,
    /// Its lock begins again.
    Renew,
}

impl Client {
    /// Returns a result for each receipt, once the settlement is stored. INVALID_RECORD_STATE means that a receipt is void.
    #[doc(hidden)]
    pub async fn settle(&self, receipts: &[Receipt], settlement: &Settlement) -> Vec<Result<()>> {
        let (kind, mut head) = (kind(settlement), request());
        match settlement {
            Settlement::Accept => {}
            Settlement::Release { delay, reason } => {
                head.kalda_delay_ms =
                    delay.map_or(-1, |delay| delay.as_millis().try_into().unwrap_or(i64::MAX));
                head.kalda_reason.clone_from(reason);
            }
            Settlement::Reject(reason) => head.kalda_reason.clone_from(reason),
            Settlement::GiveBack => head.share_session_epoch = FINAL,
            Settlement::Renew => head.is_renew_ack = true,
        }
        let mut sorted = receipts.to_vec();
        sorted.sort();
        sorted.dedup();
        let mut sent = JoinSet::new();
        for alike in
            sorted.chunk_by(|one, next| *one == Receipt { offset: one.offset, ..next.clone() })
        {
            sent.spawn(settle_alike(Arc::clone(&self.cluster), head.clone(), alike.to_vec(), kind));
        }
        let mut results = Vec::from_iter(sent.join_all().await.into_iter().flatten());
        results.sort_by(|(one, _), (other, _)| one.cmp(other));
        receipts
            .iter()
            .map(|receipt| results[results.partition_point(|(known, _)| known < receipt)].1.clone())
            .collect()
    }
}

/// Acknowledges offsets without a record in the background. If that fails, the next worker gets them again.
pub(super) fn pass_gaps(cluster: &Arc<Cluster>, gaps: Vec<Receipt>) {
    if !gaps.is_empty() {
        spawn(settle_alike(Arc::clone(cluster), request(), gaps, GAP));
    }
}

fn kind(settlement: &Settlement) -> i8 {
    match settlement {
        Settlement::Accept => Acknowledge::Accept as i8,
        Settlement::Release { .. } | Settlement::GiveBack => Acknowledge::Release as i8,
        Settlement::Reject(_) => Acknowledge::Reject as i8,
        Settlement::Renew => RENEW,
    }
}

fn request() -> ShareAcknowledgeRequest {
    ShareAcknowledgeRequest {
        member_id: Some(NO_MEMBER.to_owned()),
        share_session_epoch: NO_SESSION,
        ..Default::default()
    }
}

/// Settles receipts that differ only in their offsets. The leader takes all of a request or none.
async fn settle_alike(
    cluster: Arc<Cluster>,
    head: ShareAcknowledgeRequest,
    receipts: Vec<Receipt>,
    kind: i8,
) -> Vec<(Receipt, Result<()>)> {
    let together = send(&cluster, &head, &receipts, kind).await;
    let has_void =
        together.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::InvalidRecordState));
    let mut results = Vec::with_capacity(receipts.len());
    for receipt in &receipts {
        let result = match has_void && receipts.len() > 1 {
            true => send(&cluster, &head, std::slice::from_ref(receipt), kind).await,
            false => together.clone(),
        };
        results.push((receipt.clone(), result));
    }
    results
}

async fn send(
    cluster: &Cluster,
    head: &ShareAcknowledgeRequest,
    receipts: &[Receipt],
    kind: i8,
) -> Result<()> {
    let Receipt { queue, partition, topic_id, holder, .. } = &receipts[0];
    if *holder == 0 {
        return Err(ErrorCode::InvalidRecordState.into());
    }
    let batch = |run: &[Receipt]| AcknowledgementBatch {
        first_offset: run[0].offset,
        last_offset: run[run.len() - 1].offset,
        acknowledge_types: vec![kind],
    };
    let acknowledgement_batches = receipts
        .chunk_by(|one, next| one.offset.checked_add(1) == Some(next.offset))
        .map(batch)
        .collect();
    let partitions = vec![AcknowledgePartition {
        partition_index: partition.partition,
        acknowledgement_batches,
    }];
    let topics = vec![AcknowledgeTopic { topic_id: *topic_id, partitions }];
    let request = ShareAcknowledgeRequest {
        group_id: Some(queue.clone()),
        kalda_holder: *holder,
        topics,
        ..head.clone()
    };
    let (deadline, mut leader) = (Instant::now() + PATIENCE, cluster.leader(partition));
    loop {
        let attempt = async {
            if leader.is_none() {
                let response = cluster
                    .refresh(Some(vec![partition.topic.to_string()]), AutoCreate::Forbidden)
                    .await?;
                response
                    .topics
                    .iter()
                    .try_for_each(|topic| Error::check(topic.error_code, None))?;
            }
            let leader = cluster.leader(partition).ok_or(ErrorCode::LeaderNotAvailable)?.id;
            let response = cluster.node(leader).await?.call(&request).await?;
            check_support(response.error_code, leader)?;
            let mut results = response.responses.iter().flat_map(|topic| &topic.partitions);
            results.try_for_each(|it| Error::check(it.error_code, None))
        };
        match attempt.await {
            // The topic is gone, or the queue has no state in it any more.
            Err(error)
                if matches!(
                    error.code(),
                    Some(
                        ErrorCode::UnknownTopicId
                            | ErrorCode::UnknownTopicOrPartition
                            | ErrorCode::InvalidRequest
                    )
                ) =>
            {
                return Err(ErrorCode::InvalidRecordState.into());
            }
            Err(error) if may_pass(&error) && Instant::now() < deadline => leader = None,
            over => return over,
        }
        sleep(RETRY).await;
    }
}
