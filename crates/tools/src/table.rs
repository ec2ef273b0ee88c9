//! The tables that tools print, in Kafka's two layouts, or as data.

use std::fmt;
use std::io::Write as _;

use serde_json::Value;

use crate::columns::{row, visible, width};
use crate::failure::Outcome;
use crate::options::Format;
use crate::output::stdout;

/// The values of a row. A table shows null as `-`, and a list with commas.
pub(crate) type Row = Vec<Value>;

/// A [`Row`] of these values.
macro_rules! cells {
    ($($value:expr),* $(,)?) => { vec![$(serde_json::json!($value)),*] };
}
pub(crate) use cells;

const MISSING: &str = "-";

/// A table of the tools for groups: an empty line, then columns with spaces between them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Table {
    /// The columns that are shown. An empty table has none.
    header: Vec<&'static str>,
    rows: Vec<Row>,
    /// The least width of each column. A column with 0 is not padded.
    least: Vec<usize>,
}

impl Table {
    /// A table. `hidden` are the columns without `--verbose`.
    pub(crate) fn new(
        header: &[&'static str],
        rows: impl IntoIterator<Item = Row>,
        least: &[usize],
        hidden: &[usize],
    ) -> Self {
        let shown = || (0..header.len()).filter(|at| !hidden.contains(at));
        Self {
            header: shown().map(|at| header[at]).collect(),
            rows: rows
                .into_iter()
                .map(|mut row| shown().map(|at| row[at].take()).collect())
                .collect(),
            least: shown().map(|at| least[at]).collect(),
        }
    }

    /// The output.
    pub(crate) fn show(&self, format: Format) -> String {
        match format {
            Format::Text => self.to_string(),
            Format::Data(encoding) => encoding.text(&records(&self.header, &self.rows)),
        }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.header.is_empty() {
            return Ok(());
        }
        let rows = texts(&self.rows);
        let widths = self.least.iter().enumerate().map(|(at, least)| match least {
            0 => 0,
            least => width(*least, rows.iter().map(|row| &*row[at]).chain([self.header[at]])),
        });
        let widths: Vec<usize> = widths.collect();
        writeln!(f, "\n{}", row(&widths, &self.header))?;
        rows.iter().try_for_each(|cells| writeln!(f, "{}", row(&widths, cells)))
    }
}

/// The cells as a table shows them.
pub(crate) fn texts(rows: &[Row]) -> Vec<Vec<String>> {
    rows.iter().map(|row| row.iter().map(text).collect()).collect()
}

fn text(value: &Value) -> String {
    match value {
        Value::Null => MISSING.to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => Vec::from_iter(items.iter().map(text)).join(","),
        other => other.to_string(),
    }
}

/// An object for each row.
pub(crate) fn records(header: &[&str], rows: &[Row]) -> Value {
    let keys: Vec<String> = header.iter().map(|name| key(name)).collect();
    let record = |row: &Row| {
        // A column without a name only exists for a space at the end of Kafka's lines.
        let named = keys.iter().cloned().zip(row.iter().cloned());
        Value::Object(named.filter(|(key, _)| !key.is_empty()).collect())
    };
    rows.iter().map(record).collect()
}

/// The header `LOG-END-OFFSET` as `logEndOffset`, and `ProducerId` as `producerId`.
fn key(header: &str) -> String {
    let words = header.split(|letter: char| !letter.is_alphanumeric()).filter(|it| !it.is_empty());
    let mut key = String::new();
    for word in words {
        let (first, rest) = word.split_at(1);
        let is_upper = !word.contains(|letter: char| letter.is_lowercase());
        let first = if key.is_empty() { first.to_lowercase() } else { first.to_uppercase() };
        key += &first;
        key += &if is_upper { rest.to_lowercase() } else { rest.to_owned() };
    }
    key
}

/// Prints a table in the layout of Kafka's newer tools (`ToolsUtils.prettyPrintTable`).
pub(crate) fn print_table(format: Format, headers: &[&str], rows: &[Row]) -> Outcome {
    let text = match format {
        Format::Text => render(headers, &texts(rows)),
        Format::Data(encoding) => encoding.text(&records(headers, rows)),
    };
    let mut output = stdout();
    output.write_all(text.as_bytes())?;
    Ok(output.flush()?)
}

/// The text of such a table. Columns are padded to their widest cell, and each cell ends with a tab.
pub(crate) fn render(headers: &[&str], rows: &[Vec<String>]) -> String {
    let width = |column: usize| {
        let cells = rows.iter().map(|row| visible(&row[column]).chars().count());
        cells.chain([headers[column].len()]).max().unwrap_or_default()
    };
    let widths: Vec<usize> = (0..headers.len()).map(width).collect();
    let header: Vec<String> = headers.iter().map(|header| (*header).to_owned()).collect();
    let mut text = String::new();
    for row in [&header].into_iter().chain(rows) {
        for (cell, width) in row.iter().zip(&widths) {
            text.push_str(&format!("{:<width$}\t", visible(cell)));
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Encoding;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows = texts(&[cells!["a", "longer"]]);
        assert_eq!(render(&["Id", "State"], &rows), "Id\tState \t\na \tlonger\t\n");
        assert_eq!(render(&["Id"], &[]), "Id\t\n");
    }

    #[test]
    fn rows_are_objects_in_data() {
        let header = ["GROUP", "#PARTITIONS", "LOG-END-OFFSET", "COORDINATOR (ID)", "x"];
        let rows = [cells!["7", 3, (), "h:1 (1)", "hidden"]];
        let table = Table::new(&header, rows, &[9, 0, 0, 0, 0], &[4]);
        assert_eq!(
            table.show(Format::Data(Encoding::Json)),
            "[{\"group\":\"7\",\"partitions\":3,\"logEndOffset\":null,\"coordinatorId\":\"h:1 (1)\"}]\n"
        );
        assert_eq!(
            table.to_string(),
            "\nGROUP     #PARTITIONS LOG-END-OFFSET COORDINATOR (ID)\n7         3 - h:1 (1)\n"
        );
        assert_eq!(Table::default().show(Format::Data(Encoding::Json)), "[]\n");
        assert_eq!(Table::default().show(Format::Text), "");
        assert_eq!(key("TransactionalId"), "transactionalId");
        assert_eq!(key("Duration(min)"), "durationMin");
    }
}
