//! A witness: an empty file whose name says that a segment exists, and what it is like.
//!
//! The name ends in `.deleted`. Apache Kafka and earlier releases remove such files when they open a log, so no
//! witness outlives a change that they make. See `docs/decisions/0057-a-missing-file-is-evidence.md`.

use std::path::PathBuf;

use crate::names::{DELETED_SUFFIX, Home};

const PREFIX: &str = "kalda-witness-";

/// What is known about the files of one segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Witness {
    pub(crate) base: i64,
    /// The number of entries in the transaction index. That of an active segment may have grown since.
    pub(crate) aborted: u64,
    /// `None` for an active segment.
    pub(crate) sealed: Option<SealedFile>,
}

/// The log file of a sealed segment, after it was synced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SealedFile {
    /// The base offset of the next segment, which existed too.
    pub(crate) end: i64,
    pub(crate) size: u64,
    /// The checksum of the first batch; 0 if that was damaged.
    pub(crate) first_crc: u32,
    /// Only a file with another time or size is read at the start. 0 if the disk has no times.
    pub(crate) modified_ms: i64,
}

impl Witness {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let mut numbers = name.strip_prefix(PREFIX)?.strip_suffix(DELETED_SUFFIX)?.split('-');
        let (base, aborted) = (numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?);
        let sealed = match numbers.next() {
            None => None,
            Some(end) => Some(SealedFile {
                end: end.parse().ok().filter(|end| *end > base)?,
                size: numbers.next()?.parse().ok()?,
                first_crc: numbers.next()?.parse().ok()?,
                modified_ms: numbers.next()?.parse().ok()?,
            }),
        };
        numbers.next().is_none().then_some(Self { base, aborted, sealed })
    }

    pub(crate) fn path(&self, home: &Home) -> PathBuf {
        home.dir.join(self.name())
    }

    fn name(&self) -> String {
        let sealed = self.sealed.map_or_else(String::new, |file| {
            format!("-{}-{}-{}-{}", file.end, file.size, file.first_crc, file.modified_ms)
        });
        format!("{PREFIX}{}-{}{sealed}{DELETED_SUFFIX}", self.base, self.aborted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip() {
        let file = SealedFile { end: 200, size: 4096, first_crc: u32::MAX, modified_ms: 17 };
        for (sealed, name) in [
            (None, "kalda-witness-100-2.deleted"),
            (Some(file), "kalda-witness-100-2-200-4096-4294967295-17.deleted"),
        ] {
            let witness = Witness { base: 100, aborted: 2, sealed };
            assert_eq!((&*witness.name(), Witness::parse(name)), (name, Some(witness)));
            // A witness is deleted like any other file of its segment.
            assert_eq!(Witness::parse(&format!("{name}.deleted")), None);
        }
        for name in ["kalda-witness-100.deleted", "kalda-witness-100-2-100-1-1-1.deleted"] {
            assert_eq!(Witness::parse(name), None, "{name}");
        }
    }
}
