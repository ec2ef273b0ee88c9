//! What the field `source` of an event says about its place in the database.
//!
//! <https://debezium.io/documentation/reference/stable/connectors/>

use kalda_schemas::columns::Cell;

use super::envelope::{Event, Operation, Part};

impl<'a> Event<'a> {
    /// A number that grows with the changes of one row. A snapshot has a position too, but a transaction that commits
    /// after it can have a lower one.
    pub(crate) fn position(&self) -> Option<i64> {
        if self.operation == Some(Operation::Read) {
            return None;
        }
        // The tables of PostgreSQL and Oracle, and then those of MySQL, SQL Server and MongoDB.
        let plain = self.number("lsn").or_else(|| self.text("scn")?.parse().ok());
        plain
            .or_else(|| self.in_binlog())
            .or_else(|| self.in_virtual_log())
            .or_else(|| packed([(self.number("ts_ms")? / 1000, 32), (self.number("ord")?, 30)]))
            .filter(|position| (0..i64::MAX).contains(position))
    }

    /// Only the databases that can defer a primary key name their transactions in this field.
    pub(super) fn transaction(&self) -> Option<u64> {
        self.value("txId").filter(|id| id.cells != [Cell::Null]).map(Part::hash)
    }

    /// The full name of the changed table.
    pub(super) fn table(&self) -> Option<String> {
        let table = self.text("table").or_else(|| self.text("collection"))?;
        let around = ["db", "schema"].into_iter().filter_map(|name| self.text(name));
        Some(Vec::from_iter(around.chain([table])).join("."))
    }

    /// Such as `first` or `last_in_data_collection`, for a row of a snapshot.
    pub(super) fn snapshot(&self) -> Option<&'a str> {
        self.text("snapshot").filter(|_| self.operation == Some(Operation::Read))
    }

    fn in_binlog(&self) -> Option<i64> {
        let file = self.text("file")?.rsplit('.').next()?.parse().ok()?;
        packed([(file, 20), (self.number("pos")?, 32), (self.number("row")?.min(1023), 10)])
    }

    fn in_virtual_log(&self) -> Option<i64> {
        let mut parts =
            self.text("change_lsn")?.split(':').map(|it| i64::from_str_radix(it, 16).ok());
        packed([(parts.next()??, 24), (parts.next()??, 26), (parts.next()??, 12)])
    }

    fn value(&self, name: &str) -> Option<Part<'a>> {
        let (fields, values) = self.source;
        let at = fields.iter().position(|field| field.name == name)?;
        values.fields(fields).nth(at).map(|(_, value)| value)
    }

    fn number(&self, name: &str) -> Option<i64> {
        let [Cell::Integer(number)] = self.value(name)?.cells else { return None };
        Some(*number)
    }

    fn text(&self, name: &str) -> Option<&'a str> {
        str::from_utf8(self.value(name)?.bytes).ok().filter(|text| !text.is_empty())
    }
}

/// Joins numbers, each with its count of bits. `None` if one does not fit.
fn packed<const N: usize>(parts: [(i64, u32); N]) -> Option<i64> {
    let join =
        |all: i64, (part, bits): (i64, u32)| (part >> bits == 0).then_some(all << bits | part);
    parts.into_iter().try_fold(0, join)
}
