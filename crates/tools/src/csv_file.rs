//! Reads CSV as spreadsheets save it. The caller chooses among the separators that the first row has.

use std::io::{self, BufRead, Read as _};

use csv::{ByteRecord, ReaderBuilder};
use kalda_json::utf8;

pub(crate) const SEPARATORS: [u8; 4] = *b",;\t|";
/// A last row that no text has. The parser accepts a quote that is never closed, and this row then ends up in that cell.
const END: &[u8] = b"\n\xff\xff";
const NO_TEXT: &str =
    "it is not UTF-8, or has a zero byte. Name its encoding, such as --encoding windows-1252";
/// The most that is read to find the separator.
const HEAD_BYTES_MAX: u64 = 1 << 20;

/// A file whose first row is known.
pub(crate) struct CsvFile<R> {
    /// What was read of `rest`.
    head: Vec<u8>,
    rest: R,
    /// Those outside of quotes in the first row, in the order of their last use.
    pub(crate) separators: Vec<u8>,
}

impl<R: BufRead> CsvFile<R> {
    /// Leaves out all that comes before the line `first_line`.
    pub(crate) fn open(mut rest: R, first_line: u64) -> io::Result<Self> {
        let mut head = Vec::new();
        // Empty lines take their place, so that the others keep their numbers.
        while (head.len() as u64) + 1 < first_line && rest.skip_until(b'\n')? > 0 {
            head.push(b'\n');
        }
        let mut separators = read_first_row(&mut rest, &mut head)?;
        // Excel takes its separator from such a line.
        if let Some(&[named, ref end @ ..]) = head.trim_ascii_start().strip_prefix(b"sep=")
            && end.trim_ascii().is_empty()
        {
            separators = vec![named];
            head.retain(|byte| b"\r\n".contains(byte));
        }
        Ok(Self { head, rest, separators })
    }

    /// Passes the line and the cells of each row that is not blank, for as long as `sink` returns true.
    pub(crate) fn read(
        self,
        separator: u8,
        mut sink: impl FnMut(u64, Result<Vec<&str>, String>) -> bool,
    ) -> io::Result<()> {
        let strict =
            StrictQuotes { input: self.head.chain(self.rest), separator, at: At::CellStart };
        let mut builder = ReaderBuilder::new();
        builder.delimiter(separator).has_headers(false).flexible(true);
        let mut reader = builder.from_reader(strict.chain(END));
        // The parser counts the line of a row with CR LF only when it reads the next row.
        let ending = u64::from(!self.head.ends_with(b"\r\n"));
        let mut row = ByteRecord::new();
        while reader.read_byte_record(&mut row)? && row.as_slice() != &END[1..] {
            let ending = if row.as_slice().ends_with(END) { 0 } else { ending };
            let line =
                reader.position().line().saturating_sub(line_breaks(row.as_slice()) + ending);
            if !row.as_slice().trim_ascii().is_empty() && !sink(line, cells(&row)) {
                break;
            }
        }
        Ok(())
    }
}

pub(crate) fn line_breaks(text: &[u8]) -> u64 {
    // Most texts have none, and searching is quicker than counting.
    memchr::memchr_iter(b'\n', text).map(|_| 1).sum()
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

impl At {
    fn after(self, byte: u8, separators: &[u8]) -> Self {
        match (self, byte) {
            (Self::Quoted, b'"') => Self::AfterQuote,
            (Self::Quoted, _) | (Self::CellStart | Self::AfterQuote, b'"') => Self::Quoted,
            _ if matches!(byte, b'\r' | b'\n') || separators.contains(&byte) => Self::CellStart,
            (Self::AfterQuote, _) => Self::End,
            _ => Self::Unquoted,
        }
    }
}

impl<R: io::Read> io::Read for StrictQuotes<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = if self.at == At::End { 0 } else { self.input.read(buffer)? };
        let mut index = 0;
        while index < count {
            // Of the bytes before the next quote, only the last can change the state.
            if self.at != At::AfterQuote {
                index += memchr::memchr(b'"', &buffer[index..count])
                    .unwrap_or(count - index)
                    .saturating_sub(1);
            }
            self.at = self.at.after(buffer[index], &[self.separator]);
            index += 1;
            if self.at == At::End {
                buffer[index - 1] = b'"';
                return Ok(index);
            }
        }
        Ok(count)
    }
}

/// Appends the lines up to the end of the first row to `head`, and returns the separators in that row.
fn read_first_row(input: &mut impl BufRead, head: &mut Vec<u8>) -> io::Result<Vec<u8>> {
    let (mut input, mut separators) = (input.take(HEAD_BYTES_MAX), Vec::new());
    let (mut at, mut is_blank, mut start) = (At::CellStart, true, head.len());
    while input.read_until(b'\n', head)? > 0 {
        for byte in &head[start..] {
            at = at.after(*byte, &SEPARATORS);
            is_blank &= byte.is_ascii_whitespace();
            if at == At::CellStart && SEPARATORS.contains(byte) {
                separators.retain(|it| it != byte);
                separators.push(*byte);
            } else if at == At::CellStart && is_blank {
                separators.clear();
            } else if at == At::CellStart {
                return Ok(separators);
            }
        }
        start = head.len();
    }
    Ok(separators)
}

fn cells(row: &ByteRecord) -> Result<Vec<&str>, String> {
    if row.as_slice().ends_with(END) {
        return Err("a quote is never closed at the end of a cell".to_owned());
    }
    let all = text(row.as_slice())?;
    let mut cells = Vec::with_capacity(row.len());
    for range in (0..row.len()).filter_map(|at| row.range(at)) {
        cells.push(all.get(range).ok_or(NO_TEXT)?);
    }
    Ok(cells)
}

pub(crate) fn text(bytes: &[u8]) -> Result<&str, String> {
    // UTF-16 without a byte order mark is valid UTF-8 with zeros.
    Ok(utf8(bytes).filter(|_| memchr::memchr(0, bytes).is_none()).ok_or(NO_TEXT)?)
}

/// A number such as `1.50E+02`, if it has all digits of the original.
pub(crate) fn unshortened(text: &str) -> Option<i64> {
    let (digits, exponent) = text.split_once(['E', 'e'])?;
    let (whole, decimals) = digits.split_once('.').unwrap_or((digits, ""));
    let exponent: usize = exponent.trim_start_matches('+').parse().ok()?;
    let (kept, dropped) = decimals.split_at_checked(exponent)?;
    let is_whole = dropped.bytes().all(|digit| digit == b'0');
    is_whole.then(|| format!("{whole}{kept}").parse().ok())?
}
