//! The erasures that a cluster remembers, so that mirrors and restores apply them too.
//!
//! Each is a note on a broker that does not exist. Like its order, it never has the key.

use kalda_model::TopicId;
use serde::{Deserialize, Serialize};

use super::erasure::Order;

/// The setting with which a broker makes the controller forget a withdrawn order. The value is its id.
pub const WITHDRAWAL: &str = "erase.withdrawn";
/// The note with the time of the newest order that gave way to later ones. It sorts after all entries.
pub const FORGOTTEN: &str = "forgotten";
/// The size of all entries. That is about 35,000 for topics with ten partitions.
pub const BYTES_MAX: usize = 8 << 20;

/// A remembered erasure.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// Later entries have higher ones.
    pub sequence: i64,
    /// The name of its topic.
    pub topic: String,
    /// The id of that topic.
    pub topic_id: String,
    /// The text of its [`Order`].
    pub order: String,
    /// The ids that the topic had before its shrinks. A second note has them at the end of its name, because Kalda 0.2
    /// reads only names of four words.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_ids: Vec<String>,
}

/// The entries that a client may see.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Ledger {
    /// The oldest first.
    pub entries: Vec<Entry>,
    /// The sequence of the newest entry of any topic.
    pub last_sequence: i64,
    /// See [`FORGOTTEN`].
    pub forgotten_ms: Option<i64>,
}

/// How far a mirror has followed the erasures in a topic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Follower {
    /// The name of its hold.
    pub copier: String,
    /// The id of the topic.
    pub topic_id: String,
    /// It has applied the entries up to this sequence. `None` if an operator has released its hold.
    pub sequence: Option<i64>,
}

/// The mirrors of a topic, and what each must reach for the open orders.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Mirrors {
    /// Those whose hold has not expired.
    pub followers: Vec<Follower>,
    /// The id and the sequence of each open order that the controller remembers.
    pub sequences: Vec<(u64, i64)>,
}

/// The beginning of the name of a note. Names sort by their sequence.
#[must_use]
pub fn name_prefix(sequence: i64) -> String {
    format!("{sequence:019}")
}

/// The name of the note for an order.
#[must_use]
pub fn note_name(sequence: i64, order_id: u64, topic_id: TopicId, topic: &str) -> String {
    format!("{} {order_id:016x} {topic_id} {topic}", name_prefix(sequence))
}

/// The sequence and the id of the order in the name of a note.
#[must_use]
pub fn note_ids(name: &str) -> Option<(i64, u64)> {
    let mut fields = name.split(' ');
    Some((fields.next()?.parse().ok()?, u64::from_str_radix(fields.next()?, 16).ok()?))
}

impl Entry {
    /// `None` for another note.
    #[must_use]
    pub fn parse(name: &str, value: &str) -> Option<Self> {
        let [sequence, _, topic_id, topic] = name.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        let (topic, topic_id, order) = (topic.to_owned(), topic_id.to_owned(), value.to_owned());
        Some(Self {
            sequence: sequence.parse().ok()?,
            topic,
            topic_id,
            order,
            earlier_ids: Vec::new(),
        })
    }

    /// `None` if a later release has written it in another form.
    #[must_use]
    pub fn order(&self) -> Option<Order> {
        Order::parse(&self.order)
    }
}
