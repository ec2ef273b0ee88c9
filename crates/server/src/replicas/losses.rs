//! Remembers lost records until other replicas have made the loss good, or an operator accepts it.
//!
//! The start finds most losses, and writes them to their log directory before the evidence goes. A replica
//! that rejoins the ISR under another leader has lost nothing. One that leads makes its loss final.

mod entry;
mod running;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kalda_env::Disk;
use kalda_extensions::calls::losses::{Loss, Reply};
use kalda_extensions::calls::store::StoredPartition;
use kalda_model::Offset;
use kalda_partitions::HostedPartition;
use kalda_storage::StorageError;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::replicas::Replicas;
pub(crate) use entry::{Entry, Kind};
use entry::{Role, Seen};
pub(crate) use running::{on_damage, on_elections};

/// A JSON array of entries. Kafka and earlier releases ignore the file.
const FILE: &str = ".kalda_losses";
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// The entries are sorted by their keys.
type ByDirectory = BTreeMap<PathBuf, Vec<Entry>>;

/// The losses of this broker.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    current: Mutex<ByDirectory>,
    /// What the files have. Locked first, and during a write, so no event loop may wait for it.
    saved: Mutex<ByDirectory>,
    /// The directories whose file was damaged. Any of their partitions may have been in it.
    unreadable: Mutex<Vec<PathBuf>>,
    added: Notify,
}

impl Losses {
    /// Reads the losses of earlier runs.
    pub(crate) fn load(&self, disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
        let path = dir.join(FILE);
        let bytes = match disk.read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            read => read.map_err(|source| StorageError::Disk { path: path.clone(), source })?,
        };
        let mut entries = parse(&bytes).unwrap_or_else(|error| {
            tracing::error!(
                "records were lost earlier, but their list {} is damaged: {error}",
                path.display()
            );
            self.unreadable.lock().push(dir.to_owned());
            Vec::new()
        });
        sort(&mut entries);
        self.saved.lock().insert(dir.to_owned(), entries.clone());
        self.current.lock().insert(dir.to_owned(), entries);
        Ok(())
    }

    pub(crate) fn was_unreadable(&self, dir: &Path) -> bool {
        self.unreadable.lock().iter().any(|it| it == dir)
    }

    /// Adds a loss, unless it was found before. A final one replaces a gap that has waited for a copy.
    pub(crate) fn add(&self, dir: &Path, entry: Entry) {
        let mut current = self.current.lock();
        let entries = current.entry(dir.to_owned()).or_default();
        match entries.binary_search_by(|known| known.key().cmp(&entry.key())) {
            Err(at) => entries.insert(at, entry),
            Ok(at) if entries[at].kind == Kind::Damaged && !entries[at].loss.is_final() => {
                let known = &mut entries[at];
                (known.kind, known.loss.led_in_epoch) = (entry.kind, entry.loss.led_in_epoch);
            }
            Ok(_) => return,
        }
        self.added.notify_one();
    }

    /// Reads the batches of a replica that an earlier run has found damaged. Those that still are stay in the list.
    /// Gaps leave it if an operator has put their file back.
    pub(crate) fn check_damage_again(&self, hosted: &HostedPartition) {
        let (mut offsets, mut gaps) = (Vec::new(), Vec::new());
        for entries in self.current.lock().values_mut() {
            let own = of_partition(entries, &hosted.topic, hosted.index);
            let damaged = own.iter().filter(|it| it.kind == Kind::Damaged);
            offsets.extend(damaged.map(|it| Offset(it.loss.first_offset)));
            gaps.extend(own.iter().filter(|entry| entry.kind == Kind::Gap).cloned());
        }
        offsets.into_iter().for_each(|offset| running::check_batch(hosted, offset));
        for gap in gaps.iter().filter(|gap| running::has_records_of(hosted, gap)) {
            tracing::info!("{}: nothing is lost, because the segment is back", gap.loss);
            self.current.lock().values_mut().for_each(|all| all.retain(|entry| entry != gap));
        }
    }

    /// A new log gets these records from the store.
    pub(crate) fn on_restored(&self, stored: &StoredPartition) {
        if stored.missing > 0 {
            return;
        }
        for entries in self.current.lock().values_mut() {
            let own = of_partition(entries, &stored.topic, stored.partition);
            own.iter_mut().for_each(|it| it.on_restored(&(stored.start..stored.end)));
            sort(own);
        }
    }

    /// Stores the losses of a directory whose logs are open. It waits for the disk.
    pub(crate) fn on_opened(&self, disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
        self.save(disk, dir, |_| false).map(drop)
    }

    /// Whether a replica has yet to copy what it has lost. Then the broker must not count as clean.
    pub(crate) fn awaits_copies(&self) -> bool {
        self.current
            .lock()
            .values()
            .flatten()
            .any(|it| it.kind == Kind::Missing && !it.loss.is_final())
    }

    /// Writes the file without the accepted losses, and only then forgets and returns them.
    fn save(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        is_accepted: impl Fn(&Loss) -> bool,
    ) -> Result<Vec<Loss>, StorageError> {
        let mut saved = self.saved.lock();
        let Some(mut entries) = self.current.lock().get(dir).cloned() else {
            return Ok(Vec::new());
        };
        let accepted: Vec<_> = entries.extract_if(.., |it| is_accepted(&it.loss)).collect();
        if saved.get(dir) != Some(&entries) {
            let path = dir.join(FILE);
            let written = disk.replace(&path, serde_json::json!(entries).to_string().as_bytes());
            written.map_err(|source| StorageError::Disk { path, source })?;
            saved.insert(dir.to_owned(), entries);
        }
        if let Some(current) = self.current.lock().get_mut(dir) {
            current.retain(|it| {
                accepted.binary_search_by(|other| other.key().cmp(&it.key())).is_err()
            });
        }
        Ok(accepted.into_iter().map(|it| it.loss).collect())
    }
}

fn parse(bytes: &[u8]) -> Result<Vec<Entry>, String> {
    let json = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    let entries: Vec<Entry> = serde_json::from_slice(json).map_err(|error| error.to_string())?;
    // Such an entry would pass for one of a deleted topic.
    match entries.iter().find(|it| it.topic_id().is_none()) {
        Some(entry) => Err(format!("the topic id of {} is invalid", entry.loss)),
        None => Ok(entries),
    }
}

fn of_partition<'a>(entries: &'a mut [Entry], topic: &str, index: i32) -> &'a mut [Entry] {
    let place = |it: &Entry| (&*it.loss.topic, it.loss.partition).cmp(&(topic, index));
    let start = entries.partition_point(|it| place(it).is_lt());
    let end = entries.partition_point(|it| place(it).is_le());
    &mut entries[start..end]
}

fn sort(entries: &mut [Entry]) {
    entries.sort_by(|one, other| one.key().cmp(&other.key()));
}

/// Follows the losses until the broker stops. It begins when the broker has registered with them.
pub(crate) async fn run(replicas: Arc<Replicas>) {
    let (losses, mut logged) = (&replicas.losses, 0);
    let mut published = replicas.node.subscribe();
    loop {
        let seen = replicas.node.published_end();
        let all = list(&replicas);
        let lost: Vec<_> = all.iter().filter(|it| it.is_final()).collect();
        if lost.len() > std::mem::replace(&mut logged, lost.len()) {
            tracing::warn!(
                "{} partitions continue without lost records, such as {}. `kalda doctor` says what to do",
                lost.len(),
                lost[0]
            );
        }
        let is_saved = losses.saved.try_lock().is_some_and(|it| *it == *losses.current.lock());
        if !is_saved && let Err(error) = save_all(&replicas, |_| false).await {
            tracing::debug!("the list of lost records is written later: {error}");
        }
        // An election must be on disk soon, so it is not left to the timer.
        tokio::select! {
            biased;
            () = replicas.node.stopping() => return,
            () = published.wait_for(|end| *end > seen), if lost.len() < all.len() => {}
            () = losses.added.notified() => {}
            () = tokio::time::sleep(LOOK_AGAIN), if !is_saved || !all.is_empty() => {}
        }
    }
}

/// The losses that no other replica has made good so far. Only a broker that serves clients may call it.
pub(crate) fn list(replicas: &Replicas) -> Vec<Loss> {
    let mut current = replicas.losses.current.lock();
    let (image, id) = (replicas.node.image(), replicas.node.id);
    let stays = |entry: &mut Entry| {
        let Some(topic) = entry.topic_id().and_then(|it| image.topics.by_id(it)) else {
            return false;
        };
        let Some(partition) = topic.partitions.get(&entry.loss.partition) else { return false };
        let hosted = replicas.partitions.find(topic.id, entry.loss.partition);
        let role = Role::of(partition, id);
        let is_lost = if entry.kind == Kind::Gap {
            true
        } else if entry.kind == Kind::Damaged {
            let is_unrepaired = hosted.and_then(|hosted| {
                let start = hosted.with_log(|log, _| log.log_start_offset()).ok()?;
                Some(entry.is_unrepaired(start, &hosted.try_damaged_parts()?))
            });
            is_unrepaired.unwrap_or(true)
        } else {
            let last = entry.last_offset();
            let epoch_of_last = hosted.and_then(|hosted| {
                let epoch = hosted.with_log(|log, _| {
                    log.epochs().epoch_at(last).filter(|_| last < log.log_end_offset())
                });
                epoch.ok().flatten()
            });
            entry.review(Seen { role, epoch_of_last })
        };
        if !is_lost {
            tracing::info!("{}: nothing is lost, because there was a copy", entry.loss);
        }
        is_lost
    };
    current.values_mut().for_each(|entries| entries.retain_mut(stays));
    current.values().flatten().map(|it| it.loss.clone()).collect()
}

/// The losses that no replica can be expected to make good.
pub(crate) fn finals(replicas: &Replicas) -> Vec<Loss> {
    let current = replicas.losses.current.lock();
    current.values().flatten().map(|it| &it.loss).filter(|it| it.is_final()).cloned().collect()
}

/// Forgets the final losses in one topic or in all, durably.
pub(crate) async fn accept(replicas: &Arc<Replicas>, topic: Option<String>) -> Reply {
    let is_meant =
        move |it: &Loss| it.is_final() && topic.as_ref().is_none_or(|name| *name == it.topic);
    if !list(replicas).iter().any(&is_meant) {
        return Ok(Vec::new());
    }
    save_all(replicas, is_meant).await
}

async fn save_all(
    replicas: &Arc<Replicas>,
    is_accepted: impl Fn(&Loss) -> bool + Send + 'static,
) -> Reply {
    let shared = Arc::clone(replicas);
    let save = move || {
        let (mut accepted, mut failure) = (Vec::new(), None);
        for directory in &shared.node.directories {
            match shared.losses.save(&*shared.node.disk, directory.path(), &is_accepted) {
                Ok(losses) => accepted.extend(losses),
                Err(error) => failure = Some(error.to_string()),
            }
        }
        accepted
            .iter()
            .for_each(|loss| tracing::warn!("an operator has accepted the loss in {loss}"));
        failure.map_or(Ok(accepted), Err)
    };
    replicas.node.on_disk("kalda-losses", save).await
}
