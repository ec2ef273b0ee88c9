//! `produce --csv`: turns each row of a spreadsheet into a JSON object. Cells stay text unless the user names their
//! column, because a postcode looks like a number.

use std::collections::BTreeSet;
use std::io::{self, BufRead, Read as _};

use csv::{ByteRecord, ReaderBuilder};
use serde_json::{Number, json};

use super::input::{Piece, Sink, line_breaks};

/// Of two separators that give as many columns, the later one counts.
const SEPARATORS: [u8; 4] = *b"|,;\t";
/// A last row that no text has. The parser accepts a quote that is never closed, and this row then ends up in that cell.
const END: &[u8] = b"\n\xff\xff";
/// The most that is read to find the separator.
const HEAD_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone)]
pub(super) struct Csv {
    /// The columns with numbers.
    pub(super) numbers: Vec<String>,
}

impl Csv {
    pub(super) fn read(&self, mut input: impl BufRead, sink: Sink<'_>) -> io::Result<()> {
        let separated_by = |separator| {
            let mut builder = ReaderBuilder::new();
            builder.delimiter(separator).has_headers(false).flexible(true);
            builder
        };
        let mut head = read_head(&mut input)?;
        let columns = |separator: &u8| {
            let first = separated_by(*separator).from_reader(&head[..]).byte_records().next();
            first.and_then(Result::ok).map(|it| it.len()).filter(|count| *count > 1)
        };
        let mut separator = SEPARATORS
            .into_iter()
            .max_by_key(columns)
            .filter(|it| columns(it).is_some())
            .unwrap_or(b',');
        // Excel takes its separator from such a line.
        if let Some(&[named]) = head.trim_ascii().strip_prefix(b"sep=") {
            separator = named;
            head.retain(|byte| b"\r\n".contains(byte));
        }
        let strict = StrictQuotes { input: head.chain(input), separator, at: At::CellStart };
        let mut reader = separated_by(separator).from_reader(strict.chain(END));
        // The parser counts the line of a row with CR LF only when it reads the next row.
        let ending = u64::from(!head.ends_with(b"\r\n"));
        let (mut row, mut names) = (ByteRecord::new(), None::<Vec<String>>);
        while reader.read_byte_record(&mut row)? && row.as_slice() != &END[1..] {
            let ending = if row.as_slice().ends_with(END) { 0 } else { ending };
            let line =
                reader.position().line().saturating_sub(line_breaks(row.as_slice()) + ending);
            let content = match &names {
                _ if row.as_slice().trim_ascii().is_empty() => continue,
                Some(names) => self.object(names, &row),
                None => match self.names(&row) {
                    Ok(found) => {
                        names = Some(found);
                        continue;
                    }
                    Err(why) => Err(why),
                },
            };
            if !sink(Piece { line, content }) {
                break;
            }
        }
        Ok(())
    }

    fn names(&self, row: &ByteRecord) -> Result<Vec<String>, String> {
        let names = Vec::from_iter(cells(row)?.into_iter().map(|it| it.trim().to_owned()));
        let mut seen = BTreeSet::new();
        if let Some(twice) = names.iter().find(|it| !it.is_empty() && !seen.insert(*it)) {
            return Err(format!("two columns are called {twice:?}"));
        }
        match self.numbers.iter().find(|it| !names.contains(it)) {
            Some(unknown) => {
                Err(format!("--numbers names {unknown:?}, but the columns are {names:?}"))
            }
            None => Ok(names),
        }
    }

    fn object(&self, names: &[String], row: &ByteRecord) -> Result<Vec<u8>, String> {
        let (cells, mut members) = (cells(row)?, Vec::new());
        if let Some(name) = names.iter().skip(cells.len()).find(|it| !it.is_empty()) {
            return Err(format!("it ends before the column {name:?}"));
        }
        for (at, cell) in cells.into_iter().enumerate() {
            let Some(name) = names.get(at).filter(|it| !it.is_empty()) else {
                if cell.trim().is_empty() {
                    continue;
                }
                return Err(format!(
                    "column {} has no name. The first row must name all columns",
                    at + 1
                ));
            };
            let value = match cell.trim() {
                _ if !self.numbers.contains(name) => json!(cell).to_string(),
                "" => "null".to_owned(),
                number if number.parse::<Number>().is_ok() => number.to_owned(),
                _ => {
                    return Err(format!(
                        "{cell:?} in the column {name:?} is not a number like -1234.5"
                    ));
                }
            };
            members.push(format!("{}:{value}", json!(name)));
        }
        Ok(format!("{{{}}}", members.join(",")).into_bytes())
    }
}

/// The parser accepts text after a closing quote, so a stray quote would swallow the rows up to the next quoted cell.
/// This ends the input there, within the open quote.
struct StrictQuotes<R> {
    input: R,
    separator: u8,
    at: At,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum At {
    CellStart,
    Unquoted,
    Quoted,
    AfterQuote,
    End,
}

impl<R: io::Read> io::Read for StrictQuotes<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = if self.at == At::End { 0 } else { self.input.read(buffer)? };
        for (index, byte) in buffer[..count].iter_mut().enumerate() {
            self.at = match (self.at, *byte) {
                (At::Quoted, b'"') => At::AfterQuote,
                (At::Quoted, _) | (At::CellStart | At::AfterQuote, b'"') => At::Quoted,
                (_, end) if matches!(end, b'\r' | b'\n') || end == self.separator => At::CellStart,
                (At::AfterQuote, _) => {
                    (*byte, self.at) = (b'"', At::End);
                    return Ok(index + 1);
                }
                _ => At::Unquoted,
            };
        }
        Ok(count)
    }
}

/// Reads up to the end of the first row.
fn read_head(input: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let (mut input, mut head, mut is_quoted) = (input.take(HEAD_BYTES_MAX), Vec::new(), false);
    loop {
        let start = head.len();
        let count = input.read_until(b'\n', &mut head)?;
        is_quoted = head[start..].iter().fold(is_quoted, |is, byte| is != (*byte == b'"'));
        if count == 0 || !is_quoted && !head[start..].trim_ascii().is_empty() {
            return Ok(head);
        }
    }
}

fn cells(row: &ByteRecord) -> Result<Vec<&str>, String> {
    if row.as_slice().ends_with(END) {
        return Err("a quote is never closed at the end of a cell".to_owned());
    }
    row.iter().map(super::json::text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row with its line, up to the first error.
    fn rows(file: &str) -> String {
        let mut all = Vec::new();
        let mut sink = |Piece { line, content }| {
            let is_valid = content.is_ok();
            all.push(format!(
                "{line} {}",
                content.map_or_else(|why| why, |it| String::from_utf8(it).unwrap())
            ));
            is_valid
        };
        Csv { numbers: vec!["n".to_owned()] }.read(file.as_bytes(), &mut sink).unwrap();
        all.join(", ")
    }

    #[test]
    fn the_forms_of_spreadsheets_give_the_same_row() {
        for file in [
            "zip,n\n\n01,1.50",
            "zip;n;;\r\n;;;\r\n01;1.50;;\r\n",
            "\n\"zip\"\tn\n01\t 1.50\n",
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
        ] {
            assert!(rows(file).contains(error), "{}", rows(file));
        }
    }
}
