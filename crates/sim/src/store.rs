//! The object store of a run with tiered topics. Each request takes its time, and while faults are
//! injected it may be throttled, lose its response, or tear an upload.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kalda_bucket::{Bucket, BucketError, Buckets, Location, MemoryBucket, Object, Pending, Upload};
use parking_lot::Mutex;

use crate::chance::Chance;
use crate::trace::Trace;

const URL: &str = "file:///store";
/// The settings of the brokers. A segment is copied and leaves the disk within about a second.
pub(crate) const BROKER_SETTINGS: [(&str, &str); 9] = [
    ("store.delete.delay.ms", "1000"),
    ("diskless.append.commit.interval.ms", "20"),
    ("remote.log.storage.system.enable", "true"),
    ("rsm.config.storage.url", URL),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "2"),
    ("rlmm.config.remote.log.metadata.topic.replication.factor", "3"),
    ("remote.log.manager.task.interval.ms", "500"),
    ("log.retention.check.interval.ms", "500"),
    ("log.initial.task.delay.ms", "0"),
];
/// The settings of the topics.
const TOPIC_SETTINGS: [(&str, &str); 5] = [
    ("remote.storage.enable", "true"),
    ("segment.ms", "1500"),
    ("local.retention.bytes", "1"),
    ("retention.ms", "-1"),
    ("file.delete.delay.ms", "0"),
];

/// The settings of a topic in a run with this seed. In every third run the topics are diskless, and those
/// with a name of odd length are not tiered.
pub(crate) fn topic_settings(seed: u64, topic: &str) -> Vec<(&'static str, &'static str)> {
    // Records of a diskless topic cannot be erased.
    let is_diskless = seed % 3 == 2 && topic != crate::secrets::SECRETS.name;
    let skipped = usize::from(is_diskless && topic.len() % 2 == 1);
    let diskless = is_diskless.then_some(("diskless.enable", "true"));
    TOPIC_SETTINGS.into_iter().skip(skipped).chain(diskless).collect()
}

/// One store for all machines. It outlives their processes. Each URL has objects of its own.
#[derive(Clone, Debug)]
pub(crate) struct SimStore {
    /// The objects at the URL that this value was opened with.
    objects: MemoryBucket,
    places: Arc<Mutex<BTreeMap<String, MemoryBucket>>>,
    /// The key of an object that requests do not find, until it is back.
    lost: Arc<Mutex<Option<String>>>,
    trace: Trace,
    chance: Arc<Chance>,
    has_faults: Arc<AtomicBool>,
    /// Whether it ignores the condition when a broker creates the mark of the owner.
    overwrites_marks: bool,
}

#[derive(Debug)]
struct SimUpload {
    store: SimStore,
    upload: Box<dyn Upload>,
}

impl SimStore {
    /// The store at the URL of [`BROKER_SETTINGS`].
    pub(crate) fn new(seed: u64, trace: &Trace) -> Self {
        let (chance, trace) = (Chance::of(seed, 12_000_000), trace.clone());
        let (objects, places, lost, has_faults) = Default::default();
        Self { objects, places, lost, trace, chance, has_faults, overwrites_marks: seed % 2 == 1 }
            .at(URL)
    }

    /// The same store at another URL.
    pub(crate) fn at(&self, url: &str) -> Self {
        let objects = self.places.lock().entry(url.to_owned()).or_default().clone();
        Self { objects, ..self.clone() }
    }

    /// Loses one object, or gives it back.
    pub(crate) fn set_lost(&self, key: Option<String>) {
        *self.lost.lock() = key;
    }

    pub(crate) fn set_faults(&self, has_faults: bool) {
        self.has_faults.store(has_faults, Ordering::Relaxed);
    }

    pub(crate) fn objects(&self) -> BTreeMap<String, Bytes> {
        self.objects.objects()
    }

    /// The number of segments whose records are in the store.
    pub(crate) fn segments(&self) -> u64 {
        self.objects.objects().keys().filter(|key| key.ends_with(".log")).count() as u64
    }

    /// The number of objects with batches of diskless topics.
    pub(crate) fn diskless_objects(&self) -> u64 {
        self.objects.objects().keys().filter(|key| key.ends_with(".batches")).count() as u64
    }

    /// A process that ends during the second wait has had its effect, and never learns it.
    fn serve<'a, T: Send + 'a>(&'a self, request: Pending<'a, T>) -> Pending<'a, T> {
        Box::pin(async move {
            self.pass().await.map_err(|()| BucketError::Unavailable("503 Slow Down".to_owned()))?;
            self.objects.set_now_ms(self.trace.wall_ms());
            let result = request.await;
            self.pass().await.map_err(|()| BucketError::Unavailable("no response".to_owned()))?;
            result
        })
    }

    /// Serves a request that reads an object.
    fn find<'a, T: Send + 'a>(&'a self, key: &'a str, request: Pending<'a, T>) -> Pending<'a, T> {
        self.serve(Box::pin(async move {
            let is_lost = self.lost.lock().as_deref() == Some(key);
            if is_lost { Err(BucketError::Missing(key.to_owned())) } else { request.await }
        }))
    }

    /// The way to the store, or back.
    async fn pass(&self) -> Result<(), ()> {
        let happens =
            |percent| self.has_faults.load(Ordering::Relaxed) && self.chance.percent(percent);
        let longest_ms = if happens(1) { 4_000 } else { 10 };
        tokio::time::sleep(Duration::from_millis(self.chance.between(1, longest_ms))).await;
        if happens(2) { Err(()) } else { Ok(()) }
    }
}

impl Buckets for SimStore {
    fn open(&self, location: &Location) -> Result<Arc<dyn Bucket>, BucketError> {
        Ok(Arc::new(self.at(&location.to_string())))
    }
}

impl Bucket for SimStore {
    fn read<'a>(&'a self, key: &'a str) -> Pending<'a, Bytes> {
        self.find(key, self.objects.read(key))
    }

    fn read_range<'a>(&'a self, key: &'a str, range: Range<u64>) -> Pending<'a, Bytes> {
        self.find(key, self.objects.read_range(key, range))
    }

    fn size<'a>(&'a self, key: &'a str) -> Pending<'a, u64> {
        self.find(key, self.objects.size(key))
    }

    fn put<'a>(&'a self, key: &'a str, content: Bytes) -> Pending<'a, ()> {
        self.serve(self.objects.put(key, content))
    }

    fn create<'a>(&'a self, key: &'a str, content: Bytes) -> Pending<'a, ()> {
        if self.overwrites_marks && key.ends_with("kalda/owner.json") {
            return self.put(key, content);
        }
        self.serve(self.objects.create(key, content))
    }

    fn upload<'a>(&'a self, key: &'a str) -> Pending<'a, Box<dyn Upload>> {
        Box::pin(async move {
            let upload = self.serve(self.objects.upload(key)).await?;
            Ok(Box::new(SimUpload { store: self.clone(), upload }) as _)
        })
    }

    fn list<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<Object>> {
        Box::pin(async move {
            let mut objects = self.serve(self.objects.list(prefix)).await?;
            objects.retain(|it| self.lost.lock().as_ref() != Some(&it.key));
            Ok(objects)
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()> {
        self.serve(self.objects.delete(key))
    }
}

impl Upload for SimUpload {
    fn add(&mut self, part: Bytes) -> Pending<'_, ()> {
        self.store.serve(self.upload.add(part))
    }

    fn finish(&mut self) -> Pending<'_, ()> {
        self.store.serve(self.upload.finish())
    }

    fn abort(&mut self) -> Pending<'_, ()> {
        self.store.serve(self.upload.abort())
    }
}
