//! What it means for a backup that offsets have no record. No I/O.
//!
//! Compaction removes a record because of a newer, committed one. So a gap does no harm if the backup chooses its time
//! after it has read the gap, and if it has missed no tombstone.

/// What one pass over a partition has read.
#[derive(Default)]
pub(super) struct Pass {
    records: i64,
    /// A tombstone may have expired between the reading of its key's value and that of its own offset.
    may_lack_tombstone: bool,
    /// The number of records in the pass before, up to the same end.
    earlier: Option<i64>,
}

impl Pass {
    /// A response has a gap, and the backup has run for so long that tombstones can have expired.
    pub(super) fn on_late_gap(&mut self) {
        self.may_lack_tombstone |= self.records > 0;
    }

    pub(super) fn on_records(&mut self, count: i64) {
        self.records += count;
    }

    /// The pass that must follow this one. Records only disappear, so two passes with as many have read the same log.
    pub(super) fn repetition(&self) -> Option<Self> {
        (self.may_lack_tombstone && self.earlier != Some(self.records))
            .then(|| Self { earlier: Some(self.records), ..Self::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_pass_is_repeated_until_the_log_stands_still() {
        let read = |mut pass: Pass, responses: &[i64]| {
            for count in responses {
                pass.on_late_gap();
                pass.on_records(*count);
            }
            pass.repetition()
        };
        assert!(read(Pass::default(), &[5]).is_none());
        let second = read(Pass::default(), &[5, 2]).unwrap();
        let third = read(second, &[4, 2]).unwrap();
        assert!(read(third, &[3, 3]).is_none());
    }
}
