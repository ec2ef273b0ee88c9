//! The requests to the object store, and whether it works.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use kalda_bucket::{Bucket, BucketError, Location};
use kalda_tier::{IndexKind, Layout, Manifest, Objects, Segment, Unreadable};
use parking_lot::Mutex;

use super::TierError;
use crate::config::settings::TierSettings;
use crate::node::Node;

/// The key that a probe looks for. It need not exist.
const PROBE: &str = "kalda-probe";

/// The store of the tier. It is opened with its first request.
#[derive(Debug)]
pub(super) struct Store {
    node: Arc<Node>,
    location: Location,
    layout: Layout,
    bucket: Mutex<Option<Arc<dyn Bucket>>>,
    /// Whether a probe has failed, and no request has succeeded since.
    is_down: AtomicBool,
}

/// The objects of one segment.
#[derive(Debug)]
pub(super) struct Described {
    pub(super) objects: Objects,
    /// `None` in the layout without manifests.
    pub(super) manifest: Option<Manifest>,
}

impl Store {
    pub(super) fn new(node: &Arc<Node>, settings: &TierSettings) -> Self {
        Self {
            node: Arc::clone(node),
            location: settings.location.clone(),
            layout: settings.layout.clone(),
            bucket: Mutex::default(),
            is_down: AtomicBool::new(false),
        }
    }

    pub(super) fn is_up(&self) -> bool {
        !self.is_down.load(Ordering::Relaxed)
    }

    /// Finds out whether the store responds and accepts the login.
    pub(super) async fn probe(&self) {
        let key = match &self.layout {
            Layout::Plugin(plugin) => format!("{}{PROBE}", plugin.prefix),
            Layout::Files => PROBE.to_owned(),
        };
        match self.attempt(async |bucket| bucket.size(&key).await).await {
            Err(TierError::Unavailable(why)) if !self.is_down.swap(true, Ordering::Relaxed) => {
                tracing::warn!(
                    "tiered storage waits for {}: {why}. Local records are served, and stay until they are copied",
                    self.location
                );
            }
            Err(TierError::Unavailable(_)) => {}
            _ => self.on_response(),
        }
    }

    /// Makes requests. Only a probe declares the store down: one that refuses just the writes would
    /// otherwise fail and recover in every round.
    pub(super) async fn request<T>(
        &self,
        requests: impl AsyncFnOnce(&dyn Bucket) -> Result<T, BucketError>,
    ) -> Result<T, TierError> {
        let result = self.attempt(requests).await;
        match &result {
            Err(TierError::Unavailable(_)) if self.is_up() => self.probe().await,
            Err(TierError::Unavailable(_)) => {}
            _ => self.on_response(),
        }
        result
    }

    async fn attempt<T>(
        &self,
        requests: impl AsyncFnOnce(&dyn Bucket) -> Result<T, BucketError>,
    ) -> Result<T, TierError> {
        let result = match self.bucket() {
            Ok(bucket) => requests(&*bucket).await,
            Err(error) => Err(error),
        };
        result.map_err(|error| match error {
            BucketError::Missing(_) | BucketError::Short(_) | BucketError::Exists(_) => {
                TierError::Damaged(error.to_string())
            }
            BucketError::Refused(_) | BucketError::Unavailable(_) => {
                TierError::Unavailable(error.to_string())
            }
        })
    }

    fn on_response(&self) {
        if self.is_down.swap(false, Ordering::Relaxed) {
            tracing::info!("{} can be used again", self.location);
        }
    }

    /// Reads the manifest of a segment, if the layout has one.
    pub(super) async fn describe(
        &self,
        objects: Objects,
        segment: &Segment,
    ) -> Result<Described, TierError> {
        let Some(key) = objects.manifest() else {
            return Ok(Described { objects, manifest: None });
        };
        let text = self.request(async |bucket| bucket.read(&key).await).await?;
        let manifest =
            Manifest::decode(&text, segment).map_err(|why| unreadable(&objects, &why))?;
        Ok(Described { objects, manifest: Some(manifest) })
    }

    /// Reads an index. A segment without aborted transactions may lack theirs.
    pub(super) async fn index(&self, of: &Described, kind: IndexKind) -> Result<Bytes, TierError> {
        let key = of.objects.index(kind);
        let Some(manifest) = &of.manifest else {
            let read = async |bucket: &dyn Bucket| match bucket.read(&key).await {
                Err(BucketError::Missing(_)) if kind == IndexKind::Transaction => Ok(Bytes::new()),
                read => read,
            };
            return self.request(read).await;
        };
        match manifest.index(kind).filter(|place| !place.is_empty()) {
            Some(place) => self.range(&key, place).await,
            None => Ok(Bytes::new()),
        }
    }

    pub(super) async fn range(&self, key: &str, range: Range<u64>) -> Result<Bytes, TierError> {
        self.request(async |bucket| bucket.read_range(key, range).await).await
    }

    pub(super) async fn delete(&self, objects: &Objects) -> Result<(), TierError> {
        for key in objects.all() {
            self.request(async |bucket| bucket.delete(&key).await).await?;
        }
        Ok(())
    }

    fn bucket(&self) -> Result<Arc<dyn Bucket>, BucketError> {
        let mut bucket = self.bucket.lock();
        if let Some(open) = &*bucket {
            return Ok(Arc::clone(open));
        }
        // `LocalTieredStorage` creates its directory. For the plug-in, it may be a missing volume.
        if let (Layout::Files, Some(directory)) = (&self.layout, self.location.directory()) {
            let created = self.node.disk.create_dir_all(directory);
            created.map_err(|error| BucketError::Refused(error.to_string()))?;
        }
        Ok(Arc::clone(bucket.insert(self.node.buckets.open(&self.location)?)))
    }
}

pub(super) fn unreadable(objects: &Objects, why: &Unreadable) -> TierError {
    TierError::Damaged(format!("the object {} cannot be read: {why}", objects.log()))
}
