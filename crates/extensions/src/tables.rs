//! The settings with which a topic is also written to a table of Apache Iceberg.

use std::fmt;

/// What the table has of each value. `off` ends the writing, and keeps the table.
pub const MODE: &str = "iceberg.mode";
/// The namespace and the name of the table.
pub const TABLE: &str = "iceberg.table";
/// The time between two commits.
pub const COMMIT_MS: &str = "iceberg.commit.ms";
/// What happens to records that cannot become rows as they should.
pub const ERRORS: &str = "iceberg.errors";
/// How long readers can use a snapshot after the next one.
pub const RETENTION_MS: &str = "iceberg.snapshot.retention.ms";
/// How long a row stays after its timestamp.
pub const ROW_RETENTION_MS: &str = "iceberg.retention.ms";
/// Which records have a row.
pub const ROWS: &str = "iceberg.rows";
/// What lies around the fields of a row in a value.
pub const ENVELOPE: &str = "iceberg.envelope";
/// The latest [`Rebuild`] that an operator has asked for.
pub const REBUILD: &str = "iceberg.rebuild";
/// The URLs of the tables that brokers have begun for a topic and its views. A store or a catalog that lacks such a
/// table must not look like one that has never had it.
pub const LOCATIONS: &str = "iceberg.locations";

/// With the name of a topic behind it, the call that returns the current version of that topic's table.
pub const VERSION_QUERY: &str = "table-version ";

/// How far a table may fall behind its next commit. Then its job fails.
pub const BEHIND_MS_MAX: i64 = 900_000;

/// The namespace of the tables whose topics name none.
const NAMESPACE: &str = "kalda";
/// File systems allow no longer name of a file.
const NAME_BYTES_MAX: usize = 255;

/// The values of [`MODE`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// The bytes.
    Bytes,
    /// The text in UTF-8.
    Text,
    /// A column for each field of the schema that the record names.
    Schema,
}

/// The values of [`ERRORS`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Errors {
    /// A value that does not decode becomes a row with its bytes. Other faults pause the table.
    Keep,
    /// Every fault pauses the table.
    Pause,
    /// Also values with a schema that does not fit stay as bytes, and the table passes over deleted records.
    Continue,
}

/// The values of [`ROWS`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rows {
    /// Each record.
    All,
    /// The newest record of each key, unless it is a tombstone.
    Latest,
}

/// The values of [`ENVELOPE`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Envelope {
    /// Nothing.
    None,
    /// A change event of Debezium.
    Debezium,
}

/// The name of a table. Each part is also a safe name of a directory, and a safe part of a URL.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Name {
    namespace: String,
    table: String,
}

/// All settings of one table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// [`MODE`].
    pub mode: Mode,
    /// [`TABLE`].
    pub name: Name,
    /// [`COMMIT_MS`].
    pub commit_ms: i64,
    /// [`ERRORS`].
    pub errors: Errors,
    /// [`RETENTION_MS`].
    pub retention_ms: i64,
    /// [`ROW_RETENTION_MS`], unless rows stay for ever.
    pub row_retention_ms: Option<i64>,
    /// [`ROWS`].
    pub rows: Rows,
    /// [`ENVELOPE`].
    pub envelope: Envelope,
    /// [`REBUILD`].
    pub rebuild: Option<Rebuild>,
}

/// The wish to replace all rows of a table with those of the records from some offsets on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rebuild {
    /// The time of the wish. A table follows only a later one than its last, so an old copy of the settings does no harm.
    pub id: i64,
    /// The first offset of each partition.
    pub offsets: Vec<i64>,
    /// Whether the topic has all rows, so that the table need not wait for the end of a snapshot.
    pub is_whole: bool,
}

impl Rebuild {
    /// Reads `ID:OFFSET,OFFSET`, which `:whole` may follow.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let rest = text.strip_suffix(":whole");
        let (id, offsets) = rest.unwrap_or(text).split_once(':')?;
        let offsets =
            offsets.split(',').map(|offset| offset.parse().ok()).collect::<Option<_>>()?;
        Some(Self { id: id.parse().ok()?, offsets, is_whole: rest.is_some() })
    }
}

impl fmt::Display for Rebuild {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let offsets = Vec::from_iter(self.offsets.iter().map(i64::to_string)).join(",");
        write!(out, "{}:{offsets}{}", self.id, if self.is_whole { ":whole" } else { "" })
    }
}

impl Mode {
    /// `None` for `off`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text.trim() {
            "bytes" => Some(Self::Bytes),
            "text" => Some(Self::Text),
            "schema" => Some(Self::Schema),
            _ => None,
        }
    }
}

impl Name {
    /// Reads `table` or `namespace.table`. Some catalogs keep no capital letters.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (namespace, table) = text.split_once('.').unwrap_or((NAMESPACE, text));
        let is_allowed = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'_';
        let is_part = |it: &str| !it.is_empty() && it.bytes().all(is_allowed);
        (is_part(namespace) && is_part(table) && namespace.len() + table.len() < NAME_BYTES_MAX)
            .then(|| Self { namespace: namespace.to_owned(), table: table.to_owned() })
    }

    /// The table of a topic that has this value of [`TABLE`].
    #[must_use]
    pub fn of(topic: &str, setting: Option<&str>) -> Option<Self> {
        match setting {
            Some(text) => Self::parse(text.trim()),
            None => Self::parse(&topic.to_ascii_lowercase().replace(['.', '-'], "_")),
        }
    }

    /// The part before the dot.
    #[must_use]
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// The part after the dot.
    #[must_use]
    pub fn table(&self) -> &str {
        &self.table
    }
}

impl fmt::Display for Name {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}.{}", self.namespace, self.table)
    }
}

impl Settings {
    /// `value` returns a setting of the topic or its default. `None` if the topic has no table.
    #[must_use]
    pub fn of(topic: &str, value: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let number = |name| value(name)?.trim().parse().ok();
        Some(Self {
            mode: Mode::parse(&value(MODE)?)?,
            name: Name::of(topic, value(TABLE).as_deref())?,
            commit_ms: number(COMMIT_MS)?,
            errors: match value(ERRORS)?.trim() {
                "pause" => Errors::Pause,
                "continue" => Errors::Continue,
                _ => Errors::Keep,
            },
            retention_ms: number(RETENTION_MS)?,
            row_retention_ms: number(ROW_RETENTION_MS).filter(|it| *it >= 0),
            rows: if value(ROWS)?.trim() == "latest" { Rows::Latest } else { Rows::All },
            envelope: match value(ENVELOPE)?.trim() {
                "debezium" => Envelope::Debezium,
                _ => Envelope::None,
            },
            rebuild: value(REBUILD).and_then(|text| Rebuild::parse(&text)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_topic_has_a_name_and_no_name_leaves_the_store() {
        let name = |topic: &str, setting| Name::of(topic, setting).map(|it| it.to_string());
        assert_eq!(name("Shop.orders-v2", None).unwrap(), "kalda.shop_orders_v2");
        assert_eq!(name("t", Some(" sales.orders ")).unwrap(), "sales.orders");
        assert!(name(&"t".repeat(249), None).is_some());
        for wrong in ["", "a.", "../a", "a.b.c", "a/b", "Orders", "a.b?c"] {
            assert_eq!(name("t", Some(wrong)), None, "{wrong}");
        }
    }
}
