//! Cuts a body into records while it arrives. Pure. It looks at each byte once, and the result does not
//! depend on how the network divides the body.

use bytes::{Buf as _, Bytes, BytesMut};

use crate::failure::{Failure, code};
use crate::json::BYTE_ORDER_MARK;

/// After a larger record, the buffer is given back.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// What a body consists of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unit {
    /// Lines that end with LF, CR LF or CR, as for `kafka-console-producer`.
    Line,
    /// JSON objects, with or without white space between them. Only their ends are checked.
    Object,
}

/// The part of a body that has arrived and is not taken yet.
#[derive(Debug)]
pub struct Splitter {
    unit: Unit,
    buffer: BytesMut,
    /// The bytes of the buffer in which no piece ends.
    scanned: usize,
    /// The open braces.
    depth: usize,
    state: State,
    has_ended: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// A byte order mark may follow.
    Start,
    Plain,
    AfterReturn,
    InString,
    AfterBackslash,
}

impl Splitter {
    /// For a new body.
    #[must_use]
    pub fn new(unit: Unit) -> Self {
        let buffer = BytesMut::new();
        Self { unit, buffer, scanned: 0, depth: 0, state: State::Start, has_ended: false }
    }

    /// More of the body has arrived.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The body is complete.
    pub fn end(&mut self) {
        self.has_ended = true;
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended
    }

    pub(crate) fn held(&self) -> usize {
        self.buffer.len()
    }

    /// The next piece, if it is complete. The end of the body completes the last one.
    ///
    /// # Errors
    /// The body is UTF-16 or gzip, or something else stands between its objects.
    pub fn take(&mut self) -> Result<Option<Bytes>, Failure> {
        if self.state == State::Start {
            match self.buffer[..] {
                [] | [0x1f | 0xef | 0xfe | 0xff] | [0xef, 0xbb] if !self.has_ended => {
                    return Ok(None);
                }
                [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
                    return Err(Failure::new(code::WRONG_TYPE, "The body is UTF-16; send UTF-8."));
                }
                [0x1f, 0x8b, ..] => {
                    return Err(Failure::new(
                        code::WRONG_TYPE,
                        "The body is gzip; unpack it first.",
                    ));
                }
                [0xef, 0xbb, 0xbf, ..] => self.buffer.advance(BYTE_ORDER_MARK.len()),
                _ => {}
            }
            self.state = State::Plain;
        }
        let mut piece = match self.unit {
            Unit::Line => self.line(),
            Unit::Object => self.object()?,
        };
        if piece.is_none() && self.has_ended && !self.buffer.is_empty() {
            piece = Some(self.buffer.split());
        }
        if piece.as_ref().is_some_and(|piece| piece.len() > KEPT_BYTES_MAX) {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        self.scanned = if piece.is_some() { 0 } else { self.buffer.len() };
        Ok(piece.map(BytesMut::freeze))
    }

    fn line(&mut self) -> Option<BytesMut> {
        if self.state == State::AfterReturn {
            if *self.buffer.first()? == b'\n' {
                self.buffer.advance(1);
            }
            self.state = State::Plain;
        }
        let len = self.scanned + memchr::memchr2(b'\n', b'\r', &self.buffer[self.scanned..])?;
        let line = self.buffer.split_to(len);
        if self.buffer.get_u8() == b'\r' {
            self.state = State::AfterReturn;
        }
        Some(line)
    }

    fn object(&mut self) -> Result<Option<BytesMut>, Failure> {
        if self.depth == 0 {
            self.buffer.advance(self.buffer.len() - self.buffer.trim_ascii_start().len());
            if self.buffer.first().is_some_and(|first| *first != b'{') {
                let why = "Send JSON objects one after the other, without an array or commas.";
                return Err(Failure::new(code::MALFORMED, why));
            }
        }
        loop {
            let rest = &self.buffer[self.scanned..];
            let found = match self.state {
                State::InString => memchr::memchr2(b'"', b'\\', rest),
                State::AfterBackslash => rest.first().map(|_| 0),
                _ => rest.iter().position(|byte| matches!(byte, b'"' | b'{' | b'}')),
            };
            let Some(found) = found else { return Ok(None) };
            self.scanned += found + 1;
            match (self.state, rest[found]) {
                (State::InString, b'"') => self.state = State::Plain,
                (State::InString, _) => self.state = State::AfterBackslash,
                (State::AfterBackslash, _) | (_, b'"') => self.state = State::InString,
                (_, b'{') => self.depth += 1,
                _ => self.depth -= 1,
            }
            if self.depth == 0 {
                return Ok(Some(self.buffer.split_to(self.scanned)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pieces, which must be the same for all sizes of the parts.
    fn pieces(unit: Unit, body: &[u8]) -> Result<Vec<Bytes>, Failure> {
        let in_parts_of = |size| {
            let (mut splitter, mut pieces) = (Splitter::new(unit), Vec::new());
            for part in body.chunks(size).map(Some).chain([None]) {
                match part {
                    Some(part) => splitter.push(part),
                    None => splitter.end(),
                }
                while let Some(piece) = splitter.take()? {
                    pieces.push(piece);
                }
            }
            Ok(pieces)
        };
        (2..=body.len()).for_each(|size| assert_eq!(in_parts_of(size), in_parts_of(1)));
        in_parts_of(1)
    }

    #[test]
    fn lines_end_as_on_any_system() {
        let lines = pieces(Unit::Line, b"\xef\xbb\xbfa\r\n\nb\rc\nd").unwrap();
        assert_eq!(lines, ["a", "", "b", "c", "d"]);
        assert_eq!(pieces(Unit::Line, b"\xff\xfea\0").unwrap_err().code, 415);
        assert_eq!(pieces(Unit::Line, b"\x1f\x8b\x08\n").unwrap_err().code, 415);
    }

    #[test]
    fn braces_in_strings_do_not_end_an_object() {
        let objects = pieces(Unit::Object, br#" {"a":{"}\"":"\\"}}{}  {"cut"#).unwrap();
        assert_eq!(objects, [r#"{"a":{"}\"":"\\"}}"#, "{}", r#"{"cut"#]);
        assert_eq!(pieces(Unit::Object, b"{},{}").unwrap_err().code, 400);
    }
}
