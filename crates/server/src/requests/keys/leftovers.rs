//! The files of this broker that are not part of a log, and may still have the records of an erasure.

use std::path::{Path, PathBuf};

use kalda_extensions::state::erasure::{Bound, Order, SetAside};
use kalda_metadata::shrink::{STAGING_PREFIX, is_staging, topic_of_staging};
use kalda_model::{Offset, TopicId};
use kalda_partitions::DataDirectory;
use kalda_storage::StorageError;
use kalda_storage::checkpoint::read_partition_metadata;
use kalda_storage::journal::QuarantinedJournal;

use crate::replicas::Replicas;

/// The name of a marked directory is cut to this length.
const NAME_BYTES_MAX: usize = 255;
/// The file with the id of a partition's topic.
const PARTITION_METADATA: &str = "partition.metadata";

/// What a file or directory that was set aside has to do with an order.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Relation {
    /// It belongs to a partition of the order, which may allow its removal.
    Covered,
    /// It may have the records, but it may also be the last copy of something else. Only the operator removes it.
    Doubtful,
    Unrelated,
}

/// The leftovers of one order.
pub(super) struct Leftovers<'a> {
    pub(super) replicas: &'a Replicas,
    pub(super) topic: &'a str,
    pub(super) topic_id: TopicId,
    /// The name that the topic had before its shrink ended.
    pub(super) staging: Option<String>,
    pub(super) order: &'a Order,
}

impl Leftovers<'_> {
    /// Removes what it may, and returns what is left.
    pub(super) fn obstacles(&self) -> Vec<String> {
        let mut obstacles = Vec::new();
        for directory in &self.replicas.node.directories {
            if directory.storage.is_offline() {
                obstacles.push(format!("the log directory {} is offline", directory.shown_path()));
            } else if let Err(error) = self.look_at(directory, &mut obstacles) {
                obstacles.push(error.to_string());
            }
        }
        obstacles
    }

    fn look_at(
        &self,
        directory: &DataDirectory,
        left: &mut Vec<String>,
    ) -> Result<(), StorageError> {
        let (found, disk) = (directory.storage.partitions()?, &self.replicas.node.disk);
        // A cancelled shrink has left copies, too. These directories only wait for their removal.
        let is_copy = |path: &&PathBuf| {
            name_of(path)
                .is_some_and(|it| self.is_topic(path, it.0) || it.0.starts_with(STAGING_PREFIX))
        };
        // The logs of a deleted topic stay, and the erasure applies to them if the topic comes back.
        for path in self.replicas.kept.without_own(found.deleted).iter().filter(is_copy) {
            directory.storage.remove_deleted(path)?;
        }
        let mut set_aside: Vec<PathBuf> = found.set_aside;
        let moves = self.replicas.moves.under_way();
        let mut moves = moves.iter().filter(|it| it.partition.topic_id == self.topic_id);
        // A move ends before its partition is swept, or it copies a log that is swept.
        if moves.next().is_some() {
            set_aside.retain(|path| !path.to_string_lossy().ends_with("-future"));
        }
        set_aside.retain(|path| self.relation(path) != Relation::Unrelated);
        let mut doubtful = set_aside.clone();
        doubtful.retain(|path| self.relation(path) == Relation::Doubtful);
        // The copy of a shrink outlives a deleted topic until its lease lapses.
        for name in &found.present {
            if self.relation_of_staging(&name.topic, name.partition) != Relation::Unrelated {
                left.push(format!("{name} in {} is not removed yet", directory.shown_path()));
            }
        }
        for name in found.present.iter().filter(|name| *name.topic == *self.topic) {
            let hosted = self.replicas.partitions.find(self.topic_id, name.partition);
            match hosted.and_then(|hosted| hosted.with_state(|log, _| log.side_files())) {
                _ if !self.order.bounds.contains_key(&name.partition) => {}
                Some(files) => {
                    files.remove_deleted()?;
                    set_aside.extend(files.set_aside()?);
                }
                None => left.push(format!("{name} in {} is not open", directory.shown_path())),
            }
        }
        let is_in_journal = |(index, bound): (&i32, &Bound)| {
            directory.journal.purge((self.topic_id, *index), Offset(bound.end))
        };
        // An order for an empty topic has no bounds, but the journal can have an earlier topic with that name.
        if directory.journal.purge_deleted() || self.order.bounds.iter().any(is_in_journal) {
            left.push(self.why_journal_stays(directory));
        }
        let mut journals = Vec::new();
        for journal in directory.journal.set_aside(self.topic_id)? {
            match self.relation_of_journal(&journal) {
                Relation::Covered => {}
                Relation::Doubtful => doubtful.extend_from_slice(&journal.paths),
                Relation::Unrelated => continue,
            }
            journals.extend(journal.paths);
        }
        for path in set_aside.iter().chain(&journals) {
            if self.order.set_aside == SetAside::Await || doubtful.contains(path) {
                let path = path.display();
                left.push(format!("{path} was set aside and may have the records; remove it"));
                continue;
            }
            let is_file = path.parent() != Some(directory.path()) || journals.contains(path);
            let removed = if is_file { disk.remove_file(path) } else { disk.remove_dir_all(path) };
            let synced = removed.and_then(|()| disk.sync_dir(path.parent().unwrap_or(path)));
            synced.map_err(|source| StorageError::Disk { path: path.clone(), source })?;
            tracing::warn!("the erasure {:016x} has removed {}", self.order.id, path.display());
        }
        let failed = |source| StorageError::Disk { path: directory.path().into(), source };
        // A power failure would bring back a directory that the housekeeping has just removed.
        disk.sync_dir(directory.path()).map_err(failed)
    }

    fn why_journal_stays(&self, directory: &DataDirectory) -> String {
        let (path, image) = (directory.shown_path(), self.replicas.node.image());
        let name = |(id, index)| Some(format!("{}-{index}", image.topics.by_id(id)?.name));
        match directory.journal.unopened().and_then(name) {
            Some(name) => format!(
                "the journal in {path} stays for {name}, which could not be opened; repair it and restart the broker, or remove that replica"
            ),
            None => format!("the journal in {path} is not removed yet"),
        }
    }

    /// A directory with the name of the topic may also be of an earlier topic, which had other partitions.
    fn relation(&self, path: &Path) -> Relation {
        let Some((topic, index)) = name_of(path) else { return Relation::Unrelated };
        if !self.is_topic(path, topic) && self.staging.as_deref() != Some(topic) {
            return self.relation_of_staging(topic, index);
        }
        if self.order.bounds.contains_key(&index) {
            return Relation::Covered;
        }
        let file = self.replicas.node.disk.read(&path.join(PARTITION_METADATA)).ok();
        let id = file.and_then(|it| read_partition_metadata(str::from_utf8(&it).ok()?).ok());
        if id == Some(self.topic_id) { Relation::Unrelated } else { Relation::Doubtful }
    }

    /// The name of a staging topic has only the id of its original, and the metadata forgets the name for an id.
    fn relation_of_staging(&self, staging: &str, index: i32) -> Relation {
        let image = self.replicas.node.image();
        if !is_staging(&image, staging) {
            return Relation::Unrelated;
        }
        match topic_of_staging(&image, staging) {
            Some(topic) if topic.id != self.topic_id => Relation::Unrelated,
            Some(_) if self.order.bounds.contains_key(&index) => Relation::Covered,
            _ => Relation::Doubtful,
        }
    }

    /// A topic that is gone may have had this name, or may have been a copy of this topic.
    fn relation_of_journal(&self, journal: &QuarantinedJournal) -> Relation {
        let image = self.replicas.node.image();
        let is_gone = |id: &TopicId| image.topics.by_id(*id).is_none();
        if journal.topics.contains(&self.topic_id) {
            Relation::Covered
        } else if journal.has_unknown_bytes || journal.topics.iter().any(is_gone) {
            Relation::Doubtful
        } else {
            Relation::Unrelated
        }
    }

    fn is_topic(&self, path: &Path, named: &str) -> bool {
        let is_cut = path.file_name().is_some_and(|name| name.len() >= NAME_BYTES_MAX);
        named == self.topic || is_cut && self.topic.starts_with(named)
    }
}

/// The topic and the partition in the name of a directory such as `t-0.<id>-delete`.
fn name_of(path: &Path) -> Option<(&str, i32)> {
    let (topic, index) = path.file_name()?.to_str()?.rsplit_once('.')?.0.rsplit_once('-')?;
    Some((topic, index.parse().ok()?))
}
