//! Object stores for tiered topics and backups.
//!
//! Callers take an `Arc<dyn Bucket>`, so that a simulation can lose responses and tear uploads.

mod bucket;

pub use bucket::{Bucket, BucketError, Object, Pending, Upload};
