//! The plan for a disk that fills up: who may write at which free space. No I/O. See
//! `docs/decisions/0032-a-nearly-full-disk-keeps-space-for-its-repair.md`.

use kalda_env::disk::Inodes;

/// What takes space on a disk, in the order in which it must stop. The metadata never stops.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Claim {
    /// Bytes that could go: those that a copier holds, and deleted files during `file.delete.delay.ms`.
    Delay,
    /// The records of producers.
    Producer,
    /// The records that a follower copies.
    Follower,
    /// Committed offsets and the other internal topics, on leaders and followers.
    InternalTopic,
    /// The new segments of a compaction or a split, which win space back.
    Rewrite,
}

/// How many of the [`Claim`]s have stopped.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum Room {
    /// None.
    #[default]
    Enough,
    /// Nothing that could go is kept.
    Tight,
    /// Leaders refuse producers. Followers still copy, so that they stay in sync when all disks fill up together.
    Short,
    /// Followers stop copying, also after a failed write. This lasts until producers may write again, so that a
    /// replica does not leave the ISR for every segment that is deleted.
    Full,
    /// Internal topics take no records either.
    Exhausted,
}

/// One look at a file system.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct DiskPlan {
    /// Its size in bytes; 0 if it reports none.
    pub total: u64,
    /// Its free bytes.
    pub usable: u64,
    /// `log.dir.free.bytes.min`. With 0, only a failed write or a lack of inodes stops anything.
    pub min: u64,
    /// Its inodes, if it counts them.
    pub inodes: Option<Inodes>,
}

/// Each room with the first claim that it allows.
const STEPS: [(Room, Claim); 4] = [
    (Room::Enough, Claim::Delay),
    (Room::Tight, Claim::Producer),
    (Room::Short, Claim::Follower),
    (Room::Full, Claim::InternalTopic),
];

impl Room {
    /// Whether the claim may take more space.
    #[inline]
    #[must_use]
    pub fn allows(self, claim: Claim) -> bool {
        self as u8 <= claim as u8
    }
}

impl DiskPlan {
    /// The free space below which a claim stops.
    #[must_use]
    pub fn floor(self, claim: Claim) -> u64 {
        match claim {
            Claim::Delay if self.min == 0 => 0,
            Claim::Delay => self.min.saturating_add((self.total / 10).min(2 << 30)),
            Claim::Producer => self.min,
            Claim::Follower => self.min / 2,
            // Below the size of the reserve, so that groups go on when another program has filled the disk.
            Claim::InternalTopic => (self.min / 4).min(6 << 20),
            Claim::Rewrite => (self.min / 16).min(2 << 20),
        }
    }

    /// The room after this look. `has_failed` says that a write failed a moment ago, for example because of a quota.
    #[must_use]
    pub fn room(self, before: Room, has_failed: bool) -> Room {
        match self.room_by_bytes().max(self.room_by_inodes()) {
            room if has_failed || room == Room::Short && before >= Room::Full => {
                room.max(Room::Full)
            }
            room => room,
        }
    }

    /// The inodes, if they leave less room than the bytes. XFS and ZFS derive their number from the free bytes.
    #[must_use]
    pub fn scarce_inodes(self) -> Option<Inodes> {
        if self.room_by_inodes() > self.room_by_bytes() { self.inodes } else { None }
    }

    /// Whether there are no inodes for the log of a new partition. It stops before the producers of the others do.
    #[must_use]
    pub fn refuses_logs(self) -> bool {
        self.inodes.is_some_and(|inodes| inodes.usable < 2 * inodes_min(inodes))
    }

    fn room_by_bytes(self) -> Room {
        let step = STEPS.into_iter().find(|(_, claim)| self.usable >= self.floor(*claim));
        step.map_or(Room::Exhausted, |(room, _)| room)
    }

    /// Internal topics go on, because they seldom need a file.
    fn room_by_inodes(self) -> Room {
        let Some(inodes) = self.inodes else { return Room::Enough };
        let min = inodes_min(inodes);
        match inodes.usable {
            usable if usable < min / 2 => Room::Full,
            usable if usable < min => Room::Short,
            usable if usable < 2 * min + (inodes.total / 10).min(100_000) => Room::Tight,
            _ => Room::Enough,
        }
    }

    /// How many bytes can be written before `room` shrinks. `None` if only a failed write can shrink it, or nothing.
    #[must_use]
    pub fn leeway(self, room: Room) -> Option<u64> {
        let (_, claim) = STEPS.into_iter().find(|step| step.0 == room && self.min > 0)?;
        Some(self.usable.saturating_sub(self.floor(claim)))
    }

    /// The largest segment that a compaction or a split may write now. The other half is for concurrent writers.
    #[must_use]
    pub fn rewrite_bytes_max(self) -> u64 {
        self.usable.saturating_sub(self.floor(Claim::Rewrite)) / 2
    }
}

/// The free inodes below which producers stop.
fn inodes_min(inodes: Inodes) -> u64 {
    (inodes.total / 20).min(256)
}

#[cfg(test)]
mod tests {
    use super::Room::{Enough, Exhausted, Full, Short, Tight};
    use super::*;

    const CLAIMS: [Claim; 5] =
        [Claim::Delay, Claim::Producer, Claim::Follower, Claim::InternalTopic, Claim::Rewrite];

    fn with(usable: u64) -> DiskPlan {
        DiskPlan { total: 1000, usable, min: 100, inodes: None }
    }

    #[test]
    fn the_claims_stop_in_order_and_followers_continue_with_producers() {
        let mut room = Enough;
        for (usable, expected, allowed) in [
            (200, Enough, 5),
            (199, Tight, 4),
            (100, Tight, 4),
            (99, Short, 3),
            (50, Short, 3),
            (49, Full, 2),
            (24, Exhausted, 1),
            (25, Full, 2),
            (99, Full, 2),
            (100, Tight, 4),
        ] {
            room = with(usable).room(room, false);
            assert_eq!(room, expected, "{usable}");
            assert_eq!(CLAIMS.iter().filter(|claim| room.allows(**claim)).count(), allowed);
        }
        assert_eq!(DiskPlan { min: 0, ..with(0) }.room(Enough, false), Enough, "it is off");
        assert_eq!(with(900).room(Enough, true), Full);
    }

    #[test]
    fn a_lack_of_inodes_stops_deleted_topics_then_new_logs_then_producers() {
        let plan = |bytes, usable| DiskPlan {
            inodes: Some(Inodes { total: 6000, usable }),
            ..with(bytes)
        };
        for (usable, room, refuses_logs) in [
            (1112, Enough, false),
            (1111, Tight, false),
            (511, Tight, true),
            (255, Short, true),
            (127, Full, true),
            (0, Full, true),
        ] {
            let plan = plan(900, usable);
            assert_eq!((plan.room(Enough, false), plan.refuses_logs()), (room, refuses_logs));
            assert_eq!(plan.scarce_inodes().is_some(), room > Enough, "{usable}");
        }
        assert_eq!(plan(0, 0).scarce_inodes(), None, "the bytes are the cause");
    }

    #[test]
    fn a_rewrite_has_room_wherever_internal_topics_stop() {
        for min in [1 << 20, 64 << 20, 1 << 40] {
            let plan = DiskPlan { total: 1 << 41, usable: 0, min, inodes: None };
            assert!(CLAIMS.map(|claim| plan.floor(claim)).is_sorted_by(|one, next| one > next));
            let stopped = DiskPlan { usable: plan.floor(Claim::InternalTopic), ..plan };
            assert!(stopped.rewrite_bytes_max() >= (min / 32).min(2 << 20));
        }
    }

    #[test]
    fn the_room_shrinks_with_the_first_byte_beyond_its_leeway() {
        for (room, usable) in [(Enough, 300), (Tight, 100), (Short, 99), (Full, 70)] {
            let left = usable - with(usable).leeway(room).unwrap();
            assert_eq!(with(left).room(room, false), room);
            assert!(with(left - 1).room(room, false) > room);
        }
        assert_eq!(with(10).leeway(Exhausted), None);
        assert_eq!(DiskPlan { min: 0, ..with(10) }.leeway(Enough), None);
    }
}
