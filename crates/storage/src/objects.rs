//! Sets of the objects that placeholders refer to. A set needs a bit for each object of its shelves.

use std::collections::BTreeMap;

use kalda_records::placeholder::ObjectId;

/// The number of objects on a shelf.
const SHELF_LEN: i64 = 4096;
const WORDS: usize = SHELF_LEN as usize / 64;
/// A shelf in an encoded set: broker, epoch, first number, bits.
const ENCODED_LEN: usize = 4 + 8 + 8 + WORDS * 8;

/// Consecutive objects of one writer, named by the first of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Shelf(pub ObjectId);

impl Shelf {
    /// The shelf of an object.
    #[must_use]
    pub fn of(object: ObjectId) -> Self {
        Self(ObjectId { number: object.number - object.number.rem_euclid(SHELF_LEN), ..object })
    }

    /// The ids that belong to it.
    pub fn objects(self) -> impl Iterator<Item = ObjectId> {
        let numbers = self.0.number..self.0.number.saturating_add(SHELF_LEN);
        numbers.map(move |number| ObjectId { number, ..self.0 })
    }
}

/// A set of objects.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ObjectSet(BTreeMap<Shelf, Box<[u64; WORDS]>>);

impl ObjectSet {
    /// Adds an object.
    pub fn insert(&mut self, object: ObjectId) {
        let (word, bit) = place(object);
        self.words(Shelf::of(object))[word] |= bit;
    }

    /// Whether it has this object.
    #[must_use]
    pub fn contains(&self, object: ObjectId) -> bool {
        let (word, bit) = place(object);
        self.0.get(&Shelf::of(object)).is_some_and(|words| words[word] & bit != 0)
    }

    /// Whether it has no object.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of objects.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.0.values().flat_map(|words| words.iter()).map(|it| u64::from(it.count_ones())).sum()
    }

    /// The shelves with objects.
    pub fn shelves(&self) -> impl Iterator<Item = Shelf> {
        self.0.keys().copied()
    }

    /// Whether it has an object on this shelf.
    #[must_use]
    pub fn has_shelf(&self, shelf: Shelf) -> bool {
        self.0.contains_key(&shelf)
    }

    /// The objects, in order.
    pub fn iter(&self) -> impl Iterator<Item = ObjectId> {
        self.shelves().flat_map(Shelf::objects).filter(|object| self.contains(*object))
    }

    /// Removes the objects of another set.
    pub fn subtract(&mut self, other: &Self) {
        self.0.retain(|shelf, words| {
            let less = other.0.get(shelf).into_iter().flat_map(|less| less.iter());
            words.iter_mut().zip(less).for_each(|(word, less)| *word &= !less);
            words.iter().any(|word| *word != 0)
        });
    }

    /// Adds the objects of another set.
    pub fn extend(&mut self, other: &Self) {
        for (shelf, more) in &other.0 {
            self.words(*shelf).iter_mut().zip(more.iter()).for_each(|(word, more)| *word |= more);
        }
    }

    /// Writes the set at the end of `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        for (Shelf(first), words) in &self.0 {
            out.extend(first.broker.to_be_bytes());
            out.extend([first.epoch, first.number].iter().flat_map(|it| it.to_be_bytes()));
            out.extend(words.iter().flat_map(|word| word.to_be_bytes()));
        }
    }

    /// Reads what [`ObjectSet::encode`] has written.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (shelves, []) = bytes.as_chunks::<ENCODED_LEN>() else { return None };
        let mut set = Self::default();
        for shelf in shelves {
            let (broker, rest) = shelf.split_first_chunk()?;
            let [epoch, number, words @ ..] = rest.as_chunks::<8>().0 else { return None };
            let (epoch, number) = (i64::from_be_bytes(*epoch), i64::from_be_bytes(*number));
            let shelf = Shelf::of(ObjectId { broker: i32::from_be_bytes(*broker), epoch, number });
            let own = set.words(shelf).iter_mut();
            own.zip(words).for_each(|(own, word)| *own |= u64::from_be_bytes(*word));
        }
        Some(set)
    }

    fn words(&mut self, shelf: Shelf) -> &mut [u64; WORDS] {
        self.0.entry(shelf).or_insert_with(|| Box::new([0; WORDS]))
    }
}

fn place(object: ObjectId) -> (usize, u64) {
    let at = object.number.rem_euclid(SHELF_LEN) as usize;
    (at / 64, 1 << (at % 64))
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn a_set_has_exactly_its_objects_also_after_a_transfer(numbers: Vec<u16>, other: u16) {
            let id = |number: u16| ObjectId { broker: 1, epoch: 5, number: number.into() };
            let mut set = ObjectSet::default();
            numbers.iter().for_each(|number| set.insert(id(*number)));
            let mut bytes = Vec::new();
            set.encode(&mut bytes);
            let mut sum = ObjectSet::default();
            sum.extend(&ObjectSet::decode(&bytes).unwrap());
            assert!(numbers.iter().all(|number| sum.contains(id(*number))));
            assert_eq!(sum.contains(id(other)), numbers.contains(&other));
            assert!(!sum.contains(ObjectId { epoch: 6, ..id(other) }));
            assert!(ObjectSet::decode(&[&bytes[..], &[0]].concat()).is_none());
        }
    }
}
