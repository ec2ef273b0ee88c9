//! The logs that this broker keeps of deleted topics. They are closed, and have the names of deleted directories with
//! the topic id as their unique part. See `docs/decisions/0062-a-deleted-topic-is-a-note.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kalda_extensions::state::deleted::{self, KeptLog};
use kalda_metadata::Image;
use kalda_model::{BrokerId, TopicId, TopicPartition, Tree as _, Uuid};
use kalda_partitions::DataDirectory;
use kalda_partitions::hosted::Closed;
use kalda_storage::StorageError;
use parking_lot::Mutex;

use crate::node::Node;

/// The file with the offsets that a log has in the checkpoints while it is served. A log that never had a record has none.
const OFFSETS_FILE: &str = "kalda-deleted";

type Key = (TopicId, i32);

/// The metadata publisher adds, takes and dooms logs. Only the housekeeping removes their files.
#[derive(Debug, Default)]
pub(crate) struct KeptLogs {
    logs: Mutex<BTreeMap<Key, Kept>>,
    /// The topics that are coming back. Until the publisher has published that, their logs are neither kept nor served.
    returning: Mutex<BTreeSet<TopicId>>,
    /// Held while a doomed log gives up its name. It is taken before `logs`.
    renaming: Mutex<()>,
}

/// A log in a deleted directory.
#[derive(Clone, Debug)]
pub(crate) struct Kept {
    pub(crate) directory: Arc<DataDirectory>,
    pub(crate) path: PathBuf,
    pub(crate) offsets: KeptLog,
    topic: Arc<str>,
    deleted_ms: i64,
    /// Whether it waits for its removal.
    is_doomed: bool,
    /// Whether its name is free for the log of a later deletion.
    is_aside: bool,
}

impl KeptLogs {
    /// Keeps a log that is closed, and frees its name.
    pub(crate) fn add(
        &self,
        (image, id): (&Image, TopicId),
        directory: &Arc<DataDirectory>,
        name: &TopicPartition,
        closed: Closed,
    ) -> Result<(), StorageError> {
        let Closed { start, high_watermark, end, open_from, bytes } = closed;
        let open_from = open_from.map(|offset| offset.0);
        let offsets = KeptLog {
            start: start.0,
            high_watermark: high_watermark.0,
            end: end.0,
            open_from,
            bytes,
            file_bytes: file_bytes(directory, &directory.storage.partition_dir(name)),
        };
        let storage = &directory.storage;
        if offsets.end > 0 {
            let path = storage.partition_dir(name).join(OFFSETS_FILE);
            let written = storage.disk().replace(&path, deleted::text(&offsets).as_bytes());
            written.map_err(|source| StorageError::Disk { path, source })?;
        }
        let path = storage.rename_for_delete(name, id)?;
        self.insert((image, id), directory, name, path, offsets);
        Ok(())
    }

    /// Notes a directory that an earlier run has kept.
    pub(crate) fn add_found(&self, image: &Image, directory: &Arc<DataDirectory>, path: PathBuf) {
        let Some((name, id)) = kalda_storage::directory::parse_deleted(&path) else { return };
        let Some(head) = image.deletion(id) else { return };
        let offsets = offsets_in(directory, &path);
        let files = directory.storage.disk().list(&path).unwrap_or_default();
        let is_empty =
            |file: &str| directory.storage.disk().len(&path.join(file)).is_ok_and(|len| len == 0);
        let mut segments =
            files.iter().filter(|file| Path::new(&file.name).extension() == Some("log".as_ref()));
        if offsets.is_some()
            || segments.all(|file| file.name.starts_with(&"0".repeat(20)) && is_empty(&file.name))
        {
            let name = TopicPartition::new(head.name, name.partition);
            self.insert((image, id), directory, &name, path, offsets.unwrap_or_default());
        }
    }

    fn insert(
        &self,
        (image, id): (&Image, TopicId),
        directory: &Arc<DataDirectory>,
        name: &TopicPartition,
        path: PathBuf,
        offsets: KeptLog,
    ) {
        let deleted_ms = image.deletion(id).map_or(0, |head| head.deleted_ms);
        let (directory, topic) = (Arc::clone(directory), Arc::clone(&name.topic));
        let kept =
            Kept { directory, path, offsets, topic, deleted_ms, is_doomed: false, is_aside: false };
        self.logs.lock().insert((id, name.partition), kept);
        self.returning.lock().remove(&id);
    }

    /// Whether there is a log of this replica, also one that waits for its removal.
    pub(crate) fn has(&self, key: Key) -> bool {
        self.logs.lock().contains_key(&key)
    }

    /// Leaves out the kept directories.
    pub(crate) fn without_own(&self, mut paths: Vec<PathBuf>) -> Vec<PathBuf> {
        let all = self.logs.lock();
        let own = BTreeSet::of(all.values().map(|kept| &kept.path));
        paths.retain(|path| !own.contains(path));
        paths
    }

    /// The directories of the logs that can come back. `None` while `image` lacks a topic that has taken its logs.
    pub(crate) fn paths(&self, image: &Image) -> Option<Vec<(PathBuf, KeptLog)>> {
        let all = self.logs.lock();
        let wanted = all.values().filter(|kept| !kept.is_doomed);
        let paths = wanted.map(|kept| (kept.path.clone(), kept.offsets)).collect();
        (!self.returning.lock().iter().any(|id| image.is_kept(*id))).then_some(paths)
    }

    /// Takes a log to serve it again.
    pub(crate) fn take(&self, key: Key) -> Option<Kept> {
        self.returning.lock().insert(key.0);
        self.logs
            .lock()
            .extract_if(key..=key, |_, kept| !kept.is_doomed)
            .next()
            .map(|(_, kept)| kept)
    }

    /// Undoes [`Self::take`].
    pub(crate) fn put_back(&self, key: Key, kept: Kept) {
        self.logs.lock().insert(key, kept);
    }

    /// Dooms the logs of purged topics, and those that an undeleted topic does not use.
    pub(crate) fn on_notes(&self, image: &Image, own: BrokerId) {
        self.returning.lock().retain(|id| image.deletion(*id).is_some());
        let mut last = None;
        for (key @ (id, _), kept) in self.logs.lock().iter_mut() {
            let (_, is_kept) = *last.insert(
                last.filter(|(known, _)| known == id).unwrap_or_else(|| (*id, image.is_kept(*id))),
            );
            kept.is_doomed |= !is_kept && !image.was_complete(*key, own);
        }
    }

    /// Dooms the topics in a directory that were deleted first, until the others take no more than `bytes_max`.
    pub(crate) fn give_way(&self, directory: &Arc<DataDirectory>, bytes_max: u64) {
        self.doom_oldest(directory, "space", |kept| kept.offsets.bytes, bytes_max);
    }

    /// Dooms all topics in a directory that is short of inodes. Logs without records take some too.
    pub(crate) fn give_inodes(&self, directory: &Arc<DataDirectory>) {
        if directory.plan().scarce_inodes().is_some() {
            self.doom_oldest(directory, "inodes", |_| 1, 0);
        }
    }

    fn doom_oldest(
        &self,
        directory: &Arc<DataDirectory>,
        what: &str,
        taken_by: fn(&Kept) -> u64,
        taken_max: u64,
    ) {
        let mut all = self.logs.lock();
        let own = all
            .values_mut()
            .filter(|kept| Arc::ptr_eq(&kept.directory, directory) && !kept.is_doomed);
        let mut newest = Vec::from_iter(own.filter(|kept| taken_by(kept) > 0));
        newest.sort_by_key(|kept| std::cmp::Reverse(kept.deleted_ms));
        let mut taken = 0;
        for topic in
            newest.chunk_by_mut(|a, b| (a.deleted_ms, &a.topic) == (b.deleted_ms, &b.topic))
        {
            taken += topic.iter().map(|kept| taken_by(kept)).sum::<u64>();
            if taken > taken_max {
                tracing::warn!(
                    "the deleted topic {} gives up its {what} in {}",
                    topic[0].topic,
                    directory.shown_path()
                );
                topic.iter_mut().for_each(|kept| kept.is_doomed = true);
            }
        }
    }

    /// Frees the name for the log of a new deletion: that of an earlier one can still wait for its removal. Returns
    /// whether the name is free.
    pub(crate) fn make_room(&self, node: &Node, key: Key) -> bool {
        if !self.has(key) {
            return true;
        }
        let is_aside = self.set_aside(node, key).is_some_and(|kept| kept.is_aside);
        let _renaming = self.renaming.lock();
        if is_aside && let Some(Kept { directory, path, .. }) = self.logs.lock().remove(&key) {
            directory.add_deleted(path, node.clock.monotonic_ms());
        }
        !self.has(key)
    }

    /// Removes the files of the doomed logs with `remove`.
    pub(crate) fn remove_doomed(&self, node: &Node, remove: impl Fn(&DataDirectory, &Path)) {
        let keys = self
            .logs
            .lock()
            .iter()
            .filter_map(|(key, kept)| kept.is_doomed.then_some(*key))
            .collect::<Vec<_>>();
        let doomed = keys.into_iter().filter_map(|key| Some((key, self.set_aside(node, key)?)));
        let doomed = Vec::from_iter(doomed);
        for directory in &node.directories {
            let own = || doomed.iter().filter(|(_, kept)| Arc::ptr_eq(&kept.directory, directory));
            if own().next().is_none() {
                continue;
            }
            // After a crash, a half removed log must not count as kept. The removal reports a disk that has failed.
            let _failed = node.disk.sync_dir(directory.path());
            own().for_each(|(_, kept)| remove(directory, &kept.path));
            let _failed = node.disk.sync_dir(directory.path());
            for (key, removed) in own() {
                self.logs
                    .lock()
                    .extract_if(key..=key, |_, kept| kept.path == removed.path)
                    .for_each(drop);
            }
            node.announce();
        }
    }

    /// Gives a doomed log a name without its topic id, unless the disk refuses that. Returns it with its path.
    fn set_aside(&self, node: &Node, key: Key) -> Option<Kept> {
        let _renaming = self.renaming.lock();
        let mut kept = self.logs.lock().get(&key).filter(|kept| kept.is_doomed)?.clone();
        let unique = Uuid::from_bytes(kalda_env::random_uuid_bytes(&*node.rng));
        let name = TopicPartition::new(Arc::clone(&kept.topic), key.1);
        let aside = kept.directory.storage.draft_dir(&name, unique);
        if !kept.is_aside && node.disk.rename(&kept.path, &aside).is_ok() {
            (kept.path, kept.is_aside) = (aside, true);
            self.logs.lock().entry(key).and_modify(|known| known.clone_from(&kept));
        }
        Some(kept)
    }

    /// The logs of these topics, by topic id and index. It looks at the files of each log.
    pub(crate) fn logs_of(
        &self,
        ids: RangeInclusive<TopicId>,
    ) -> BTreeMap<String, BTreeMap<i32, KeptLog>> {
        let keys = (*ids.start(), i32::MIN)..=(*ids.end(), i32::MAX);
        let all = Vec::from_iter(self.logs.lock().range(keys).map(|(key, it)| (*key, it.clone())));
        let mut logs = BTreeMap::<_, BTreeMap<_, _>>::new();
        for ((id, index), Kept { directory, path, offsets, is_doomed, .. }) in all {
            let is_whole = !is_doomed
                && (offsets.end == 0 || file_bytes(&directory, &path) >= offsets.file_bytes);
            logs.entry(id.to_string()).or_default().extend(is_whole.then_some((index, offsets)));
        }
        logs
    }
}

fn file_bytes(directory: &DataDirectory, log: &Path) -> u64 {
    let disk = directory.storage.disk();
    let files = disk.list(log).unwrap_or_default().into_iter().map(|file| log.join(file.name));
    files
        .filter(|file| file.extension() == Some("log".as_ref()))
        .filter_map(|file| disk.len(&file).ok())
        .sum()
}

/// The offsets with which a log was kept. The file stays in a log that is back.
pub(crate) fn offsets_in(directory: &DataDirectory, log: &Path) -> Option<KeptLog> {
    let bytes = directory.storage.disk().read(&log.join(OFFSETS_FILE)).ok()?;
    deleted::parse(str::from_utf8(&bytes).ok()?)
}
