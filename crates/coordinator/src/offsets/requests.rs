//! Decides the requests about committed offsets: checks the sender's membership, and the offsets
//! of the group.

use std::collections::BTreeSet;

use kalda_metadata::Image;
use kalda_model::{ProducerEpoch, ProducerId, Uuid};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use kalda_protocol::messages::offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse};
use kalda_protocol::messages::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchResponseGroup};
use kalda_protocol::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};

use crate::classic::{CommitKind, Membership};
use crate::consumer::ConsumerGroup;
use crate::decision::Decision;
use crate::group_request::GroupRequest;
use crate::members::OffsetRequest;
use crate::rebalances::Refused;
use crate::records::NAME_BYTES_MAX;
use crate::request::{Asked, Growth, ShardResponse, fail};
use crate::shard::GroupShard;
use crate::size;
use crate::streams::StreamsGroup;

/// From this version on, OffsetCommit can return GROUP_ID_NOT_FOUND.
const COMMIT_NOT_FOUND_SINCE: i16 = 9;
/// From this version on, OffsetCommit supports member epochs.
const MEMBER_EPOCHS_SINCE: i16 = 9;
/// From this version on, TxnOffsetCommit can return GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH.
const TRANSACTIONAL_ERRORS_SINCE: i16 = 6;

/// One group of an OffsetFetch request. The caller has converted versions below 8 to this form.
#[derive(Clone, Debug)]
pub struct FetchOffsets {
    /// The group, with the partitions.
    pub group: OffsetFetchRequestGroup,
    /// Whether a partition with a pending transactional offset is an error.
    pub require_stable: bool,
}

impl GroupRequest for OffsetCommitRequest {
    type Response = OffsetCommitResponse;

    fn group_id(&self) -> &str {
        &self.group_id
    }

    fn growth_in(&self, shard: &GroupShard) -> Growth {
        let offsets = self.topics.iter().flat_map(|topic| {
            let all = topic.partitions.iter();
            all.map(|one| (&*topic.name, one.partition_index, one.committed_metadata.as_deref()))
        });
        shard.growth_by_commit(&self.group_id, self.generation_id_or_member_epoch, offsets)
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, OffsetCommitResponse>) -> Decision {
        if self.kalda_removes_members && shard.is_of_consumers(&self.group_id) {
            return shard.seek(&self, &asked);
        }
        let sender = Membership {
            member_id: &self.member_id,
            instance_id: self.group_instance_id.as_deref(),
            generation: self.generation_id_or_member_epoch,
        };
        let api_version = asked.caller.api_version;
        let not_found = if api_version >= COMMIT_NOT_FOUND_SINCE {
            ErrorCode::GroupIdNotFound
        } else {
            ErrorCode::IllegalGeneration
        };
        let kind = match api_version {
            MEMBER_EPOCHS_SINCE.. => OffsetRequest::WithEpochs,
            _ => OffsetRequest::WithoutEpochs,
        };
        let checked = shard.check_commit(&self.group_id, sender, CommitKind::Plain, not_found);
        let offsets = self.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|one| (&*topic.name, one.partition_index, one.committed_offset))
        });
        let stale = shard.undoing_seek(&self.group_id, &asked, (sender, kind, checked), offsets);
        let committers = shard.committers(&self.group_id, asked.cx.image, checked);
        let check = |topic: &str, index| match stale.contains(&(topic, index)) {
            true => Err(ErrorCode::UnknownMemberId),
            false => committers.check(sender, kind, topic, index),
        };
        let mut turn = shard.turn(asked.cx);
        let response = super::commit(&self, &check, &mut turn);
        turn.respond(asked.to, response);
        let out = turn.out;
        if checked.is_ok()
            && let Some(group) = shard.groups.get_mut(&self.group_id)
        {
            group.on_commit(&self.member_id, asked.cx.now_ms);
        }
        if let Err(error) = checked {
            let (group, instance_id) = (&*self.group_id, sender.instance_id);
            shard.explain(Refused { group, instance_id, error, caller: asked.caller }, None);
        }
        out
    }
}

impl ShardResponse for OffsetCommitResponse {
    fn refuse(&mut self, error: ErrorCode) {
        let partitions = self.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| fail(&mut partition.error_code, error));
    }
}

impl GroupRequest for TxnOffsetCommitRequest {
    type Response = TxnOffsetCommitResponse;

    fn group_id(&self) -> &str {
        &self.group_id
    }

    fn growth_in(&self, shard: &GroupShard) -> Growth {
        let offsets = self.topics.iter().flat_map(|topic| {
            let all = topic.partitions.iter();
            all.map(|one| (&*topic.name, one.partition_index, one.committed_metadata.as_deref()))
        });
        shard.growth_by_commit(&self.group_id, self.generation_id, offsets)
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, TxnOffsetCommitResponse>) -> Decision {
        let sender = Membership {
            member_id: &self.member_id,
            instance_id: self.group_instance_id.as_deref(),
            generation: self.generation_id,
        };
        let id = self.group_id.as_str();
        let checked = if id.is_empty() {
            Err(ErrorCode::InvalidGroupId)
        } else {
            shard.check_commit(id, sender, CommitKind::Transactional, ErrorCode::GroupIdNotFound)
        };
        let kind = OffsetRequest::Transactional;
        let offsets = self.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|one| (&*topic.name, one.partition_index, one.committed_offset))
        });
        let stale = shard.undoing_seek(id, &asked, (sender, kind, checked), offsets);
        let committers = shard.committers(id, asked.cx.image, checked);
        let is_old = asked.caller.api_version < TRANSACTIONAL_ERRORS_SINCE;
        let as_known = |error| match error {
            ErrorCode::GroupIdNotFound | ErrorCode::StaleMemberEpoch if is_old => {
                ErrorCode::IllegalGeneration
            }
            error => error,
        };
        let check = |topic: &str, index| match stale.contains(&(topic, index)) {
            true => Err(ErrorCode::UnknownMemberId),
            false => committers.check(sender, kind, topic, index).map_err(as_known),
        };
        let mut turn = shard.turn(asked.cx);
        turn.out.producer =
            Some((ProducerId(self.producer_id), ProducerEpoch(self.producer_epoch)));
        let response = super::txn_commit(&self, &check, &mut turn);
        turn.respond(asked.to, response);
        turn.out
    }
}

impl ShardResponse for TxnOffsetCommitResponse {
    fn refuse(&mut self, error: ErrorCode) {
        let partitions = self.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| fail(&mut partition.error_code, error));
    }
}

impl GroupRequest for FetchOffsets {
    type Response = OffsetFetchResponseGroup;

    fn group_id(&self) -> &str {
        &self.group.group_id
    }

    fn handle(
        self,
        shard: &mut GroupShard,
        asked: Asked<'_, OffsetFetchResponseGroup>,
    ) -> Decision {
        let Self { group, require_stable } = self;
        let member_id = group.member_id.as_deref().unwrap_or_default();
        let generation = group.member_epoch;
        let sender = Membership { member_id, instance_id: None, generation };
        let checked = match shard.consumers.get(&group.group_id) {
            Some(consumers) if generation >= 0 || !member_id.is_empty() => {
                consumers.check_offsets(sender, OffsetRequest::WithEpochs)
            }
            _ => match shard.streams.get(&group.group_id) {
                Some(streams) => streams.check_fetch(member_id, generation),
                None => Ok(()),
            },
        };
        let moved = shard.moved_offsets(&group.group_id, asked.cx);
        // Every client repeats the request after this error.
        let must_wait = !moved.is_empty() || super::shrunk::must_wait(&group, asked.cx.image);
        let checked = if must_wait { Err(ErrorCode::CoordinatorLoadInProgress) } else { checked };
        let names_partitions = group.topics.is_some();
        let response = match checked {
            Ok(()) => super::fetch(&shard.offsets, &group, require_stable, asked.cx.image),
            Err(error) => OffsetFetchResponseGroup {
                group_id: group.group_id,
                error_code: error.code(),
                ..OffsetFetchResponseGroup::default()
            },
        };
        if names_partitions {
            shard.seeks.on_fetched(&response, asked.caller);
        }
        Decision { records: moved, ..shard.reply(asked.to, response, asked.cx) }
    }
}

impl ShardResponse for OffsetFetchResponseGroup {
    fn refuse(&mut self, error: ErrorCode) {
        fail(&mut self.error_code, error);
        self.topics.clear();
    }
}

impl GroupRequest for OffsetDeleteRequest {
    type Response = OffsetDeleteResponse;

    fn group_id(&self) -> &str {
        &self.group_id
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, OffsetDeleteResponse>) -> Decision {
        let id = &self.group_id;
        let (classic, consumers) = (shard.groups.get(id), shard.consumers.get(id));
        let streams = shard.streams.get(id);
        let checked = match classic {
            Some(group) => group.check_offset_delete(),
            None if consumers.is_some() || streams.is_some() => Ok(()),
            None if id.is_empty() => Err(ErrorCode::InvalidGroupId),
            None => Err(ErrorCode::GroupIdNotFound),
        };
        let mut turn = shard.turn(asked.cx);
        let response = match checked {
            Ok(()) => {
                let subscribed = |topic: &str| {
                    classic.is_some_and(|group| group.is_subscribed_to(topic))
                        || consumers.is_some_and(|group| group.state.is_subscribed_to(topic))
                        || streams.is_some_and(|group| group.state.is_subscribed_to(topic))
                };
                super::delete(&shard.offsets, &self, subscribed, &mut turn)
            }
            Err(error) => {
                OffsetDeleteResponse { error_code: error.code(), ..OffsetDeleteResponse::default() }
            }
        };
        turn.respond(asked.to, response);
        turn.out
    }
}

impl ShardResponse for OffsetDeleteResponse {
    fn refuse(&mut self, error: ErrorCode) {
        fail(&mut self.error_code, error);
        self.topics.clear();
    }
}

/// Who may commit offsets.
enum Committers<'a> {
    Consumers(&'a ConsumerGroup, &'a Image),
    Streams(&'a StreamsGroup),
    Others(Result<(), ErrorCode>),
}

impl Committers<'_> {
    fn check(
        &self,
        sender: Membership<'_>,
        kind: OffsetRequest,
        topic: &str,
        index: i32,
    ) -> Result<(), ErrorCode> {
        match self {
            Self::Consumers(group, image) => {
                let partition = image.topics.by_name(topic).map(|topic| (topic.id, index));
                group.check_commit(sender, kind, partition)
            }
            Self::Streams(group) => group.check_commit(sender, kind, topic, index),
            Self::Others(checked) => *checked,
        }
    }
}

impl GroupShard {
    /// A commit adds nothing if it replaces offsets, and their metadata gets no longer.
    fn growth_by_commit<'a>(
        &self,
        id: &str,
        generation: i32,
        offsets: impl Iterator<Item = (&'a str, i32, Option<&'a str>)>,
    ) -> Growth {
        // The member of a missing group must learn that.
        if generation >= 0 && !self.exists(id) {
            return Growth::None;
        }
        let mut growth = Growth::None;
        for (topic, index, metadata) in offsets {
            let Some(known) = self.offsets.find(id, topic, Uuid::ZERO, index) else {
                return self.growth_by_addition(id);
            };
            if size::text(metadata.unwrap_or_default()) > size::text(&known.metadata) {
                growth = Growth::Change;
            }
        }
        growth
    }

    /// The partitions in which a commit would undo a seek. A commit that is refused anyway does not count.
    fn undoing_seek<'a, R>(
        &mut self,
        id: &str,
        asked: &Asked<'_, R>,
        (sender, request, checked): (Membership<'_>, OffsetRequest, Result<(), ErrorCode>),
        offsets: impl Iterator<Item = (&'a str, i32, i64)>,
    ) -> BTreeSet<(&'a str, i32)> {
        if !self.seeks.has(id) {
            return BTreeSet::new();
        }
        let committers = self.committers(id, asked.cx.image, checked);
        let valid = offsets
            .filter(|(topic, index, _)| committers.check(sender, request, topic, *index).is_ok())
            .collect();
        let kind = match request {
            OffsetRequest::Transactional => CommitKind::Transactional,
            _ => CommitKind::Plain,
        };
        self.stale_commits(id, (asked.caller, sender, kind), valid)
    }

    /// `others` is the result for groups whose members assign the partitions themselves.
    fn committers<'a>(
        &'a self,
        id: &str,
        image: &'a Image,
        others: Result<(), ErrorCode>,
    ) -> Committers<'a> {
        if let Some(group) = self.consumers.get(id) {
            Committers::Consumers(group, image)
        } else if let Some(group) = self.streams.get(id) {
            Committers::Streams(group)
        } else {
            Committers::Others(others)
        }
    }

    /// If the group does not exist, only commits without a membership are allowed. The empty group
    /// id is valid here, because old consumers without a group use it.
    fn check_commit(
        &self,
        id: &str,
        sender: Membership<'_>,
        kind: CommitKind,
        not_found: ErrorCode,
    ) -> Result<(), ErrorCode> {
        if id.len() > NAME_BYTES_MAX {
            return Err(ErrorCode::InvalidGroupId);
        }
        match self.groups.get(id) {
            Some(group) => group.check_commit(sender, kind),
            None if self.is_of_other_type(id) => Err(not_found),
            None if sender.generation < 0 => Ok(()),
            None => Err(not_found),
        }
    }
}
