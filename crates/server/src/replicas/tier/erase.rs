//! Erases records from the objects of a tiered partition.
//!
//! The leader reads every segment that an erasure concerns. For one with selected records, it uploads a
//! segment without them. One batch of `__remote_log_metadata` then starts and finishes the new segment
//! and starts the deletion of the old one. So no broker ever sees the new one as an attempt that it may
//! delete, and the old objects go only after that batch is committed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use kalda_bucket::BucketError;
use kalda_env::{DiskFile, OpenMode};
use kalda_extensions::calls::erase::{ErasurePlace, Kind};
use kalda_model::{MonotonicMs, Offset, Tree as _, Uuid, WallMs};
use kalda_partitions::HostedPartition;
use kalda_partitions::hosted::Erasure;
use kalda_protocol::ErrorCode;
use kalda_records::erase::{self, Erased};
use kalda_storage::SegmentCopy;
use kalda_storage::checkpoint::read_epochs;
use kalda_tier::{
    BLOCK_BYTES, IndexKind, METADATA_TOPIC, PartitionKey, Segment, State, Unreadable,
    aborted_entries,
};
use parking_lot::Mutex;

use super::catalogs::MetadataPartition;
use super::store::{Described, Pages, unreadable};
use super::work::Job;
use super::{Tier, TierError, copy, key_of, name_of, removal};
use crate::replicas::keys::tier_receipt;

/// The progress of the open erasures, by partition and id. The lock is held alone.
#[derive(Debug, Default)]
pub(super) struct Erasures(Mutex<BTreeMap<(PartitionKey, u64), Progress>>);

#[derive(Clone, Debug, Default)]
struct Progress {
    /// Whether the uploads have ended that this broker began before its own log was erased.
    is_settled: bool,
    /// The number of objects from before a claim that no catalog lists, once they are counted.
    unknown: Option<usize>,
    /// The segments without a selected record.
    clean: BTreeSet<Uuid>,
    /// The segments in the catalog when the cache was last emptied.
    cached: Option<Vec<Uuid>>,
    /// What this broker has removed as a leader, once its receipt is read.
    erased: Option<Erased>,
    done_ms: Option<WallMs>,
}

impl Erasures {
    fn with<T>(&self, of: &HostedPartition, id: u64, work: impl FnOnce(&mut Progress) -> T) -> T {
        work(self.0.lock().entry((key_of(of), id)).or_default())
    }
}

impl Tier {
    /// The state of an erasure in the tier, after this broker has read the newest catalog. A follower
    /// that is done returns only what it has removed as a leader.
    pub(crate) async fn erasure_status(
        self: &Arc<Self>,
        hosted: &Arc<HostedPartition>,
        erasure: &Erasure,
    ) -> Option<ErasurePlace> {
        let metadata = match self.try_current_catalog(self.catalog_index(key_of(hosted))).await {
            Ok(metadata) => metadata,
            Err(error) => return Some(ErasurePlace::obstacle(error.to_string())),
        };
        let is_done = self.continue_erasure(&metadata, hosted, erasure);
        let Ok(is_leader) = leads(&metadata, hosted) else {
            return Some(ErasurePlace::obstacle("its disk is busy"));
        };
        let Erased { count, offsets, .. } = self.erased(hosted, erasure.id).await;
        match (is_leader, is_done, count) {
            (false, false, _) => {
                return Some(ErasurePlace::obstacle("an upload to the store is running"));
            }
            (false, true, 0) => return None,
            _ => {}
        }
        if let Some(gap) = unlisted(&metadata, hosted, erasure).await.filter(|_| is_leader) {
            return Some(ErasurePlace::obstacle(format!(
                "{METADATA_TOPIC} lists no segment for the offsets {} to {} of partition {}; run `kalda store repair`, or delete these records if their objects are lost",
                gap.start,
                gap.end.plus(-1),
                hosted.index
            )));
        }
        let now_ms = self.node.clock.wall_ms();
        let progress = self.erasures.with(hosted, erasure.id, |progress| {
            progress.done_ms = is_done.then(|| progress.done_ms.unwrap_or(now_ms));
            progress.clone()
        });
        let left = concerned(&metadata, hosted, erasure).len().saturating_sub(progress.clean.len());
        let problem = self.ledger.copy_error(key_of(hosted));
        Some(ErasurePlace {
            kind: Kind::Tier,
            partition: Some(hosted.index),
            is_earlier: !is_leader,
            count,
            offsets,
            done_ms: progress.done_ms.map(|ms| ms.0),
            waits_for: problem.unwrap_or_else(|| format!("{left} segments are left")),
            unreached: match progress.unknown {
                Some(count @ 1..) => format!(
                    "{count} objects of partition {} that this cluster does not know: see `kalda store check`",
                    hosted.index
                ),
                _ => String::new(),
            },
            ..ErasurePlace::default()
        })
    }

    async fn erased(&self, hosted: &HostedPartition, id: u64) -> Erased {
        if let Some(known) = self.erasures.with(hosted, id, |it| it.erased.clone()) {
            return known;
        }
        let files = hosted.with_state_async(|log, _| log.side_files()).await;
        let read = self.aside(move || Some(files?.receipt(tier_receipt(id)))).await;
        let Ok(Some(read)) = read else { return Erased::default() };
        self.erasures.with(hosted, id, |it| it.erased.get_or_insert(read).clone())
    }

    /// Continues the erasures of a partition without a client's request.
    pub(super) fn continue_erasures(
        self: &Arc<Self>,
        metadata: &Arc<MetadataPartition>,
        of: &Arc<HostedPartition>,
    ) {
        let (Ok(open), key) = (of.erasures(), key_of(of)) else { return };
        let is_open = |id: u64| open.iter().any(|it| it.id == id);
        self.erasures.0.lock().retain(|(other, id), _| *other != key || is_open(*id));
        for erasure in open.iter().filter(|it| it.done_ms.is_some()) {
            self.continue_erasure(metadata, of, erasure);
        }
    }

    /// Starts what is left after the replica's own log is erased. Returns whether that is nothing.
    fn continue_erasure(
        self: &Arc<Self>,
        metadata: &Arc<MetadataPartition>,
        hosted: &Arc<HostedPartition>,
        erasure: &Erasure,
    ) -> bool {
        let segments = concerned(metadata, hosted, erasure);
        let ids: Vec<Uuid> = segments.iter().map(|it| it.id).collect();
        let (is_settled, is_clean, has_changed) = self.erasures.with(hosted, erasure.id, |it| {
            it.clean.retain(|id| ids.contains(id));
            let has_changed = it.cached.replace(ids.clone()).as_ref() != Some(&ids);
            (it.is_settled, it.unknown.is_some() && it.clean.len() == ids.len(), has_changed)
        });
        if has_changed {
            self.loads.expire(MonotonicMs::NEVER);
        }
        if is_settled && (is_clean || leads(metadata, hosted) == Ok(false)) {
            return true;
        }
        if segments.iter().any(|it| it.state != State::CopyFinished) || hosted.deletes_tier() {
            // Interrupted uploads go when a copy covers them.
            self.due.notify_one();
        }
        let what = || format!("the erasure in the objects of {}-{}", hosted.topic, hosted.index);
        let (metadata, hosted) = (Arc::clone(metadata), Arc::clone(hosted));
        // As the job that copies, it never runs together with an upload of this partition.
        self.spawn(Job::Copy(key_of(&hosted)), what, async move |tier| {
            for erasure in hosted.erasures()?.iter().filter(|it| it.done_ms.is_some()) {
                // A follower could see the leader's new segment before the catalog has it.
                let is_due = tier.erasures.with(&hosted, erasure.id, |it| it.unknown.is_none());
                if is_due && leads(&metadata, &hosted)? {
                    let count = unknown_objects(&tier, &hosted).await?;
                    tier.erasures.with(&hosted, erasure.id, |it| it.unknown = Some(count));
                }
                tier.erasures.with(&hosted, erasure.id, |it| it.is_settled = true);
                Pass { tier: &tier, metadata: &metadata, hosted: &hosted, erasure }.run().await?;
            }
            Ok(())
        });
        false
    }
}

fn leads(metadata: &MetadataPartition, hosted: &HostedPartition) -> Result<bool, ErrorCode> {
    let catalog = metadata.catalog.lock();
    Ok(hosted.try_state(|_, state| removal::leads(catalog.of(key_of(hosted)), state))?
        == Some(true))
}

/// The segments in any state with offsets of an erasure, also those that are not part of the log.
fn concerned(
    metadata: &MetadataPartition,
    hosted: &HostedPartition,
    erasure: &Erasure,
) -> Vec<Segment> {
    let offsets = erasure.selection.offsets();
    let overlaps = |it: &&Segment| it.start < offsets.end && it.end > offsets.start;
    metadata.catalog.lock().of(key_of(hosted)).segments().filter(overlaps).cloned().collect()
}

/// Offsets of an erasure that are neither on the disk nor in a listed segment. The store may still have them.
async fn unlisted(
    metadata: &MetadataPartition,
    hosted: &HostedPartition,
    erasure: &Erasure,
) -> Option<Range<Offset>> {
    let tiered =
        hosted.with_state_async(|log, _| log.log_start_offset()..log.local_start_offset()).await?;
    let offsets = erasure.selection.offsets();
    let both = tiered.start.max(offsets.start)..tiered.end.min(offsets.end);
    let catalog = metadata.catalog.lock();
    catalog.of(key_of(hosted)).lacks(both).into_iter().find(|gap| !gap.is_empty())
}

/// Counts the objects of a partition that an earlier owner of the store has left, and that no erasure reads.
async fn unknown_objects(tier: &Tier, hosted: &HostedPartition) -> Result<usize, TierError> {
    let (layout, key) = (&tier.settings.layout, key_of(hosted));
    let Some(folder) = layout.folder(&name_of(hosted)).filter(|_| tier.ownership.was_claimed())
    else {
        return Ok(0);
    };
    let known = |metadata: Arc<MetadataPartition>| {
        BTreeSet::of(metadata.catalog.lock().of(key).segments().map(|it| it.id))
    };
    // Segments come and go during the listing, so the catalog is read before and after it.
    let before = known(tier.try_current_catalog(tier.catalog_index(key)).await?);
    let (mut pages, mut found) = (Pages::of(folder), Vec::new());
    loop {
        match pages.next(&tier.store).await {
            Ok(Some(page)) => {
                found.extend(page.iter().filter_map(|it| Some(layout.named(&it.key)?.id)))
            }
            // The report calls the objects from before the claim unchecked.
            Ok(None) | Err(BucketError::Refused(_)) => break,
            Err(error) => return Err(error.into()),
        }
    }
    let after = known(tier.try_current_catalog(tier.catalog_index(key)).await?);
    Ok(found.iter().filter(|id| !before.contains(id) && !after.contains(id)).count())
}

/// One pass of a leader over the segments of one erasure.
struct Pass<'a> {
    tier: &'a Arc<Tier>,
    metadata: &'a Arc<MetadataPartition>,
    hosted: &'a Arc<HostedPartition>,
    erasure: &'a Erasure,
}

impl Pass<'_> {
    async fn run(&self) -> Result<(), TierError> {
        let Self { tier, metadata, hosted, erasure } = self;
        for old in concerned(metadata, hosted, erasure) {
            let is_clean = tier.erasures.with(hosted, erasure.id, |it| it.clean.contains(&old.id));
            if is_clean || !self.is_readable(&old) {
                continue;
            }
            let _turn = tier.copies.acquire().await;
            if tier.node.is_stopping() || !leads(metadata, hosted)? || !hosted.is_tiered() {
                break;
            }
            let objects = tier.settings.layout.objects(&name_of(hosted), &old);
            let described = Arc::new(tier.store.describe(objects, &old).await?);
            let (_, found) = self.read(&old, &described, None, Erased::default()).await?;
            if found.count == 0 {
                tier.erasures.with(hosted, erasure.id, |it| it.clean.insert(old.id));
            } else if self.replace(&old, &described).await? {
                removal::start(tier, metadata, hosted);
            }
        }
        Ok(())
    }

    fn is_readable(&self, segment: &Segment) -> bool {
        let state = self.metadata.catalog.lock().of(key_of(self.hosted)).state_of(segment.id);
        state == Some(State::CopyFinished)
    }

    /// Reads a whole segment, and writes what stays of it to `out`. Returns the size of that.
    async fn read(
        &self,
        segment: &Segment,
        of: &Arc<Described>,
        out: Option<&Arc<dyn DiskFile>>,
        erased: Erased,
    ) -> Result<(u64, Erased), TierError> {
        let (tier, size) = (self.tier, u64::from(segment.size));
        let mut state = (Vec::new(), 0, erased);
        for position in (0..size).step_by(BLOCK_BYTES as usize) {
            let wanted = position..size.min(position + BLOCK_BYTES);
            let range = of.manifest.as_ref().map_or(wanted.clone(), |it| it.stored(&wanted));
            tier.pace(&tier.fetch_quota, (range.end - range.start) as usize).await;
            let stored = tier.store.range(&of.objects.log(), range).await?;
            let (of, out, selection) =
                (Arc::clone(of), out.cloned(), self.erasure.selection.clone());
            let work = move || {
                let (mut batches, written, mut erased) = state;
                let plain = of.manifest.as_ref().map(|it| it.unpack(stored.clone(), &wanted));
                let plain =
                    plain.unwrap_or(Ok(stored)).map_err(|it| unreadable(&of.objects, &it))?;
                batches.extend_from_slice(&plain);
                let rest = erase::from_batches(&batches, &*selection, &mut erased)
                    .map_err(|error| unreadable(&of.objects, &Unreadable(error.to_string())))?;
                let stays = rest.changed.as_deref().unwrap_or(&batches[..rest.len]);
                out.map_or(Ok(()), |out| out.write_all_at(stays, written)).map_err(no_file)?;
                let written = written + stays.len() as u64;
                Ok::<_, TierError>((batches.split_off(rest.len), written, erased))
            };
            state = tier.aside(work).await??;
        }
        match state {
            (incomplete, written, erased) if incomplete.is_empty() => Ok((written, erased)),
            _ => Err(unreadable(&of.objects, &Unreadable("it ends within a batch".to_owned()))),
        }
    }

    /// Returns false if the old segment has left the tier in the meantime.
    async fn replace(&self, old: &Segment, of: &Arc<Described>) -> Result<bool, TierError> {
        let (tier, name) = (self.tier, name_of(self.hosted));
        let local = self.download(old, of).await?;
        let mut new = old.clone();
        // A repeated attempt overwrites the objects that an interrupted one has left.
        new.id = Uuid(old.id.0 ^ u128::from(self.erasure.id >> 2 | 1));
        new.size = i32::try_from(local.size).map_err(no_file)?.cast_unsigned();
        new.set_custom(None);
        let stored_bytes = copy::upload(tier, self.hosted, &local, &new).await?;
        new.set_custom(tier.settings.layout.custom(&name, &new, stored_bytes).as_ref());
        tier.try_current_catalog(tier.catalog_index(key_of(self.hosted))).await?;
        if !self.is_readable(old) {
            if self.metadata.catalog.lock().of(key_of(self.hosted)).state_of(new.id).is_none() {
                tier.store.delete(&tier.settings.layout.objects(&name, &new)).await?;
            }
            return Ok(false);
        }
        let records = [
            new.started(&name, tier.author()),
            new.update(&name, State::CopyFinished, tier.author()),
            old.update(&name, State::DeleteStarted, tier.author()),
        ];
        tier.write(self.metadata, &records).await?;
        tracing::info!(
            "the erasure {:016x} has replaced segment {} of {}-{} in the object store",
            self.erasure.id,
            old.start,
            name.name,
            name.partition
        );
        Ok(true)
    }

    /// What stays of a segment, in a file without a name.
    async fn download(&self, old: &Segment, of: &Arc<Described>) -> Result<SegmentCopy, TierError> {
        let (tier, hosted) = (self.tier, self.hosted);
        let path = hosted.directory().path().join(format!(".erasing-{}", old.id));
        let (disk, name) = (Arc::clone(&tier.node.disk), path.clone());
        let create = move || {
            let file = disk.open(&name, OpenMode::Create)?;
            disk.remove_file(&name).map(|()| file)
        };
        let file = tier.aside(create).await?.map_err(no_file)?;
        let id = self.erasure.id;
        let (size, erased) = self.read(old, of, Some(&file), tier.erased(hosted, id).await).await?;
        let (files, receipt) = (hosted.with_log(|log, _| log.side_files())?, erased.clone());
        tier.aside(move || files.write_receipt(tier_receipt(id), &receipt))
            .await?
            .map_err(no_file)?;
        tier.erasures.with(hosted, id, |it| it.erased = Some(erased));
        let damaged = |why: Unreadable| unreadable(&of.objects, &why);
        let epochs = tier.store.index(of, IndexKind::LeaderEpoch).await?;
        let epochs = std::str::from_utf8(&epochs).ok().and_then(|text| read_epochs(text).ok());
        let aborted = tier.store.index(of, IndexKind::Transaction).await?;
        Ok(SegmentCopy {
            file,
            path,
            size,
            offsets: old.start..old.end,
            newest_ms: old.newest_ms,
            epochs: epochs.ok_or_else(|| damaged(Unreadable("its epochs are damaged".into())))?,
            aborted: aborted_entries(old, &aborted).map_err(damaged)?,
            snapshot: tier.store.index(of, IndexKind::ProducerSnapshot).await?.into(),
        })
    }
}

fn no_file(error: impl std::fmt::Display) -> TierError {
    TierError::Unavailable(format!("the new segment cannot be kept in the log directory: {error}"))
}
