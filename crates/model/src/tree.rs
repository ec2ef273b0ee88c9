//! Builds a `BTreeMap` or a `BTreeSet` from an iterator, with little work for the compiler.
//!
//! `collect` and `from_iter` sort the items first, and the compiler generates that sort again for each type of iterator.
//! Insertion needs only code that every map has. As with `collect`, the last value of a key stays.

use std::collections::{BTreeMap, BTreeSet};

/// A `BTreeMap` or a `BTreeSet` with items of the type `T`.
pub trait Tree<T>: Default + Extend<T> {
    /// Like `from_iter`.
    fn of(items: impl IntoIterator<Item = T>) -> Self {
        let mut tree = Self::default();
        tree.extend(items);
        tree
    }
}

impl<K: Ord, V> Tree<(K, V)> for BTreeMap<K, V> {}

impl<T: Ord> Tree<T> for BTreeSet<T> {}

/// Gives every iterator [`collect_tree`](Self::collect_tree).
pub trait CollectTree: Iterator + Sized {
    /// Like `collect`.
    fn collect_tree<C: Tree<Self::Item>>(self) -> C {
        C::of(self)
    }
}

impl<I: Iterator> CollectTree for I {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_is_that_of_collect() {
        let items = [(2, 'a'), (1, 'b'), (2, 'c')];
        assert_eq!(items.into_iter().collect_tree::<BTreeMap<_, _>>(), BTreeMap::from(items));
        assert_eq!(BTreeSet::of(items), BTreeSet::from(items));
    }
}
