//! The requests with which the server keeps the group and the share coordinator in step: after new
//! states, before and after resets, and before a group is deleted.

use std::collections::BTreeSet;

use kalda_model::{CollectTree as _, TopicId};
use kalda_protocol::ErrorCode;

use super::draft::Draft;
use crate::decision::Decision;
use crate::group_request::GroupRequest;
use crate::request::{Asked, Growth};
use crate::shard::GroupShard;

/// Partitions of a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareTopic {
    /// The topic.
    pub id: TopicId,
    /// Its name.
    pub name: String,
    /// The indexes of the partitions.
    pub partitions: BTreeSet<i32>,
}

/// The share coordinator has the state of these partitions, so members can get them.
#[derive(Clone, Debug)]
pub struct ShareStateInitialized {
    /// The group.
    pub group: String,
    /// The partitions. Empty if the server could not create the states.
    pub partitions: Vec<(TopicId, i32)>,
}

/// Lists the partitions of a group with a state.
#[derive(Clone, Debug)]
pub struct ShareGroupTopics(pub String);

/// The partitions of a group with a state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareTopics {
    /// Whether the group has members.
    pub has_members: bool,
    /// The partitions by topic.
    pub topics: Vec<ShareTopic>,
}

/// Starts to replace the states of a group without members. Creates the group if necessary. The
/// response is the epoch of the new states: with the epoch, leaders notice that theirs are old.
#[derive(Clone, Debug)]
pub struct BeginShareReset {
    /// The group.
    pub group: String,
    /// The partitions.
    pub topics: Vec<ShareTopic>,
}

/// The states of these topics are deleted. The group must have no members.
#[derive(Clone, Debug)]
pub struct ForgetShareTopics {
    /// The group.
    pub group: String,
    /// The topics.
    pub topics: Vec<TopicId>,
}

type Outcome<T> = Result<T, ErrorCode>;

impl GroupRequest for ShareStateInitialized {
    type Response = Outcome<()>;

    fn group_id(&self) -> &str {
        &self.group
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, Outcome<()>>) -> Decision {
        let mut turn = shard.turn(asked.cx);
        let Some(group) = shard.shares.get(&self.group) else {
            turn.respond(asked.to, Err(ErrorCode::GroupIdNotFound));
            return turn.out;
        };
        let mut draft = Draft::new(&self.group, &group.state);
        let mut topics = draft.state.group.topics.clone();
        let mut has_new = false;
        for (topic, partition) in &self.partitions {
            if let Some(topic) = topics.get_mut(topic)
                && topic.initializing.remove(partition)
            {
                has_new |= topic.initialized.insert(*partition);
            }
        }
        draft.put_topics(topics);
        if has_new {
            draft.bump_epoch(asked.cx.image);
            if draft.state.members.is_empty() {
                draft.retarget(asked.cx);
            }
        }
        turn.out.records = draft.into_records();
        turn.respond(asked.to, Ok(()));
        let out = turn.out;
        if let Some(group) = shard.shares.get_mut(&self.group) {
            group.on_initialized();
        }
        out
    }
}

impl GroupRequest for ShareGroupTopics {
    type Response = Outcome<ShareTopics>;

    fn group_id(&self) -> &str {
        &self.0
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, Outcome<ShareTopics>>) -> Decision {
        let group = shard.shares.get(&self.0).ok_or(ErrorCode::GroupIdNotFound);
        let listed = group.map(|group| {
            let topics = group.state.group.topics.iter().map(|(id, topic)| ShareTopic {
                id: *id,
                // An undeletion can give the topic another name.
                name: asked
                    .cx
                    .image
                    .topics
                    .by_id(*id)
                    .map_or(&*topic.name, |known| &known.name)
                    .to_owned(),
                partitions: topic.initialized.union(&topic.initializing).copied().collect_tree(),
            });
            ShareTopics { has_members: !group.state.members.is_empty(), topics: topics.collect() }
        });
        shard.reply(asked.to, listed, asked.cx)
    }
}

impl GroupRequest for BeginShareReset {
    type Response = Outcome<i32>;

    fn group_id(&self) -> &str {
        &self.group
    }

    fn growth_in(&self, shard: &GroupShard) -> Growth {
        shard.growth_by_addition(&self.group)
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, Outcome<i32>>) -> Decision {
        let mut turn = shard.turn(asked.cx);
        let known = shard.shares.get(&self.group).map(|group| &group.state);
        let refused = match known {
            Some(state) if !state.members.is_empty() => Some(ErrorCode::NonEmptyGroup),
            None if shard.is_known(&self.group) => Some(ErrorCode::GroupIdNotFound),
            _ => None,
        };
        if let Some(error) = refused {
            turn.respond(asked.to, Err(error));
            return turn.out;
        }
        let mut draft = Draft::new(&self.group, &known.cloned().unwrap_or_default());
        let mut topics = draft.state.group.topics.clone();
        for topic in self.topics {
            let known = topics.entry(topic.id).or_default();
            known.name = topic.name;
            known.initialized.retain(|index| !topic.partitions.contains(index));
            known.initializing.extend(topic.partitions);
        }
        draft.bump_epoch(asked.cx.image);
        draft.put_topics(topics);
        draft.retarget(asked.cx);
        let epoch = draft.state.group.epoch;
        turn.out.records.extend(draft.into_records());
        turn.respond(asked.to, Ok(epoch));
        turn.out
    }
}

impl GroupRequest for ForgetShareTopics {
    type Response = Outcome<()>;

    fn group_id(&self) -> &str {
        &self.group
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, Outcome<()>>) -> Decision {
        let mut turn = shard.turn(asked.cx);
        let response = match shard.shares.get(&self.group) {
            None => Err(ErrorCode::GroupIdNotFound),
            Some(group) if !group.state.members.is_empty() => Err(ErrorCode::NonEmptyGroup),
            Some(group) => {
                let mut draft = Draft::new(&self.group, &group.state);
                let mut topics = draft.state.group.topics.clone();
                topics.retain(|id, _| !self.topics.contains(id));
                draft.put_topics(topics);
                turn.out.records = draft.into_records();
                Ok(())
            }
        };
        turn.respond(asked.to, response);
        turn.out
    }
}
