//! The tables of `top`, and which of their rows the user sees in which order. Pure.

use serde_json::{Map, Value, json};

use crate::table::render;

/// The values of `--sort`, each with the columns whose sum decides. Tables have the busiest rows first,
/// and keep this order if they lack the columns.
pub(super) const ORDERS: [(&str, &[&str]); 7] = [
    ("activity", &[]),
    ("name", &[]),
    ("records", &["recordsPerSecond", "requestsPerSecond"]),
    ("bytes", &["bytesInPerSecond", "bytesOutPerSecond"]),
    ("lag", &["lag"]),
    ("connections", &["connections"]),
    ("throttled", &["throttledPercent"]),
];

/// The header of a column, and its key in JSON.
pub(super) type Column = (&'static str, &'static str);

pub(super) const RECORDS: Column = ("RECORDS/S", "recordsPerSecond");
pub(super) const LAG: Column = ("LAG", "lag");
pub(super) const BYTES_IN: Column = ("KB/S IN", "bytesInPerSecond");
pub(super) const BYTES_OUT: Column = ("KB/S OUT", "bytesOutPerSecond");

/// Cells are texts, whole numbers, or null if they are unknown.
pub(super) struct Table {
    pub(super) name: &'static str,
    pub(super) columns: &'static [Column],
    pub(super) rows: Vec<Vec<Value>>,
}

/// A count as a cell with its rate.
pub(super) fn rate(count: f64, seconds: f64) -> Value {
    json!((count / seconds.max(0.001)).round() as i64)
}

/// What the user has chosen.
#[derive(Default)]
pub(super) struct Choice {
    /// An index of [`ORDERS`].
    pub(super) order: usize,
    pub(super) filter: String,
    /// Whether keys go into the filter.
    pub(super) is_typing: bool,
}

impl Choice {
    /// Returns whether the key ends the tool.
    pub(super) fn on_key(&mut self, key: u8) -> bool {
        match (self.is_typing, key) {
            (_, 0x1b) => (self.is_typing, self.filter) = (false, String::new()),
            (true, b'\n' | b'\r') => self.is_typing = false,
            (true, 0x7f | 0x08) => {
                self.filter.pop();
            }
            (true, b' '..=b'~') => self.filter.push(key.into()),
            (false, b'/') => self.is_typing = true,
            (false, b's') => self.order = (self.order + 1) % ORDERS.len(),
            (false, b'q' | b'Q') => return true,
            _ => {}
        }
        false
    }

    /// The line that explains the keys.
    pub(super) fn status(&self) -> String {
        let (order, cursor) = (ORDERS[self.order].0, if self.is_typing { "_" } else { "" });
        format!("q quit   s sort: {order}   / filter: {}{cursor}", self.filter)
    }

    /// Whether the text has all words of the filter.
    fn matches(&self, text: &str) -> bool {
        let text = text.to_lowercase();
        self.filter.to_lowercase().split_whitespace().all(|word| text.contains(word))
    }

    fn rows<'a>(&self, table: &'a Table, max: usize) -> Vec<&'a Vec<Value>> {
        let names =
            |row: &[Value]| row.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" ");
        let mut rows: Vec<_> = table.rows.iter().filter(|row| self.matches(&names(row))).collect();
        match ORDERS[self.order] {
            ("name", _) => rows.sort_by_cached_key(|row| names(row)),
            (_, keys) => rows.sort_by_cached_key(|row| {
                let cells =
                    table.columns.iter().zip(row.iter()).filter(|((_, key), _)| keys.contains(key));
                // An unknown lag may be the largest.
                let value = |(column, cell): (&Column, &Value)| {
                    cell.as_i64().or((*column == LAG).then_some(i64::MAX))
                };
                std::cmp::Reverse(cells.filter_map(value).sum::<i64>())
            }),
        }
        rows.truncate(max);
        rows
    }

    pub(super) fn text(&self, tables: &[Table], rows_max: usize) -> String {
        let text = |table: &Table| {
            let headers: Vec<&str> = table.columns.iter().map(|(header, _)| *header).collect();
            let cells = |row: &Vec<Value>| table.columns.iter().zip(row).map(cell).collect();
            let rows: Vec<Vec<String>> =
                self.rows(table, rows_max).into_iter().map(cells).collect();
            render(&headers, &rows)
        };
        // Brokers of Apache Kafka do not know their clients.
        let known = tables.iter().filter(|it| it.name != "clients" || !it.rows.is_empty());
        known.map(text).collect::<Vec<_>>().join("\n")
    }

    pub(super) fn data(&self, tables: &[Table], rows_max: usize) -> Value {
        let mut all = Map::new();
        for table in tables {
            let keys = || table.columns.iter().map(|(_, key)| (*key).to_owned());
            let object = |row: &Vec<Value>| Value::Object(keys().zip(row.clone()).collect());
            let rows = self.rows(table, rows_max).into_iter().map(object);
            all.insert(table.name.to_owned(), rows.collect());
        }
        all.into()
    }
}

fn cell((column, value): (&Column, &Value)) -> String {
    match (value.as_i64(), *column) {
        (Some(bytes), BYTES_IN | BYTES_OUT) => format!("{:.1}", bytes as f64 / 1e3),
        (Some(percent), ("THROTTLED", _)) => format!("{percent}%"),
        (Some(number), _) => number.to_string(),
        (None, LAG) => "unknown".to_owned(),
        (None, _) => value.as_str().filter(|text| !text.is_empty()).unwrap_or("-").to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_sort_and_filter() {
        let rows = [("us.quotes", 5), ("eu.orders", 1), ("eu.quotes", 9)];
        let rows = rows.map(|(name, bytes)| vec![json!(name), json!(bytes)]).into();
        let table = Table { name: "topics", columns: &[("TOPIC", "topic"), BYTES_IN], rows };
        let mut choice = Choice::default();
        let mut after = |keys: &str| -> Vec<Value> {
            assert!(!keys.bytes().any(|key| choice.on_key(key)));
            choice.rows(&table, 2).iter().map(|row| row[0].clone()).collect()
        };
        assert_eq!(after(""), ["us.quotes", "eu.orders"]);
        assert_eq!(after("s"), ["eu.orders", "eu.quotes"]);
        assert_eq!(after("/quo EUx\x7f\n"), ["eu.quotes"]);
        assert_eq!(after("\x1bss"), ["eu.quotes", "us.quotes"]);
        assert!(choice.on_key(b'q'));
    }
}
