//! The log of a partition on disk, in Kafka's format, and the log directory around it.
//!
//! Replication, raft and the server call it. It does not decode batches when it appends or reads
//! them, read clocks or use sockets: it appends validated batches and returns ranges of files.

mod backlog;
mod cached;
mod entry_file;
mod hop;
mod names;
mod objects;
mod segment;
mod tail;
mod walk;
mod witness;

pub mod checkpoint;
pub mod config;
pub mod directory;
pub mod epochs;
pub mod error;
#[cfg(any(test, feature = "testing"))]
pub mod fault_disk;
pub mod flusher;
pub mod index;
pub mod journal;
pub mod log;
pub mod producers;
pub mod reserve;

pub use cached::{Uncached, only_cached, read_if_allowed};
pub use config::{CleanupPolicy, LogConfig, Tiering};
pub use directory::{Checkpoint, Inspection, LogDirectory, MetaProperties, Stray, inspect};
pub use epochs::EpochCache;
pub use error::{AppendError, Blame, ReadError, StorageError};
pub use flusher::{Flushable, Flusher, Route, Together, Turns};
pub use hop::Headers;
pub use index::{AbortedTxn, OffsetEntry, TimeEntry};
pub use journal::{Journal, JournalParts};
pub use log::{AbortedCheck, DamagedBytes, DamagedSegment, Patch};
pub use log::{
    Appended, CompactError, Compaction, Continuation, FlushWork, Flushed, FollowerClock,
    FoundTimestamp, Log, LogLife, LogSlice, OpenOptions, Pace, Quarantined, ReadOptions,
    RecoveryReport, Retained, Rewriting, Rewritten, Sealed, SegmentCopy, SegmentInfo, TornTail,
    Untiered, first_record_at, perform_all,
};
pub use log::{BackgroundSync, Copies, LastPage, Reach, Replay, Taken};
pub use log::{KeyAbsence, KeyIndexes, Keyless, SideFiles, Sweep};
pub use log::{Pressure, Replacement, Split, Tally, TallyWork};
pub use log::{Refill, Unwitnessed, replay_batches};
pub use names::PARTITION_METADATA;
pub use objects::{ObjectSet, Shelf};
pub use producers::{CompletedTxn, ProducerEntry, Producers, RememberedBatch};
pub use segment::Placed;

/// An import ends near 2^62, and no log gets from there to this offset. Sums below it do not overflow.
pub const OFFSET_MAX: i64 = 3 << 61;
