//! What Kalda needs from an object store.

use std::fmt::Debug;
use std::ops::Range;
use std::pin::Pin;

use bytes::Bytes;

/// A request to the store. It may be polled on any event loop, and never blocks that loop.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, BucketError>> + Send + 'a>>;

/// Why a request failed. A write that fails as `Unavailable` may have happened.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BucketError {
    /// There is no object with this key.
    #[error("the object {0} does not exist")]
    Missing(String),
    /// The object ends before the requested range.
    #[error("the object {0} is shorter than expected")]
    Short(String),
    /// [`Bucket::create`] found another object with this key.
    #[error("the object {0} exists already")]
    Exists(String),
    /// The store refuses the login or the request, or has no such bucket. An operator must act.
    #[error("the object store refuses the request: {0}")]
    Refused(String),
    /// The store does not implement the condition of [`Bucket::create`].
    #[error("the object store has no conditional writes: {0}")]
    Unconditional(String),
    /// The store cannot be reached, is slow or throttles. The request can be repeated.
    #[error("the object store is not available: {0}")]
    Unavailable(String),
}

/// An entry of a listing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Object {
    /// The whole key.
    pub key: String,
    /// The size in bytes.
    pub size: u64,
    /// When it was written, in milliseconds since 1970.
    pub modified_ms: i64,
}

/// A request to another service of AWS than S3.
#[derive(Clone, Debug)]
pub struct AwsRequest {
    /// Such as `glue`.
    pub service: &'static str,
    /// The region of the service.
    pub region: String,
    /// With its query.
    pub url: String,
    /// That of a POST. A GET has none.
    pub body: Option<String>,
}

/// Objects by key. Keys have `/` between their parts. A write that has succeeded is durable, and a
/// reader never sees a part of an object.
pub trait Bucket: Send + Sync + Debug {
    /// Reads a whole object. For small objects.
    fn read<'a>(&'a self, key: &'a str) -> Pending<'a, Bytes>;
    /// Reads exactly a range of an object. The range must not be empty.
    fn read_range<'a>(&'a self, key: &'a str, range: Range<u64>) -> Pending<'a, Bytes>;
    /// The size of an object in bytes.
    fn size<'a>(&'a self, key: &'a str) -> Pending<'a, u64>;
    /// Writes an object, and replaces an existing one.
    fn put<'a>(&'a self, key: &'a str, content: Bytes) -> Pending<'a, ()>;
    /// Writes an object unless it exists.
    fn create<'a>(&'a self, key: &'a str, content: Bytes) -> Pending<'a, ()>;
    /// Begins to write a large object in parts.
    fn upload<'a>(&'a self, key: &'a str) -> Pending<'a, Box<dyn Upload>>;
    /// The objects below a prefix of whole parts, at any depth, in the order of their keys.
    fn list<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<Object>>;
    /// The same objects in any order, a page at a time. Real stores need memory only for one page.
    fn scan<'a>(&'a self, prefix: &'a str) -> Pending<'a, Box<dyn Scan>> {
        Box::pin(async move { Ok(Box::new(OnePage(Some(self.list(prefix).await?))) as _) })
    }
    /// Removes an object. It is no error if it does not exist.
    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()>;
    /// The URL of the store for Hadoop and Iceberg, if they do not understand that of its location.
    fn hadoop_url(&self) -> Option<String> {
        None
    }
    /// The headers that sign a request with the keys of this store. `None` unless it is S3 with a login.
    fn sign(&self, _request: AwsRequest) -> Option<Pending<'_, Vec<(String, String)>>> {
        None
    }
}

/// An object that is written in parts. Readers see nothing until it is finished. After a part has
/// failed, the upload can only be aborted.
pub trait Upload: Send + Debug {
    /// Adds a part. All but the last must have the same size of at least 5 MiB.
    fn add(&mut self, part: Bytes) -> Pending<'_, ()>;
    /// Makes the object visible.
    fn finish(&mut self) -> Pending<'_, ()>;
    /// Removes the parts.
    fn abort(&mut self) -> Pending<'_, ()>;
}

/// A listing that is under way. It may miss objects that are written or removed meanwhile.
pub trait Scan: Send + Debug {
    /// The next objects, or `None` at the end. A page may be empty. After an error, the scan must begin again.
    fn page(&mut self) -> Pending<'_, Option<Vec<Object>>>;
}

#[derive(Debug)]
struct OnePage(Option<Vec<Object>>);

impl Scan for OnePage {
    fn page(&mut self) -> Pending<'_, Option<Vec<Object>>> {
        Box::pin(async move { Ok(self.0.take()) })
    }
}

/// All objects of a scan, in the order of their keys.
pub(crate) async fn collect(mut scan: Box<dyn Scan>) -> Result<Vec<Object>, BucketError> {
    let mut objects = Vec::new();
    while let Some(page) = scan.page().await? {
        objects.extend(page);
    }
    objects.sort_unstable_by(|a, b| a.key.cmp(&b.key));
    Ok(objects)
}
