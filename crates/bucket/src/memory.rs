//! A store in memory whose faults a test switches on and off.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{Bucket, BucketError, Buckets, Location, Object, Pending, Upload, key};

/// Objects in memory. Clones share them. As [`Buckets`], it opens itself for every location.
#[derive(Clone, Default, Debug)]
pub struct MemoryBucket(Arc<Mutex<State>>);

/// What goes wrong with requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Every request fails as [`BucketError::Unavailable`], without an effect.
    Unavailable,
    /// Every request fails as [`BucketError::Refused`], without an effect.
    Refused,
    /// Writes and deletions take effect, and fail as [`BucketError::Unavailable`].
    LoseResponse,
    /// Parts of uploads fail, and so does the end of an upload.
    TearUpload,
}

#[derive(Default)]
struct State {
    /// The content of each object, and when it was written.
    objects: BTreeMap<String, (Bytes, i64)>,
    /// The fault, and the number of requests after which it begins.
    fault: Option<(Fault, u64)>,
    requests: u64,
    now_ms: i64,
}

#[derive(Clone, Copy, PartialEq)]
enum Request {
    Read,
    Write,
    Part,
    Finish,
}

#[derive(Debug)]
struct MemoryUpload {
    bucket: MemoryBucket,
    key: String,
    /// `None` after an error and after the end.
    parts: Option<Vec<Bytes>>,
}

impl MemoryBucket {
    /// An empty store without a fault.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Switches a fault on, or off with `None`.
    pub fn set_fault(&self, fault: Option<Fault>) {
        self.0.lock().fault = fault.map(|fault| (fault, 0));
    }

    /// Switches a fault on after this many further requests.
    pub fn set_fault_after(&self, requests: u64, fault: Fault) {
        let mut state = self.0.lock();
        state.fault = Some((fault, state.requests + requests));
    }

    /// Sets the time that new objects get.
    pub fn set_now_ms(&self, now_ms: i64) {
        self.0.lock().now_ms = now_ms;
    }

    /// The number of requests so far, with those that failed.
    #[must_use]
    pub fn requests(&self) -> u64 {
        self.0.lock().requests
    }

    /// All objects. This is no request, and no fault applies.
    #[must_use]
    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        let state = self.0.lock();
        state.objects.iter().map(|(key, (content, _))| (key.clone(), content.clone())).collect()
    }

    fn serve<'a, T>(
        &'a self,
        request: Request,
        work: impl FnOnce(&mut State) -> Result<T, BucketError> + Send + 'a,
    ) -> Pending<'a, T> {
        Box::pin(async move {
            let mut state = self.0.lock();
            state.requests += 1;
            let unavailable = |text: &str| Err(BucketError::Unavailable(text.to_owned()));
            let fault = state.fault.filter(|(_, after)| state.requests > *after);
            match (fault.map(|(fault, _)| fault), request) {
                (Some(Fault::Unavailable), _) => unavailable("503 Slow Down"),
                (Some(Fault::Refused), _) => Err(BucketError::Refused("403 Forbidden".to_owned())),
                (Some(Fault::TearUpload), Request::Part | Request::Finish) => {
                    unavailable("the connection broke")
                }
                (Some(Fault::LoseResponse), Request::Write | Request::Finish) => {
                    let _lost = work(&mut state);
                    unavailable("no response in time")
                }
                _ => work(&mut state),
            }
        })
    }
}

impl State {
    fn content(&self, key: &str) -> Result<&Bytes, BucketError> {
        let object = self.objects.get(key::check(key)?);
        object.map(|(content, _)| content).ok_or_else(|| BucketError::Missing(key.to_owned()))
    }

    fn insert(&mut self, key: &str, content: Bytes) -> Result<(), BucketError> {
        self.objects.insert(key::check(key)?.to_owned(), (content, self.now_ms));
        Ok(())
    }
}

impl std::fmt::Debug for State {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_set().entries(self.objects.keys()).finish()
    }
}

impl Buckets for MemoryBucket {
    fn open(&self, _: &Location) -> Result<Arc<dyn Bucket>, BucketError> {
        Ok(Arc::new(self.clone()))
    }
}

impl Bucket for MemoryBucket {
    fn read<'a>(&'a self, key: &'a str) -> Pending<'a, Bytes> {
        self.serve(Request::Read, |state| state.content(key).cloned())
    }

    fn read_range<'a>(&'a self, key: &'a str, range: Range<u64>) -> Pending<'a, Bytes> {
        self.serve(Request::Read, move |state| {
            let content = state.content(key)?;
            if range.end > content.len() as u64 {
                return Err(BucketError::Short(key.to_owned()));
            }
            Ok(content.slice(range.start as usize..range.end as usize))
        })
    }

    fn size<'a>(&'a self, key: &'a str) -> Pending<'a, u64> {
        self.serve(Request::Read, |state| Ok(state.content(key)?.len() as u64))
    }

    fn put<'a>(&'a self, key: &'a str, content: Bytes) -> Pending<'a, ()> {
        self.serve(Request::Write, |state| state.insert(key, content))
    }

    fn create<'a>(&'a self, key: &'a str, content: Bytes) -> Pending<'a, ()> {
        self.serve(Request::Write, move |state| {
            if state.objects.contains_key(key) {
                return Err(BucketError::Exists(key.to_owned()));
            }
            state.insert(key, content)
        })
    }

    fn upload<'a>(&'a self, key: &'a str) -> Pending<'a, Box<dyn Upload>> {
        self.serve(Request::Read, move |_| {
            let key = key::check(key)?.to_owned();
            Ok(Box::new(MemoryUpload { bucket: self.clone(), key, parts: Some(Vec::new()) }) as _)
        })
    }

    fn list<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<Object>> {
        self.serve(Request::Read, |state| {
            let prefix = match key::check_prefix(prefix)? {
                "" => String::new(),
                parts => format!("{parts}/"),
            };
            let from = state.objects.range(prefix.clone()..);
            let below = from.take_while(|(key, _)| key.starts_with(&prefix));
            let objects = below.map(|(key, (content, modified_ms))| Object {
                key: key.clone(),
                size: content.len() as u64,
                modified_ms: *modified_ms,
            });
            Ok(objects.collect())
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()> {
        self.serve(Request::Write, |state| {
            state.objects.remove(key::check(key)?);
            Ok(())
        })
    }
}

impl Upload for MemoryUpload {
    fn add(&mut self, part: Bytes) -> Pending<'_, ()> {
        let Self { bucket, key, parts } = self;
        let before = parts.take();
        bucket.serve(Request::Part, move |_| {
            parts.insert(before.ok_or_else(|| key::ended(key))?).push(part);
            Ok(())
        })
    }

    fn finish(&mut self) -> Pending<'_, ()> {
        let (key, parts) = (&self.key, self.parts.take());
        self.bucket.serve(Request::Finish, move |state| {
            state.insert(key, parts.ok_or_else(|| key::ended(key))?.concat().into())
        })
    }

    fn abort(&mut self) -> Pending<'_, ()> {
        self.parts = None;
        self.bucket.serve(Request::Write, |_| Ok(()))
    }
}
