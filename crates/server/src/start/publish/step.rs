//! Decides what new metadata means for a replica that this broker hosts. Pure.

/// What the broker knows of the replica.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Hosted {
    /// The metadata still gives the partition to this broker.
    pub(super) is_replica: bool,
    pub(super) leads: bool,
    /// A shrink has given the topic the name of its original.
    pub(super) has_other_name: bool,
    /// As a follower, it is in a disk operation.
    pub(super) waits_for_disk: bool,
    /// Its successor copies the last records from it.
    pub(super) hands_over: bool,
}

/// What the broker does with it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    Rename,
    /// The metadata for all other partitions would wait for that disk too.
    Defer,
    TakeRole,
    /// The replica is removed when its successor has all records.
    HandOver,
    Remove,
}

impl Hosted {
    pub(super) fn step(self) -> Step {
        if self.is_replica && self.has_other_name {
            Step::Rename
        } else if self.waits_for_disk && !self.leads {
            Step::Defer
        } else if self.is_replica {
            Step::TakeRole
        } else if self.hands_over {
            Step::HandOver
        } else {
            Step::Remove
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_disk_defers_a_follower_but_no_leader_and_no_rename() {
        let slow = Hosted { is_replica: true, waits_for_disk: true, ..Hosted::default() };
        assert_eq!(slow.step(), Step::Defer);
        assert_eq!(Hosted { leads: true, ..slow }.step(), Step::TakeRole);
        assert_eq!(Hosted { has_other_name: true, ..slow }.step(), Step::Rename);
    }

    #[test]
    fn a_removed_replica_serves_its_successor_first() {
        assert_eq!(Hosted::default().step(), Step::Remove);
        assert_eq!(Hosted { hands_over: true, ..Hosted::default() }.step(), Step::HandOver);
    }
}
