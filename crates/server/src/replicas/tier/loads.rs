//! What readers need from the store: requested once, in the background, and kept in a bounded cache.
//!
//! No function that a fetch calls waits. It gets `None`, and the partition wakes the fetch when the load
//! has ended. A load goes on when its client has left, so a slow store still makes progress
//! (KAFKA-15776).

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use bytes::Bytes;
use kalda_env::{DiskFile, OpenMode};
use kalda_model::{LeaderEpoch, MonotonicMs, Offset, Uuid};
use kalda_net::task::spawn_local;
use kalda_partitions::hosted::Records;
use kalda_partitions::{Claim, HostedPartition};
use kalda_protocol::ErrorCode;
use kalda_storage::AbortedTxn;
use kalda_tier::{
    BLOCK_BYTES, Block, BlockRange, Cache, Cached, IndexKind, Lineage, Outline, PartitionKey,
    Segment, Urgency, Weight, aborted_entries,
};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::store::{Described, unreadable};
use super::{Tier, TierError, key_of, name_of};
use crate::config::settings::CacheSettings;
use crate::node::Node;
use crate::node::watched::Watched;

/// The number of blocks that are requested at a time.
const READS: usize = 4;
/// The default size of the cache, and the part of a small file system that replaces it.
const CACHE_BYTES: u64 = 1 << 30;
const CACHE_PART: u64 = 20;
/// Smaller blocks stay in memory.
const IN_MEMORY_BYTES_MAX: u64 = 256 << 10;
/// Blocks pass through the memory only while fewer large ones are there. Responses that slow clients have
/// not received hold their blocks, also after the cache has dropped them.
const LARGE_IN_MEMORY_MAX: usize = 8;
/// A byte in memory counts as this many on the disk.
const MEMORY_WEIGHT: u64 = 32;
/// Each block on the disk is an open file: at most this many, and this part of the process's limit.
const BLOCKS_MAX: usize = 2048;
const FILES_PART: usize = 32;
/// The number of entries in each of the other caches.
const SMALL_ENTRIES_MAX: u64 = 2048;
/// The name under which a block's file is created. It is removed at once, so nothing is ever left.
const FILE_NAME: &str = ".tiered-block";
/// How often a task that the cache has refused tries again.
const RETRY: Duration = Duration::from_millis(100);

type Shared<K, V> = Mutex<Cache<K, V, ErrorCode>>;

/// The caches. Their locks are held alone.
#[derive(Debug)]
pub(super) struct Loads {
    /// Partitions whose catalog lacked a segment.
    pub(super) misses: Shared<PartitionKey, ()>,
    outlines: Shared<Uuid, Arc<Opened>>,
    pub(super) blocks: Shared<BlockKey, Arc<Loaded>>,
    transactions: Shared<BlockKey, Arc<Decided>>,
    /// Changes when a load has ended.
    ended: Watched<()>,
    pub(super) reads: Semaphore,
    weight_min: u64,
    /// Each [`Large`] block has a clone.
    large_in_memory: Arc<()>,
    /// Held while a file has [`FILE_NAME`].
    naming: Mutex<()>,
}

/// A block of a segment.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum BlockKey {
    /// From the store, by its position.
    Stored(Uuid, u64),
    /// From another replica, by its first offset.
    Rescued(Uuid, Offset),
}

/// What is known about a segment before its records are read.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) described: Described,
    pub(super) outline: Mutex<Outline>,
    aborted: Result<Vec<AbortedTxn>, TierError>,
}

/// A block with its bytes.
#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) block: Block,
    pub(super) records: Records,
    /// The number of reads, which shows a consumer that goes on.
    pub(super) reads: AtomicU32,
    /// Set if the replica that sent the block has listed its aborted transactions.
    pub(super) decided: Option<Arc<Decided>>,
}

/// The bytes of a block in memory that would otherwise be in a file.
struct Large {
    bytes: Bytes,
    _counted: Arc<()>,
}

impl AsRef<[u8]> for Large {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The aborted transactions with records in a block.
#[derive(Debug)]
pub(super) struct Decided {
    /// By first offset.
    pub(super) aborted: Vec<AbortedTxn>,
    /// The last stable offset when they were listed. Later transactions may be missing.
    pub(super) below: Offset,
    pub(super) leader_epoch: LeaderEpoch,
}

/// One entry that a reader wants.
pub(super) struct Want<K, V> {
    pub(super) cache: fn(&Loads) -> &Shared<K, V>,
    pub(super) key: K,
    pub(super) weight: Weight,
    pub(super) urgency: Urgency,
}

impl Loads {
    pub(super) fn new(node: &Node, settings: &CacheSettings) -> Self {
        let home = settings.directory.as_ref().or(node.config.log_dirs.first());
        let space = home.and_then(|it| node.disk.space(it).ok()).filter(|it| it.total > 0);
        let part = space.map(|it| it.total / CACHE_PART);
        let capacity = settings.bytes.unwrap_or(CACHE_BYTES.min(part.unwrap_or(CACHE_BYTES)));
        let blocks = BLOCKS_MAX.min(node.disk.open_files_max() / FILES_PART).max(2);
        Self {
            misses: Mutex::new(Cache::new(SMALL_ENTRIES_MAX)),
            outlines: Mutex::new(Cache::new(SMALL_ENTRIES_MAX)),
            blocks: Mutex::new(Cache::new(capacity)),
            transactions: Mutex::new(Cache::new(SMALL_ENTRIES_MAX)),
            ended: Watched::default(),
            reads: Semaphore::new(READS),
            weight_min: capacity / blocks as u64,
            large_in_memory: Arc::default(),
            naming: Mutex::default(),
        }
    }

    /// Whether a block may stay in memory until it is read. Writing it to a file costs as much CPU time as
    /// receiving it.
    fn can_pass(&self, key: &BlockKey, now_ms: MonotonicMs) -> bool {
        Arc::strong_count(&self.large_in_memory) <= LARGE_IN_MEMORY_MAX
            && self.blocks.lock().can_pass(key, now_ms)
    }

    /// Removes what was last used before `since_ms`.
    pub(super) fn expire(&self, since_ms: MonotonicMs) {
        self.misses.lock().expire(since_ms);
        self.outlines.lock().expire(since_ms);
        self.blocks.lock().expire(since_ms);
        self.transactions.lock().expire(since_ms);
    }
}

impl Tier {
    /// Creates a file that is gone when it is closed.
    pub(super) fn unnamed_file(&self, directory: &Path) -> std::io::Result<Arc<dyn DiskFile>> {
        let (path, _alone) = (directory.join(FILE_NAME), self.loads.naming.lock());
        let file = self.node.disk.open(&path, OpenMode::Create)?;
        self.node.disk.remove_file(&path).map(|()| file)
    }
}

/// The reads of one partition.
#[derive(Clone)]
pub(super) struct Reader {
    pub(super) tier: Arc<Tier>,
    pub(super) hosted: Arc<HostedPartition>,
}

impl Reader {
    /// Returns an entry that `is_usable` accepts. Otherwise it starts `load`, if the cache has room.
    pub(super) fn get<K, V, F>(
        &self,
        want: Want<K, V>,
        is_usable: impl FnOnce(&V) -> bool,
        load: impl FnOnce(Self) -> F,
    ) -> Result<Option<V>, ErrorCode>
    where
        K: Ord + Copy + 'static,
        V: Clone + 'static,
        F: Future<Output = Result<V, TierError>> + 'static,
    {
        let Want { cache, key, weight, urgency } = want;
        let now_ms = self.tier.node.clock.monotonic_ms();
        let mut entries = cache(&self.tier.loads).lock();
        match entries.peek(&key, now_ms) {
            Some(Cached::Ready(value)) if is_usable(&value) => return Ok(Some(value)),
            Some(Cached::Loading) => return Ok(None),
            Some(Cached::Failed(error)) => return Err(error),
            _ if !entries.admit(key, weight, urgency, now_ms) => return Ok(None),
            _ => drop(entries),
        }
        let (this, loading) = (self.clone(), spawn_local(load(self.clone())));
        spawn_local(async move {
            let result = loading.await.unwrap_or(Err(ErrorCode::UnknownServerError.into()));
            let result = result.map_err(|error| this.on_failed(&error));
            let now_ms = this.tier.node.clock.monotonic_ms();
            cache(&this.tier.loads).lock().on_loaded(&key, result, now_ms);
            this.on_load_ended();
        });
        Ok(None)
    }

    /// Wakes the readers that may wait for a load.
    pub(super) fn on_load_ended(&self) {
        self.tier.loads.ended.replace(());
        self.hosted.on_tier_read();
    }

    /// Repeats `attempt` after each load, until it has a result.
    pub(super) async fn until<T>(
        &self,
        attempt: impl Fn() -> Result<Option<T>, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        let mut ended = self.tier.loads.ended.subscribe();
        loop {
            if let Some(result) = attempt()? {
                return Ok(result);
            }
            let _refused = tokio::time::timeout(RETRY, ended.changed()).await;
        }
    }

    /// Logs an error, and returns its code for the consumer.
    pub(super) fn on_failed(&self, error: &TierError) -> ErrorCode {
        self.tier.ledger.count(self.hosted.topic_id, |counts| counts.fetch_errors += 1);
        if !matches!(error, TierError::Replica(_)) {
            self.tier.on_read_failed(key_of(&self.hosted), &self.hosted.topic, error);
        }
        error.code()
    }

    /// The manifest and the indexes of a segment.
    pub(super) fn opened(&self, segment: &Segment) -> Result<Option<Arc<Opened>>, ErrorCode> {
        let want = Want {
            cache: |it| &it.outlines,
            key: segment.id,
            weight: Weight::Kept(1),
            urgency: Urgency::Now,
        };
        let opened = self.get(want, |_| true, |this| this.open(segment.clone()))?;
        if opened.is_some() {
            self.tier
                .loads
                .outlines
                .lock()
                .on_spent(&segment.id, self.tier.node.clock.monotonic_ms());
        }
        Ok(opened)
    }

    /// The block at `place`.
    pub(super) fn block(
        &self,
        (segment, opened): (&Segment, &Arc<Opened>),
        place: BlockRange,
        urgency: Urgency,
    ) -> Result<Option<Arc<Loaded>>, ErrorCode> {
        let len = place.bytes.end - place.bytes.start;
        let key = BlockKey::Stored(segment.id, place.bytes.start);
        let (directory, weight) = self.home_of(key, len);
        let offsets = segment.start..segment.end;
        self.get(
            Want { cache: |it| &it.blocks, key, weight, urgency },
            |_| true,
            |this| this.load_block(Arc::clone(opened), offsets, place, directory),
        )
    }

    /// The aborted transactions of a block, for a consumer at `from`.
    pub(super) fn decided(
        &self,
        key: BlockKey,
        block: &Block,
        (from, leader_epoch): (Offset, LeaderEpoch),
    ) -> Result<Option<Arc<Decided>>, ErrorCode> {
        let offsets = block.start().unwrap_or(from)..block.end().unwrap_or(from);
        let want = Want {
            cache: |it| &it.transactions,
            key,
            weight: Weight::Kept(1),
            urgency: Urgency::Now,
        };
        let is_current = |it: &Arc<Decided>| it.below > from && it.leader_epoch == leader_epoch;
        self.get(want, is_current, |this| this.decide(offsets))
    }

    /// The directory for a block, or `None` for the memory, and its weight there.
    fn home_of(&self, key: BlockKey, len: u64) -> (Option<PathBuf>, Weight) {
        let (settings, own) = (&self.tier.settings.cache, self.hosted.directory());
        let directory = match &settings.directory {
            _ if settings.is_in_memory || len <= IN_MEMORY_BYTES_MAX => None,
            Some(directory) => Some(directory.clone()),
            None => own.room().allows(Claim::Producer).then(|| own.path().to_owned()),
        };
        let now_ms = self.tier.node.clock.monotonic_ms();
        match directory {
            Some(_) if len <= 2 * BLOCK_BYTES && self.tier.loads.can_pass(&key, now_ms) => {
                (None, Weight::Passing)
            }
            Some(_) => (directory, Weight::Kept(len.max(self.tier.loads.weight_min))),
            None => (None, self.weight_in_memory(len)),
        }
    }

    pub(super) fn weight_in_memory(&self, len: u64) -> Weight {
        // The size of such a cache is that of its memory.
        let settings = &self.tier.settings.cache;
        let factor =
            if settings.is_in_memory && settings.bytes.is_some() { 1 } else { MEMORY_WEIGHT };
        Weight::Kept(self.tier.loads.weight_min.max(len * factor))
    }

    async fn open(self, segment: Segment) -> Result<Arc<Opened>, TierError> {
        let store = &self.tier.store;
        let objects = self.tier.settings.layout.objects(&name_of(&self.hosted), &segment);
        let _turn = self.tier.loads.reads.acquire().await;
        let described = store.describe(objects, &segment).await?;
        // A missing index is no error for consumers that do not need it.
        let index = async |kind, is_needed| match is_needed {
            false => Ok(Ok(Bytes::new())),
            true => match store.index(&described, kind).await {
                Err(error @ TierError::Unavailable(_)) => Err(error),
                index => Ok(index),
            },
        };
        let offsets = index(IndexKind::Offset, u64::from(segment.size) > BLOCK_BYTES).await?;
        let aborted = index(IndexKind::Transaction, segment.has_aborted).await?.and_then(|index| {
            aborted_entries(&segment, &index).map_err(|why| unreadable(&described.objects, &why))
        });
        let outline = self.tier.aside(move || Outline::new(&segment, &offsets.unwrap_or_default()));
        Ok(Arc::new(Opened { outline: Mutex::new(outline.await?), described, aborted }))
    }

    async fn load_block(
        self,
        opened: Arc<Opened>,
        offsets: Range<Offset>,
        mut place: BlockRange,
        directory: Option<PathBuf>,
    ) -> Result<Arc<Loaded>, TierError> {
        let (tier, position) = (&self.tier, place.bytes.start);
        let _turn = tier.loads.reads.acquire().await;
        let (block, bytes) = loop {
            let stored = self.read_stored(&opened.described, &place.bytes).await?;
            let (own, wanted, offsets) =
                (Arc::clone(&opened), place.bytes.clone(), offsets.clone());
            let check = move || {
                let Described { objects, manifest } = &own.described;
                let unpacked = manifest.as_ref().map(|it| it.unpack(stored.clone(), &wanted));
                let bytes =
                    unpacked.unwrap_or(Ok(stored)).map_err(|why| unreadable(objects, &why))?;
                let block = Block::check(&bytes, &offsets, (place.limit - position) as usize);
                Ok::<_, TierError>((block, bytes))
            };
            match tier.aside(check).await?? {
                (Block { len: 0, cut_batch_len: Some(len), .. }, _) => {
                    place.bytes.end = position + len as u64;
                }
                whole => break whole,
            }
        };
        let end = position + block.len as u64;
        if let Some(next) = block.end().filter(|_| end < place.limit) {
            opened.outline.lock().learn(end, next);
        }
        let records = match directory {
            None if bytes.len() as u64 <= IN_MEMORY_BYTES_MAX => Records::Bytes(bytes),
            None => {
                let _counted = Arc::clone(&tier.loads.large_in_memory);
                Records::Bytes(Bytes::from_owner(Large { bytes, _counted }))
            }
            Some(directory) => self.keep(directory, bytes).await?,
        };
        Ok(Arc::new(Loaded { block, records, reads: AtomicU32::new(0), decided: None }))
    }

    async fn read_stored(&self, of: &Described, wanted: &Range<u64>) -> Result<Bytes, TierError> {
        let tier = &self.tier;
        let range = of.manifest.as_ref().map_or(wanted.clone(), |it| it.stored(wanted));
        tier.pace(&tier.fetch_quota, (range.end - range.start) as usize).await;
        let stored = tier.store.range(&of.objects.log(), range).await;
        tier.ledger.count(self.hosted.topic_id, |counts| {
            counts.fetches += 1;
            counts.fetched_bytes += stored.as_ref().map_or(0, |bytes| bytes.len() as u64);
        });
        stored.inspect(|_| tier.on_read(key_of(&self.hosted)))
    }

    /// Writes a block to a file without a name. Fetches send it with `sendfile`, like a segment.
    async fn keep(&self, directory: PathBuf, bytes: Bytes) -> Result<Records, TierError> {
        let (tier, path) = (Arc::clone(&self.tier), directory.clone());
        let write = move || -> std::io::Result<Records> {
            let file = tier.unnamed_file(&path)?;
            file.write_all_at(&bytes, 0)?;
            Ok(Records::File { file, position: 0, len: bytes.len() })
        };
        self.tier.aside(write).await?.map_err(|error| {
            let directory = directory.display();
            TierError::Unavailable(format!(
                "tiered records cannot be cached in {directory}: {error}"
            ))
        })
    }

    /// Lists the aborted transactions with records in `offsets`. Their markers may be in later segments,
    /// tiered or local (KAFKA-17801). Only segments with such markers cost a request (KAFKA-16780).
    async fn decide(self, offsets: Range<Offset>) -> Result<Arc<Decided>, TierError> {
        let key = key_of(&self.hosted);
        let metadata = self.tier.current_catalog(self.tier.catalog_index(key)).await;
        let (mut decided, later) = {
            let catalog = metadata.catalog.lock();
            self.hosted.try_log(|log, state| {
                let pieces = catalog.of(key).pieces(Lineage::of(log));
                let pieces = pieces.take_while(|it| it.offsets.start < log.local_start_offset());
                let later =
                    pieces.filter(|it| it.segment.has_aborted && it.offsets.end > offsets.start);
                let later: Vec<_> = later.map(|it| (it.segment.clone(), it.offsets.end)).collect();
                let aborted = log.aborted_transactions(offsets.start, offsets.end)?;
                let below = log.last_stable_offset(state.high_watermark());
                Ok((Decided { aborted, below, leader_epoch: state.leader_epoch() }, later))
            })?
        };
        for (segment, end) in later {
            let opened = self.until(|| self.opened(&segment)).await?;
            let own = opened.aborted.as_ref().map_err(Clone::clone)?.iter();
            let own = own.filter(|txn| txn.last_offset < end);
            let overlaps = |txn: &&AbortedTxn| {
                txn.last_offset >= offsets.start && txn.first_offset < offsets.end
            };
            decided.aborted.extend(own.clone().filter(overlaps));
            // Transactions that were open within `offsets` cannot have a later marker.
            if own.clone().any(|txn| txn.last_stable_offset >= offsets.end) {
                break;
            }
        }
        decided.aborted.sort_by_key(|txn| txn.first_offset);
        decided.aborted.dedup_by_key(|txn| txn.first_offset);
        Ok(Arc::new(decided))
    }
}
