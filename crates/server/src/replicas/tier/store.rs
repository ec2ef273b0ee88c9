//! The requests to the object store, and whether it works.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kalda_bucket::{Bucket, BucketError, Location, Object, Scan};
use kalda_tier::{IndexKind, Layout, Manifest, Objects, Segment, Unreadable};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::TierError;
use crate::config::settings::TierSettings;
use crate::node::Node;

/// The store of the tier. It is opened with its first request.
#[derive(Debug)]
pub(super) struct Store {
    node: Arc<Node>,
    location: Location,
    layout: Layout,
    bucket: Mutex<Option<Arc<dyn Bucket>>>,
    /// Why a probe has failed, if no request has succeeded since.
    why_down: Mutex<Option<String>>,
}

/// The objects of one segment.
#[derive(Debug)]
pub(super) struct Described {
    pub(super) objects: Objects,
    /// `None` in the layout without manifests.
    pub(super) manifest: Option<Manifest>,
}

/// The objects whose keys have one beginning, in any order.
pub(super) struct Pages {
    beginning: String,
    scan: Option<Box<dyn Scan>>,
}

impl Pages {
    /// Those in a folder.
    pub(super) fn of(folder: String) -> Self {
        Self { beginning: folder + "/", scan: None }
    }

    /// Those with the prefix of the tier, which may end within a name.
    pub(super) fn of_place(layout: &Layout) -> Self {
        Self { beginning: layout.prefix().to_owned(), scan: None }
    }

    pub(super) async fn next(&mut self, store: &Store) -> Result<Option<Vec<Object>>, BucketError> {
        let scan = match &mut self.scan {
            Some(scan) => scan,
            None => {
                let folder = self.beginning.rsplit_once('/').map_or("", |(folder, _)| folder);
                self.scan.insert(store.bucket()?.scan(folder).await?)
            }
        };
        let mut page = scan.page().await?;
        page.iter_mut().for_each(|page| page.retain(|it| it.key.starts_with(&self.beginning)));
        Ok(page)
    }
}

impl Store {
    pub(super) fn new(node: &Arc<Node>, settings: &TierSettings) -> Self {
        Self {
            node: Arc::clone(node),
            location: settings.location.clone(),
            layout: settings.layout.clone(),
            bucket: Mutex::default(),
            why_down: Mutex::default(),
        }
    }

    pub(super) fn is_up(&self) -> bool {
        self.why_down.lock().is_none()
    }

    pub(super) fn why_down(&self) -> Option<String> {
        self.why_down.lock().clone()
    }

    /// Finds out whether the store responds and accepts the login. It asks for the mark, because S3 refuses a missing
    /// object to a login that may not list the bucket.
    async fn probe(&self) {
        let key = self.layout.mark();
        match self.raw(async |bucket| bucket.size(&key).await).await.map_err(TierError::from) {
            Err(TierError::Unavailable(why)) => {
                if self.why_down.lock().replace(why.clone()).is_none() {
                    tracing::warn!(
                        "tiered storage waits for {}: {why}. Local records are served, and stay until they are copied",
                        self.location
                    );
                }
            }
            _ => self.on_response(),
        }
    }

    /// Makes requests.
    pub(super) async fn request<T>(
        &self,
        requests: impl AsyncFnOnce(&dyn Bucket) -> Result<T, BucketError>,
    ) -> Result<T, TierError> {
        self.observed(self.raw(requests).await.map_err(TierError::from)).await
    }

    /// Notes the result of requests. Only a probe declares the store down: one that refuses just the writes would
    /// otherwise fail and recover in every round.
    pub(super) async fn observed<T>(&self, result: Result<T, TierError>) -> Result<T, TierError> {
        match &result {
            Err(TierError::Unavailable(_)) if self.is_up() => self.probe().await,
            Err(TierError::Unavailable(_)) => {}
            _ => self.on_response(),
        }
        result
    }

    /// Makes requests whose failure says nothing about the store.
    pub(super) async fn raw<T>(
        &self,
        requests: impl AsyncFnOnce(&dyn Bucket) -> Result<T, BucketError>,
    ) -> Result<T, BucketError> {
        requests(&*self.bucket()?).await
    }

    fn on_response(&self) {
        if self.why_down.lock().take().is_some() {
            tracing::info!("{} can be used again", self.location);
        }
    }

    /// Reads one of Kalda's own small objects. `None` if it does not exist.
    pub(super) async fn read_json<T: DeserializeOwned>(
        &self,
        key: &str,
    ) -> Result<Option<T>, TierError> {
        let read = async |bucket: &dyn Bucket| match bucket.read(key).await {
            Err(BucketError::Missing(_)) => Ok(None),
            read => read.map(Some),
        };
        let parsed =
            self.request(read).await?.map(|text| serde_json::from_slice(&text)).transpose();
        parsed.map_err(|why| TierError::Damaged(format!("the object {key} is damaged: {why}")))
    }

    pub(super) async fn put_json(
        &self,
        key: &str,
        value: &impl Serialize,
    ) -> Result<(), TierError> {
        self.request(async |bucket| bucket.put(key, json_of(value)).await).await
    }

    pub(super) async fn delete_key(&self, key: &str) -> Result<(), TierError> {
        self.request(async |bucket| bucket.delete(key).await).await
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
            self.delete_key(&key).await?;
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

pub(super) fn json_of(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("these types have only texts and numbers as keys").into()
}

pub(super) fn unreadable(objects: &Objects, why: &Unreadable) -> TierError {
    TierError::Damaged(format!("the object {} cannot be read: {why}", objects.log()))
}
