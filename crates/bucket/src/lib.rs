//! Object stores for tiered topics and backups.
//!
//! Callers take an `Arc<dyn Bucket>`, so that a simulation can lose responses and tear uploads.
//! A [`Location`] names a store, and [`Buckets`] opens it.

mod bucket;
mod buckets;
#[cfg(feature = "cloud")]
mod cloud;
mod directory;
mod key;
mod location;
mod memory;
mod small_file;

pub use bucket::{AwsRequest, Bucket, BucketError, Object, Pending, Scan, Upload};
pub use buckets::{Buckets, SystemBuckets};
#[cfg(feature = "cloud")]
pub use cloud::aws::account::{AwsAccount, AwsKeys};
pub use location::{Location, LocationError};
pub use memory::{Fault, MemoryBucket};
pub use small_file::read_small_file;
