//! Collects the batches of producers, uploads them, and appends their placeholders.
//!
//! Uploads overlap, and placeholders are appended in the order in which the batches came. A failed upload
//! leaves at most an object without a reference.

mod import;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use kalda_env::Rng;
use kalda_model::{CollectTree as _, LeaderEpoch, MonotonicMs, Offset};
use kalda_net::task::spawn_local;
use kalda_partitions::HostedPartition;
use kalda_partitions::hosted::{AppendRefused, Appending, Deferred, Gathered, VerificationGuard};
use kalda_protocol::ErrorCode;
use kalda_records::BatchHeader;
use kalda_records::ValidBatch;
use kalda_records::placeholder::{Keeps, ObjectId, Reference, Unrestorable};
use kalda_replication::Acks;
use kalda_storage::Shelf;
use kalda_tier::PartitionKey;
use kalda_tier::diskless::{Expected, LISTED_FROM, ObjectWriter, Writer};
use tokio::task::JoinHandle;

use crate::replicas::tier::{Tier, TierError, key_of};
pub(crate) use import::Unsettled;

/// Above this size of the batches without a placeholder, producers must pause.
const BYTES_CROWDED: usize = 64 << 20;
/// Above this one, their batches are refused.
const BYTES_MAX: usize = 256 << 20;
/// What a batch costs besides its bytes.
const BATCH_BYTES: usize = 512;
/// A third of the default `request.timeout.ms`, so that producers get an error and keep their connections.
const UPLOAD_TIME_MAX: Duration = Duration::from_secs(10);
/// The number of appends before other tasks get a turn.
const APPENDS_PER_TURN: usize = 128;
/// A process chooses its first number among this many. The number needs six bytes in a placeholder.
const FIRST_NUMBERS: u64 = 1 << 40;

/// The batches that have no placeholder yet.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Those that are in no upload yet, with their size and the time of the next upload.
    waiting: Vec<Waiting>,
    waiting_bytes: usize,
    due_ms: MonotonicMs,
    /// The size of all.
    bytes: usize,
    /// The numbers of the first and of the next object of this process.
    first_number: i64,
    next_number: i64,
    /// The objects that may still get placeholders.
    unsettled: BTreeSet<ObjectId>,
    is_closed: bool,
}

#[derive(Debug)]
struct Waiting {
    gathered: Gathered,
    acks: Acks,
    guard: Option<VerificationGuard>,
    request: Deferred,
}

/// Batches whose upload is under way.
struct Flight {
    batches: Vec<Waiting>,
    objects: Vec<ObjectId>,
    upload: JoinHandle<Result<Placeholders, TierError>>,
}

/// By the index of the batch in its flight.
type Placeholders = BTreeMap<usize, Result<(ValidBatch<'static>, Reference), Unrestorable>>;
/// The batches of one object, with their indexes.
type Content = (ObjectId, Keeps, Vec<(Expected, usize, Bytes)>);

impl Queue {
    /// A broker epoch repeats after a start on an empty disk or on a snapshot. A random first number does not.
    pub(super) fn new(rng: &dyn Rng) -> Self {
        let number = LISTED_FROM + rng.below(FIRST_NUMBERS).cast_signed();
        let Shelf(first) = Shelf::of(ObjectId { number, ..ObjectId::default() });
        Self { first_number: first.number, next_number: first.number, ..Self::default() }
    }
}

impl Waiting {
    fn weight(&self) -> usize {
        self.gathered.batch.len() + BATCH_BYTES
    }
}

impl Tier {
    /// Takes a producer's batch. The request waits in `append.waits`, and gets its offset there. Returns how
    /// many milliseconds the producer must pause.
    pub(crate) fn gather(
        &self,
        hosted: &Arc<HostedPartition>,
        records: &[u8],
        append: &Appending<'_>,
    ) -> Result<i64, AppendRefused> {
        let gathered = hosted.gather(records, append)?;
        let (now_ms, settings) = (self.node.clock.monotonic_ms(), &self.settings.diskless);
        let mut queue = self.diskless.queue.lock();
        // An object is named by the broker epoch, which a broker gets when it has registered.
        if queue.is_closed || self.node.epoch().0 < 0 {
            return Err(ErrorCode::NotLeaderOrFollower.into());
        }
        if queue.bytes > BYTES_MAX {
            hosted.count_failure();
            let message = Some("The object store is slower than the producers.".to_owned());
            return Err(AppendRefused { message, ..ErrorCode::KafkaStorageError.into() });
        }
        let (request, is_for_store) = (append.waits.defer(append.slot), gathered.is_for_store);
        let batch = Waiting { gathered, acks: append.acks, guard: append.guard, request };
        queue.bytes += batch.weight();
        queue.waiting_bytes += batch.weight();
        let is_urgent = !is_for_store || queue.waiting_bytes >= settings.object_bytes;
        if is_urgent || queue.waiting.is_empty() {
            queue.due_ms = if is_urgent { now_ms } else { now_ms + settings.interval_ms };
            self.diskless.arrived.notify_one();
        }
        queue.waiting.push(batch);
        Ok(if queue.bytes > BYTES_CROWDED { settings.interval_ms.max(1) } else { 0 })
    }

    /// The objects of this process that get no more placeholders.
    pub(super) fn writer(&self) -> Writer {
        let queue = self.diskless.queue.lock();
        let settled = queue.unsettled.first().map_or(queue.next_number, |it| it.number);
        Writer {
            broker: self.node.id.0,
            epoch: self.node.epoch().0,
            first: queue.first_number,
            settled,
        }
    }

    fn object(&self, number: i64) -> ObjectId {
        ObjectId { broker: self.node.id.0, epoch: self.node.epoch().0, number }
    }
}

/// Runs until the broker stops.
pub(super) async fn run(tier: &Arc<Tier>) {
    let (queue, mut flights) = (&tier.diskless.queue, VecDeque::<Flight>::new());
    loop {
        let due_ms = Some(queue.lock()).filter(|it| !it.waiting.is_empty()).map(|it| it.due_ms);
        let left = due_ms.map(|due_ms| due_ms.after(tier.node.clock.monotonic_ms()));
        if left == Some(Duration::ZERO) {
            flights.push_back(begin_upload(tier, &flights));
            continue;
        }
        let is_flying = !flights.is_empty();
        let uploaded = tokio::select! {
            biased;
            () = tier.node.stopping() => break,
            uploaded = async { (&mut flights[0].upload).await }, if is_flying => uploaded,
            () = tier.diskless.arrived.notified() => continue,
            () = tokio::time::sleep(left.unwrap_or_default()), if left.is_some() => continue,
        };
        match uploaded.unwrap_or_else(|error| Err(TierError::Unavailable(error.to_string()))) {
            Ok(placeholders) => {
                let Some(flight) = flights.pop_front() else { continue };
                append_uploaded(tier, flight, placeholders).await;
            }
            Err(error) => {
                let known = tier.diskless.upload_error.lock().replace(error.to_string());
                if known.is_none() {
                    tracing::warn!(
                        "producers of diskless topics must repeat their batches: {error}"
                    );
                }
                tier.diskless.counts.upload_errors.fetch_add(1, Relaxed);
                // No later batch may overtake one that its producer sends again.
                fail_all(tier, &mut flights, ErrorCode::KafkaStorageError);
            }
        }
    }
    queue.lock().is_closed = true;
    fail_all(tier, &mut flights, ErrorCode::NotLeaderOrFollower);
}

/// Starts the upload of all waiting batches. Those of compacted topics get an object of their own, because
/// a single record may keep it for years.
fn begin_upload(tier: &Arc<Tier>, earlier: &VecDeque<Flight>) -> Flight {
    let mut queue = tier.diskless.queue.lock();
    let mut batches = std::mem::take(&mut queue.waiting);
    queue.waiting_bytes = 0;
    drop(queue);
    let ends = log_ends(tier, &mut batches);
    let expected = expectations(ends, earlier, &batches);
    let mut queue = tier.diskless.queue.lock();
    let mut contents: Vec<Content> = Vec::new();
    for keeps in [Keeps::Nothing, Keeps::Keys] {
        let all = batches.iter().map(|batch| &batch.gathered).enumerate();
        let own = all.filter(|(_, it)| it.is_for_store && it.keeps == keeps);
        let own: Vec<_> = own.map(|(at, it)| (expected[at], at, it.batch.clone())).collect();
        if !own.is_empty() {
            let id = tier.object(queue.next_number);
            queue.next_number += 1;
            queue.unsettled.insert(id);
            contents.push((id, keeps, own));
        }
    }
    let (tier, objects) = (Arc::clone(tier), contents.iter().map(|it| it.0).collect());
    let upload = spawn_local(async move {
        let late = TierError::Unavailable("the object store does not respond in time".to_owned());
        tokio::time::timeout(UPLOAD_TIME_MAX, upload(&tier, contents)).await.unwrap_or(Err(late))
    });
    Flight { batches, objects, upload }
}

/// Where the next batch goes in each partition of `batches`. Refuses those of a partition that waits for its
/// disk: a recovery from the store needs their offsets, and the other batches must not wait.
fn log_ends(tier: &Tier, batches: &mut Vec<Waiting>) -> BTreeMap<PartitionKey, Expected> {
    let mut ends = BTreeMap::new();
    let is_unknown = |Waiting { gathered, .. }: &mut Waiting| {
        ends.entry(key_of(&gathered.hosted)).or_insert_with(|| at_end(&gathered.hosted)).is_none()
    };
    for batch in batches.extract_if(.., is_unknown) {
        tier.diskless.queue.lock().bytes -= batch.weight();
        batch.request.complete(|_, _| Err(batch.gathered.refuse(ErrorCode::KafkaStorageError)));
    }
    ends.into_iter().filter_map(|(key, end)| Some((key, end?))).collect_tree()
}

/// Where each of the `new` batches will be in its log, after those of the `earlier` uploads.
fn expectations(
    mut ends: BTreeMap<PartitionKey, Expected>,
    earlier: &VecDeque<Flight>,
    new: &[Waiting],
) -> Vec<Expected> {
    let mut place = |Waiting { gathered, .. }: &Waiting| {
        let next = ends.get_mut(&key_of(&gathered.hosted))?;
        let count =
            BatchHeader::peek(&gathered.batch).map_or(0, |it| i64::from(it.last_offset_delta) + 1);
        Some(std::mem::replace(next, Expected { offset: next.offset.plus(count), ..*next }))
    };
    for batch in earlier.iter().flat_map(|flight| &flight.batches) {
        place(batch);
    }
    new.iter().map(|batch| place(batch).expect("batches without a log end were refused")).collect()
}

/// Where the next batch of a partition goes.
fn at_end(hosted: &HostedPartition) -> Option<Expected> {
    let of_log = hosted.try_state(|log, state| {
        (log.placeholders_from(), log.log_end_offset(), state.leader_epoch())
    });
    let (start, offset, leader_epoch) =
        of_log.ok()?.unwrap_or((Offset::ZERO, Offset::ZERO, LeaderEpoch(0)));
    Some(Expected { partition: key_of(hosted), start, offset, leader_epoch })
}

async fn upload(tier: &Tier, contents: Vec<Content>) -> Result<Placeholders, TierError> {
    let (diskless, mut all) = (&tier.diskless, Placeholders::new());
    for content in contents {
        let id = content.0;
        let (object, mut placeholders) = tier.aside(move || pack(content)).await?;
        all.append(&mut placeholders);
        tier.may_write().await?;
        let (shelf, mut named) = (Shelf::of(id), diskless.shelf.lock().await);
        if *named < Some(shelf) {
            put(tier, &diskless.keys.shelf(shelf), Bytes::new()).await?;
            *named = Some(shelf);
        }
        drop(named);
        let key = diskless.keys.object(id);
        tokio::join!(biased; put(tier, &key, object.clone()), tier.renew_lease()).0?;
        tier.hold_lease().await?;
        diskless.counts.uploads.fetch_add(1, Relaxed);
        diskless.counts.uploaded_bytes.fetch_add(object.len() as u64, Relaxed);
        diskless.pieces.lock().on_written(id, object, tier.node.clock.monotonic_ms());
        *diskless.upload_error.lock() = None;
    }
    Ok(all)
}

async fn put(tier: &Tier, key: &str, content: Bytes) -> Result<(), TierError> {
    tier.store.request(async |bucket| bucket.put(key, content).await).await
}

/// The batches of a partition become neighbours, so that a reader needs one request for them.
fn pack((id, keeps, mut batches): Content) -> (Bytes, Placeholders) {
    batches.sort_unstable_by_key(|(expected, at, _)| (expected.partition, *at));
    let mut writer = ObjectWriter::new(id, keeps, batches.iter().map(|it| it.2.len()).sum());
    let mut placeholders = Placeholders::new();
    for (expected, at, batch) in batches {
        placeholders.insert(at, writer.add(expected, &batch));
    }
    (writer.finish(), placeholders)
}

async fn append_uploaded(tier: &Tier, flight: Flight, mut placeholders: Placeholders) {
    let bytes: usize = flight.batches.iter().map(Waiting::weight).sum();
    for (at, Waiting { gathered, acks, guard, request }) in flight.batches.into_iter().enumerate() {
        let now_ms = tier.node.clock.wall_ms();
        request.complete(|waits, slot| {
            let (hosted, invalid) = (&gathered.hosted, ErrorCode::InvalidRecord);
            let append = Appending { acks, now_ms, is_zstd_allowed: true, waits, slot, guard };
            let appended = match placeholders.remove(&at) {
                Some(Ok((batch, place))) => hosted.append_placeholder((batch, &place), &append),
                Some(Err(_)) => Err(invalid.into()),
                None => match ValidBatch::own(gathered.batch.clone()) {
                    Ok(batch) => hosted.append_valid(batch, &append),
                    Err(_) => Err(invalid.into()),
                },
            };
            appended.map_err(|refused| gathered.refuse(refused.error))
        });
        if (at + 1) % APPENDS_PER_TURN == 0 {
            tokio::task::yield_now().await;
        }
    }
    let mut queue = tier.diskless.queue.lock();
    queue.bytes -= bytes;
    queue.unsettled.retain(|id| !flight.objects.contains(id));
}

fn fail_all(tier: &Tier, flights: &mut VecDeque<Flight>, error: ErrorCode) {
    let mut queue = tier.diskless.queue.lock();
    let waiting = std::mem::take(&mut queue.waiting);
    (queue.waiting_bytes, queue.bytes) = (0, 0);
    queue.unsettled.clear();
    drop(queue);
    flights.iter().for_each(|flight| flight.upload.abort());
    for batch in flights.drain(..).flat_map(|flight| flight.batches).chain(waiting) {
        batch.request.complete(|_, _| Err(batch.gathered.refuse(error)));
    }
}
