//! An order to erase records. It is an item of the topic setting `erase.orders`, and never has the key.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use kalda_model::{LeaderEpoch, Offset};
use kalda_records::RecordView;
use kalda_records::erase::{KeyMark, Selection, key_hash};
use ring::digest::{Context, SHA256};

/// The first field of the text. A broker ignores an order of another version.
const VERSION: &str = "1";

/// An erasure in one topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Order {
    /// A random number.
    pub id: u64,
    /// When a broker accepted it, in milliseconds since 1970.
    pub time_ms: i64,
    /// The principal of the client, as that broker knew it.
    pub by: String,
    /// The records.
    pub target: ErasureTarget,
    /// The partitions, and where their logs ended.
    pub bounds: BTreeMap<i32, Bound>,
    /// What happens to files that a broker has set aside.
    pub set_aside: SetAside,
}

/// The records to erase.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErasureTarget {
    /// All with one key.
    Key {
        /// Its [`key_hash`], with which indexes rule out segments.
        hash: u32,
        /// Random bytes.
        salt: [u8; 16],
        /// The SHA-256 of the salt and the key.
        digest: [u8; 32],
    },
    /// The last one below the bound.
    Offset,
}

/// Later records are not part of an order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bound {
    /// The offset after the last record.
    pub end: i64,
    /// The leader epoch. After an unclean election, later epochs use the same offsets for other records.
    pub epoch: i32,
}

/// Damaged records and stray replicas cannot be rewritten.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetAside {
    /// The erasure waits until the operator has removed them.
    Await,
    /// The broker removes them, with all their records.
    Remove,
}

#[derive(Debug)]
struct Selected {
    target: ErasureTarget,
    bound: Bound,
    has_met_mark: AtomicBool,
}

impl ErasureTarget {
    /// The records with `key`.
    #[must_use]
    pub fn key(key: &[u8], salt: [u8; 16]) -> Self {
        Self::Key { hash: key_hash(key), salt, digest: digest_of(&salt, key) }
    }

    fn has(&self, key: Option<&[u8]>) -> bool {
        match self {
            Self::Offset => true,
            Self::Key { hash, salt, digest } => {
                key.is_some_and(|key| key_hash(key) == *hash && digest_of(salt, key) == *digest)
            }
        }
    }
}

impl Order {
    /// The orders in the value of the setting. Of those with one id, the first counts.
    #[must_use]
    pub fn list(setting: &str) -> Vec<Self> {
        let mut orders: Vec<Self> = Vec::new();
        for order in setting.split(',').filter_map(Self::parse) {
            if orders.iter().all(|other| other.id != order.id) {
                orders.push(order);
            }
        }
        orders
    }

    /// Reads what [`fmt::Display`] has written.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let fields: Vec<&str> = text.trim().split(':').collect();
        let [VERSION, id, time_ms, by, set_aside, target, bounds] = fields[..] else { return None };
        let bound = |text: &str| {
            let [partition, end, epoch] = text.split('/').collect::<Vec<_>>()[..] else {
                return None;
            };
            let end = end.parse().ok().filter(|end| *end > 0)?;
            Some((partition.parse().ok()?, Bound { end, epoch: epoch.parse().ok()? }))
        };
        Some(Self {
            id: u64::from_str_radix(id, 16).ok()?,
            time_ms: time_ms.parse().ok()?,
            by: String::from_utf8(BASE64.decode(by).ok()?).ok()?,
            set_aside: match set_aside {
                "await" => SetAside::Await,
                "remove" => SetAside::Remove,
                _ => return None,
            },
            target: match target.split('.').collect::<Vec<_>>()[..] {
                ["offset"] => ErasureTarget::Offset,
                ["key", hash, salt, digest] => ErasureTarget::Key {
                    hash: u32::from_str_radix(hash, 16).ok()?,
                    salt: BASE64.decode(salt).ok()?.try_into().ok()?,
                    digest: BASE64.decode(digest).ok()?.try_into().ok()?,
                },
                _ => return None,
            },
            bounds: bounds.split_terminator(';').map(bound).collect::<Option<_>>()?,
        })
    }

    /// The records of one partition, unless the order has none there.
    #[must_use]
    pub fn selection(&self, partition: i32) -> Option<Arc<dyn Selection>> {
        Some(Arc::new(Selected::new(self.target, *self.bounds.get(&partition)?)))
    }

    /// The records in an earlier topic of the same name, whose partitions and offsets were others. Only a key can be
    /// found there.
    #[must_use]
    pub fn selection_of_earlier_topic(&self) -> Option<Arc<dyn Selection>> {
        let everything = Bound { end: i64::MAX, epoch: i32::MAX };
        (self.target != ErasureTarget::Offset)
            .then(|| Arc::new(Selected::new(self.target, everything)) as _)
    }

    /// Whether the order is about the records with this key.
    #[must_use]
    pub fn names_key(&self, key: Option<&[u8]>) -> bool {
        self.target != ErasureTarget::Offset && self.target.has(key)
    }

    /// Whether the order is about the record that had this place and this key.
    #[must_use]
    pub fn covers(&self, partition: i32, offset: i64, key: Option<&[u8]>) -> bool {
        let selected = self.bounds.get(&partition).map(|bound| Selected::new(self.target, *bound));
        selected.is_some_and(|it| it.offsets().contains(&Offset(offset))) && self.target.has(key)
    }
}

impl fmt::Display for Order {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let set_aside = if self.set_aside == SetAside::Remove { "remove" } else { "await" };
        let by = BASE64.encode(&self.by);
        write!(to, "{VERSION}:{:016x}:{}:{by}:{set_aside}:", self.id, self.time_ms)?;
        match self.target {
            ErasureTarget::Offset => write!(to, "offset:")?,
            ErasureTarget::Key { hash, salt, digest } => {
                write!(to, "key.{hash:08x}.{}.{}:", BASE64.encode(salt), BASE64.encode(digest))?;
            }
        }
        let mut bounds = self.bounds.iter();
        bounds.try_for_each(|(partition, it)| write!(to, "{partition}/{}/{};", it.end, it.epoch))
    }
}

impl Selected {
    fn new(target: ErasureTarget, bound: Bound) -> Self {
        Self { target, bound, has_met_mark: AtomicBool::new(false) }
    }
}

impl Selection for Selected {
    fn offsets(&self) -> Range<Offset> {
        let Self { target, bound: Bound { end, .. }, .. } = self;
        Offset(if *target == ErasureTarget::Offset { end - 1 } else { 0 })..Offset(*end)
    }

    fn key_hash(&self) -> Option<u32> {
        match self.target {
            ErasureTarget::Key { hash, .. } => Some(hash),
            ErasureTarget::Offset => None,
        }
    }

    fn has(&self, epoch: LeaderEpoch, record: &RecordView<'_>) -> bool {
        if KeyMark::of(record).is_some() {
            self.has_met_mark.store(true, Relaxed);
        }
        self.target.has(record.key) && epoch.0 <= self.bound.epoch
    }

    fn has_met_mark(&self) -> bool {
        self.has_met_mark.load(Relaxed)
    }
}

fn digest_of(salt: &[u8], key: &[u8]) -> [u8; 32] {
    let mut context = Context::new(&SHA256);
    context.update(salt);
    context.update(key);
    context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use kalda_records::erase::{Erased, from_batches};
    use kalda_records::{BatchBuilder, BatchOptions};

    use super::*;

    fn order(target: ErasureTarget) -> Order {
        Order {
            id: 7,
            time_ms: 1_000,
            by: "User:CN=anna,O=a:b".to_owned(),
            target,
            bounds: [(0, Bound { end: 3, epoch: 5 }), (9, Bound { end: 1, epoch: 0 })].into(),
            set_aside: SetAside::Await,
        }
    }

    /// The offsets that an order erases from a batch with the keys a, b, a, a.
    fn erased(order: &Order, epoch: i32) -> Vec<i64> {
        let leader_epoch = LeaderEpoch(epoch);
        let mut batch = BatchBuilder::new(BatchOptions { leader_epoch, ..Default::default() });
        [b"a", b"b", b"a", b"a"].iter().for_each(|key| batch.append(0, Some(*key), None, &[]));
        let mut erased = Erased::default();
        from_batches(&batch.build().unwrap(), &*order.selection(0).unwrap(), &mut erased).unwrap();
        erased.offsets
    }

    #[test]
    fn the_text_is_one_item_of_a_list_and_lacks_the_key() {
        for order in [order(ErasureTarget::Offset), order(ErasureTarget::key(b"secret", [1; 16]))] {
            let text = order.to_string();
            assert!(!text.contains([',', ' ']) && !text.contains("secret"), "{text}");
            assert_eq!(Order::list(&format!("2:later,{text},{text}")), [order]);
            assert_eq!(Order::parse(&text.replace("0/3/5", "0/-3/5")), None);
        }
    }

    #[test]
    fn later_offsets_and_epochs_are_not_selected() {
        let of_key = order(ErasureTarget::key(b"a", [1; 16]));
        assert_eq!((erased(&of_key, 5), erased(&of_key, 6)), (vec![0, 2], vec![]));
        assert_eq!(erased(&order(ErasureTarget::Offset), 4), [2]);
    }

    #[test]
    fn a_key_with_the_same_short_hash_stays() {
        let (salt, digest) = ([1; 16], digest_of(&[1; 16], b"other"));
        assert_eq!(
            erased(&order(ErasureTarget::Key { hash: key_hash(b"a"), salt, digest }), 0),
            [0; 0]
        );
    }
}
