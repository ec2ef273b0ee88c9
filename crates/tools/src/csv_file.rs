//! Reads CSV as spreadsheets save it, with the separator that the first row has.

use std::io::{self, BufRead, Read as _};

use csv::{ByteRecord, ReaderBuilder};

/// Of two separators that give as many columns, the later one counts.
const SEPARATORS: [u8; 4] = *b"|,;\t";
/// A last row that no text has. The parser accepts a quote that is never closed, and this row then ends up in that cell.
const END: &[u8] = b"\n\xff\xff";
/// The most that is read to find the separator.
const HEAD_BYTES_MAX: u64 = 1 << 20;

/// Passes the line and the cells of each row that is not blank, for as long as `sink` returns true.
pub(crate) fn read(
    mut input: impl BufRead,
    mut sink: impl FnMut(u64, Result<Vec<&str>, String>) -> bool,
) -> io::Result<()> {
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
    let mut row = ByteRecord::new();
    while reader.read_byte_record(&mut row)? && row.as_slice() != &END[1..] {
        let ending = if row.as_slice().ends_with(END) { 0 } else { ending };
        let line = reader.position().line().saturating_sub(line_breaks(row.as_slice()) + ending);
        if !row.as_slice().trim_ascii().is_empty() && !sink(line, cells(&row)) {
            break;
        }
    }
    Ok(())
}

pub(crate) fn line_breaks(text: &[u8]) -> u64 {
    text.iter().map(|byte| u64::from(*byte == b'\n')).sum()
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
    row.iter().map(text).collect()
}

pub(crate) fn text(bytes: &[u8]) -> Result<&str, String> {
    // UTF-16 without a byte order mark is valid UTF-8 with zeros.
    let text = str::from_utf8(bytes).ok().filter(|it| !it.contains('\0'));
    text.ok_or_else(|| {
        "it is not UTF-8. Name its encoding, such as --encoding windows-1252".to_owned()
    })
}
