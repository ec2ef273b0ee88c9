//! The report of `topic erase`, as text and as JSON. It never has the key, because a report is kept for longer than the
//! data may be. Pure.

use std::collections::BTreeMap;

use kalda_extensions::calls::erase::BEFORE_CLAIM;
use kalda_moves::erase::{ErasurePlace, ErasureTarget, Kind, Order};
use kalda_records::erase::Erased;
use serde_json::{Value, json};

use super::dead_letters::Letters;
use super::erase_mirrors::Followed;
use super::erasure::Erasure;
use crate::report::time;

/// What an erasure has done.
pub(super) struct Report {
    pub(super) erasure: Erasure,
    /// The sums of all orders, each with the broker that has reported it.
    places: Vec<(i32, ErasurePlace)>,
    /// What may still have the records, and what no broker can change.
    unreached: Vec<String>,
    completed_ms: i64,
    mirrors: Followed,
    /// The erasures of its dead letters.
    of_letters: Vec<Self>,
    /// The dead letters that it could not erase.
    pub(super) remaining: Vec<Letters>,
}

impl Report {
    pub(super) fn new(erasure: Erasure) -> Self {
        let (places, unreached, mirrors, of_letters, remaining) = Default::default();
        Self { erasure, places, unreached, completed_ms: 0, mirrors, of_letters, remaining }
    }

    /// Adds the places of an order that is complete.
    pub(super) fn add(&mut self, places: Vec<(i32, ErasurePlace)>, completed_ms: i64) {
        self.completed_ms = self.completed_ms.max(completed_ms);
        let name = |(broker, place): &(i32, ErasurePlace)| (place.kind, place.partition, *broker);
        for new in places {
            self.unreached.extend(Some(new.1.unreached.clone()).filter(|it| !it.is_empty()));
            let Some((_, sum)) = self.places.iter_mut().find(|it| name(it) == name(&new)) else {
                self.places.push(new);
                continue;
            };
            (sum.count, sum.done_ms) = (sum.count + new.1.count, sum.done_ms.max(new.1.done_ms));
            sum.offsets.extend(new.1.offsets);
            sum.offsets.sort_unstable();
            sum.offsets.truncate(Erased::OFFSETS_MAX);
        }
        self.places.sort_by_key(name);
        self.unreached.sort();
        self.unreached.dedup();
    }

    /// Whether it erases a key in a topic where keys may have a schema.
    pub(super) fn has_schema_keys(&self) -> bool {
        self.erasure.orders[0].target != ErasureTarget::Offset
            && self.places.iter().any(|(_, place)| place.has_schema_keys)
    }

    pub(super) fn doubt(&mut self, what: String) {
        if !self.erasure.doubts.contains(&what) {
            self.erasure.doubts.push(what);
        }
    }

    pub(super) fn add_mirrors(&mut self, mirrors: Followed, now_ms: i64) {
        if !mirrors.erased.is_empty() {
            self.completed_ms = self.completed_ms.max(now_ms);
        }
        let unconfirmed = mirrors.unconfirmed.iter();
        self.unreached.extend(
            unconfirmed.map(|copier| format!("{copier}, which has not confirmed the erasure (if its cluster is gone, `kalda jobs --release {copier}` forgets it within a day)")),
        );
        self.mirrors = mirrors;
    }

    pub(super) fn add_letters(&mut self, report: Self) {
        self.completed_ms = self.completed_ms.max(report.completed_ms);
        self.of_letters.push(report);
    }

    /// Whether there are or may be copies that the erasure has not reached.
    pub(super) fn copies_remain(&self) -> bool {
        !self.erasure.doubts.is_empty()
            || !self.remaining.is_empty()
            || self.unreached.iter().any(|it| it != BEFORE_CLAIM)
            || self.of_letters.iter().any(Self::copies_remain)
    }

    fn has_found(&self) -> bool {
        self.places.iter().any(|(_, place)| place.count > 0)
            || !self.of_letters.is_empty()
            || self.remaining.iter().any(|it| !it.found.is_empty())
    }

    fn subject(&self) -> String {
        let orders = &self.erasure.orders;
        let ErasureTarget::Key { salt, digest, .. } = orders[0].target else {
            let bounds = orders.iter().flat_map(|order| &order.bounds);
            let place = bounds
                .map(|(partition, it)| format!("offset {} of partition {partition}", it.end - 1));
            return Vec::from_iter(place).join(", ");
        };
        let spellings = if orders.len() > 1 {
            format!(" in {} spellings", orders.len())
        } else {
            String::new()
        };
        format!(
            "one key{spellings}; SHA-256 of the salt {} and the key: {}",
            hex::encode(salt),
            hex::encode(digest)
        )
    }

    fn unchecked(&self) -> Vec<String> {
        let mut all = [&self.erasure.doubts[..], &self.unreached].concat();
        // <https://cloud.google.com/storage/docs/soft-delete> is on by default.
        if self
            .places
            .iter()
            .any(|(_, it)| matches!(it.kind, Kind::Tier | Kind::Backups | Kind::Tables))
        {
            all.push("what a bucket keeps by itself: old versions, locked objects, and soft deletion (7 days by default at Google)".to_owned());
        }
        all
    }

    pub(super) fn text(&self) -> String {
        let end = if self.copies_remain() { "Incomplete:" } else { "Complete:  " };
        let Order { id, by, time_ms, .. } = &self.erasure.orders[0];
        let mut lines = vec![
            format!("Erasure:    {id:016x}"),
            format!("Topic:      {}", self.erasure.topic),
            format!("Records:    {}", self.subject()),
            format!("Ordered by: {}", by.escape_debug()),
            format!("Ordered:    {}", time(*time_ms)),
            format!("{end} {}", time(self.completed_ms)),
        ];
        if !self.has_found() {
            lines.push("Result:     no record was found, so nothing was erased".to_owned());
        }
        lines.extend(self.lines_of_places());
        lines.extend(self.unchecked().iter().map(|it| format!("Unchecked:  {it}")));
        lines.extend(self.remaining.iter().map(letters_text));
        let topic = &self.erasure.topic;
        lines.extend(
            self.of_letters.iter().map(|it| format!("\nDead letters of {topic}:\n{}", it.text())),
        );
        lines.join("\n")
    }

    fn lines_of_places(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut unchanged: BTreeMap<Kind, usize> = BTreeMap::new();
        for (broker, place) in &self.places {
            if place.count == 0 {
                // An earlier leader may have done all of a tier.
                let is_same =
                    |it: &ErasurePlace| (it.kind, it.partition) == (Kind::Tier, place.partition);
                let mut others = self.places.iter().filter(|(_, it)| it.count > 0 && is_same(it));
                if place.kind != Kind::Tier || others.next().is_none() {
                    *unchanged.entry(place.kind).or_default() += 1;
                }
                continue;
            }
            let offsets: Vec<String> = place.offsets.iter().map(i64::to_string).collect();
            let more = if place.count > offsets.len() as u64 { ", …" } else { "" };
            let offsets = match offsets.is_empty() {
                true => String::new(),
                false => format!(" (offsets {}{more})", offsets.join(", ")),
            };
            let (name, when) = (place.name(*broker), time(place.done_ms.unwrap_or_default()));
            lines.push(format!("Removed:    {} from {name} at {when}{offsets}", place.count));
        }
        lines.extend(unchanged.into_iter().map(|(kind, count)| match kind {
            Kind::Backups => "None found: in the scheduled backups".to_owned(),
            Kind::Tables => "None found: in the Iceberg tables".to_owned(),
            Kind::Tier => format!("None found: in {count} of the partitions in the object store"),
            Kind::Replica | Kind::Broker => format!("None found: in {count} of the replicas"),
        }));
        let is_scheduled = self.places.iter().any(|(_, place)| place.kind == Kind::Backups);
        let scheduled = if is_scheduled { "" } else { "none are scheduled; " };
        let restore = match self.mirrors.is_remembered {
            true => ", but a restore into this cluster leaves the records out",
            false => ", and a restore brings the records back",
        };
        lines.push(format!("Backups:    {scheduled}other backups are unchanged{restore}"));
        let mirrors = self.mirrors.erased.iter();
        lines.extend(mirrors.map(|copier| format!("Mirror:     {copier} has erased its copies")));
        if is_scheduled || self.places.iter().any(|(_, place)| place.kind == Kind::Tier) {
            lines.push("Counts:     for the store and the backups, exact unless a broker has restarted or a leader has changed".to_owned());
        }
        lines
    }

    pub(super) fn to_json(&self) -> Value {
        let of_topic = |Letters { topic, found, obstacle }: &Letters| {
            let letter = |(partition, offset): &(i32, i64)| json!({"topic": topic, "partition": partition, "offset": offset});
            let error = obstacle
                .iter()
                .filter(|_| found.is_empty())
                .map(|it| json!({"topic": topic, "error": it}));
            Vec::from_iter(found.iter().map(letter).chain(error))
        };
        let place = |(broker, place): &(i32, ErasurePlace)| {
            json!({
                "place": format!("{:?}", place.kind).to_lowercase(),
                "broker": broker,
                "partition": place.partition,
                "removed": place.count,
                "offsets": place.offsets,
                "time": place.done_ms.map(time),
            })
        };
        let order = &self.erasure.orders[0];
        json!({
            "erasure": format!("{:016x}", order.id),
            "topic": self.erasure.topic,
            "records": self.subject(),
            "orderedBy": order.by,
            "ordered": time(order.time_ms),
            "complete": time(self.completed_ms),
            "found": self.has_found(),
            "copiesRemain": self.copies_remain(),
            "places": self.places.iter().map(place).collect::<Vec<_>>(),
            "mirrors": self.mirrors.erased,
            "unchecked": self.unchecked(),
            "deadLetters": self.remaining.iter().flat_map(of_topic).collect::<Vec<_>>(),
            "erasedDeadLetters": self.of_letters.iter().map(Self::to_json).collect::<Vec<_>>(),
        })
    }
}

fn letters_text(Letters { topic, found, obstacle }: &Letters) -> String {
    let why = obstacle.as_deref().unwrap_or("their erasure was withdrawn");
    if found.is_empty() {
        return format!("Unchecked:  the dead letters in {topic}: {why}");
    }
    let command = |(partition, offset): &(i32, i64)| {
        format!("\n            kalda topic erase {topic} --partition {partition} --offset {offset}")
    };
    format!(
        "Remaining:  {} dead letter(s) in {topic} ({why}), which a redrive would write back. Erase them too:{}",
        found.len(),
        String::from_iter(found.iter().map(command))
    )
}
