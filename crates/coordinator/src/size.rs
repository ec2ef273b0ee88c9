//! Estimates the memory of the coordinators' state, with the overhead of the allocator and the unused room of collections.
//!
//! No function here walks through a collection of partitions, so measuring a group costs little for each member.

use std::collections::BTreeMap;

use kalda_extensions::state::queue::{Fate, Marks};

/// The entries in a node of a `BTreeMap` or `BTreeSet`.
const NODE_LEN: usize = 11;

/// One allocation. The allocator adds 8 bytes, and rounds up to 16.
pub(crate) const fn block(bytes: usize) -> usize {
    match bytes {
        0 => 0,
        1..24 => 32,
        _ => (bytes + 8).next_multiple_of(16),
    }
}

pub(crate) const fn text(text: &str) -> usize {
    block(text.len())
}

pub(crate) fn optional(text: Option<&String>) -> usize {
    text.map_or(0, |text| block(text.len()))
}

/// A list of strings.
pub(crate) fn names(names: &[String]) -> usize {
    block(size_of_val(names)) + names.iter().map(|name| text(name)).sum::<usize>()
}

/// A vector that began with room for one `T`, and has grown to `len`.
pub(crate) const fn list<T>(len: usize) -> usize {
    let capacity = match len {
        0 | 1 => len,
        2 => 4,
        _ => len.next_power_of_two(),
    };
    block(capacity * size_of::<T>())
}

/// One `T` in a large tree, whose nodes have 6.5 entries on average.
pub(crate) const fn entry<T>() -> usize {
    node::<T>() * 2 / 13
}

/// A tree with `len` entries of the type `T`.
pub(crate) const fn tree<T>(len: usize) -> usize {
    match len {
        0 => 0,
        1..=NODE_LEN => node::<T>(),
        _ => len * entry::<T>(),
    }
}

/// A tree by name, without what its values point to.
pub(crate) fn by_name<'a, V>(names: impl ExactSizeIterator<Item = &'a String>) -> usize {
    tree::<(String, V)>(names.len()) + names.map(|name| text(name)).sum::<usize>()
}

/// A stored value with many short strings, from the length of its encoding.
pub(crate) fn decoded<M: kalda_protocol::Message>(value: &M) -> usize {
    4 * value.size(*M::VERSIONS.end())
}

/// The marks of a share partition. One takes about six bytes, and its share of the chunk that holds it.
pub(crate) fn marks(marks: &Marks) -> usize {
    match marks.ranges(Fate::Waiting) + marks.ranges(Fate::Failed) {
        0 => 0,
        ranges => 500 + 9 * ranges,
    }
}

/// A tree keeps its last node when it becomes empty, and that of a group's members takes kilobytes.
pub(crate) fn free_if_empty<K, V>(tree: &mut BTreeMap<K, V>) {
    if tree.is_empty() {
        tree.clear();
    }
}

const fn node<T>() -> usize {
    block(16 + NODE_LEN * size_of::<T>())
}
