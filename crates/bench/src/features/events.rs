//! The input of the part `features`: the events of a shop, with skewed keys.

use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::path::Path;

use kalda_env::{Rng as _, SeededRng};
use serde_json::json;

use crate::Outcome;

const PROTOBUF: &str = "syntax = \"proto3\";
    message Event { string id = 1; int64 ts = 2; string type = 3; User user = 4; double amount = 5; bool paid = 6;
        repeated Item items = 7; string note = 8; }
    message User { int64 id = 1; string country = 2; }
    message Item { string sku = 1; int32 count = 2; double price = 3; }";
const AVRO: &str = r#"{"type": "record", "name": "Event", "fields": [
    {"name": "id", "type": "string"}, {"name": "ts", "type": "long"}, {"name": "type", "type": "string"},
    {"name": "user", "type": {"type": "record", "name": "User", "fields": [
        {"name": "id", "type": "long"}, {"name": "country", "type": "string"}]}},
    {"name": "amount", "type": "double"}, {"name": "paid", "type": "boolean"},
    {"name": "items", "type": {"type": "array", "items": {"type": "record", "name": "Item", "fields": [
        {"name": "sku", "type": "string"}, {"name": "count", "type": "int"}, {"name": "price", "type": "double"}]}}},
    {"name": "note", "type": "string"}]}"#;
const WORDS: [&str; 12] = [
    "red", "cotton", "shirt", "coffee", "mug", "wireless", "garden", "bottle", "gift", "fragile",
    "Größe", "café",
];

/// Writes the events as `events.jsonl` and `events.csv`, with their keys as `events.tsv` and `records.jsonl`, and their schemas.
pub(super) fn write(directory: &Path, count: u64) -> Outcome<()> {
    fs::write(directory.join("event.proto"), PROTOBUF)?;
    fs::write(directory.join("event.avsc"), AVRO)?;
    let create = |name| File::create(directory.join(name)).map(BufWriter::new);
    let (mut plain, mut keyed) = (create("events.jsonl")?, create("events.tsv")?);
    let (mut records, mut table) = (create("records.jsonl")?, create("events.csv")?);
    writeln!(table, "id,ts,type,user,country,amount,paid,note")?;
    let rng = SeededRng::new(1);
    let (pick, fraction) = (
        |all: &[&'static str]| all[rng.below(all.len() as u64) as usize],
        || rng.below(1 << 30) as f64 / f64::from(1 << 30),
    );
    for number in 0..count {
        let (id, ts) = (
            format!("{:016x}{:016x}", rng.below(u64::MAX), rng.below(u64::MAX)),
            1_798_000_000_000 + 37 * number,
        );
        let (user, amount) = (
            200_000_f64.powf(fraction()) as u64,
            (-6_000.0 * (1.0 - fraction()).ln()).round().abs() / 100.0,
        );
        let (kind, country, paid) =
            (pick(&["view", "cart", "order"]), pick(&["DE", "US", "BR", "JP"]), rng.below(5) > 0);
        let item = |_| json!({"sku": format!("SKU-{:05}", rng.below(50_000)), "count": 1 + rng.below(5), "price": rng.below(9_000) as f64 / 100.0});
        let items = Vec::from_iter((0..rng.below(6)).map(item));
        let note = Vec::from_iter((0..=rng.below(29)).map(|_| pick(&WORDS))).join(" ");
        let event = json!({"id": id, "ts": ts, "type": kind, "user": {"id": user, "country": country}, "amount": amount, "paid": paid, "items": items, "note": note});
        let event = event.to_string();
        writeln!(plain, "{event}")?;
        writeln!(keyed, "user-{user}\t{event}")?;
        writeln!(records, "{}", json!({"key": format!("user-{user}"), "payload": event}))?;
        writeln!(table, "{id},{ts},{kind},{user},{country},{amount},{paid},{note}")?;
    }
    Ok([plain, keyed, records, table].iter_mut().try_for_each(BufWriter::flush)?)
}

/// Writes `keys.tsv`, in which each key has two small records.
pub(super) fn write_keys(directory: &Path, count: u64) -> Outcome<()> {
    let mut file = BufWriter::new(File::create(directory.join("keys.tsv"))?);
    for number in 0..count {
        writeln!(file, "customer-{}\t{{\"balance\":{number}}}", number * 7_919 % (count / 2))?;
    }
    Ok(file.flush()?)
}
