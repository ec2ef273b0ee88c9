//! The state of an erasure in all places of this broker that may have a copy of its records.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kalda_extensions::calls::erase::{ErasurePlace, Kind};
use kalda_extensions::state::erasure::{Bound, ErasureTarget, Order, SetAside};
use kalda_metadata::shrink::STAGING_PREFIX;
use kalda_metadata::{Image, TopicImage};
use kalda_model::{LeaderEpoch, Offset, TopicId};
use kalda_partitions::{DataDirectory, HostedPartition};
use kalda_protocol::ErrorCode;
use kalda_storage::checkpoint::read_partition_metadata;
use kalda_storage::{Log, StorageError};

use crate::replicas::Replicas;
use crate::replicas::keys::orders_of;
use crate::requests::broker::Broker;

/// The name of a marked directory is cut to this length.
const NAME_BYTES_MAX: usize = 255;
/// The file with the id of a partition's topic.
const PARTITION_METADATA: &str = "partition.metadata";

pub(super) async fn of(
    broker: &Broker,
    image: &Image,
    topic: &TopicImage,
    id: u64,
) -> Result<Vec<ErasurePlace>, ErrorCode> {
    let Some(order) = orders_of(image, &topic.name).into_iter().find(|it| it.id == id) else {
        return Ok(vec![ErasurePlace::obstacle("its metadata lacks the order")]);
    };
    let mut places = Vec::new();
    for index in order.bounds.keys() {
        let known = topic.partitions.get(index);
        match broker.replicas.partitions.find(topic.id, *index) {
            Some(hosted) => {
                let is_in_sync = known.is_some_and(|it| it.isr.contains(&broker.node.id));
                if !is_in_sync && may_diverge(&hosted, &order).await {
                    places.push(ErasurePlace::obstacle(format!(
                        "partition {index} is not in sync yet"
                    )));
                }
                places.extend(of_partition(&broker.replicas, &hosted, id).await);
            }
            None if known.is_some_and(|it| it.replicas.contains(&broker.node.id)) => {
                places.push(ErasurePlace::obstacle(format!(
                    "the log of partition {index} is not open"
                )));
            }
            None => {}
        }
    }
    let (replicas, name, topic_id) = (Arc::clone(&broker.replicas), topic.name.clone(), topic.id);
    let staging = topic.shrunk.as_ref().map(|it| it.staging.clone());
    let look = move || {
        Files { replicas: &replicas, topic: &name, topic_id, staging, order: &order }.obstacles()
    };
    places.extend(super::aside(broker, look).await?.into_iter().map(ErasurePlace::obstacle));
    if let Some(tier) = &broker.replicas.tier {
        tier.report_objects(&topic.name, &mut places).await;
    }
    places.extend(crate::requests::backup::erasure_status(broker, &topic.name, id).await);
    places.extend(crate::requests::tables::erasure_status(broker, topic, id).await);
    Ok(places)
}

/// Whether a log has records of an earlier leader beyond the order's bound. A producer may have sent one of
/// them again, to the next leader. The replica removes them when it compares its log.
async fn may_diverge(hosted: &HostedPartition, order: &Order) -> bool {
    let bound = order.bounds[&hosted.index];
    let has_more = |log: &Log| {
        let is_earlier = |epoch: LeaderEpoch| epoch.0 < bound.epoch;
        log.log_end_offset().0 > bound.end
            && log.epochs().epoch_at(Offset(bound.end)).is_some_and(is_earlier)
    };
    order.target != ErasureTarget::Offset
        && hosted.with_state_async(|log, _| has_more(log)).await == Some(true)
}

async fn of_partition(
    replicas: &Replicas,
    hosted: &Arc<HostedPartition>,
    id: u64,
) -> Vec<ErasurePlace> {
    let Ok(open) = hosted.erasures() else {
        return vec![ErasurePlace::obstacle("its disk is busy")];
    };
    let Some(erasure) = open.into_iter().find(|it| it.id == id) else {
        return vec![ErasurePlace::obstacle(format!("partition {} lacks the order", hosted.index))];
    };
    let is_tiered = hosted.is_tiered() || hosted.deletes_tier() && replicas.tier.is_some();
    let progress = format!("it is at offset {} of {}", erasure.left.start, erasure.left.end);
    let mut places = vec![ErasurePlace {
        kind: Kind::Replica,
        partition: Some(hosted.index),
        is_tiered,
        is_earlier: false,
        count: erasure.erased.count,
        offsets: erasure.erased.offsets.clone(),
        done_ms: erasure.done_ms.map(|ms| ms.0),
        waits_for: erasure.problem.clone().unwrap_or(progress),
        unreached: String::new(),
    }];
    match &replicas.tier {
        _ if !is_tiered => {}
        None => places.push(ErasurePlace::obstacle("it lacks remote.log.storage.system.enable")),
        Some(tier) if erasure.done_ms.is_some() => {
            places.extend(tier.erasure_status(hosted, &erasure).await);
        }
        Some(_) if hosted.with_state_async(|_, state| state.is_leader()).await == Some(true) => {
            let (kind, partition) = (Kind::Tier, Some(hosted.index));
            places.push(ErasurePlace {
                kind,
                partition,
                ..ErasurePlace::obstacle("the leader's log comes first")
            });
        }
        Some(_) => {}
    }
    places
}

/// The files of an order's partitions that are not part of a log.
struct Files<'a> {
    replicas: &'a Replicas,
    topic: &'a str,
    topic_id: TopicId,
    /// The name that the topic had before its shrink ended.
    staging: Option<String>,
    order: &'a Order,
}

impl Files<'_> {
    /// Removes what it may, and returns what is left.
    fn obstacles(&self) -> Vec<String> {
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
        for path in found.deleted.iter().filter(is_copy) {
            directory.storage.remove_deleted(path)?;
        }
        let mut set_aside: Vec<PathBuf> = found.set_aside;
        let moves = self.replicas.moves.under_way();
        let mut moves = moves.iter().filter(|it| it.partition.topic_id == self.topic_id);
        // A move ends before its partition is swept, or it copies a log that is swept.
        if moves.next().is_some() {
            set_aside.retain(|path| !path.to_string_lossy().ends_with("-future"));
        }
        set_aside.retain(|path| self.may_have_records(path));
        // The order allows a removal only in its own partitions. Another one may be the last copy of an earlier topic.
        let mut of_other_partitions = set_aside.clone();
        of_other_partitions.retain(|path| {
            name_of(path).is_some_and(|(_, index)| !self.order.bounds.contains_key(&index))
        });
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
        if self.order.bounds.iter().any(is_in_journal) {
            left.push(self.why_journal_stays(directory));
        }
        let journals = directory.journal.set_aside(self.topic_id)?;
        for path in set_aside.iter().chain(&journals) {
            if self.order.set_aside == SetAside::Await || of_other_partitions.contains(path) {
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

    /// Whether a directory that was set aside has a partition of the order, or one of an earlier topic of this name.
    fn may_have_records(&self, path: &Path) -> bool {
        let Some((topic, index)) = name_of(path) else { return false };
        let is_of_this_topic = || {
            let file = self.replicas.node.disk.read(&path.join(PARTITION_METADATA)).ok();
            let id = file.and_then(|it| read_partition_metadata(str::from_utf8(&it).ok()?).ok());
            id == Some(self.topic_id)
        };
        (self.is_topic(path, topic) || self.staging.as_deref() == Some(topic))
            && (self.order.bounds.contains_key(&index) || !is_of_this_topic())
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
