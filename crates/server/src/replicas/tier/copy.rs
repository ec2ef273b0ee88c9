//! Copies the sealed segments of a partition to the store, oldest first.
//!
//! The order is: the record COPY_SEGMENT_STARTED, the objects, COPY_SEGMENT_FINISHED. A segment counts
//! only when that record is replayed. So an interruption leaves nothing readable, and costs an upload.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kalda_bucket::Upload;
use kalda_model::LeaderEpoch;
use kalda_partitions::HostedPartition;
use kalda_protocol::stored::remote_log::TopicIdPartition;
use kalda_storage::{SegmentCopy, StorageError};
use kalda_tier::{Aim, Ending, Objects, Packer, Segment, State};

use super::catalogs::MetadataPartition;
use super::diskless::Restoring;
use super::loads::Reader;
use super::work::Job;
use super::{Tier, TierError, key_of, name_of, round};

/// The size of a part of an upload. A smaller segment needs one request.
const PART_BYTES: usize = 8 << 20;

/// Starts a task that copies until nothing is due.
pub(super) fn start(
    tier: &Arc<Tier>,
    metadata: &Arc<MetadataPartition>,
    hosted: &Arc<HostedPartition>,
) {
    let what = || format!("the copy of {}-{} to the object store", hosted.topic, hosted.index);
    let (metadata, hosted) = (Arc::clone(metadata), Arc::clone(hosted));
    tier.spawn(Job::Copy(key_of(&hosted)), what, async move |tier| {
        let mut copied_upto = None;
        loop {
            // The permit is for one segment, so that partitions take turns.
            let _turn = tier.copies.acquire().await;
            tier.may_write().await?;
            if tier.node.is_stopping() || !round::survey(&tier, &metadata, &hosted)?.has_copy {
                return Ok(());
            }
            let now_ms = tier.node.clock.wall_ms();
            let next = hosted.try_leader_log(LeaderEpoch::UNKNOWN, |log, state| {
                log.next_copy(state.high_watermark(), now_ms)
            });
            let Some(mut local) = next? else { return Ok(()) };
            if copied_upto.replace(local.offsets.end) == Some(local.offsets.end) {
                let why = "the copy does not match the leader epochs of the log";
                return Err(TierError::Damaged(why.to_owned()));
            }
            let mut restoring = None;
            if hosted.with_log(|log, _| log.has_placeholders())? {
                // The tier gets the batches themselves, so that Apache Kafka can read it.
                let reader = Reader { tier: Arc::clone(&tier), hosted: Arc::clone(&hosted) };
                let segment = Restoring::of(reader, Arc::clone(&local.file), local.size).await?;
                local.size = restoring.insert(segment).size;
            }
            let size = local.size;
            let result = copy(&tier, &metadata, &hosted, local, restoring).await;
            tier.ledger.count(hosted.topic_id, |counts| {
                counts.copies += 1;
                counts.copy_errors += u64::from(result.is_err());
                counts.copied_bytes += if result.is_ok() { size } else { 0 };
            });
            result?;
            tier.ledger.forget_error(Job::Copy(key_of(&hosted)));
        }
    });
}

async fn copy(
    tier: &Tier,
    metadata: &Arc<MetadataPartition>,
    hosted: &Arc<HostedPartition>,
    local: SegmentCopy,
    restoring: Option<Restoring>,
) -> Result<(), TierError> {
    let (key, name) = (key_of(hosted), name_of(hosted));
    let mut segment = begin(tier, metadata, hosted, &local).await?;
    let objects = tier.settings.layout.objects(&name, &segment);
    let result = async {
        let transfer =
            Transfer { tier, hosted, local: &local, restoring, objects: &objects, upload: None };
        let stored_bytes = transfer.run(&name, &segment).await?;
        segment.set_custom(tier.settings.layout.custom(&name, &segment, stored_bytes).as_ref());
        tier.write(metadata, &[segment.update(&name, State::CopyFinished, tier.author())]).await
    };
    let result = result.await;
    let state = metadata.catalog.lock().of(key).state_of(segment.id);
    match state {
        Some(State::CopyStarted) => return result,
        Some(State::CopyFinished) => tracing::info!(
            "copied segment {} of {}-{} ({} bytes) to the object store",
            segment.start,
            hosted.topic,
            hosted.index,
            segment.size
        ),
        // Another leader has ended the attempt, perhaps before these objects were there.
        _ => tier.store.delete(&objects).await?,
    }
    tier.ledger.attempts.lock().remove(&key);
    Ok(())
}

/// Returns an attempt whose first record is committed: the last one if it has failed, or a new one.
async fn begin(
    tier: &Tier,
    metadata: &Arc<MetadataPartition>,
    hosted: &HostedPartition,
    local: &SegmentCopy,
) -> Result<Segment, TierError> {
    let (key, name) = (key_of(hosted), name_of(hosted));
    let failed = tier.ledger.attempts.lock().get(&key).cloned();
    if let Some(failed) = failed
        && Segment::of_copy(failed.id, local).as_ref() == Some(&failed)
        && metadata.catalog.lock().of(key).state_of(failed.id) == Some(State::CopyStarted)
    {
        return Ok(failed);
    }
    let refused = |why: &str| TierError::Damaged(format!("segment {}: {why}", local.offsets.start));
    let segment = Segment::of_copy(tier.random_id(), local);
    let segment = segment.ok_or_else(|| refused("its records have no leader epoch"))?;
    let largest_note = tier.settings.layout.custom(&name, &segment, u32::MAX.into());
    if largest_note.is_some_and(|note| note.len() > tier.settings.custom_bytes_max) {
        return Err(refused("increase remote.log.metadata.custom.metadata.max.bytes"));
    }
    tier.ledger.attempts.lock().insert(key, segment.clone());
    tier.write(metadata, &[segment.started(&name, tier.author())]).await?;
    Ok(segment)
}

/// Uploads the objects of a segment, and writes no record about it. Returns their size.
pub(super) async fn upload(
    tier: &Tier,
    hosted: &Arc<HostedPartition>,
    local: &SegmentCopy,
    segment: &Segment,
) -> Result<u64, TierError> {
    tier.may_write().await?;
    let name = name_of(hosted);
    let objects = &tier.settings.layout.objects(&name, segment);
    Transfer { tier, hosted, local, restoring: None, objects, upload: None }
        .run(&name, segment)
        .await
}

/// The upload of the objects of one segment.
struct Transfer<'a> {
    tier: &'a Tier,
    hosted: &'a Arc<HostedPartition>,
    local: &'a SegmentCopy,
    /// The source of the bytes, if the file has placeholders.
    restoring: Option<Restoring>,
    objects: &'a Objects,
    /// Set from the first part on.
    upload: Option<Box<dyn Upload>>,
}

impl Transfer<'_> {
    /// Returns the size of all objects.
    async fn run(mut self, name: &TopicIdPartition, segment: &Segment) -> Result<u64, TierError> {
        let sent = self.send_log(Packer::new(segment.clone(), self.tier.settings.packing)).await;
        if let (Err(_), Some(upload)) = (&sent, &mut self.upload) {
            // A rule of the bucket must remove the parts if this fails too.
            let _left = upload.abort().await;
        }
        let (packer, mut stored_bytes) = sent?;
        let (store, key) = (&self.tier.store, self.objects.log());
        if store.request(async |bucket| bucket.size(&key).await).await? != stored_bytes {
            return Err(TierError::Damaged(format!("the store has changed the size of {key}")));
        }
        let SegmentCopy { epochs, aborted, snapshot, .. } = self.local;
        let ending = Ending { epochs, aborted, snapshot };
        for (key, content) in packer.finish(ending, self.objects, name, self.tier.author()) {
            stored_bytes += content.len() as u64;
            store.request(async |bucket| bucket.put(&key, content).await).await?;
        }
        // The volume may have been unmounted, or another cluster may own the store by now.
        self.tier.confirm(Aim::Write).await?;
        Ok(stored_bytes)
    }

    async fn send_log(&mut self, mut packer: Packer) -> Result<(Packer, u64), TierError> {
        let (mut pending, mut stored_bytes) = (Bytes::new(), 0);
        for position in (0..self.local.size).step_by(PART_BYTES) {
            let packed;
            (packer, packed) = self.pack(packer, position).await?;
            stored_bytes += packed.len() as u64;
            pending = match pending.is_empty() {
                true => packed,
                false => [pending, packed].concat().into(),
            };
            while pending.len() >= PART_BYTES {
                self.send_part(pending.split_to(PART_BYTES)).await?;
            }
        }
        let (tier, key) = (self.tier, self.objects.log());
        if self.upload.is_none() {
            tier.pace(&tier.copy_quota, pending.len()).await;
            tier.store.request(async |bucket| bucket.put(&key, pending).await).await?;
        } else if !pending.is_empty() {
            self.send_part(pending).await?;
        }
        if let Some(upload) = &mut self.upload {
            tier.store.request(async |_| upload.finish().await).await?;
        }
        Ok((packer, stored_bytes))
    }

    async fn send_part(&mut self, part: Bytes) -> Result<(), TierError> {
        let (tier, key) = (self.tier, self.objects.log());
        tier.pace(&tier.copy_quota, part.len()).await;
        let upload = match &mut self.upload {
            Some(upload) => upload,
            None => {
                let begun = tier.store.request(async |bucket| bucket.upload(&key).await).await?;
                self.upload.insert(begun)
            }
        };
        tier.store.request(async |_| upload.add(part).await).await
    }

    /// Reads and checks the next part of the file. The partition learns of damage, so that another
    /// replica leads and copies.
    async fn pack(
        &mut self,
        mut packer: Packer,
        position: u64,
    ) -> Result<(Packer, Bytes), TierError> {
        let SegmentCopy { file, path, size, offsets, .. } = self.local;
        let (file, path, size, end) = (Arc::clone(file), path.clone(), *size, offsets.end);
        // glibc keeps freed memory for the thread that allocated it, and each part has another thread.
        let len = PART_BYTES.min((size - position) as usize);
        let mut bytes = BytesMut::with_capacity(len);
        if let Some(restoring) = &mut self.restoring {
            restoring.take(len, &mut bytes).await?;
        }
        let work = move || {
            if bytes.is_empty() {
                bytes.resize(len, 0);
                let read = file.read_exact_at(&mut bytes, position);
                read.map_err(|source| StorageError::Disk { path: path.clone(), source })?;
            }
            let packed = packer.add(bytes.freeze()).map_err(|damaged| StorageError::Records {
                path,
                positions: damaged.position..size,
                offsets: damaged.offset..end,
                reason: damaged.reason,
            })?;
            Ok((packer, packed))
        };
        self.tier.aside(work).await?.map_err(|error: StorageError| {
            // A follower may have truncated the file.
            if let Err(code) = self.hosted.with_leader_log(LeaderEpoch::UNKNOWN, |_, _| ()) {
                return code.into();
            }
            self.hosted.on_storage_error(&error);
            TierError::Damaged(error.to_string())
        })
    }
}
