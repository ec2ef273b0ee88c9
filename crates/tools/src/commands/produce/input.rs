//! Reads the standard input or a file in pieces, on a thread of its own, so that the producer can send
//! while the reader waits.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};

use bytes::{Bytes, BytesMut};
use encoding_rs::Encoding;
use encoding_rs_io::DecodeReaderBytesBuilder;
use memchr::memmem::Finder;
use tokio::sync::mpsc;

use super::csv::Csv;
use crate::csv_file::line_breaks;
use crate::failure::{Failure, Outcome};
use crate::input::unreadable;
use crate::options::Parsed;

/// How many blocks may wait.
const WAITING_MAX: usize = 2;
const BUFFER_BYTES: usize = 256 * 1024;

/// How the input is divided.
#[derive(Clone)]
pub(in crate::commands) struct Layout {
    /// It is not empty.
    pub(in crate::commands) delimiter: Vec<u8>,
    pub(in crate::commands) csv: Option<Csv>,
    /// Text is converted to UTF-8, and loses its byte order mark. Other input stays as it is.
    pub(in crate::commands) is_text: bool,
    /// That of a text without a byte order mark.
    pub(in crate::commands) encoding: Option<&'static Encoding>,
}

/// The input for one record, or what is wrong with it.
pub(in crate::commands) struct Piece {
    /// The line in which it begins.
    pub(in crate::commands) line: u64,
    pub(in crate::commands) content: Result<Bytes, String>,
}

/// Takes a piece, and returns whether more are wanted.
pub(super) type Sink<'a> = &'a mut dyn FnMut(Piece) -> bool;

/// The pieces of one read, or why it has failed.
pub(in crate::commands) type Block = io::Result<Vec<Piece>>;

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
    pub(in crate::commands) fn open(self, path: Option<&str>) -> Outcome<mpsc::Receiver<Block>> {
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

pub(in crate::commands) fn encoding(parsed: &Parsed) -> Outcome<Option<&'static Encoding>> {
    let find = |name: &str| {
        Encoding::for_label(name.as_bytes())
            .ok_or_else(|| Failure::usage(format!("--encoding {name} is unknown")))
    };
    parsed.value("encoding")?.map(find).transpose()
}

/// The pieces of one read share their memory.
fn split(mut input: impl BufRead, delimiter: &[u8], sink: Sink<'_>) -> io::Result<()> {
    let (finder, mut rest, mut line) = (Finder::new(delimiter), BytesMut::new(), 1);
    loop {
        let mut searched = rest.len().saturating_sub(delimiter.len() - 1);
        let read = input.fill_buf()?;
        let count = read.len();
        rest.extend_from_slice(read);
        input.consume(count);
        while let Some(at) = finder.find(&rest[searched..]) {
            let mut piece = rest.split_to(searched + at + delimiter.len()).freeze();
            let lines = if delimiter == b"\n" { 1 } else { line_breaks(&piece) };
            piece.truncate(searched + at);
            // As in kcat, an empty line is no record.
            if !piece.is_empty() && !sink(Piece { line, content: Ok(piece) }) {
                return Ok(());
            }
            (line, searched) = (line + lines, 0);
        }
        if count == 0 {
            _ = !rest.is_empty() && sink(Piece { line, content: Ok(rest.freeze()) });
            return Ok(());
        }
    }
}

/// Some programs end the lines of a text with CR alone.
fn split_at_returns(piece: Piece, sink: Sink<'_>) -> bool {
    match &piece.content {
        Ok(all) if memchr::memchr(b'\r', all.trim_ascii_end()).is_some() => {
            let mut lines = all.split(|byte| *byte == b'\r').zip(piece.line..);
            lines.all(|(text, line)| sink(Piece { line, content: Ok(all.slice_ref(text)) }))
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
        split(BufReader::with_capacity(2, &b"a\nb\r\n\r\nc"[..]), b"\r\n", &mut sink).unwrap();
        assert_eq!(pieces, [(1, Bytes::from("a\nb")), (4, Bytes::from("c"))]);
    }
}
