//! S3, Google Cloud Storage and Azure, through the crate `object_store`.
//!
//! Each store has a thread with an event loop. It hashes, encrypts and sends, so that the event
//! loops of a broker only wait. A request is repeated a few times here; the caller decides how
//! long to go on after that.

pub(crate) mod aws;
mod azure;
mod failure;
mod google;
#[cfg(test)]
mod tests;
mod transport;

use std::collections::BTreeMap;
use std::mem::DropGuard;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use object_store::aws::AmazonS3;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{
    Attribute, Attributes, MultipartUpload, ObjectStore, ObjectStoreExt as _, PutMode,
    PutMultipartOptions, PutOptions, RetryConfig,
};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use self::failure::{Missing, explain};
use crate::bucket::collect;
use crate::location::Kind;
use crate::{AwsRequest, Bucket, BucketError, Location, Object, Pending, Scan, Upload, key};

/// The environment variables of the process.
pub(crate) type Variables = BTreeMap<String, String>;

trait Store: ObjectStore + PaginatedListStore {}
impl<T: ObjectStore + PaginatedListStore> Store for T {}

#[derive(Clone)]
pub(crate) struct Cloud(Arc<Shared>);

struct Shared {
    location: Location,
    store: Arc<dyn Store>,
    /// The same store, if it is S3.
    s3: Option<Arc<AmazonS3>>,
    hadoop_url: Option<String>,
    runtime: Handle,
    /// The thread ends when this is dropped.
    _stop: oneshot::Sender<()>,
}

struct CloudUpload {
    cloud: Cloud,
    key: String,
    parts: Arc<tokio::sync::Mutex<Box<dyn MultipartUpload>>>,
    /// False after an error and after the end.
    is_open: bool,
}

#[derive(Debug)]
struct CloudScan {
    cloud: Cloud,
    /// The beginning of the keys in the bucket.
    below: String,
    page_token: Option<String>,
    has_ended: bool,
}

impl Cloud {
    pub(crate) fn open(location: &Location, variables: &Variables) -> Result<Self, BucketError> {
        let (mut s3, mut hadoop_url) = (None, None);
        let store = match location.kind {
            Kind::S3 => aws::store(location, variables).map(|store| {
                s3 = Some(Arc::clone(&store));
                store as Arc<dyn Store>
            }),
            Kind::Google => google::store(location, variables),
            Kind::Azure => azure::store(location, variables).map(|(store, url)| {
                hadoop_url = Some(url);
                store
            }),
            Kind::Directory => Err("is not in a cloud".into()),
        };
        let store = store.map_err(|error| BucketError::Refused(format!("{location}: {error}")))?;
        let (_stop, stopped) = oneshot::channel();
        let runtime = start_thread(stopped)
            .map_err(|error| BucketError::Unavailable(format!("no thread: {error}")))?;
        Ok(Self(Arc::new(Shared {
            location: location.clone(),
            store,
            s3,
            hadoop_url,
            runtime,
            _stop,
        })))
    }

    /// The text before each key.
    fn prefix(&self) -> String {
        match self.0.location.path.as_str() {
            "" => String::new(),
            path => format!("{path}/"),
        }
    }

    fn attributes(&self) -> Attributes {
        let class = self.0.location.option("storage_class");
        class.map(|class| (Attribute::StorageClass, class.to_owned())).into_iter().collect()
    }

    /// Sends requests about a key on the store's thread.
    fn with<'a, T: Send + 'static, F>(
        &'a self,
        key: &'a str,
        missing: Missing,
        work: impl FnOnce(Arc<dyn Store>, Path) -> F + Send + 'a,
    ) -> Pending<'a, T>
    where
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        Box::pin(async move {
            let path = Path::parse(self.prefix() + key::check(key)?)
                .map_err(|error| BucketError::Refused(error.to_string()))?;
            self.run(key, missing, Box::pin(work(Arc::clone(&self.0.store), path))).await
        })
    }

    async fn run<T: Send + 'static>(
        &self,
        key: &str,
        missing: Missing,
        work: std::pin::Pin<Box<dyn Future<Output = object_store::Result<T>> + Send>>,
    ) -> Result<T, BucketError> {
        let task = self.0.runtime.spawn(transport::observe(work));
        // Ends a request for which the caller no longer waits.
        let _abort = DropGuard::new(task.abort_handle(), |task| task.abort());
        let (result, seen) =
            task.await.map_err(|error| BucketError::Unavailable(error.to_string()))?;
        result.map_err(|error| explain(&error, seen, key, missing))
    }
}

impl Bucket for Cloud {
    fn hadoop_url(&self) -> Option<String> {
        self.0.hadoop_url.clone()
    }

    fn sign(&self, request: AwsRequest) -> Option<Pending<'_, Vec<(String, String)>>> {
        let store =
            self.0.s3.clone().filter(|_| self.0.location.option("anonymous") != Some("true"))?;
        Some(Box::pin(self.run("", Missing::Object, Box::pin(aws::sign(store, request)))))
    }

    fn read<'a>(&'a self, key: &'a str) -> Pending<'a, Bytes> {
        self.with(key, Missing::Object, |store, path| async move {
            store.get(&path).await?.bytes().await
        })
    }

    fn read_range<'a>(&'a self, key: &'a str, range: Range<u64>) -> Pending<'a, Bytes> {
        Box::pin(async move {
            let length = range.end.saturating_sub(range.start);
            let read = self.with(key, Missing::Object, |store, path| async move {
                store.get_range(&path, range).await
            });
            let whole = Some(read.await?).filter(|content| content.len() as u64 == length);
            whole.ok_or_else(|| BucketError::Short(key.to_owned()))
        })
    }

    fn size<'a>(&'a self, key: &'a str) -> Pending<'a, u64> {
        self.with(key, Missing::Object, |store, path| async move {
            match store.head(&path).await {
                // The response to HEAD has no body that says whether the bucket is missing.
                Err(object_store::Error::NotFound { .. }) => Ok(store.get(&path).await?.meta.size),
                other => Ok(other?.size),
            }
        })
    }

    fn put<'a>(&'a self, key: &'a str, content: Bytes) -> Pending<'a, ()> {
        let options = PutOptions { attributes: self.attributes(), ..PutOptions::default() };
        self.with(key, Missing::Bucket, |store, path| async move {
            store.put_opts(&path, content.into(), options).await.map(drop)
        })
    }

    fn create<'a>(&'a self, key: &'a str, content: Bytes) -> Pending<'a, ()> {
        let (mode, attributes) = (PutMode::Create, self.attributes());
        let options = PutOptions { mode, attributes, ..PutOptions::default() };
        Box::pin(async move {
            let sent = content.clone();
            let put = self.with(key, Missing::Bucket, |store, path| async move {
                match store.put_opts(&path, sent.into(), options).await {
                    Err(object_store::Error::AlreadyExists { .. }) => {
                        Ok(Ok(Some(transport::seen())))
                    }
                    Err(error) => {
                        failure::unconditional(&error, transport::seen()).map(Err).ok_or(error)
                    }
                    Ok(_) => Ok(Ok(None)),
                }
            });
            let Some(seen) = put.await?? else { return Ok(()) };
            // The object may stem from an earlier attempt of this call. S3 also reports a conflict
            // with a write that fails later.
            match self.read(key).await {
                Ok(found) if seen.has_failed && found == content => Ok(()),
                Ok(_) => Err(BucketError::Exists(key.to_owned())),
                Err(BucketError::Missing(_)) => {
                    Err(BucketError::Unavailable(format!("another request writes {key}")))
                }
                Err(other) => Err(other),
            }
        })
    }

    fn upload<'a>(&'a self, key: &'a str) -> Pending<'a, Box<dyn Upload>> {
        let options = PutMultipartOptions { attributes: self.attributes(), ..Default::default() };
        Box::pin(async move {
            let begun = self.with(key, Missing::Bucket, |store, path| async move {
                store.put_multipart_opts(&path, options).await
            });
            let parts = Arc::new(tokio::sync::Mutex::new(begun.await?));
            let key = key.to_owned();
            Ok(Box::new(CloudUpload { cloud: self.clone(), key, parts, is_open: true }) as _)
        })
    }

    fn list<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<Object>> {
        // The directory buckets of S3 list in any order.
        Box::pin(async move { collect(self.scan(prefix).await?).await })
    }

    fn scan<'a>(&'a self, prefix: &'a str) -> Pending<'a, Box<dyn Scan>> {
        Box::pin(async move {
            let below = match key::check_prefix(prefix)? {
                "" => self.prefix(),
                parts => format!("{}{parts}/", self.prefix()),
            };
            let scan = CloudScan { cloud: self.clone(), below, page_token: None, has_ended: false };
            Ok(Box::new(scan) as _)
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()> {
        Box::pin(async move {
            let deleted = self
                .with(key, Missing::Object, |store, path| async move { store.delete(&path).await });
            match deleted.await {
                Err(BucketError::Missing(_)) => Ok(()),
                other => other,
            }
        })
    }
}

impl CloudUpload {
    /// Closes the upload for the time of a request, so that it stays closed if the request fails.
    fn close(&mut self) -> Result<(), BucketError> {
        if std::mem::take(&mut self.is_open) { Ok(()) } else { Err(key::ended(&self.key)) }
    }
}

impl Upload for CloudUpload {
    fn add(&mut self, part: Bytes) -> Pending<'_, ()> {
        Box::pin(async move {
            self.close()?;
            let parts = Arc::clone(&self.parts);
            let work = async move { parts.lock().await.put_part(part.into()).await };
            self.cloud.run(&self.key, Missing::Upload, Box::pin(work)).await?;
            self.is_open = true;
            Ok(())
        })
    }

    fn finish(&mut self) -> Pending<'_, ()> {
        Box::pin(async move {
            self.close()?;
            let parts = Arc::clone(&self.parts);
            let work = async move { parts.lock().await.complete().await.map(drop) };
            self.cloud.run(&self.key, Missing::Upload, Box::pin(work)).await
        })
    }

    fn abort(&mut self) -> Pending<'_, ()> {
        Box::pin(async move {
            self.is_open = false;
            let parts = Arc::clone(&self.parts);
            let work = async move { parts.lock().await.abort().await };
            match self.cloud.run(&self.key, Missing::Object, Box::pin(work)).await {
                Err(BucketError::Missing(_)) => Ok(()),
                other => other,
            }
        })
    }
}

// The types of `object_store` show their keys in `Debug`.
impl std::fmt::Debug for Cloud {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.location.fmt(out)
    }
}

impl std::fmt::Debug for CloudUpload {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "upload of {} to {}", self.key, self.cloud.0.location)
    }
}

impl Scan for CloudScan {
    fn page(&mut self) -> Pending<'_, Option<Vec<Object>>> {
        Box::pin(async move {
            if self.has_ended {
                return Ok(None);
            }
            let (store, below) = (Arc::clone(&self.cloud.0.store), self.below.clone());
            let page_token = self.page_token.clone();
            let options = PaginatedListOptions { page_token, ..PaginatedListOptions::default() };
            let work = async move {
                let prefix = Some(below.as_str()).filter(|below| !below.is_empty());
                store.list_paginated(prefix, options).await
            };
            let page = self.cloud.run(&self.below, Missing::Bucket, Box::pin(work)).await?;
            self.page_token = page.page_token.filter(|token| !token.is_empty());
            self.has_ended = self.page_token.is_none();
            // Consoles create empty objects that stand for folders. Their keys lose the final slash.
            let (all, skipped) = (page.result.objects.iter(), self.cloud.prefix().len());
            let found = all.filter(|it| it.location.as_ref().starts_with(&self.below));
            let objects = found.map(|object| Object {
                key: object.location.as_ref()[skipped..].to_owned(),
                size: object.size,
                modified_ms: object.last_modified.timestamp_millis(),
            });
            Ok(Some(objects.collect()))
        })
    }
}

fn start_thread(stopped: oneshot::Receiver<()>) -> std::io::Result<Handle> {
    let (sender, receiver) = std::sync::mpsc::channel();
    // The thread builds the runtime, because an event loop must not drop one.
    std::thread::Builder::new().name("bucket".to_owned()).spawn(move || {
        match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                let _gone = sender.send(Ok(runtime.handle().clone()));
                let _dropped = runtime.block_on(stopped);
            }
            Err(error) => drop(sender.send(Err(error))),
        }
    })?;
    receiver.recv().map_err(std::io::Error::other)?
}

fn retries() -> RetryConfig {
    RetryConfig { max_retries: 3, retry_timeout: Duration::from_secs(30), ..RetryConfig::default() }
}

/// A variable that is set and not empty.
fn variable<'a>(variables: &'a Variables, name: &str) -> Option<&'a str> {
    variables.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
}

type AnyError = Box<dyn std::error::Error + Send + Sync>;
