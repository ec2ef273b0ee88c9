//! Reads the standard input or a file in pieces, on a thread of its own, so that the producer can send
//! while the reader waits.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};

use encoding_rs::Encoding;
use encoding_rs_io::DecodeReaderBytesBuilder;
use tokio::sync::mpsc;

use super::csv::Csv;
use crate::csv_file::line_breaks;
use crate::failure::Outcome;
use crate::input::unreadable;

/// How many blocks may wait.
const WAITING_MAX: usize = 2;
const BUFFER_BYTES: usize = 256 * 1024;

/// How the input is divided.
#[derive(Clone)]
pub(super) struct Layout {
    /// It is not empty.
    pub(super) delimiter: Vec<u8>,
    pub(super) csv: Option<Csv>,
    /// Text is converted to UTF-8, and loses its byte order mark. Other input stays as it is.
    pub(super) is_text: bool,
    /// That of a text without a byte order mark.
    pub(super) encoding: Option<&'static Encoding>,
}

/// The input for one record, or what is wrong with it.
pub(super) struct Piece {
    /// The line in which it begins.
    pub(super) line: u64,
    pub(super) content: Result<Vec<u8>, String>,
}

/// Takes a piece, and returns whether more are wanted.
pub(super) type Sink<'a> = &'a mut dyn FnMut(Piece) -> bool;

/// The pieces of one read, or why it has failed.
pub(super) type Block = io::Result<Vec<Piece>>;

/// Collects pieces, because waking another thread costs more than a line.
struct Outlet {
    pieces: RefCell<Vec<Piece>>,
    sender: mpsc::Sender<Block>,
}

/// An input that passes the pieces on before each read. So no piece waits for the next line of a slow writer.
struct Passing<'a>(Box<dyn Read + Send>, &'a Outlet);

impl Outlet {
    fn pass(&self) -> io::Result<()> {
        let pieces = self.pieces.take();
        match pieces.is_empty() || self.sender.blocking_send(Ok(pieces)).is_ok() {
            true => Ok(()),
            false => Err(io::ErrorKind::BrokenPipe.into()),
        }
    }
}

impl Read for Passing<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.1.pass().and_then(|()| self.0.read(buffer))
    }
}

impl Layout {
    /// Opens a file, or the standard input without one.
    pub(super) fn open(self, path: Option<&str>) -> Outcome<mpsc::Receiver<Block>> {
        let mut input: Box<dyn Read + Send> = match path {
            Some(path) => Box::new(File::open(path).map_err(|error| unreadable(path, &error))?),
            None => Box::new(io::stdin()),
        };
        if self.is_text {
            let mut decoder = DecodeReaderBytesBuilder::new();
            decoder
                .encoding(self.encoding)
                .bom_override(true)
                .utf8_passthru(self.encoding.is_none())
                .strip_bom(true);
            input = Box::new(decoder.build(input));
        }
        let (sender, blocks) = mpsc::channel(WAITING_MAX);
        std::thread::spawn(move || {
            let outlet = Outlet { pieces: RefCell::default(), sender };
            let input = BufReader::with_capacity(BUFFER_BYTES, Passing(input, &outlet));
            let sink = &mut |piece| {
                outlet.pieces.borrow_mut().push(piece);
                true
            };
            let read = match self.csv {
                Some(csv) => csv.read(input, sink),
                None if self.is_text && self.delimiter == b"\n" => {
                    split(input, &self.delimiter, &mut |piece| split_at_returns(piece, sink))
                }
                None => split(input, &self.delimiter, sink),
            };
            if let Err(error) = outlet.pass().and(read) {
                // The tool may have ended already.
                let _ = outlet.sender.blocking_send(Err(error));
            }
        });
        Ok(blocks)
    }
}

fn split(mut input: impl BufRead, delimiter: &[u8], sink: Sink<'_>) -> io::Result<()> {
    let last = delimiter.last().copied().unwrap_or(b'\n');
    let mut line = 1;
    loop {
        let mut piece = Vec::new();
        while !piece.ends_with(delimiter) && input.read_until(last, &mut piece)? > 0 {}
        let (is_whole, lines) = (piece.ends_with(delimiter), line_breaks(&piece));
        if is_whole {
            piece.truncate(piece.len() - delimiter.len());
        }
        // As in kcat, an empty line is no record.
        if !piece.is_empty() && !sink(Piece { line, content: Ok(piece) }) || !is_whole {
            return Ok(());
        }
        line += lines;
    }
}

/// Some programs end the lines of a text with CR alone.
fn split_at_returns(piece: Piece, sink: Sink<'_>) -> bool {
    match &piece.content {
        Ok(text) if text.trim_ascii_end().contains(&b'\r') => {
            let mut lines = text.split(|byte| *byte == b'\r').zip(piece.line..);
            lines.all(|(text, line)| sink(Piece { line, content: Ok(text.to_vec()) }))
        }
        _ => sink(piece),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delimiter_can_have_several_characters() {
        let mut pieces = Vec::new();
        let mut sink = |it: Piece| {
            pieces.push((it.line, it.content.unwrap()));
            true
        };
        split(&b"a\nb\r\n\r\nc"[..], b"\r\n", &mut sink).unwrap();
        assert_eq!(pieces, [(1, b"a\nb".to_vec()), (4, b"c".to_vec())]);
    }
}
