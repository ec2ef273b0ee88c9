//! Opens the partitions that the metadata assigns to this broker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kalda_env::{Disk, Ended, Rng, Shortage};
use kalda_metadata::{Image, PartitionRegistration, TopicImage};
use kalda_model::{BrokerId, DirectoryId, Offset, TopicId, TopicPartition, Uuid};
use kalda_partitions::hosted::Succession;
use kalda_partitions::open_files::PartitionFiles;
use kalda_partitions::verdict::{self, Cause, DirectoryEvidence, Doubt, Doubts, Evidence};
use kalda_partitions::{DataDirectory, TopicSettings};
use kalda_storage::{Blame, Copies, Log, OpenOptions, RecoveryReport, Replay, StorageError};
use parking_lot::Mutex;

use super::directories::unusable;
use super::full_disk::{release_reserves, with_reserve};
use super::losses::Recovered;
use super::{absent, restored, strays};
use crate::node::Node;
use crate::node::checkpoints;
use crate::node::opened::{OpenedDirectories, OpenedDirectory};
use crate::node::start_error::StartError;
use crate::replicas::kept;
use crate::requests::broker::Broker;
use crate::start::publish;

/// Opens the logs of all partitions that the metadata assigns to this broker. A crash loses only records
/// that were not on disk, and those were acknowledged only in topics with page-cache durability.
pub(crate) fn host_partitions(
    broker: &Arc<Broker>,
    mut opened: OpenedDirectories,
) -> Result<Doubts, StartError> {
    release_reserves(&broker.node.config, &*broker.node.disk);
    let has_crashed = opened.previous_epoch().is_none();
    let image = broker.node.image();
    broker.replicas.unloaded.on_start(&broker.node, &image);
    opened.all.iter_mut().for_each(|one| publish::shrunk::forget_replaced(&image, one));
    let hosting =
        Arc::new(Hosting { image, broker: Arc::clone(broker), opened, hosted: Mutex::default() });
    for pass in [host_directory, host_strays] {
        for (index, one) in hosting.opened.all.iter().enumerate() {
            if one.is_for_partitions
                && !one.directory.storage.is_offline()
                && let Err(error) = pass(&hosting, index)
            {
                continue_without(&broker.node, &one.directory, &error)?;
            }
        }
    }
    let mut hosted = std::mem::take(&mut *hosting.hosted.lock());
    if hosting.opened.all.iter().any(|one| one.journaled.damage().is_some()) {
        hosted.doubts.add_all();
    }
    if !hosted.doubts.is_empty() {
        restored::remember_loss(&*broker.node.disk, &hosting.opened);
    }
    // The journal of a directory that has failed stays as it is: its flusher does nothing more.
    hosting.opened.all.iter().for_each(|one| one.directory.set_loaded());
    create_missing(broker, &hosted.partitions);
    crate::replicas::log_ends::on_start(&broker.replicas, &hosting.image);
    if has_crashed || hosted.has_strays {
        // The logs were just read and synced. With new checkpoints, a crash soon after does not
        // repeat that work. This also makes directories durable that the previous run created but
        // did not sync.
        let directories = broker.node.directories.iter();
        for directory in directories.filter(|directory| !directory.storage.is_offline()) {
            let write = || checkpoints::write_checkpoints(directory);
            if let Err(error) = with_reserve(&broker.node, write) {
                continue_without(&broker.node, directory, &error)?;
            }
        }
    }
    Ok(hosted.doubts)
}

/// What the threads share that open the logs.
struct Hosting {
    broker: Arc<Broker>,
    image: Arc<Image>,
    opened: OpenedDirectories,
    hosted: Mutex<Hosted>,
}

/// The partitions that were found in the log directories.
#[derive(Default)]
struct Hosted {
    partitions: BTreeSet<TopicPartition>,
    settings: BTreeMap<TopicId, Arc<TopicSettings>>,
    doubts: Doubts,
    /// Whether stray directories were taken back, which the checkpoints do not know.
    has_strays: bool,
}

impl Hosted {
    /// `doubt` is the result of [`host_one`].
    fn add(&mut self, topic: TopicId, name: &TopicPartition, doubt: Option<Doubt>) {
        if let Some(doubt) = doubt {
            self.doubts.add(topic, name.partition, doubt);
            self.partitions.insert(name.clone());
        }
    }
}

/// What holds for all logs of a directory.
#[derive(Clone, Copy)]
struct Found {
    evidence: DirectoryEvidence,
    /// See [`OpenOptions::is_synced`].
    is_synced: bool,
}

/// Takes a failed directory offline. Returns an error if the broker needs it.
fn continue_without(
    node: &Node,
    directory: &Arc<DataDirectory>,
    error: &StorageError,
) -> Result<(), StartError> {
    let mut others = node.directories.iter();
    let has_others = others.any(|one| !Arc::ptr_eq(one, directory) && !one.storage.is_offline());
    if has_others && directory.path() != node.config.metadata_log_dir {
        directory.give_up(error);
        return Ok(());
    }
    Err(unusable(directory.path(), error))
}

/// Opens the logs of one directory with several threads, because each has to wait for the disk.
fn host_directory(hosting: &Arc<Hosting>, index: usize) -> Result<(), StorageError> {
    let broker = &hosting.broker;
    let one = &hosting.opened.all[index];
    let storage = &one.directory.storage;
    broker.replicas.losses.load(&*broker.node.disk, storage.path())?;
    publish::shrunk::rename_found(&*broker.node.rng, &hosting.image, &one.directory)?;
    publish::deleted::on_start(broker, &hosting.image, one)?;
    let found = storage.partitions()?;
    let has_journaled_absent = absent::report(&broker.replicas, &hosting.image, one, &found);
    let is_synced = one.clean_epoch.is_none() && storage.sync_after_crash(found.present.len())?;
    let threads = broker.node.dynamic().opening_threads;
    let threads = threads.min(found.present.len() / TOGETHER);
    let share = Arc::new(Share {
        index,
        found: Found { evidence: one.evidence(&*broker.node.disk), is_synced },
        names: found.present,
        taken: AtomicUsize::new(0),
        failed: Mutex::default(),
    });
    let mut workers = Vec::new();
    for _ in 1..threads {
        let (hosting, share) = (Arc::clone(hosting), Arc::clone(&share));
        match broker.node.threads.run("kalda-host", Box::new(move || share.open_all(&hosting))) {
            Ok(worker) => workers.push(worker),
            Err(error) => {
                tracing::debug!("the logs are opened by fewer threads: {error}");
                break;
            }
        }
    }
    share.open_all(hosting);
    for worker in workers {
        assert!(worker.join() == Ended::Done, "a thread that opened logs panicked");
    }
    let save = || broker.replicas.losses.on_opened(&*broker.node.disk, storage.path());
    let saved = with_reserve(&broker.node, save);
    if has_journaled_absent || broker.replicas.losses.awaits_copies() {
        hosting.hosted.lock().doubts.add_all();
    }
    share.failed.lock().take().map_or(saved, Err)
}

/// Opens the stray directories whose topics are back.
fn host_strays(hosting: &Arc<Hosting>, index: usize) -> Result<(), StorageError> {
    let (broker, image, one) = (&hosting.broker, &hosting.image, &hosting.opened.all[index]);
    for (topic, name) in strays::take_back(&broker.replicas, image, one)? {
        let settings = publish::settings(&broker.node, image, &topic.name);
        let one = strays::without_state(one);
        let found = Found { evidence: one.evidence(&*broker.node.disk), is_synced: false };
        let doubt = host_one(broker, &one, found, topic, &name, &settings)?;
        let mut hosted = hosting.hosted.lock();
        hosted.add(topic.id, &name, doubt);
        hosted.has_strays = true;
    }
    Ok(())
}

/// The number of logs that a thread takes at a time. Their files are often close together on the
/// disk.
const TOGETHER: usize = 16;

/// The logs of one directory, which several threads open.
struct Share {
    /// The place of the directory in [`Hosting::opened`].
    index: usize,
    found: Found,
    names: Vec<TopicPartition>,
    /// The number of names that a thread has taken.
    taken: AtomicUsize,
    /// The first error, which ends the work of all threads.
    failed: Mutex<Option<StorageError>>,
}

impl Share {
    /// Opens logs until none is left.
    fn open_all(&self, hosting: &Hosting) {
        while self.failed.lock().is_none() {
            let first = self.taken.fetch_add(TOGETHER, Ordering::Relaxed);
            let Some(names) = self.names.get(first..) else { return };
            for name in names.iter().take(TOGETHER) {
                if let Err(error) = self.open(hosting, name) {
                    self.failed.lock().get_or_insert(error);
                    return;
                }
            }
        }
    }

    fn open(&self, hosting: &Hosting, name: &TopicPartition) -> Result<(), StorageError> {
        let (broker, image) = (&hosting.broker, &hosting.image);
        let one = &hosting.opened.all[self.index];
        if &*name.topic == kalda_model::CLUSTER_METADATA_TOPIC {
            return Ok(());
        }
        let topic = image.topics.by_name(&name.topic);
        let is_ours = |topic: &&Arc<TopicImage>| {
            let partition = topic.partitions.get(&name.partition);
            partition.is_some_and(|partition| partition.replicas.contains(&broker.node.id))
        };
        let Some(topic) = topic.filter(is_ours) else {
            complete_stray(&broker.node, one, name)?;
            let reason = "belongs to no topic in the metadata";
            return set_aside(&*broker.node.rng, &one.directory, name, reason);
        };
        if broker.replicas.unloaded.contains(topic.id, name.partition) {
            one.directory.journal.on_unopened((topic.id, name.partition));
            return Ok(());
        }
        if let Some(reason) = strays::why_superseded(&broker.node, image, one, topic, name) {
            complete_stray(&broker.node, one, name)?;
            return set_aside(&*broker.node.rng, &one.directory, name, reason);
        }
        let mut hosted = hosting.hosted.lock();
        let settings = hosted.settings.entry(topic.id);
        let settings =
            settings.or_insert_with(|| publish::settings(&broker.node, image, &topic.name));
        let settings = Arc::clone(settings);
        drop(hosted);
        let doubt = host_one(broker, one, self.found, topic, name, &settings)?;
        hosting.hosted.lock().add(topic.id, name, doubt);
        Ok(())
    }
}

/// Opens one log and starts to serve it. Returns `None` if its directory was renamed instead.
fn host_one(
    broker: &Arc<Broker>,
    one: &OpenedDirectory,
    found: Found,
    topic: &TopicImage,
    name: &TopicPartition,
    settings: &Arc<TopicSettings>,
) -> Result<Option<Doubt>, StorageError> {
    let files = broker.replicas.open_files.of_partition();
    let open = || open_log(&broker.node, one, found.is_synced, (topic, name), (&files, settings));
    let (mut log, report) = match with_reserve(&broker.node, open) {
        Ok(opened) => opened,
        Err(error) => {
            let is_in_journal = one.directory.journal.on_unopened((topic.id, name.partition));
            // Without space for its replay, the other partitions are still served.
            let lacks_space = is_in_journal && error.shortage() == Some(Shortage::Space);
            if error.blame() != Blame::Files && !lacks_space {
                return Err(error);
            }
            leave_closed(broker, topic, name, &error);
            let is_unsure =
                settings.log.is_relaxed && !found.evidence.last_run.has_kept_page_cache();
            return Ok(Some(if is_unsure { Doubt::Topic } else { Doubt::None }));
        }
    };
    if !log.belongs_to(topic.id) {
        set_aside(&*broker.node.rng, &one.directory, name, "belongs to no topic in the metadata")?;
        return Ok(None);
    }
    if log.topic_id() != Some(topic.id) {
        with_reserve(&broker.node, || log.set_topic_id(topic.id))?;
    }
    report_recovery(name, &report);
    // A reader reports damaged records.
    let displaced = log.displaced(&one.journaled, (topic.id, name.partition)).unwrap_or_default();
    if report.missing.is_some() || displaced.is_some() {
        one.directory.journal.keep_old_files();
    }
    log.close_idle_files();
    // A crash in the last step of a move leaves the partition in both directories.
    if let Some(twin) = broker.replicas.partitions.find(topic.id, name.partition) {
        let reason = "was being moved and is complete in another log directory";
        let end = twin.with_log(|log, _| log.log_end_offset());
        if end.is_ok_and(|end| end >= log.log_end_offset()) {
            set_aside(&*broker.node.rng, &one.directory, name, reason)?;
            return Ok(None);
        }
        set_aside(&*broker.node.rng, &twin.directory(), name, reason)?;
    }
    let registration = &topic.partitions[&name.partition];
    let high_watermark = one.high_watermarks.get(name).copied().unwrap_or(Offset::ZERO);
    let verdict = verdict::judge(&Evidence {
        directory: found.evidence,
        report: &report,
        log_end: log.log_end_offset(),
        high_watermark,
        displaced,
        is_relaxed: settings.log.is_relaxed,
        is_alone: registration.replicas.len() == 1,
        uses_store: settings.log.tiering.is_some() || log.has_placeholders(),
        can_step_back: can_step_back(broker.node.id, registration),
        was_unaccounted: strays::was_unaccounted(&broker.node, registration),
    });
    Recovered { replicas: &broker.replicas, home: one, topic, index: name.partition }
        .on_opened(&log, &verdict.lacks);
    if verdict.lacks.iter().any(|lack| lack.cause == Cause::FinalGap) {
        // The loss must be on disk before its witnesses go.
        let give_up = || {
            broker.replicas.losses.on_opened(&*broker.node.disk, one.directory.path())?;
            log.give_up_gaps()
        };
        with_reserve(&broker.node, give_up)?;
    }
    if verdict.is_outdated {
        with_reserve(&broker.node, || log.set_outdated())?;
    }
    let opened = publish::OpenedLog { log, files, high_watermark };
    let (home, settings) = (&one.directory, Arc::clone(settings));
    let partition = publish::host(broker, home, topic, name.partition, opened, settings);
    report.damaged.iter().for_each(|at| partition.report_damage(*at, &"found after a crash"));
    broker.replicas.losses.check_damage_again(&partition);
    broker.replicas.partitions.insert(Arc::clone(&partition));
    publish::report_directory(broker, &partition, registration);
    broker.replicas.fetchers.on_partitions_changed(&[partition]);
    Ok(Some(verdict.doubt))
}

/// See [`Evidence::can_step_back`].
fn can_step_back(id: BrokerId, partition: &PartitionRegistration) -> bool {
    let eligible = || partition.isr.iter().chain(&partition.elr);
    eligible().any(|one| *one == id) && eligible().any(|one| *one != id)
}

/// Leaves a partition alone whose files cannot be used, and starts without it. The controller elects
/// other leaders, as for a failed directory.
fn leave_closed(broker: &Broker, topic: &TopicImage, name: &TopicPartition, error: &StorageError) {
    let remedy = match error.shortage() {
        Some(Shortage::Space) => {
            "Free some space or inodes, then restart the broker. Do not remove the files kalda-journal-*: they have its newest records"
        }
        _ => "Repair it, then restart the broker",
    };
    tracing::error!("{name} is not served: {error}. {remedy}");
    let lost = DirectoryId::LOST_DIRECTORY;
    broker.replicas.directory_assignments.add(topic.id, name.partition, lost);
}

/// Creates the logs of partitions whose records were committed before the previous run could create
/// them.
fn create_missing(broker: &Arc<Broker>, hosted: &BTreeSet<TopicPartition>) {
    let (image, mut homeless) = (broker.node.image(), Vec::new());
    let mut new_logs = publish::NewLogs::default();
    for topic in image.topics.iter() {
        let settings = std::cell::OnceCell::new();
        for (index, partition) in &topic.partitions {
            if !hosted.contains(&TopicPartition::new(Arc::clone(&topic.name), *index))
                && !broker.replicas.unloaded.contains(topic.id, *index)
            {
                let settings =
                    settings.get_or_init(|| publish::settings(&broker.node, &image, &topic.name));
                absent::seek_in_store(&broker.replicas, &image, topic, *index);
                publish::apply_partition(
                    broker,
                    &image,
                    (topic, *index),
                    settings,
                    Succession::Abrupt,
                    &mut new_logs,
                );
                if partition.replicas.contains(&broker.node.id)
                    && publish::lacks_directory(&broker.node, partition)
                {
                    homeless.push(TopicPartition::new(Arc::clone(&topic.name), *index));
                }
            }
        }
    }
    if let Some(first) = homeless.first() {
        tracing::warn!(
            "{} replicas, such as {first}, were in a log directory that this broker does not have. If a volume is not mounted, mount it and restart",
            homeless.len()
        );
    }
}

fn open_log(
    node: &Node,
    one: &OpenedDirectory,
    is_synced: bool,
    (topic, name): (&TopicImage, &TopicPartition),
    (files, settings): (&Arc<PartitionFiles>, &TopicSettings),
) -> Result<(Log, RecoveryReport), StorageError> {
    let known = |offsets: &std::collections::BTreeMap<TopicPartition, Offset>| {
        offsets.get(name).copied().unwrap_or(Offset::ZERO)
    };
    // The checkpoint may still be that of the topic before a shrink.
    let first = Offset(settings.shrunk.as_ref().map_or(0, |it| it.start_of(name.partition)));
    let path = one.directory.storage.partition_dir(name);
    // The checkpoint may be from before an undeletion.
    let kept =
        node.image().deletion(topic.id).and_then(|_| kept::offsets_in(&one.directory, &path));
    let first = first.max(Offset(kept.map_or(0, |kept| kept.start)));
    let options = OpenOptions {
        clean_shutdown: one.clean_epoch.is_some(),
        recovery_point: known(&one.recovery_points),
        log_start: known(&one.log_starts).max(first),
        now_ms: node.clock.wall_ms(),
        is_synced,
    };
    let disk = Arc::clone(files) as Arc<dyn Disk>;
    let copies = match topic.partitions[&name.partition].replicas.len() {
        2.. => Copies::OfAll,
        _ if settings.log.tiering.is_some() => Copies::OfSealed,
        _ => Copies::None,
    };
    let replay = Replay {
        found: &one.journaled,
        topic_id: Some(topic.id),
        partition: name.partition,
        copies,
    };
    let config = Arc::clone(&settings.log);
    let (mut log, mut report) = Log::open_and_replay(&disk, &path, config, options, replay)?;
    // A cleanly closed log overrules one checkpoint, which may be damaged. If both are ahead, the log is an old copy.
    if log.log_end_offset() < options.recovery_point.min(known(&one.high_watermarks)) {
        report.missing.get_or_insert((log.log_end_offset(), options.recovery_point));
    }
    log.set_cleaner_offset(known(&one.cleaner_offsets));
    Ok((log, report))
}

/// Gives a log its records from the journal before it is set aside: the operator may want it back.
fn complete_stray(
    node: &Node,
    one: &OpenedDirectory,
    name: &TopicPartition,
) -> Result<(), StorageError> {
    if one.journaled.is_empty() { Ok(()) } else { open_stray(node, one, name).map(drop) }
}

/// Opens a log that will not be served. `None` if its files cannot be used.
pub(super) fn open_stray(
    node: &Node,
    one: &OpenedDirectory,
    name: &TopicPartition,
) -> Result<Option<(Log, RecoveryReport)>, StorageError> {
    let options = OpenOptions {
        clean_shutdown: false,
        recovery_point: one.recovery_points.get(name).copied().unwrap_or(Offset::ZERO),
        log_start: one.log_starts.get(name).copied().unwrap_or(Offset::ZERO),
        now_ms: node.clock.wall_ms(),
        is_synced: false,
    };
    let replay = Replay {
        found: &one.journaled,
        topic_id: None,
        partition: name.partition,
        copies: Copies::None,
    };
    let path = one.directory.storage.partition_dir(name);
    match Log::open_and_replay(&node.disk, &path, Arc::default(), options, replay) {
        Err(error)
            if error.blame() == Blame::Files || error.shortage() == Some(Shortage::Space) =>
        {
            one.directory.journal.keep_old_files();
            Ok(None)
        }
        opened => opened.map(Some),
    }
}

/// Renames a directory that must not be used. It is never deleted.
fn set_aside(
    rng: &dyn Rng,
    directory: &DataDirectory,
    name: &TopicPartition,
    reason: &str,
) -> Result<(), StorageError> {
    let unique = Uuid::from_bytes(kalda_env::random_uuid_bytes(rng));
    let path = directory.storage.rename_stray(name, unique)?;
    tracing::warn!(
        "{name} in {} {reason}; its directory was renamed to {}",
        directory.shown_path(),
        path.display()
    );
    Ok(())
}

fn report_recovery(name: &TopicPartition, report: &RecoveryReport) {
    if let Some(torn) = &report.torn {
        tracing::info!(
            "{name}: removed an incomplete write of {} bytes at offset {}",
            torn.bytes,
            torn.offset
        );
    }
    if let Some(kept) = report.torn.as_ref().and_then(|torn| torn.kept.as_ref()) {
        tracing::warn!(
            "{name}: there were complete batches after the incomplete write; they are kept in {}",
            kept.display()
        );
    }
    for damaged in &report.quarantined {
        tracing::error!(
            "{name}: {} bytes from offset {} are damaged ({}); they were moved to {}",
            damaged.bytes,
            damaged.from_offset,
            damaged.reason,
            damaged.moved_to.display()
        );
    }
    if let Some(restored) = &report.restored {
        let (from, to) = (restored.start, restored.end.plus(-1));
        tracing::info!("{name}: restored offsets {from} to {to} from the journal");
    }
    for gap in &report.gaps {
        let (from, to) = (gap.start, gap.end.plus(-1));
        tracing::error!("{name}: the segment with offsets {from} to {to} is missing or cut short");
    }
    if report.lacks_last_segment {
        tracing::error!("{name}: the last segment is missing");
    }
    if report.lacks_producers {
        tracing::warn!(
            "{name}: a transaction index and a snapshot are missing; read_committed consumers wait until they are restored from the object store"
        );
    }
    if let Some((from, to)) = report.missing {
        tracing::error!("{name}: offsets {from} to {to} were on disk and are missing now");
    }
}
