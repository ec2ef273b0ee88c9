//! The offsets of groups: replayed from the saved log of `__consumer_offsets`, and committed again.
//!
//! That log is cut like any other. So offsets that were committed in a transaction are restored
//! exactly if its records are.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kalda_client::{Admin, CommittedOffset, CommittedOffsets, ErrorCode, TopicPartition, Uuid};
use kalda_extensions::state::queue::Progress;
use kalda_model::ProducerId;
use kalda_protocol::DecodeError;
use kalda_protocol::stored::decode_versioned_lenient;
use kalda_protocol::stored::group::{GroupKey, OffsetCommitValue};
use kalda_records::{BatchView, EndTxnMarker, RecordView};

use super::cut::{Cut, each_record};
use super::marks::GROUP_PREFIX;
use super::point::{History, Snapshot};
use super::reach::Shortfall;
use super::shrunk::Shrunk;
use crate::error::refuse;
use crate::leaders::Offsets;
use crate::manifest::{OFFSETS_TOPIC, Topic};
use crate::{Error, Notes, Repository, Result, coordinators};

/// Group, topic and partition.
type Key = (String, String, i32);
/// The offset of a record in the log, and its value with the id of the topic, or zero.
type Commit = (i64, Option<(CommittedOffset, Uuid)>);

/// The offsets of each group, with the names that the topics have in the target.
#[derive(Default)]
pub(super) struct Groups {
    of_consumers: BTreeMap<String, CommittedOffsets>,
    of_shares: BTreeMap<String, BTreeMap<TopicPartition, (i64, Option<Progress>)>>,
    /// The groups that get records again.
    pub(super) shortfalls: Vec<Shortfall>,
}

#[derive(Default)]
struct Replay {
    committed: BTreeMap<Key, Commit>,
    pending: BTreeMap<ProducerId, Vec<(Key, Commit)>>,
}

impl Groups {
    /// `names` has the new name of each topic that is restored.
    pub(super) async fn read(
        repository: &Repository,
        snapshot: &Snapshot,
        names: &BTreeMap<String, String>,
        notes: Notes<'_>,
    ) -> Result<Self> {
        let renamed =
            |topic: &str, index| Some(TopicPartition::new(names.get(topic)?.as_str(), index));
        let (mut groups, mut outdated) = (Self::default(), BTreeSet::new());
        for history in snapshot.topics.get(OFFSETS_TOPIC).map_or(&[][..], |(_, it)| it) {
            let (mut cut, mut replay) = (Cut::new(history, snapshot.times), Replay::default());
            for piece in &history.pieces {
                if cut.is_over(piece) {
                    break;
                }
                let kept = cut.apply(piece, &repository.piece(piece).await?);
                let replayed =
                    kept.and_then(|kept| kept.iter().try_for_each(|batch| replay.apply(batch)));
                replayed.map_err(|problem| Error::damaged(&piece.place(), problem))?;
            }
            for ((group, topic, index), (_, offset)) in replay.committed {
                let offset = offset.filter(|_| !group.starts_with(GROUP_PREFIX));
                let Some((partition, (offset, id))) = renamed(&topic, index).zip(offset) else {
                    continue;
                };
                if is_of(&snapshot.topics[&topic], index, offset.offset, id) {
                    groups.of_consumers.entry(group).or_default().insert(partition, offset);
                } else {
                    outdated.insert((group, topic));
                }
            }
        }
        for (group, topic) in outdated {
            notes(format!(
                "Group {group} reads {topic} from its start, because its offsets are from before a shrink or a deletion of that topic."
            ));
            // In a whole backup, the group had no valid offset in the cluster either.
            if snapshot.numbers.len() > 1 && Shrunk::of(&snapshot.topics[&topic].0).is_some() {
                let cause = format!("group {group} reads it again from its start");
                groups.shortfalls.push(Shortfall::of(&topic, None, cause));
            }
            let offsets = groups.of_consumers.entry(group).or_default();
            for (index, history) in (0..).zip(&snapshot.topics[&topic].1) {
                let partition = TopicPartition::new(names[&topic].as_str(), index);
                offsets.entry(partition).or_insert_with(|| CommittedOffset::at(history.start));
            }
        }
        for (group, offsets) in &snapshot.state.share_offsets {
            for (topic, index, offset) in offsets {
                if let Some(partition) = renamed(topic, *index) {
                    let of_group = snapshot.state.share_progress.get(group);
                    let progress =
                        of_group.and_then(|topics| topics.get(topic)?.get(index)).cloned();
                    groups
                        .of_shares
                        .entry(group.clone())
                        .or_default()
                        .insert(partition, (*offset, progress));
                }
            }
        }
        for it in snapshot.state.share_repeats.iter().filter(|it| names.contains_key(&it.topic)) {
            let cause =
                format!("share group {} gets {} finished records again", it.group, it.count);
            groups.shortfalls.push(Shortfall::of(&it.topic, Some(it.partition), cause));
        }
        Ok(groups)
    }

    /// Leaves out what the groups have committed in the `used` topics of the target.
    pub(super) async fn keep_newer(&mut self, admin: &Admin, used: &BTreeSet<&str>) -> Result<()> {
        let is_used = |it: &TopicPartition| used.contains(&*it.topic);
        for (group, offsets) in self.of_consumers.iter_mut().filter(|it| it.1.keys().any(is_used)) {
            let here = admin.list_group_offsets(group).await.map_err(Error::about(group))?;
            offsets.retain(|it, _| !is_used(it) || !here.contains_key(it));
        }
        for (group, offsets) in self.of_shares.iter_mut().filter(|it| it.1.keys().any(is_used)) {
            let here = match admin.list_share_group_offsets(group).await {
                Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => continue,
                listed => listed.map_err(Error::about(group))?,
            };
            offsets.retain(|it, _| !is_used(it) || here.iter().all(|own| own.partition != *it));
        }
        self.of_consumers.retain(|_, offsets| !offsets.is_empty());
        self.of_shares.retain(|_, offsets| !offsets.is_empty());
        Ok(())
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.of_consumers.keys().chain(self.of_shares.keys())
    }

    pub(super) fn len(&self) -> usize {
        self.of_consumers.len() + self.of_shares.len()
    }

    /// A coordinator accepts offsets from outside only for a group without members.
    pub(super) async fn check_unused(&self, admin: &Admin) -> Result<()> {
        let listed = coordinators::groups(admin).await?;
        let is_restored =
            |id: &String| self.of_consumers.contains_key(id) || self.of_shares.contains_key(id);
        let used = listed.into_iter().filter(|it| !["Empty", "Dead"].contains(&it.state.as_str()));
        let used: Vec<_> = used.map(|group| group.group_id).filter(is_restored).collect();
        if used.is_empty() {
            return Ok(());
        }
        refuse(format!(
            "these groups have members: {}. Stop them, or use --skip groups",
            used.join(", ")
        ))
    }

    /// Commits the offsets, none beyond the end of its restored log. Returns what the brokers have not stored.
    pub(super) async fn commit(self, admin: &Admin, ends: &Offsets) -> Result<Vec<Shortfall>> {
        for (group, mut offsets) in self.of_consumers {
            offsets.retain(|partition, it| {
                ends.get(partition).map(|end| it.offset = it.offset.min(*end)).is_some()
            });
            if !offsets.is_empty() {
                admin.alter_group_offsets(&group, &offsets).await.map_err(Error::about(&group))?;
            }
        }
        let mut shortfalls = Vec::new();
        for (group, saved) in self.of_shares {
            let (mut offsets, mut needs_progress) = (BTreeMap::new(), BTreeSet::new());
            for (partition, (start, progress)) in saved {
                let Some(&end) = ends.get(&partition) else { continue };
                let (start, progress) =
                    (start.min(end), progress.map(|progress| progress.until(end)));
                if progress.as_ref().is_some_and(|progress| *progress != Progress::at(start)) {
                    needs_progress.insert(partition.clone());
                }
                offsets.insert(
                    partition,
                    (start, progress.as_ref().map(Progress::encode).unwrap_or_default().into()),
                );
            }
            if !offsets.is_empty() {
                admin
                    .alter_share_group_progress(&group, &offsets)
                    .await
                    .map_err(Error::about(&group))?;
            }
            if needs_progress.is_empty() {
                continue;
            }
            let stored =
                admin.list_share_group_progress(&group).await.map_err(Error::about(&group))?;
            let plain = stored
                .into_iter()
                .filter(|(_, progress)| progress.is_empty())
                .map(|(offset, _)| offset.partition);
            shortfalls.extend(plain.filter(|at| needs_progress.contains(at)).map(|at| {
                let cause = format!(
                    "share group {group} has only its start offset, and no failed records, because a broker runs Apache Kafka"
                );
                Shortfall::of(&at.topic, Some(at.partition), cause)
            }));
        }
        Ok(shortfalls)
    }
}

impl Replay {
    fn apply(&mut self, batch: &Bytes) -> std::result::Result<(), String> {
        let view = BatchView::new(batch).map_err(|error| error.to_string())?;
        if view.is_control() {
            if let Some(marker) = EndTxnMarker::of(&view) {
                let pending = self.pending.remove(&view.producer_id()).filter(|_| marker.committed);
                pending.into_iter().flatten().for_each(|(key, commit)| self.commit(key, commit));
            }
            return Ok(());
        }
        each_record(&view, |record| {
            match decode(&record).map_err(|error| format!("offset {}: {error}", record.offset))? {
                Some(commit) if view.is_transactional() => {
                    self.pending.entry(view.producer_id()).or_default().push(commit);
                }
                Some((key, commit)) => self.commit(key, commit),
                None => {}
            }
            Ok(true)
        })
    }

    /// The later record wins, also over a transaction that ends after it, as in a coordinator.
    fn commit(&mut self, key: Key, commit: Commit) {
        if self.committed.get(&key).is_none_or(|known| known.0 < commit.0) {
            self.committed.insert(key, commit);
        }
    }
}

/// Whether a commit is about this topic, and not about another one that has had its name.
fn is_of((topic, histories): &(Topic, Vec<History>), index: i32, offset: i64, id: Uuid) -> bool {
    if id != Uuid::default() && topic.source().is_none() {
        return id.to_string() == topic.id;
    }
    // A partition that was added after a shrink has low offsets of its own.
    let start = histories.get(index as usize).map_or(i64::MAX, |it| it.start);
    Shrunk::of(topic).is_none_or(|it| offset >= it.first_offset || start < it.first_offset)
}

/// `None` for records that are not about an offset.
fn decode(record: &RecordView<'_>) -> std::result::Result<Option<(Key, Commit)>, DecodeError> {
    let Some(key) = record.key else { return Ok(None) };
    let key = match GroupKey::decode(Bytes::copy_from_slice(key)) {
        Ok(GroupKey::OffsetCommit(key)) => (key.group, key.topic, key.partition),
        Ok(GroupKey::LegacyOffsetCommit(key)) => (key.group, key.topic, key.partition),
        Ok(_) | Err(DecodeError::UnknownRecordType { .. }) => return Ok(None),
        Err(error) => return Err(error),
    };
    let value = record.value.map(|value| decode_versioned_lenient(Bytes::copy_from_slice(value)));
    // The leader epochs of the source mean nothing in the target.
    let offset = value.transpose()?.map(|value: OffsetCommitValue| {
        let OffsetCommitValue { offset, metadata, topic_id, .. } = value;
        (CommittedOffset { offset, leader_epoch: None, metadata }, topic_id)
    });
    Ok(Some((key, (record.offset.0, offset))))
}
