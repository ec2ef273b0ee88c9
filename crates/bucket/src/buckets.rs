//! Opens the store that a [`Location`] names.

use std::fmt::Debug;
use std::sync::Arc;

use crate::directory::Directory;
use crate::{Bucket, BucketError, Location};

/// The object stores that a process can reach. A simulation has its own.
pub trait Buckets: Send + Sync + Debug {
    /// Opens a store. Sends no request, so the store need not be reachable.
    ///
    /// # Errors
    /// [`BucketError::Refused`] if the credentials are incomplete or their file cannot be used.
    fn open(&self, location: &Location) -> Result<Arc<dyn Bucket>, BucketError>;
}

/// Real directories and clouds. The threads of a store end when it is dropped.
#[derive(Clone, Copy, Default, Debug)]
pub struct SystemBuckets;

impl Buckets for SystemBuckets {
    fn open(&self, location: &Location) -> Result<Arc<dyn Bucket>, BucketError> {
        match location.directory() {
            Some(root) => Ok(Arc::new(Directory::open(root)?)),
            None => open_cloud(location),
        }
    }
}

#[cfg(feature = "cloud")]
fn open_cloud(location: &Location) -> Result<Arc<dyn Bucket>, BucketError> {
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    Ok(Arc::new(crate::cloud::Cloud::open(location, &variables.collect())?))
}

#[cfg(not(feature = "cloud"))]
fn open_cloud(location: &Location) -> Result<Arc<dyn Bucket>, BucketError> {
    Err(BucketError::Refused(format!("{location} needs a build with the feature `cloud`")))
}
