//! The orders that make one erasure in one topic: one for each spelling of a key, or for each dead letter. Pure.
//!
//! Brokers know nothing of this. The orders of a key share their salt, and the others their *tag*, the upper half of
//! the id. The first order of a key has an id without the tag, and is placed last. So `--resume` can tell whether
//! the command has found and placed all of them.

use std::collections::BTreeMap;

use kalda_moves::erase::{ErasureTarget, Order};

use super::erase_keys::Spelled;

/// What a broker adds to the text of an order: the time, and a long principal.
const STAMP_BYTES: usize = 200;

/// An erasure in one topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Erasure {
    pub(super) topic: String,
    /// Never empty. The first one has the key as it was given.
    pub(super) orders: Vec<Order>,
    /// What they may miss.
    pub(super) doubts: Vec<String>,
}

impl Erasure {
    /// `first` is the order for the given key, or for one record.
    pub(super) fn new(topic: &str, first: Order, Spelled { keys, doubts }: Spelled) -> Self {
        let mut orders = vec![first.clone()];
        if let ErasureTarget::Key { salt, .. } = first.target {
            let id = |number| id_with(tag_of(&first), first.id, number);
            orders.extend((1..).zip(&keys[1..]).map(|(number, key)| Order {
                id: id(number),
                target: ErasureTarget::key(key, salt),
                ..first.clone()
            }));
            if !doubts.is_empty() {
                orders[0].id = id(0);
            }
        }
        Self { topic: topic.to_owned(), orders, doubts }
    }

    /// The erasures that the open orders of a topic belong to, the oldest first.
    pub(super) fn all(topic: &str, open: &[Order]) -> Vec<Self> {
        let mut tagged: BTreeMap<u32, Vec<Order>> = BTreeMap::new();
        open.iter().for_each(|order| tagged.entry(tag_of(order)).or_default().push(order.clone()));
        let erasure = |(tag, mut orders): (u32, Vec<Order>)| {
            orders.sort_by_key(|it| (upper_half(it.id) == tag, it.id));
            let is_partial =
                orders[0].target != ErasureTarget::Offset && upper_half(orders[0].id) == tag;
            let doubt = "other spellings of the key, which the command that ordered this erasure did not find or reach. Repeat that command";
            Self {
                topic: topic.to_owned(),
                orders,
                doubts: Vec::from_iter(is_partial.then(|| doubt.to_owned())),
            }
        };
        let mut all = Vec::from_iter(tagged.into_iter().map(erasure));
        all.sort_by_key(|it| it.orders[0].time_ms);
        all
    }

    /// Whether the setting of the topic has room for it beside the `open` orders.
    pub(super) fn fits_beside(&self, open: &[Order]) -> bool {
        let new = self.orders.iter().map(|it| it.to_string().len() + STAMP_BYTES);
        i16::try_from(open.iter().map(|it| it.to_string().len() + 1).chain(new).sum::<usize>())
            .is_ok()
    }

    /// The id of an order for one of its dead letters. Orders that are open together need the same `random`.
    pub(super) fn letter_id(&self, random: u64, number: u64) -> u64 {
        id_with(self.letter_tag(), random, number)
    }

    /// Whether an order in a dead letter topic is for one of its letters.
    pub(super) fn has_letter(&self, order: &Order) -> bool {
        tag_of(order) == self.letter_tag()
    }

    fn letter_tag(&self) -> u32 {
        tag_of(&self.orders[0]).wrapping_add(1)
    }
}

fn tag_of(order: &Order) -> u32 {
    match order.target {
        ErasureTarget::Key { salt: [a, b, c, d, ..], .. } => u32::from_be_bytes([a, b, c, d]),
        ErasureTarget::Offset => upper_half(order.id),
    }
}

fn upper_half(id: u64) -> u32 {
    (id >> 32) as u32
}

/// Brokers remember the ids of closed orders for a while, so the numbers begin at random.
fn id_with(tag: u32, random: u64, number: u64) -> u64 {
    (u64::from(tag) << 32) + (random >> 33) + number
}

#[cfg(test)]
mod tests {
    use super::*;

    fn erasure(salt: u8, doubts: &[&str]) -> Erasure {
        let mut first = Order::parse("1:7:0::await:offset:0/9/0;").unwrap();
        (first.id, first.target) =
            (u64::MAX - u64::from(salt), ErasureTarget::key(b"a", [salt; 16]));
        let keys = [b"a", b"b", b"c"].map(Vec::from).into();
        Erasure::new(
            "t",
            first,
            Spelled { keys, doubts: doubts.iter().map(|it| (*it).to_owned()).collect() },
        )
    }

    #[test]
    fn open_orders_come_together_again() {
        let (one, other) = (erasure(1, &[]), erasure(2, &[]));
        let open = Vec::from_iter(one.orders.iter().chain(&other.orders).rev().cloned());
        assert!(one.orders[2].covers(0, 8, Some(b"c")) && !one.orders[2].covers(0, 8, Some(b"a")));
        assert_eq!(Erasure::all("t", &open), [one, other]);
    }

    #[test]
    fn an_erasure_that_was_interrupted_or_in_doubt_stays_in_doubt() {
        let (interrupted, doubtful) = (erasure(1, &[]), erasure(1, &["a schema is missing"]));
        for open in [&interrupted.orders[1..], &doubtful.orders[..]] {
            let all = Erasure::all("t", open);
            assert_eq!((all.len(), &*all[0].orders, all[0].doubts.len()), (1, open, 1));
        }
    }

    #[test]
    fn an_erasure_knows_its_letters_but_not_theirs() {
        let (own, mut letter) =
            (erasure(1, &[]), Order::parse("1:7:0::await:offset:0/9/0;").unwrap());
        letter.id = own.letter_id(u64::MAX, 99);
        assert!(own.has_letter(&letter) && !erasure(2, &[]).has_letter(&letter));
        assert!(!Erasure::all("dlq.t", &[letter.clone()])[0].has_letter(&letter));
    }

    #[test]
    fn many_spellings_in_many_partitions_do_not_fit() {
        let mut large = erasure(1, &[]);
        assert!(large.fits_beside(&[]));
        for order in &mut large.orders {
            order.bounds = (0..1_500).map(|partition| (partition, order.bounds[&0])).collect();
        }
        assert!(!large.fits_beside(&[]));
    }
}
