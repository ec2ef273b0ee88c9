//! Tiered storage (KIP-405): what is copied to, read from and deleted in an object store.
//!
//! The server calls this crate with records, bytes and the time. The crate has no store, no disk and no
//! clock. Its records are those of Kafka, and its objects those of Aiven's plugin or of Kafka's
//! `LocalTieredStorage`.

mod segment;

mod catalog;
mod expiry;
mod lineage;

mod layout;
mod manifest;
mod mark;
mod packer;

mod absent;
mod orphans;
mod ownership;
mod recovery;

mod block;
mod cache;
mod outline;

pub mod diskless;

#[cfg(test)]
mod tests;

pub use absent::{Absence, Doubt, OtherLog, Source};
pub use block::{Block, Selected};
pub use cache::{Cache, Cached, Urgency, Weight};
pub use catalog::{Catalog, METADATA_TOPIC, PartitionKey, PartitionTier, partition_hash};
pub use expiry::{Local, Retention};
pub use layout::{CustomField, IndexKind, Layout, Named, Objects, PluginLayout};
pub use lineage::{Lineage, Piece};
pub use manifest::{Manifest, Unreadable};
pub use mark::{Claimant, Mark, Objection};
pub use orphans::{SegmentEvidence, Survey, TopicState};
pub use outline::{BLOCK_BYTES, BlockRange, Outline, aborted_entries, offset_before_timestamp};
pub use ownership::{Access, Adoption, Aim, Claim, Marks, NotOwned, Owned};
pub use packer::{Damaged, Ending, Packed, Packer, Packing};
pub use recovery::{Description, without_undone};
pub use segment::{Author, Segment, State};
