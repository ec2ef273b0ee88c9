//! A conversion brings the records of a diskless partition to the disks. An erasure may then remove records that shared
//! objects still have, so no recovery may take them from there.

use std::fmt;

use kalda_model::{LeaderEpoch, Offset};

/// Covers the batches that end at `end` or before, and were uploaded in `leader_epoch` or earlier. A later epoch can give
/// the same offsets to other records, after a recovery or an unclean election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Conversion {
    /// The last leader epoch of the log at that time.
    pub leader_epoch: LeaderEpoch,
    /// The high watermark at that time.
    pub end: Offset,
}

impl Conversion {
    /// `None` for a key that Kalda has not written.
    #[must_use]
    pub fn at(key: &str) -> Option<Self> {
        let (epoch, end) = key.rsplit('/').next()?.split_once('-')?;
        Some(Self {
            leader_epoch: LeaderEpoch(epoch.parse().ok()?),
            end: Offset(end.parse().ok()?),
        })
    }

    /// The offset up to which the uploads of `epoch` are converted.
    pub(super) fn end_for(all: &[Self], epoch: LeaderEpoch) -> Offset {
        all.iter()
            .filter(|it| it.leader_epoch >= epoch)
            .fold(Offset::ZERO, |end, it| end.max(it.end))
    }
}

/// The end of its key.
impl fmt::Display for Conversion {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}-{}", self.leader_epoch.0, self.end.0)
    }
}
