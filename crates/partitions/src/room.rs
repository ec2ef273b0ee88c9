//! How much room the disk of a log directory has for records.

/// The free space of a file system, compared with `log.dir.free.bytes.min`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum Room {
    /// The minimum or more.
    #[default]
    Enough,
    /// Less than the minimum. Its leaders take no records of producers. Its followers still copy, so
    /// that they stay in sync when all disks fill up at the same time.
    Short,
    /// Its followers stop copying: there was less than half of the minimum, or a write failed. This
    /// lasts until the minimum is free again, so that a replica does not leave the ISR for every
    /// segment that is deleted.
    Full,
}

impl Room {
    /// The room after another look at the disk: `usable` bytes are free, and `min` should be.
    /// `has_failed` says that a write failed a moment ago, for example because of a disk quota.
    #[must_use]
    pub fn after(self, usable: u64, min: u64, has_failed: bool) -> Self {
        match self {
            _ if has_failed => Self::Full,
            _ if usable >= min => Self::Enough,
            Self::Full => Self::Full,
            _ if usable < min / 2 => Self::Full,
            _ => Self::Short,
        }
    }

    /// How many bytes can be written before the room shrinks. `None` if only a failed write can shrink it,
    /// or nothing.
    pub fn leeway(self, usable: u64, min: u64) -> Option<u64> {
        match self {
            _ if min == 0 => None,
            Self::Enough => Some(usable.saturating_sub(min)),
            Self::Short => Some(usable.saturating_sub(min / 2)),
            Self::Full => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Room::{Enough, Full, Short};

    #[test]
    fn copies_stop_after_appends_and_both_continue_together() {
        let mut room = Enough;
        for (usable, expected) in [
            (101, Enough),
            (100, Enough),
            (99, Short),
            (50, Short),
            (101, Enough),
            (49, Full),
            (99, Full),
            (100, Enough),
            (0, Full),
        ] {
            room = room.after(usable, 100, false);
            assert_eq!(room, expected, "{usable}");
        }
        assert_eq!(Enough.after(0, 0, false), Enough, "the setting is off");
        assert_eq!(Enough.after(1 << 30, 100, true), Full);
    }

    #[test]
    fn the_room_shrinks_with_the_first_byte_beyond_its_leeway() {
        for (room, usable) in [(Enough, 300), (Enough, 100), (Short, 99), (Short, 50)] {
            let left = usable - room.leeway(usable, 100).unwrap();
            assert_eq!(room.after(left, 100, false), room);
            assert!(room.after(left - 1, 100, false) > room);
        }
        assert_eq!((Full.leeway(10, 100), Enough.leeway(10, 0)), (None, None));
    }
}
