//! The names of the files in a partition's directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kalda_env::Disk;

use crate::backlog::{Backlog, Syncs};
use crate::error::StorageError;

pub(crate) const LOG: &str = "log";
pub(crate) const INDEX: &str = "index";
pub(crate) const TIME_INDEX: &str = "timeindex";
pub(crate) const TXN_INDEX: &str = "txnindex";
pub(crate) const KEYS: &str = "keys";
pub(crate) const SNAPSHOT: &str = "snapshot";
/// An empty file, named after the first offset of damage that a recovery has left in the log.
pub(crate) const SKIPPED: &str = "damaged";
pub(crate) const DELETED_SUFFIX: &str = ".deleted";
pub(crate) const CLEANED_SUFFIX: &str = ".cleaned";
pub(crate) const SWAP_SUFFIX: &str = ".swap";
pub(crate) const TMP_SUFFIX: &str = ".tmp";
pub(crate) const QUARANTINE_SUFFIX: &str = ".quarantine";
pub(crate) const CUT_SUFFIX: &str = ".cut";
pub(crate) const LEADER_EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";
/// An empty file in the directory of a log with placeholders.
pub(crate) const PLACEHOLDERS: &str = "diskless";
/// An empty file in the directory of a compacted log that has gone back in time.
pub(crate) const OUTDATED: &str = "kalda-outdated";
/// An empty file in the directory of a tiered log that needs a snapshot from the tier.
pub(crate) const LACKS_PRODUCERS: &str = "kalda-lacks-producers";
pub(crate) const RESUME_POINT: &str = "kalda-resume-point";
/// The file in which a log has the id of its topic.
pub const PARTITION_METADATA: &str = "partition.metadata";

/// The directory of a partition.
#[derive(Clone, Debug)]
pub(crate) struct Home {
    /// The disk, with the changes that wait for the flusher.
    pub(crate) disk: Arc<dyn Disk>,
    /// The same object, to queue such changes.
    pub(crate) backlog: Arc<Backlog>,
    pub(crate) dir: PathBuf,
    /// Whether a lookup has found a damaged or missing index.
    has_flaws: Arc<AtomicBool>,
}

/// A file of a segment. Its path is built only to open it, or for an error.
#[derive(Clone, Copy, Debug)]
pub(crate) struct At<'a> {
    pub(crate) home: &'a Home,
    base: i64,
    kind: &'static str,
}

impl At<'_> {
    pub(crate) fn path(&self) -> PathBuf {
        self.home.path(self.base, self.kind)
    }

    pub(crate) fn failed(&self, source: io::Error) -> StorageError {
        StorageError::Disk { path: self.path(), source }
    }
}

impl Home {
    pub(crate) fn new(disk: Arc<dyn Disk>, dir: PathBuf) -> Self {
        let backlog = Backlog::new(disk);
        Self { disk: Arc::clone(&backlog) as _, backlog, dir, has_flaws: Arc::default() }
    }

    /// Performs the backlog on this thread.
    pub(crate) fn catch_up(&self) -> Result<(), StorageError> {
        self.backlog.perform(&self.dir, self.backlog.end(), Syncs::Own).map(drop)
    }

    /// Whether an index must be rebuilt.
    pub(crate) fn has_flaws(&self) -> bool {
        self.has_flaws.load(Ordering::Relaxed)
    }

    pub(crate) fn set_flaws(&self, has_flaws: bool) {
        self.has_flaws.store(has_flaws, Ordering::Relaxed);
    }

    /// The file of `kind` of the segment with the base offset `base`.
    pub(crate) fn at(&self, base: i64, kind: &'static str) -> At<'_> {
        At { home: self, base, kind }
    }

    /// The path of this file.
    pub(crate) fn path(&self, base: i64, kind: &str) -> PathBuf {
        self.dir.join(file_name(base, kind))
    }
}

/// A file name such as `00000000000000000042.log`.
pub(crate) fn file_name(base: i64, kind: &str) -> String {
    format!("{base:020}.{kind}")
}

/// Parses the offset in the name of a file of `kind`.
pub(crate) fn parse(name: &str, kind: &str) -> Option<i64> {
    let digits = name.strip_suffix(kind)?.strip_suffix('.')?;
    let is_offset = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_offset.then(|| digits.parse().ok())?
}

/// Appends `suffix` to the file name of `path`.
pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip() {
        assert_eq!(file_name(42, LOG), "00000000000000000042.log");
        assert_eq!(parse("00000000000000000042.log", LOG), Some(42));
        for name in ["00000000000000000042.log.deleted", "x.log", ".log", "42.timeindex", "-1.log"]
        {
            assert_eq!(parse(name, LOG), None, "{name}");
        }
        assert_eq!(parse("00000000000000000007.timeindex", INDEX), None);
    }
}
