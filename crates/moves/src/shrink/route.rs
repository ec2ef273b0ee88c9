//! Decides which new partition gets a record, and where a group continues. It sends nothing.
//!
//! The old partitions that feed the same new ones are a family. Within a family, one offset for each
//! new partition must stand for a group's offsets in all old ones. So the copy proceeds in cuts: it
//! takes all records that the slowest group has read, then those of the next group, and so on.

use kalda_operations::Partitioner;

/// An offset for each partition, by index.
pub(super) type Positions = Vec<i64>;

#[derive(Clone, Copy, Debug)]
pub(super) struct Route {
    pub(super) old_count: usize,
    pub(super) new_count: usize,
    pub(super) partitioner: Partitioner,
    /// The partitioner is a guess, so every key must be where it would have put it.
    pub(super) is_guess: bool,
}

/// A state of the copy.
#[derive(Clone, Debug)]
pub(super) struct Checkpoint {
    /// The offset after the last copied record of each old partition, or 0.
    pub(super) read_ends: Positions,
    /// All records below these offsets are copied.
    pub(super) copied: Positions,
    pub(super) new_ends: Positions,
}

/// Where a group continues.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Continuation {
    pub(super) offsets: Positions,
    /// The most records that it gets a second time.
    pub(super) repeats: i64,
}

/// The part of a merge before the first record that a group has not read, in each family.
pub(super) struct Prefix {
    positions: Positions,
    is_over: Vec<bool>,
}

impl Prefix {
    pub(super) fn new(route: &Route, group: &Positions) -> Self {
        Self { positions: group.clone(), is_over: vec![false; route.families()] }
    }

    pub(super) fn on_record(&mut self, old: usize, offset: i64) {
        let (family, position) = (old % self.is_over.len(), &mut self.positions[old]);
        self.is_over[family] |= offset >= *position;
        if self.is_over[family] {
            *position = offset.min(*position);
        }
    }

    pub(super) fn positions(&self) -> &Positions {
        &self.positions
    }
}

impl Route {
    /// The new partition of a record; `None` if it contradicts the guess.
    pub(super) fn target(&self, old: usize, key: Option<&[u8]>) -> Option<usize> {
        let was = self.partitioner.place(key, self.old_count).filter(|_| self.is_guess);
        let target = self.partitioner.place(key, self.new_count).unwrap_or(old % self.new_count);
        was.is_none_or(|was| was == old).then_some(target)
    }

    /// A partition belongs to the family with the number of its index modulo this.
    pub(super) fn families(&self) -> usize {
        if self.partitioner == Partitioner::None { self.new_count } else { 1 }
    }

    pub(super) fn sources(&self, family: usize) -> impl Iterator<Item = usize> + use<> {
        (family..self.old_count).step_by(self.families())
    }

    /// Ascending cuts, so that each group has one at or below its positions. It is exact unless a
    /// group that has read more is behind it in some partition of the family.
    pub(super) fn cuts(&self, groups: &[&Positions]) -> Vec<Positions> {
        let mut cuts = vec![vec![0; self.old_count]; groups.len()];
        for family in 0..self.families() {
            let mut sorted = groups.to_vec();
            sorted
                .sort_by_key(|it| self.sources(family).map(|at| i128::from(it[at])).sum::<i128>());
            for at in self.sources(family) {
                let mut lowest = i64::MAX;
                for (cut, group) in cuts.iter_mut().zip(&sorted).rev() {
                    lowest = lowest.min(group[at]);
                    cut[at] = lowest;
                }
            }
        }
        cuts.dedup();
        cuts
    }

    /// Takes for each family the last checkpoint all of whose records the group has read. The first
    /// checkpoint must have no records.
    pub(super) fn continuation(
        &self,
        checkpoints: &[Checkpoint],
        group: &Positions,
    ) -> Continuation {
        let mut continuation = Continuation { offsets: vec![0; self.new_count], repeats: 0 };
        for family in 0..self.families() {
            let is_read =
                |it: &&Checkpoint| self.sources(family).all(|at| it.read_ends[at] <= group[at]);
            let found = checkpoints.iter().rev().find(is_read).unwrap_or(&checkpoints[0]);
            let beyond = self.sources(family).map(|at| (group[at] - found.copied[at]).max(0));
            continuation.repeats += beyond.sum::<i64>();
            for at in (family..self.new_count).step_by(self.families()) {
                continuation.offsets[at] = found.new_ends[at];
            }
        }
        continuation
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLD: Route =
        Route { old_count: 4, new_count: 2, partitioner: Partitioner::None, is_guess: false };

    /// Copies dense logs cut by cut, and returns where each group continues.
    fn continuations(groups: &[Positions]) -> Vec<(Positions, i64)> {
        let cuts = FOLD.cuts(&groups.iter().collect::<Vec<_>>());
        let checkpoint = |cut: Positions| Checkpoint {
            new_ends: vec![cut[0] + cut[2], cut[1] + cut[3]],
            read_ends: cut.clone(),
            copied: cut,
        };
        let all: Vec<_> = [vec![0; 4]].into_iter().chain(cuts).map(checkpoint).collect();
        groups
            .iter()
            .map(|it| FOLD.continuation(&all, it))
            .map(|it| (it.offsets, it.repeats))
            .collect()
    }

    #[test]
    fn groups_are_exact_if_each_family_can_order_them() {
        let groups = [vec![5, 1, 7, 1], vec![2, 9, 7, 3]];
        assert_eq!(continuations(&groups), [(vec![12, 2], 0), (vec![9, 12], 0)]);
    }

    #[test]
    fn of_two_groups_that_cross_the_slower_one_repeats_and_none_skips() {
        let groups = [vec![5, 0, 1, 0], vec![2, 0, 9, 0]];
        assert_eq!(continuations(&groups), [(vec![3, 0], 3), (vec![11, 0], 0)]);
    }

    #[test]
    fn the_hashes_have_their_published_values() {
        assert_eq!(kalda_records::crc32(b"123456789"), 0xCBF4_3926);
        // FNV-1a of "a" is 0xE40C292C, which Sarama reads as a negative number.
        assert_eq!(Partitioner::Fnv1a.place(Some(b"a"), 1_000_000_000), Some(468_965_076));
    }

    #[test]
    fn a_key_in_another_partition_contradicts_only_a_guess() {
        let route =
            Route { new_count: 3, partitioner: Partitioner::Murmur2, is_guess: true, ..FOLD };
        let key = Some(&b"key"[..]);
        let [old, new] = [4, 3].map(|count| Partitioner::Murmur2.place(key, count).unwrap());
        assert_eq!(route.target(old, key), Some(new));
        assert_eq!(route.target(old ^ 1, key), None);
        assert_eq!(Route { is_guess: false, ..route }.target(old ^ 1, key), Some(new));
        assert_eq!(route.target(3, None), Some(0));
    }
}
