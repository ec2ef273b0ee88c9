//! The errors of this crate, by cause: the disk, a client, or another broker.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::PathBuf;

use kalda_env::Shortage;
use kalda_model::{Offset, ProducerEpoch, ProducerId};
use kalda_records::{BatchError, MalformedBatch};
use thiserror::Error;

/// An error of the disk or of a file.
#[derive(Debug, Error)]
pub enum StorageError {
    /// An operation of the file system failed. [`blame`](Self::blame) tells what that means.
    #[error("disk error at {}: {source}", path.display())]
    Disk {
        /// The file or directory.
        path: PathBuf,
        /// The error of the file system.
        source: io::Error,
    },
    /// A file has invalid content.
    #[error("{} is damaged: {reason}", path.display())]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// What is invalid.
        reason: String,
    },
    /// Records of a log file are damaged or missing. The records before and after them can be read.
    #[error(
        "{} is damaged at position {}, from offset {} on: {reason}",
        path.display(),
        positions.start,
        offsets.start
    )]
    Records {
        /// The log file.
        path: PathBuf,
        /// The positions of the damaged bytes.
        positions: Range<u64>,
        /// The offsets that cannot be read. The end is [`i64::MAX`] if no intact batch follows in
        /// the file.
        offsets: Range<Offset>,
        /// What is invalid.
        reason: String,
    },
    /// A failed write could not be undone. The log refuses all writes until it is opened again.
    #[error("the log in {} is closed after a failed write", path.display())]
    Poisoned {
        /// The partition's directory.
        path: PathBuf,
    },
    /// The disk was full, or another resource ran out, in the middle of a change to the files. The
    /// next write completes the change first.
    #[error("a change of the log in {} was interrupted and will be completed later", path.display())]
    Interrupted {
        /// The partition's directory.
        path: PathBuf,
    },
    /// Another process holds the log directory.
    #[error(
        "{} is in use: another process holds its .lock file; stop it or choose another log.dirs",
        path.display()
    )]
    Locked {
        /// The log directory.
        path: PathBuf,
    },
}

/// What has failed, and therefore what must stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Blame {
    /// A resource ran out. The operation can be repeated.
    Shortage(Shortage),
    /// The disk. Its log directory must go offline.
    Disk,
    /// Some files: they are damaged, missing, or not accessible for this process. All others on the
    /// disk can be used.
    Files,
}

impl StorageError {
    /// What has failed.
    #[must_use]
    pub fn blame(&self) -> Blame {
        match self {
            Self::Disk { source, .. } => match Shortage::of(source) {
                Some(shortage) => Blame::Shortage(shortage),
                None if is_about_a_file(source) => Blame::Files,
                None => Blame::Disk,
            },
            Self::Interrupted { .. } => Blame::Shortage(Shortage::Other),
            // The failure that closed the log was reported when it happened.
            Self::Poisoned { .. } => Blame::Files,
            Self::Corrupt { .. } | Self::Records { .. } | Self::Locked { .. } => Blame::Files,
        }
    }

    /// The missing resource, if that is the only cause of the error.
    #[must_use]
    pub fn shortage(&self) -> Option<Shortage> {
        match self.blame() {
            Blame::Shortage(shortage) => Some(shortage),
            Blame::Disk | Blame::Files => None,
        }
    }

    /// Whether the same operation may succeed later without a repair.
    #[must_use]
    pub fn is_passing(&self) -> bool {
        self.shortage().is_some()
    }

    pub(crate) fn disk(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Disk { path, source }
    }

    /// Whether a file or its directory does not exist.
    pub(crate) fn is_missing_file(&self) -> bool {
        matches!(self, Self::Disk { source, .. } if source.kind() == ErrorKind::NotFound)
    }

    /// A file that does not have what it should.
    pub fn corrupt(path: impl Into<PathBuf>, reason: impl Into<String>) -> Self {
        Self::Corrupt { path: path.into(), reason: reason.into() }
    }
}

/// Whether the error describes the state of a file, which a person or a program has changed. The disk
/// works: it found out.
fn is_about_a_file(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::NotFound
            | ErrorKind::PermissionDenied
            | ErrorKind::AlreadyExists
            | ErrorKind::NotADirectory
            | ErrorKind::IsADirectory
            | ErrorKind::DirectoryNotEmpty
            | ErrorKind::InvalidData
            | ErrorKind::InvalidInput
            | ErrorKind::InvalidFilename
            | ErrorKind::UnexpectedEof
            | ErrorKind::FileTooLarge
    )
}

/// Why a batch was not appended.
#[derive(Debug, Error)]
pub enum AppendError {
    /// `OUT_OF_ORDER_SEQUENCE_NUMBER`.
    #[error(
        "Out of order sequence number for producer {producer_id}: {sequence} (incoming seq. number), {last_sequence} (current end sequence number)"
    )]
    OutOfOrderSequence {
        /// The producer.
        producer_id: ProducerId,
        /// The first sequence of the batch.
        sequence: i32,
        /// The last sequence in the log; -1 if there is none in this epoch.
        last_sequence: i32,
    },
    /// `INVALID_PRODUCER_EPOCH`.
    #[error(
        "Epoch of producer {producer_id} is {epoch}, which is smaller than the last seen epoch {current}"
    )]
    InvalidProducerEpoch {
        /// The producer.
        producer_id: ProducerId,
        /// The epoch of the batch or marker.
        epoch: ProducerEpoch,
        /// The producer's epoch in the log.
        current: ProducerEpoch,
    },
    /// `INVALID_TXN_STATE`: a batch without a transaction while the producer has an open one.
    #[error("Expected transactional write from producer {producer_id}")]
    InvalidTxnState {
        /// The producer.
        producer_id: ProducerId,
    },
    /// `TRANSACTION_COORDINATOR_FENCED`: a marker of an earlier coordinator.
    #[error(
        "Invalid coordinator epoch {epoch} (zombie) for producer {producer_id}, the current one is {current}"
    )]
    TransactionCoordinatorFenced {
        /// The producer.
        producer_id: ProducerId,
        /// The marker's coordinator epoch.
        epoch: i32,
        /// The coordinator epoch in the log.
        current: i32,
    },
    /// `RECORD_LIST_TOO_LARGE`: the batch is larger than a segment.
    #[error("Message batch size is {size} bytes, more than the maximum segment size {max}")]
    LargerThanSegment {
        /// The size of the batch in bytes.
        size: usize,
        /// `segment.bytes`.
        max: u64,
    },
    /// Batches from a leader do not continue this log.
    #[error("batch at offset {base_offset} does not follow the log's end {expected}")]
    UnexpectedOffset {
        /// The batch's base offset.
        base_offset: Offset,
        /// The lowest valid base offset.
        expected: Offset,
    },
    /// Bytes from a leader are not complete batches.
    #[error("the bytes are not complete batches: {0}")]
    Malformed(MalformedBatch),
    /// A batch is invalid.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The disk failed, or a file is damaged.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// Why a read failed.
#[derive(Debug, Error)]
pub enum ReadError {
    /// `OFFSET_OUT_OF_RANGE`.
    #[error(
        "Received request for offset {from}, but we only have log segments from offset {log_start} up to {log_end}"
    )]
    OutOfRange {
        /// The requested offset.
        from: Offset,
        /// The log start offset.
        log_start: Offset,
        /// The log end offset.
        log_end: Offset,
    },
    /// The disk failed, or a file is damaged.
    #[error(transparent)]
    Storage(#[from] StorageError),
}
