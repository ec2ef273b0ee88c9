//! What one coordinator knows about its groups: their members, and where they are in their topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_client::admin::{GroupListing, GroupMember};
use kalda_client::{Admin, Error, Node, Result};
use kalda_model::{CollectTree as _, TopicPartition};
use tokio::task::JoinSet;

use super::{Group, Kind, Logs, Position, Unknown, Unread};
use crate::lag::Next;

/// How many share and streams groups are described at a time.
const AT_ONCE: usize = 32;

/// A group without its lag.
pub(super) struct Coordinated {
    pub(super) group: Group,
    /// The partitions in which it has an offset or a member, by topic.
    pub(super) topics: BTreeMap<Arc<str>, BTreeMap<i32, Mark>>,
}

/// What the coordinator knows about a group in a partition.
#[derive(Clone, Copy, Default)]
pub(super) struct Mark {
    offset: Option<i64>,
    /// The unfinished records of a share group, with the deleted ones.
    unfinished: Option<i64>,
}

pub(super) async fn ask(admin: Admin, node: Node, groups: Vec<GroupListing>) -> Vec<Coordinated> {
    let is_of = |group: &GroupListing, kinds: [Kind; 2]| kinds.contains(&Kind::of(group));
    let active =
        groups.iter().filter(|it| !is_empty(it) && is_of(it, [Kind::Consumer, Kind::Other]));
    let committing = groups.iter().filter(|it| is_of(it, [Kind::Consumer, Kind::Streams]));
    let (active, committing) =
        (Vec::from_iter(active.cloned()), Vec::from_iter(committing.map(|it| it.group_id.clone())));
    let (mut described, mut committed) = tokio::join!(
        admin.describe_groups_at(&node, &active),
        admin.list_offsets_of_groups(&committing)
    );
    let is_timeout = |error: &Error| matches!(error, Error::Timeout(_));
    let mut silence = committed
        .values()
        .filter_map(|offsets| offsets.as_ref().err())
        .find(|error| is_timeout(error))
        .cloned();
    // The coordinator of a share group waits for the leaders, which must not delay other requests.
    let admin = admin.with_own_connections();
    let (mut all, mut running) = (Vec::new(), JoinSet::<Coordinated>::new());
    for listing in groups {
        let members = is_empty(&listing).then(Vec::new);
        let (assignor, positions) = (String::new(), Vec::new());
        let group =
            Group { listing, coordinator: node.id, assignor, members, positions, gap: None };
        let mut found = Coordinated { group, topics: BTreeMap::new() };
        match committed.remove(found.group.id()) {
            Some(Ok(offsets)) => found.add_commits(offsets),
            Some(Err(error)) => found.group.gap = Some(error),
            None => {}
        }
        if is_of(&found.group.listing, [Kind::Share, Kind::Streams]) {
            if running.len() >= AT_ONCE
                && let Some(Ok(done)) = running.join_next().await
            {
                silence = silence.or(done.group.gap.clone().filter(is_timeout));
                all.push(done);
            }
            // Each further group would wait as long.
            if silence.is_none() {
                running.spawn(found.complete(admin.clone()));
                continue;
            }
            found.group.gap.clone_from(&silence);
        } else if found.group.members.is_none() {
            let own = described.as_mut().map(|all| all.remove(found.group.id()));
            match own.map_err(|error| error.clone()).and_then(Option::transpose) {
                Ok(Some(own)) => found.add_members(own.assignor, own.members),
                Ok(None) => {}
                Err(error) => found.group.gap = Some(error),
            }
        }
        all.push(found);
    }
    all.extend(running.join_all().await);
    all
}

fn is_empty(group: &GroupListing) -> bool {
    group.state.eq_ignore_ascii_case("empty")
}

impl Coordinated {
    fn mark(&mut self, at: &TopicPartition) -> &mut Mark {
        self.topics.entry(Arc::clone(&at.topic)).or_default().entry(at.partition).or_default()
    }

    fn add_commits(&mut self, offsets: BTreeMap<TopicPartition, i64>) {
        for of_topic in Vec::from_iter(offsets).chunk_by(|a, b| a.0.topic == b.0.topic) {
            let mark = |offset| Mark { offset: Some(offset), unfinished: None };
            let marks = of_topic.iter().map(|(at, offset)| (at.partition, mark(*offset)));
            self.topics.insert(Arc::clone(&of_topic[0].0.topic), marks.collect_tree());
        }
    }

    fn add_members(&mut self, assignor: String, members: Vec<GroupMember>) {
        for at in members.iter().flat_map(|member| &member.assignment) {
            self.mark(at);
        }
        (self.group.assignor, self.group.members) = (assignor, Some(members));
    }

    /// Adds what needs requests for this group alone.
    async fn complete(mut self, admin: Admin) -> Self {
        let added = match self.group.kind() {
            Kind::Share => self.add_shares(&admin).await,
            _ => self.add_tasks(&admin).await,
        };
        self.group.gap = self.group.gap.or(added.err());
        self
    }

    async fn add_shares(&mut self, admin: &Admin) -> Result<()> {
        if self.group.members.is_none() {
            let members = admin.describe_share_group(self.group.id()).await?.members.into_iter();
            let members =
                members.map(|it| member([it.member_id, it.client_id, it.host], it.assignment));
            self.add_members(String::new(), members.collect());
        }
        for start in admin.list_share_group_starts(self.group.id()).await? {
            *self.mark(&start.partition) = Mark {
                offset: start.start_offset,
                unfinished: start.lag.map(|lag| lag - start.not_due),
            };
        }
        Ok(())
    }

    async fn add_tasks(&mut self, admin: &Admin) -> Result<()> {
        if self.group.members.is_some() {
            return Ok(());
        }
        let described = admin.describe_streams_group(self.group.id()).await?;
        let members = described.group.members.iter().map(|it| {
            let names = [&it.member_id, &it.client_id, &it.client_host].map(String::clone);
            let partitions = Vec::from_iter(described.partitions_of(it));
            GroupMember { instance_id: it.instance_id.clone(), ..member(names, partitions) }
        });
        self.add_members(
            described.group.assignor_name.clone().unwrap_or_default(),
            members.collect(),
        );
        for topic in described.source_topics() {
            self.topics.entry(topic.into()).or_default();
        }
        Ok(())
    }

    pub(super) fn lacks_share_start(&self) -> bool {
        let mut marks = self.topics.values().flat_map(BTreeMap::values);
        self.group.kind() == Kind::Share && marks.any(|mark| mark.offset.is_none())
    }

    /// The group with its lag. `reset` is where a share group starts.
    pub(super) fn measure(self, logs: &Logs, reset: Option<Next>) -> Group {
        let Self { mut group, topics } = self;
        let (kind, is_known) = (group.kind(), group.gap.is_none());
        // Members share all partitions of their topics. Who only commits may have chosen a few.
        let reads_all = kind == Kind::Streams
            || kind == Kind::Consumer && !group.listing.protocol_type.is_empty();
        let without_offset = if kind == Kind::Share { reset } else { Some(Next::of_commit(None)) };
        for (topic, marks) in topics {
            let position = |index, mark: Mark, log: &super::Log| Position {
                partition: TopicPartition::new(Arc::clone(&topic), index),
                offset: mark.offset,
                unread: log.clone().and_then(|log| {
                    let at = mark.offset.map(|offset| {
                        let finished =
                            mark.unfinished.map_or(0, |left| (log.end - offset - left).max(0));
                        Next::At { offset, finished }
                    });
                    if at.is_none() && !is_known {
                        return Err(Unknown::NoOffset);
                    }
                    let next = at.or(without_offset).ok_or(Unknown::NotStarted)?;
                    Ok(Unread { offsets: next.offset(&log)..log.end, lag: next.lag(&log) })
                }),
            };
            match logs.0.get(&topic) {
                Some(Ok(logs)) => {
                    group.positions.extend((0..).zip(logs).filter_map(|(index, log)| {
                        let mark = marks.get(&index).copied().or(reads_all.then(Mark::default))?;
                        Some(position(index, mark, log))
                    }))
                }
                Some(Err(cause)) => {
                    let unknown =
                        marks.iter().map(|(index, mark)| position(*index, *mark, &Err(*cause)));
                    group.positions.extend(unknown);
                }
                None => {}
            }
        }
        group
    }
}

fn member(
    [member_id, client_id, host]: [String; 3],
    assignment: Vec<TopicPartition>,
) -> GroupMember {
    let (instance_id, epoch, is_upgraded, target_assignment) = (None, None, None, Vec::new());
    GroupMember {
        member_id,
        instance_id,
        client_id,
        host,
        assignment,
        epoch,
        target_assignment,
        is_upgraded,
    }
}
