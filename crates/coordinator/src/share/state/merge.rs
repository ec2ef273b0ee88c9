//! Combines the stored state with an update.

use kalda_model::Offset;

use super::super::StateBatch;

/// Applies `changed` to `batches`. Both have no overlaps and are in order, and so is the result. A
/// finished record stays finished. Otherwise the higher number of deliveries counts, and then the
/// later state.
pub(in crate::share) fn merge(
    batches: &mut Vec<StateBatch>,
    changed: &[StateBatch],
    start: Offset,
) {
    for new in changed {
        let new = StateBatch { first: new.first.max(start), ..*new };
        if new.first <= new.last {
            put(batches, new);
        }
    }
    cut(batches, start);
}

/// Removes the states before `start`.
pub(super) fn cut(batches: &mut Vec<StateBatch>, start: Offset) {
    let gone = batches.partition_point(|batch| batch.last < start);
    batches.drain(..gone);
    if let Some(first) = batches.first_mut() {
        first.first = first.first.max(start);
    }
}

fn put(batches: &mut Vec<StateBatch>, new: StateBatch) {
    let from = batches.partition_point(|batch| batch.last < new.first);
    let to = from + batches[from..].partition_point(|batch| batch.first <= new.last);
    // The neighbours may join the new batch.
    let (from, to) = (from.saturating_sub(1), (to + 1).min(batches.len()));
    let mut pieces: Vec<StateBatch> = Vec::with_capacity(to - from + 2);
    let mut next = new.first;
    let mut rest = None;
    for old in &batches[from..to] {
        if old.last < new.first {
            add(&mut pieces, *old);
            continue;
        }
        if old.first > new.last {
            rest = Some(*old);
            break;
        }
        add(&mut pieces, StateBatch { last: new.first.plus(-1), ..*old });
        add(&mut pieces, StateBatch { first: next, last: old.first.plus(-1), ..new });
        let (first, last) = (old.first.max(new.first), old.last.min(new.last));
        let newer = if rank(&new) >= rank(old) { new } else { *old };
        add(&mut pieces, StateBatch { first, last, ..newer });
        next = last.plus(1);
        if old.last > new.last {
            add(&mut pieces, StateBatch { first: next, ..*old });
        }
    }
    add(&mut pieces, StateBatch { first: next, ..new });
    if let Some(old) = rest {
        add(&mut pieces, old);
    }
    batches.splice(from..to, pieces);
}

fn rank(batch: &StateBatch) -> (bool, i16, i8) {
    (batch.state.is_final(), batch.deliveries, batch.state.code())
}

pub(super) fn add(pieces: &mut Vec<StateBatch>, next: StateBatch) {
    if next.first > next.last {
        return;
    }
    match pieces.last_mut() {
        Some(before) if before.is_followed_by(&next) => {
            before.last = next.last;
            before.deliveries = before.deliveries.max(next.deliveries);
        }
        _ => pieces.push(next),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::share::DeliveryState;

    fn batch(first: i64, last: i64, state: u8, deliveries: i16) -> StateBatch {
        let states =
            [DeliveryState::Available, DeliveryState::Acknowledged, DeliveryState::Archived];
        let state = states[usize::from(state)];
        StateBatch { first: Offset(first), last: Offset(last), state, deliveries }
    }

    proptest! {
        /// The merge equals one that looks at each offset on its own.
        #[test]
        fn each_offset_gets_the_right_state(
            updates in proptest::collection::vec((0..40_i64, 0..9_i64, 0..3_u8, 1..4_i16, 0..6_i64), 1..20),
        ) {
            let mut batches = Vec::new();
            let mut each: BTreeMap<i64, (bool, i16)> = BTreeMap::new();
            let mut start = 0;
            for (first, len, state, deliveries, step) in updates {
                start += step / 3;
                let new = batch(first, first + len, state, deliveries);
                merge(&mut batches, &[new], Offset(start));
                for offset in first..=first + len {
                    let state = each.entry(offset).or_insert((false, 0));
                    *state = (*state).max((new.state.is_final(), deliveries));
                }
                each.retain(|offset, _| *offset >= start);
                let mut next = i64::MIN;
                let mut merged = BTreeMap::new();
                for batch in &batches {
                    prop_assert!(batch.first.0 >= next && batch.first <= batch.last, "{batches:?}");
                    next = batch.last.0 + 1;
                    for offset in batch.first.0..next {
                        merged.insert(offset, (batch.state.is_final(), batch.deliveries));
                    }
                }
                prop_assert_eq!(merged.len(), each.len());
                for (offset, (is_final, deliveries)) in &each {
                    let (merged_final, merged_deliveries) = merged[offset];
                    prop_assert_eq!(merged_final, *is_final);
                    prop_assert!(*is_final || merged_deliveries == *deliveries);
                }
                for pair in batches.windows(2) {
                    prop_assert!(!pair[0].is_followed_by(&pair[1]), "equal neighbours are one batch");
                }
            }
        }
    }
}
