//! The bytes of each client in each topic, within a limit of rows. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_extensions::calls::usage::{Client, ClientUse, Role};
use kalda_model::{TopicId, WallMs};

/// A rate covers the current period and the one before it.
const PERIOD_MS: i64 = 30_000;
/// The shortest time that a rate covers, so that a client's first batch is no flood.
const SPAN_MS_MIN: i64 = 5_000;
/// The fingerprint of [`Client::others`].
const OTHERS: u64 = 0;

/// A client with a hash of its names, which finds its rows without comparing texts.
pub(super) type Known = (u64, Arc<Client>);

#[derive(Debug, Default)]
pub(super) struct Table {
    rows: BTreeMap<(TopicId, Role, u64), Row>,
    /// The rows that are not those of [`OTHERS`].
    named: usize,
}

#[derive(Debug)]
struct Row {
    client: Arc<Client>,
    bytes: u64,
    first_ms: i64,
    last_ms: i64,
    /// The bytes in the period of `last_ms`, and in the one before it.
    recent: [u64; 2],
}

impl Table {
    /// Counts a request. Allocates only for a client's first one in the topic.
    #[inline]
    pub(super) fn add(
        &mut self,
        (topic, role): (TopicId, Role),
        by: &Known,
        bytes: u64,
        now: WallMs,
    ) {
        let row = self.rows.entry((topic, role, by.0)).or_insert_with(|| {
            self.named += 1;
            Row::new(Arc::clone(&by.1), now.0)
        });
        row.recent = row.recent_at(now.0);
        row.recent[0] += bytes;
        row.bytes += bytes;
        row.last_ms = now.0;
    }

    pub(super) fn named(&self) -> usize {
        self.named
    }

    /// Drops the rows of deleted topics, and keeps the names of the `kept` most recent others. The rest are added up by
    /// topic, so that no topic looks unused.
    pub(super) fn shrink(&mut self, kept: usize, exists: impl Fn(TopicId) -> bool) {
        self.rows.retain(|(topic, ..), _| exists(*topic));
        let mut named = Vec::from_iter(self.rows.extract_if(.., |key, _| key.2 != OTHERS));
        named.sort_by_key(|(_, row)| std::cmp::Reverse(row.last_ms));
        let others = Arc::new(Client::others());
        for ((topic, role, _), row) in named.split_off(kept.min(named.len())) {
            if role == Role::Writer || !row.client.only_looks() {
                let sum = self.rows.entry((topic, role, OTHERS));
                sum.or_insert_with(|| Row::new(Arc::clone(&others), row.first_ms)).absorb(&row);
            }
        }
        self.named = named.len();
        self.rows.extend(named);
    }

    /// The latest request of this role that keeps the topic in use.
    pub(super) fn last_ms(&self, topic: TopicId, role: Role) -> Option<i64> {
        let rows = self.rows_of(topic, role);
        rows.filter(|row| role == Role::Writer || !row.client.only_looks())
            .map(|row| row.last_ms)
            .max()
    }

    pub(super) fn clients(&self, topic: TopicId, now: WallMs) -> impl Iterator<Item = ClientUse> {
        [Role::Writer, Role::Reader].into_iter().flat_map(move |role| {
            self.rows_of(topic, role).map(move |row| ClientUse {
                role,
                client: Client::clone(&row.client),
                bytes: row.bytes,
                bytes_per_second: row.rate(now.0),
                last_ms: row.last_ms,
            })
        })
    }

    /// The bytes per second of all clients with this role.
    pub(super) fn rate(&self, topic: TopicId, role: Role, now: WallMs) -> f64 {
        self.rows_of(topic, role).map(|row| row.rate(now.0)).sum()
    }

    fn rows_of(&self, topic: TopicId, role: Role) -> impl Iterator<Item = &Row> {
        self.rows.range((topic, role, 0)..=(topic, role, u64::MAX)).map(|(_, row)| row)
    }
}

impl Row {
    fn new(client: Arc<Client>, now_ms: i64) -> Self {
        Self { client, bytes: 0, first_ms: now_ms, last_ms: now_ms, recent: [0; 2] }
    }

    #[inline]
    fn recent_at(&self, now_ms: i64) -> [u64; 2] {
        match now_ms / PERIOD_MS - self.last_ms / PERIOD_MS {
            // A request may have read the clock before another one was counted.
            ..=0 => self.recent,
            1 => [0, self.recent[0]],
            _ => [0, 0],
        }
    }

    fn rate(&self, now_ms: i64) -> f64 {
        let begin_ms = self.first_ms.max((now_ms / PERIOD_MS - 1) * PERIOD_MS);
        let bytes: u64 = self.recent_at(now_ms).iter().sum();
        bytes as f64 * 1e3 / (now_ms - begin_ms).max(SPAN_MS_MIN) as f64
    }

    fn absorb(&mut self, other: &Self) {
        let last_ms = self.last_ms.max(other.last_ms);
        let (own, more) = (self.recent_at(last_ms), other.recent_at(last_ms));
        self.recent = [own[0] + more[0], own[1] + more[1]];
        self.bytes += other.bytes;
        (self.first_ms, self.last_ms) = (self.first_ms.min(other.first_ms), last_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(number: u8) -> TopicId {
        TopicId::from_bytes([number; 16])
    }

    fn client(number: u64, id: &str) -> Known {
        (number, Arc::new(Client { client_id: id.to_owned(), ..Client::default() }))
    }

    #[test]
    fn a_rate_follows_the_last_minute() {
        let (mut table, writer) = (Table::default(), client(1, "shop"));
        let rate = |table: &Table, second: i64| {
            table.clients(topic(1), WallMs(second * 1000)).next().unwrap().bytes_per_second
        };
        for second in 10..200 {
            if second >= 15 {
                assert_eq!(rate(&table, second), 100.0, "after {second} s");
            }
            table.add((topic(1), Role::Writer), &writer, 100, WallMs(second * 1000));
        }
        assert_eq!([rate(&table, 220), rate(&table, 240)], [50.0, 0.0]);
        assert_eq!(table.last_ms(topic(1), Role::Writer), Some(199_000));
        assert_eq!(table.last_ms(topic(1), Role::Reader), None);
    }

    #[test]
    fn forgotten_clients_keep_their_topic_in_use() {
        let mut table = Table::default();
        table.add((topic(1), Role::Reader), &client(1, "monthly"), 7, WallMs(1));
        table.add((topic(1), Role::Reader), &client(2, "kalda-console"), 9, WallMs(2));
        table.add((topic(2), Role::Writer), &client(3, "deleted"), 1, WallMs(5_000));
        assert_eq!(table.last_ms(topic(1), Role::Reader), Some(1));
        for number in 10..1_000 {
            table.add((topic(3), Role::Writer), &client(number, "new"), 1, WallMs(number as i64));
        }
        table.shrink(10, |id| id != topic(2));
        assert_eq!((table.named(), table.rows.len()), (10, 12));
        assert_eq!(table.last_ms(topic(1), Role::Reader), Some(1));
        let forgotten = Vec::from_iter(table.clients(topic(1), WallMs(0)));
        assert_eq!((&forgotten[0].client, forgotten[0].bytes), (&Client::others(), 7));
        assert_eq!(table.clients(topic(3), WallMs(0)).map(|row| row.bytes).sum::<u64>(), 990);
    }
}
