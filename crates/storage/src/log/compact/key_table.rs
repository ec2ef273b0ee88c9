//! Whole keys with a number each, in as little memory as possible.
//!
//! A large table does not fit into the processor's caches. So the caller collects some keys, and [`KeyTable::warm`] loads
//! their memory at the same time, which takes little longer than for one key. `hashbrown` cannot do that, and its sizes
//! are powers of two.

use std::hint::black_box;

/// An entry of the arena has the number, then the length of the key, then the key.
const NUMBER_BYTES: usize = 4;
/// A length from this on follows in four more bytes.
const LONG_KEY: u8 = u8::MAX;
/// A slot has 32 bits.
const ARENA_BYTES_MAX: usize = 1 << 31;
/// At most four of five slots of four bytes are used.
const SLOT_BYTES_PER_KEY: usize = 5;
const KEYS_MIN: usize = 16;
const GROWTH: usize = 4;
/// So many keys are warmed together.
pub(super) const WARMED_KEYS: usize = 64;

/// A hash table with linear probing.
#[derive(Debug)]
pub(super) struct KeyTable {
    /// The entries, one after the other. An allocation for each key would cost more than the key.
    arena: Vec<u8>,
    /// 0, or one more than the position of an entry. The bits above the position are those of the key's hash.
    slots: Vec<u32>,
    position_mask: u32,
    count: usize,
    /// The table grows at this count.
    capacity: usize,
    /// Keyed, because producers choose the keys.
    hasher: ahash::RandomState,
    bytes_max: usize,
}

/// There is no room for another key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Full;

impl KeyTable {
    /// It uses at most `bytes_max`, plus one key. The first key always has room.
    pub(super) fn new(bytes_max: usize) -> Self {
        let bytes_max = bytes_max.clamp(1, ARENA_BYTES_MAX - 1);
        let (arena, hasher) = Default::default();
        let position_mask = u32::MAX >> (bytes_max as u32).leading_zeros();
        Self { arena, slots: slots_for(1), position_mask, count: 0, capacity: 1, hasher, bytes_max }
    }

    pub(super) fn hash(&self, key: &[u8]) -> u64 {
        self.hasher.hash_one(key)
    }

    /// Loads what the calls for these hashes will read. No load depends on another of its loop, so they overlap.
    pub(super) fn warm(&self, hashes: impl Iterator<Item = u64> + Clone) {
        self.warm_slots(hashes.clone());
        let (mut positions, mut count) = ([0; 2 * WARMED_KEYS], 0);
        for hash in hashes {
            for slot in self.probed(hash).map(|at| self.slots[at]).take_while(|slot| *slot != 0) {
                positions[count % positions.len()] = self.position_in(slot);
                count += usize::from(self.has_tag(slot, hash));
            }
        }
        let first_bytes = positions.iter().take(count).map(|at| self.arena[at + NUMBER_BYTES]);
        black_box(first_bytes.fold(0, u8::wrapping_add));
    }

    fn warm_slots(&self, hashes: impl Iterator<Item = u64>) {
        black_box(hashes.map(|hash| self.slots[self.home(hash)]).fold(0, u32::wrapping_add));
    }

    pub(super) fn get(&self, hash: u64, key: &[u8]) -> Option<u32> {
        self.find(hash, key).ok().map(|position| self.number_at(position))
    }

    /// Returns the number that the key had.
    pub(super) fn insert(
        &mut self,
        hash: u64,
        key: &[u8],
        number: u32,
    ) -> Result<Option<u32>, Full> {
        let mut free = match self.find(hash, key) {
            Ok(position) => {
                let earlier = self.number_at(position);
                self.arena[position..][..NUMBER_BYTES].copy_from_slice(&number.to_le_bytes());
                return Ok(Some(earlier));
            }
            Err(free) => free,
        };
        if self.count > 0 && self.bytes() >= self.bytes_max {
            return Err(Full);
        }
        if self.count == self.capacity {
            self.grow()?;
            free = self.first_free(hash);
        }
        self.slots[free] = self.slot_of(hash, self.arena.len());
        self.count += 1;
        self.arena.extend_from_slice(&number.to_le_bytes());
        match u8::try_from(key.len()) {
            Ok(len) if len < LONG_KEY => self.arena.push(len),
            _ => self.arena.extend([LONG_KEY].into_iter().chain((key.len() as u32).to_le_bytes())),
        }
        self.arena.extend_from_slice(key);
        Ok(None)
    }

    pub(super) fn bytes(&self) -> usize {
        self.arena.len() + size_of_val(&self.slots[..])
    }

    /// The last size has the slots for as many keys of the average length as the memory holds.
    fn grow(&mut self) -> Result<(), Full> {
        let fitting = self.bytes_max as u64 * self.count as u64
            / (self.arena.len() + SLOT_BYTES_PER_KEY * self.count) as u64;
        let capacity = (GROWTH * self.count).max(KEYS_MIN).min(fitting as usize);
        if capacity <= self.count + self.count / 16 {
            return Err(Full);
        }
        // The arena has all keys, so the old slots need no memory beside the new ones.
        self.slots = Vec::new();
        (self.slots, self.capacity) = (slots_for(capacity), capacity);
        let (mut position, mut some) = (0, Vec::with_capacity(WARMED_KEYS));
        while position < self.arena.len() {
            while position < self.arena.len() && some.len() < WARMED_KEYS {
                let key = self.key_at(position);
                some.push((self.hash(&self.arena[key.clone()]), position));
                position = key.end;
            }
            self.warm_slots(some.iter().map(|(hash, _)| *hash));
            for (hash, position) in some.drain(..) {
                let free = self.first_free(hash);
                self.slots[free] = self.slot_of(hash, position);
            }
        }
        Ok(())
    }

    /// The position of the key's entry, or the slot for it.
    #[inline]
    fn find(&self, hash: u64, key: &[u8]) -> Result<usize, usize> {
        for at in self.probed(hash) {
            match self.slots[at] {
                0 => return Err(at),
                slot if self.has_tag(slot, hash)
                    && self.arena[self.key_at(self.position_in(slot))] == *key =>
                {
                    return Ok(self.position_in(slot));
                }
                _ => {}
            }
        }
        unreachable!("one slot is always free")
    }

    fn first_free(&self, hash: u64) -> usize {
        self.probed(hash).find(|at| self.slots[*at] == 0).expect("one slot is always free")
    }

    /// The slots in which a key can be, without an end.
    #[inline]
    fn probed(&self, hash: u64) -> impl Iterator<Item = usize> {
        let next = |at: &usize| Some(if at + 1 == self.slots.len() { 0 } else { at + 1 });
        std::iter::successors(Some(self.home(hash)), next)
    }

    /// The upper half of a hash chooses the first slot, and the lower half has the tag.
    #[inline]
    fn home(&self, hash: u64) -> usize {
        (((hash >> 32) * self.slots.len() as u64) >> 32) as usize
    }

    #[inline]
    fn slot_of(&self, hash: u64, position: usize) -> u32 {
        hash as u32 & !self.position_mask | (position as u32 + 1)
    }

    #[inline]
    fn has_tag(&self, slot: u32, hash: u64) -> bool {
        (slot ^ hash as u32) & !self.position_mask == 0
    }

    #[inline]
    fn position_in(&self, slot: u32) -> usize {
        (slot & self.position_mask) as usize - 1
    }

    #[inline]
    fn number_at(&self, position: usize) -> u32 {
        u32::from_le_bytes(*self.arena[position..].first_chunk().expect("an entry is whole"))
    }

    #[inline]
    fn key_at(&self, position: usize) -> std::ops::Range<usize> {
        let at = position + NUMBER_BYTES;
        match self.arena[at] {
            LONG_KEY => at + 5..at + 5 + self.number_at(at + 1) as usize,
            len => at + 1..at + 1 + usize::from(len),
        }
    }
}

fn slots_for(keys: usize) -> Vec<u32> {
    vec![0; keys * SLOT_BYTES_PER_KEY / size_of::<u32>() + 1]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_key_needs_ten_bytes_beyond_its_length() {
        let mut table = KeyTable::new(1 << 20);
        let mut insert = |number: u32| {
            let key = format!("customer-{number:07}");
            table.insert(table.hash(key.as_bytes()), key.as_bytes(), number)
        };
        let count = (0..).take_while(|number| insert(*number) == Ok(None)).count();
        assert_eq!((count, insert(7)), ((1 << 20) / 26, Ok(Some(7))));
        assert!(table.bytes() < (1 << 20) + 21);
    }

    proptest! {
        #[test]
        fn the_table_is_a_map_within_its_bytes(
            bytes_max in prop_oneof![0..300_usize, 300..9_000_usize, Just(usize::MAX)],
            keys in prop::collection::vec((0..40_u8, prop_oneof![9 => 0..4_usize, 1 => 253..258_usize]), 0..300),
        ) {
            let (mut table, mut model) = (KeyTable::new(bytes_max), BTreeMap::new());
            for (number, (byte, len)) in (0..).zip(keys) {
                let key = vec![byte; len];
                let hash = table.hash(&key);
                table.warm([hash].into_iter());
                match table.insert(hash, &key, number) {
                    Ok(earlier) => prop_assert_eq!(earlier, model.insert(key, number)),
                    Err(Full) => prop_assert!(!model.is_empty() && !model.contains_key(&key) && table.get(hash, &key).is_none()),
                }
                prop_assert!(table.bytes() <= bytes_max.saturating_add(280));
            }
            prop_assert!(model.iter().all(|(key, number)| table.get(table.hash(key), key) == Some(*number)));
        }
    }
}
