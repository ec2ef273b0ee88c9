//! ShareAcknowledge (key 79, v1–2, KIP-932): a member of a share group acknowledges records without a
//! fetch. v2 adds renewed locks (KIP-1222).
//!
//! Kalda adds acknowledgements of a holder without a session, which can have a delay and a reason.

use kalda_coordinator::share::partition::{Acknowledgement, Manner, Member};
use kalda_metadata::Image;
use kalda_model::Offset;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::share_acknowledge::{
    AcknowledgeTopic, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeRequest,
    ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};
use kalda_security::Operation;

use super::share_fetch::member;
use crate::coordinators::shares::pacing::{Pacing, Progress};
use crate::coordinators::shares::partition::Pending;
use crate::coordinators::shares::sessions::{
    self, Changes, FINAL, INITIAL, MemberOf, Opened, Partition,
};
use crate::coordinators::shares::{GroupRules, serves_share_groups};
use crate::requests::dispatch::{Handle, RequestContext};

/// The type of an acknowledgement that renews the lock.
const RENEW: i8 = 4;

impl Handle for ShareAcknowledgeRequest {
    const MAY_OVERLAP: bool = true;

    /// The requests of a session have an order.
    fn is_in_line(&self, _version: i16) -> bool {
        self.kalda_holder == 0
    }

    async fn handle(self, cx: &RequestContext) -> ShareAcknowledgeResponse {
        serve(self, cx).await.unwrap_or_else(|error| ShareAcknowledgeResponse {
            error_code: error.code(),
            error_message: None,
            ..ShareAcknowledgeResponse::default()
        })
    }
}

async fn serve(
    request: ShareAcknowledgeRequest,
    cx: &RequestContext,
) -> Result<ShareAcknowledgeResponse, ErrorCode> {
    if !serves_share_groups(&cx.broker.coordinators.node) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let member = member(request.group_id.as_deref(), request.member_id.as_deref())?;
    let epoch = request.share_session_epoch;
    if epoch == INITIAL {
        return Err(ErrorCode::InvalidShareSessionEpoch);
    }
    let sessions = &cx.broker.coordinators.share_groups.sessions;
    let opened = match request.kalda_holder {
        0 => sessions.open(&cx.peer.share_sessions, &member, epoch, Changes::default())?,
        holder => {
            Opened { number: Member(holder.cast_unsigned()), partitions: Vec::new(), pace: None }
        }
    };
    let manner = Manner {
        is_closing: epoch == FINAL,
        has_receipts: opened.pace.is_none(),
        delay_ms: Some(request.kalda_delay_ms).filter(|ms| *ms >= 0),
        reason: Some(request.kalda_reason.as_str()).filter(|reason| !reason.is_empty()),
    };
    let acks = request.topics.iter().flat_map(acks).collect();
    let begun = begin_all(cx, &member, (&opened, manner), acks, request.is_renew_ack).await;
    let acknowledged = finish(begun).await;
    if epoch == FINAL && opened.pace.is_some() {
        sessions::end(&cx.broker.coordinators, &member, None);
    }
    let image = cx.broker.node.image();
    let mut node_endpoints: Vec<NodeEndpoint> = Vec::new();
    let mut responses: Vec<ShareAcknowledgeTopicResponse> = Vec::new();
    for (partition, error) in acknowledged {
        let mut data = PartitionData {
            partition_index: partition.1,
            error_code: error.code(),
            error_message: None,
            ..PartitionData::default()
        };
        if let Some(leader) = Leader::after(cx, &image, partition, error) {
            data.current_leader =
                LeaderIdAndEpoch { leader_id: leader.id, leader_epoch: leader.epoch };
            let is_known = node_endpoints.iter().any(|known| known.node_id == leader.id);
            if let Some((host, port)) = leader.endpoint.filter(|_| !is_known) {
                let (node_id, port) = (leader.id, i32::from(port));
                node_endpoints.push(NodeEndpoint { node_id, host, port, rack: leader.rack });
            }
        }
        match responses.last_mut().filter(|last| last.topic_id == partition.0) {
            Some(topic) => topic.partitions.push(data),
            None => {
                let (topic_id, partitions) = (partition.0, vec![data]);
                responses.push(ShareAcknowledgeTopicResponse { topic_id, partitions });
            }
        }
    }
    let rules = GroupRules::of(&cx.broker.coordinators, &image, &member.group);
    Ok(ShareAcknowledgeResponse {
        error_message: None,
        acquisition_lock_timeout_ms: rules.partition.lock_ms,
        responses,
        node_endpoints,
        ..ShareAcknowledgeResponse::default()
    })
}

/// The acknowledgements for one partition: the first and the last offset of each batch, and the types.
pub(super) struct AckOf {
    pub(super) partition: Partition,
    pub(super) batches: Vec<(i64, i64, Vec<i8>)>,
}

impl AckOf {
    /// The number of records that the member no longer has afterwards.
    fn finished(&self) -> i64 {
        let count = |(first, last, types): &(i64, i64, Vec<i8>)| match types[..] {
            [RENEW] => 0,
            [_] => last.saturating_sub(*first).clamp(0, i32::MAX.into()) + 1,
            _ => types.iter().filter(|kind| **kind != RENEW).count() as i64,
        };
        self.batches.iter().map(count).sum()
    }
}

fn acks(topic: &AcknowledgeTopic) -> Vec<AckOf> {
    let of =
        |partition: &kalda_protocol::messages::share_acknowledge::AcknowledgePartition| AckOf {
            partition: (topic.topic_id, partition.partition_index),
            batches: partition
                .acknowledgement_batches
                .iter()
                .map(|batch| {
                    (batch.first_offset, batch.last_offset, batch.acknowledge_types.clone())
                })
                .collect(),
        };
    topic.partitions.iter().map(of).collect()
}

/// Acknowledgements that are being stored, or why not.
pub(super) type Begun = Vec<(Partition, Result<Option<Pending>, ErrorCode>)>;

/// Handles acknowledgements, and begins to store them.
pub(super) async fn begin_all(
    cx: &RequestContext,
    member: &MemberOf,
    (opened, manner): (&Opened, Manner<'_>),
    acks: Vec<AckOf>,
    is_renewal: bool,
) -> Begun {
    let image = cx.broker.node.image();
    let rules = GroupRules::of(&cx.broker.coordinators, &image, &member.group);
    let mut begun = Begun::new();
    for ack in &acks {
        let begins =
            begin(cx, &image, &rules, member, (opened.number, manner), ack, is_renewal).await;
        begun.push((ack.partition, begins));
    }
    if let Some(pace) =
        opened.pace.as_ref().filter(|_| rules.partition.is_queue && !acks.is_empty())
    {
        let now_ms = cx.broker.node.clock.monotonic_ms();
        pace.lock().on_acknowledged(acks.iter().map(|ack| (ack.partition, ack.finished())), now_ms);
        Pacing::prolong(&cx.broker.coordinators, member, opened, &rules, Progress::Acknowledged);
    }
    begun
}

/// Waits until the acknowledgements are stored.
pub(super) async fn finish(begun: Begun) -> Vec<(Partition, ErrorCode)> {
    let mut results = Vec::with_capacity(begun.len());
    for (partition, begun) in begun {
        let stored = match begun {
            // Without a response, another broker leads the partition.
            Ok(Some(pending)) => pending.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)),
            Ok(None) => Ok(()),
            Err(error) => Err(error),
        };
        results.push((partition, stored.err().unwrap_or(ErrorCode::None)));
    }
    results
}

async fn begin(
    cx: &RequestContext,
    image: &Image,
    rules: &GroupRules,
    member: &MemberOf,
    holder: (Member, Manner<'_>),
    ack: &AckOf,
    is_renewal: bool,
) -> Result<Option<Pending>, ErrorCode> {
    let topic = image.topics.by_id(ack.partition.0).ok_or(ErrorCode::UnknownTopicId)?;
    cx.access().topic(Operation::Read, &topic.name)?;
    let renews = ack.batches.iter().any(|(.., types)| types.contains(&RENEW));
    if renews && !is_renewal {
        return Err(ErrorCode::InvalidRequest);
    }
    if renews && !rules.may_renew {
        return Err(ErrorCode::InvalidRecordState);
    }
    let key = sessions::key(member, ack.partition);
    let live =
        cx.broker.coordinators.share_groups.partitions.open(&cx.broker.coordinators, &key).await?;
    let batches: Vec<Acknowledgement<'_>> = ack
        .batches
        .iter()
        .map(|(first, last, types)| Acknowledgement {
            first: Offset(*first),
            last: Offset(*last),
            types,
        })
        .collect();
    live.acknowledge(&cx.broker.coordinators, rules, holder, &batches)
}

/// The leader of a partition that this broker does not lead.
pub(super) struct Leader {
    pub(super) id: i32,
    pub(super) epoch: i32,
    pub(super) endpoint: Option<(String, u16)>,
    pub(super) rack: Option<String>,
}

impl Leader {
    pub(super) fn after(
        cx: &RequestContext,
        image: &Image,
        (topic, index): Partition,
        error: ErrorCode,
    ) -> Option<Self> {
        if error != ErrorCode::NotLeaderOrFollower {
            return None;
        }
        let partition = image.topics.by_id(topic)?.partitions.get(&index)?;
        let broker = image.brokers.get(&partition.leader);
        Some(Self {
            id: partition.leader.0,
            epoch: partition.leader_epoch.0,
            endpoint: broker.and_then(|broker| cx.broker.endpoint_for(&cx.peer, broker)),
            rack: broker.and_then(|broker| broker.rack.clone()),
        })
    }
}
