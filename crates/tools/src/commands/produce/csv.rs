//! `produce --csv`: turns each row of a spreadsheet into a JSON object. A cell stays text unless the schema or the user
//! says otherwise, because a postcode looks like a number.

use std::collections::BTreeSet;
use std::io::{self, BufRead};

use kalda_inspect::schemas::{Slot, Takes, Writer};
use serde_json::json;

use super::cells::Notation;
use super::input::{Piece, Sink};
use crate::csv_file::{CsvFile, SEPARATORS};
use crate::failure::{Failure, Outcome};
use crate::options::Parsed;

/// No text of a file has it.
pub(in crate::commands) const BETWEEN_CELLS: char = '\0';
const NAMES_LINE: &str = "If the names are in a later line, add --names-line with its number";
const NO_NAMES: &str = "If the file has no names, add --columns NAME,NAME";

#[derive(Clone, Default)]
pub(in crate::commands) struct Csv {
    separator: Option<u8>,
    names_line: Option<u64>,
    /// The names that the user gives, if any.
    columns: Vec<String>,
    /// The columns with numbers.
    numbers: Vec<String>,
    notation: Notation,
    pub(super) schema: Option<Writer>,
    /// Whether a row is its cells with a [`BETWEEN_CELLS`] before each, in place of JSON. The names then come first.
    pub(in crate::commands) is_plain: bool,
}

/// What the first row tells about the others.
struct Head {
    columns: Vec<Column>,
    /// The cells of the row of names.
    titles: Vec<String>,
    /// Whether a space follows each separator.
    is_spaced: bool,
}

struct Column {
    /// That of its field. A column without one must be empty.
    name: String,
    /// The name in JSON, with its colon.
    prefix: String,
    /// `None` if the user leaves the column out.
    slot: Option<Slot>,
}

impl Csv {
    pub(in crate::commands) fn of(parsed: &Parsed) -> Outcome<Self> {
        let list = |name| {
            parsed
                .values(name)
                .flat_map(|it| it.split(','))
                .map(|it| it.trim().to_owned())
                .collect()
        };
        let separator = match parsed.value("separator")?.map(str::as_bytes) {
            None => None,
            Some(b"tab" | b"\\t") => Some(b'\t'),
            Some(&[byte]) if !b"\"\r\n".contains(&byte) => Some(byte),
            Some(_) => return Err(Failure::usage("--separator takes one ASCII character, or tab")),
        };
        Ok(Self {
            separator,
            names_line: parsed.number("names-line")?,
            columns: list("columns"),
            numbers: list("numbers"),
            notation: Notation::of(parsed)?,
            schema: None,
            is_plain: false,
        })
    }

    pub(super) fn read(mut self, input: impl BufRead, sink: Sink<'_>) -> io::Result<()> {
        let first_line = self.names_line.unwrap_or(1);
        let mut refuse = |why| _ = sink(Piece { line: first_line, content: Err(why) });
        let file = CsvFile::open(input, first_line)?;
        self.separator = match (self.separator, &file.separators[..]) {
            (None, [one, other, ..]) => {
                let [one, other] = [one, other].map(|it| char::from(*it));
                refuse(format!(
                    "both {one:?} and {other:?} could separate the columns. Add --separator with one of them"
                ));
                return Ok(());
            }
            (named, found) => named.or(found.first().copied()),
        };
        let separator = self.separator.unwrap_or(b',');
        self.notation.may_group_with_points = separator != b',';
        let mut head = None;
        file.read(separator, |line, cells| {
            let is_first = head.is_none();
            let content = cells.and_then(|cells| self.row(&mut head, &cells));
            if let Some(Head { columns, .. }) = head.as_ref().filter(|_| is_first && self.is_plain)
            {
                let named = columns
                    .iter()
                    .filter(|column| column.slot.is_some() && !column.name.is_empty());
                let names = String::from_iter(
                    named.map(|column| format!("{BETWEEN_CELLS}{}", column.name)),
                );
                sink(Piece { line, content: Ok(names.into()) });
            }
            content
                .transpose()
                .is_none_or(|content| sink(Piece { line, content: content.map(Into::into) }))
        })?;
        if head.is_none() && self.names_line.is_some() {
            sink(Piece { line: first_line, content: Err("the file ends before it".to_owned()) });
        }
        Ok(())
    }

    /// `None` for a row of names.
    fn row(&self, head: &mut Option<Head>, cells: &[&str]) -> Result<Option<Vec<u8>>, String> {
        let head = match head {
            Some(head) => head,
            None if self.columns.is_empty() || self.names_line.is_some() => {
                let titles = Vec::from_iter(cells.iter().map(|it| it.trim().to_owned()));
                let is_spaced = cells.len() > 1 && cells[1..].iter().all(|it| it.starts_with(' '));
                *head = Some(Head { columns: self.columns(&titles)?, titles, is_spaced });
                return Ok(None);
            }
            None => {
                let titles = self.columns.clone();
                head.insert(Head { columns: self.columns(&titles)?, titles, is_spaced: false })
            }
        };
        // Files that were joined repeat their names.
        let texts = cells.iter().map(|it| it.trim_start_matches('\u{feff}').trim());
        if cells.len() > 1 && texts.eq(&head.titles) {
            return Ok(None);
        }
        if self.separator.is_none() && cells[0].bytes().any(|it| SEPARATORS[1..].contains(&it)) {
            return Err(format!(
                "it seems to have more columns than the first row. {NAMES_LINE}. Otherwise add --separator ,"
            ));
        }
        self.object(head, cells).map(Some)
    }

    fn columns(&self, titles: &[String]) -> Result<Vec<Column>, String> {
        let names = if self.columns.is_empty() { titles } else { &self.columns };
        let is_unsettled = self.columns.is_empty() && self.names_line.is_none();
        if let Some(name) = names.iter().find(|it| is_unsettled && looks_like_a_value(it)) {
            return Err(format!(
                "{name:?} looks like a value, not like the name of a column. {NO_NAMES}. Otherwise add --names-line with the number of the line that has them"
            ));
        }
        let is_skipped = |name: &str| name == "-" && !self.columns.is_empty();
        let (fields, mut seen) =
            (Vec::from_iter(names.iter().map(|it| self.field(it))), BTreeSet::new());
        if let Some(twice) =
            fields.iter().find(|it| !it.is_empty() && !is_skipped(it) && !seen.insert(**it))
        {
            return Err(format!("two columns are called {twice:?}"));
        }
        if let Some(unknown) = self.numbers.iter().find(|it| !fields.contains(&self.field(it))) {
            return Err(format!(
                "--numbers names {unknown:?}, but the columns are {names:?}. {NAMES_LINE}"
            ));
        }
        let column = |name: &str| {
            let slot = (!is_skipped(name)).then(|| self.slot(name)).transpose()?;
            Ok(Column { name: name.to_owned(), prefix: format!("{}:", json!(name)), slot })
        };
        fields.into_iter().map(column).collect()
    }

    fn field<'a>(&'a self, name: &'a str) -> &'a str {
        spelling_among(name, self.schema.iter().flat_map(Writer::fields))
    }

    fn slot(&self, name: &str) -> Result<Slot, String> {
        let is_number = self.numbers.iter().any(|it| self.field(it) == name);
        let Some(schema) = self.schema.as_ref().filter(|_| !name.is_empty()) else {
            let takes = if is_number { Takes::Number } else { Takes::Text };
            return Ok(Slot { is_nullable: is_number, ..Slot::of(takes) });
        };
        let mut slot = schema.slot(Some(name)).ok_or_else(|| {
            format!(
                "the schema has no field {name:?}, but {:?}. --names-line names the line with the names. With it, --columns renames the columns, or leaves one out with -",
                schema.fields()
            )
        })?;
        if is_number {
            slot.takes.retain(|it| matches!(it, Takes::Integer | Takes::Number | Takes::Float));
            if slot.takes.is_empty() {
                slot.takes.insert(Takes::Number);
            }
        }
        Ok(slot)
    }

    fn object(&self, head: &Head, cells: &[&str]) -> Result<Vec<u8>, String> {
        let columns = &head.columns;
        let mut object = Vec::with_capacity(
            2 + columns
                .iter()
                .zip(cells)
                .map(|(column, cell)| column.prefix.len() + cell.len() + 3)
                .sum::<usize>(),
        );
        object.extend((!self.is_plain).then_some(b'{'));
        if let Some(column) = columns.iter().skip(cells.len()).find(|it| !it.name.is_empty()) {
            return Err(format!("it ends before the column {:?}", column.name));
        }
        for (at, &cell) in cells.iter().enumerate() {
            let cell = match cell.strip_prefix(' ').filter(|_| head.is_spaced && at > 0) {
                Some(rest) if rest.starts_with('"') => {
                    return Err(format!(
                        "column {} has a space before its quote. Remove it",
                        at + 1
                    ));
                }
                rest => rest.unwrap_or(cell),
            };
            let Some(Column { name, prefix, slot }) =
                columns.get(at).filter(|it| !it.name.is_empty())
            else {
                if cell.trim().is_empty() {
                    continue;
                }
                return Err(format!(
                    "column {} has no name. The first row must name all columns. {NAMES_LINE}",
                    at + 1
                ));
            };
            let Some(slot) = slot else { continue };
            if self.is_plain {
                object.push(BETWEEN_CELLS as u8);
                object.extend_from_slice(cell.as_bytes());
                continue;
            }
            let start = object.len();
            object.extend((start > 1).then_some(b','));
            object.extend(prefix.as_bytes());
            let value = object.len();
            match self.schema.is_none() && self.notation.is_null(cell) {
                true => object.extend(b"null"),
                false => self
                    .notation
                    .write(cell, slot, &mut object)
                    .map_err(|why| format!("{cell:?} in the column {name:?} {why}"))?,
            }
            if object.len() == value {
                object.truncate(start);
            }
        }
        object.extend((!self.is_plain).then_some(b'}'));
        Ok(object)
    }
}

/// `Order ID` is `order_id` or `orderId`, if only one of the `fields` looks like it.
pub(in crate::commands) fn spelling_among<'a>(
    name: &'a str,
    fields: impl Iterator<Item = &'a str>,
) -> &'a str {
    let letters = |name: &str| name.to_lowercase().replace([' ', '_', '-'], "");
    match Vec::from_iter(fields.filter(|it| letters(it) == letters(name)))[..] {
        [only] if !letters(name).is_empty() => only,
        _ => name,
    }
}

/// Whether it is a number, a date or a time.
fn looks_like_a_value(name: &str) -> bool {
    name.contains(|it: char| it.is_ascii_digit())
        && name.starts_with(|it: char| !it.is_alphabetic())
        && name.chars().all(|it| it.is_ascii_digit() || " +,-./:TZ".contains(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row with its line, up to the first error.
    fn rows(file: &str) -> String {
        rows_of(Csv { numbers: vec!["n".to_owned()], ..Csv::default() }, file)
    }

    fn rows_of(csv: Csv, file: &str) -> String {
        let mut all = Vec::new();
        let mut sink = |Piece { line, content }| {
            let is_valid = content.is_ok();
            all.push(format!(
                "{line} {}",
                content.map_or_else(|why| why, |it| String::from_utf8(it.into()).unwrap())
            ));
            is_valid
        };
        csv.read(file.as_bytes(), &mut sink).unwrap();
        all.join(", ")
    }

    #[test]
    fn the_forms_of_spreadsheets_give_the_same_row() {
        for file in [
            "zip,n\n\n01,1.50",
            "zip;n;;\r\n;;;\r\n01;1.50;;\r\n",
            "\n\"zip\"\tn\n01\t 1.50\n",
            "sep=\t\nzip\tn\n01\t1.50",
            "zip, n\n\n01, 1.50",
            "zip|n\nzip|n\n01|1.50",
            "sep=;\r\nzip;n\r\n01;1.50\r\n",
        ] {
            assert_eq!(rows(file), r#"3 {"zip":"01","n":1.50}"#, "{file:?}");
        }
    }

    #[test]
    fn an_error_has_its_line() {
        for (file, error) in [
            ("a,n\n\"x\ny\",1\nz,\"1,5\"\n", "4 \"1,5\" in the column"),
            ("n,a\n1,\"x\n2,y\n", "2 a quote is never closed"),
            ("n,a\n1,\"x\n2,y\n3,\"z\"\n4,w\n", "2 a quote is never closed"),
            ("n,a\r\n1\r\n", "2 it ends before"),
            ("n,,\n1,2,3\n", "2 column 2 has no name"),
            ("n,n\n", "1 two columns"),
            ("Name, Vorname;n\nA, B;1\n", "1 both ',' and ';' could"),
            ("1,Anna,n\n2,Bo,3\n", "1 \"1\" looks like a value"),
            ("n\nid;name\n", "2 it seems to have more columns"),
            ("a;n\nx;1.234\n", "--decimal"),
        ] {
            assert!(rows(file).contains(error), "{}", rows(file));
        }
    }

    #[test]
    fn options_settle_the_separator_and_the_names() {
        let columns = vec!["a".to_owned(), "b".to_owned()];
        let line = |number| Csv { names_line: Some(number), ..Csv::default() };
        for (csv, file, found) in [
            (Csv::default(), "a,\"b;c\"\n1,2", r#"2 {"a":"1","b;c":"2"}"#),
            (
                Csv { separator: Some(b';'), ..Csv::default() },
                "a, b;c\n1,5;2",
                r#"2 {"a, b":"1,5","c":"2"}"#,
            ),
            (Csv { columns: columns.clone(), ..Csv::default() }, "1,x", r#"1 {"a":"1","b":"x"}"#),
            (Csv { columns, ..line(1) }, "A,B\n1,x", r#"2 {"a":"1","b":"x"}"#),
            (line(3), "Sales, \"all\n\nland;2026\nx;1", r#"4 {"land":"x","2026":"1"}"#),
            (Csv::default(), "a, b\n 1, x", r#"2 {"a":" 1","b":"x"}"#),
            (
                Csv { columns: ["-", "b", "-"].map(str::to_owned).into(), ..line(1) },
                "A,B,C\n1,x,2",
                r#"2 {"b":"x"}"#,
            ),
            (line(3), "a,b\n1,2\n", "3 the file ends before it"),
        ] {
            assert_eq!(rows_of(csv, file), found);
        }
    }
}
