//! Reads JSON text: as a whole, or only at one path. `jiter` checks the syntax, and lends the text.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use jiter::{Jiter, JiterError, JiterErrorType, JsonErrorType, Peek};

use crate::number::has_valid_exponent;
use crate::tape::Token;
use crate::{Json, Tape, Value};

/// Arrays and objects can be nested less deep than this.
const DEPTH_END: usize = 128;
/// Usual JSON has more bytes for each token, so that its tape need not grow.
const BYTES_PER_TOKEN: usize = 6;
/// A large text may be one string.
const RESERVED_TOKENS_MAX: usize = 1_024;

/// Why a text is no JSON, with its line and column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Error {
    text: String,
    column: usize,
    is_too_deep: bool,
}

/// A step of a path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// The last property with this name.
    Field(String),
    /// An element of an array.
    Index(usize),
    /// Any element or property.
    Any,
}

/// A value directly within an object or an array.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Part<'a> {
    /// That of a property.
    pub name: Option<Cow<'a, str>>,
    /// The value as it is written.
    pub json: &'a str,
    /// The text of a string.
    pub string: Option<Cow<'a, str>>,
}

/// `str::from_utf8` with vector instructions.
#[must_use]
#[inline]
pub fn utf8(bytes: &[u8]) -> Option<&str> {
    simdutf8::basic::from_utf8(bytes).ok()
}

/// Reads one value.
///
/// # Errors
/// The text is no JSON, or has 128 levels.
pub fn parse(text: &str) -> Result<Value, Error> {
    borrow(text).map(|tape| tape.root().into())
}

/// Reads one value, and copies only the strings that have escapes.
///
/// # Errors
/// As [`parse`].
pub fn borrow(text: &str) -> Result<Tape<'_>, Error> {
    let mut tape =
        Tape(Vec::with_capacity((text.len() / BYTES_PER_TOKEN).min(RESERVED_TOKENS_MAX)));
    read(text, |parser, first| parser.value(first, 0, &mut tape)).map(|()| tape)
}

/// The properties of an object, also those with a repeated name, or the elements of an array. Other values have no parts.
///
/// # Errors
/// As [`parse`].
pub fn parts(text: &str) -> Result<Vec<Part<'_>>, Error> {
    let mut all = Vec::new();
    read(text, |parser, first| match first {
        Peek::Object => parser.properties(
            0,
            |name| lend(text, name),
            |parser, name, first| parser.part(Some(name), first).map(|part| all.push(part)),
        ),
        Peek::Array => {
            parser.elements(0, |parser, first| parser.part(None, first).map(|part| all.push(part)))
        }
        _ => parser.skip(first, 0),
    })
    .map(|()| all)
}

/// Tests the number, string, flag or null with which the bytes begin. What follows it need not be UTF-8.
pub(crate) fn test_first_scalar(bytes: &[u8], test: &dyn Fn(Json<'_>) -> bool) -> Option<bool> {
    let mut reader = Jiter::new(bytes);
    let first = reader.peek().ok().filter(|first| !matches!(*first, Peek::Array | Peek::Object))?;
    reader.known_skip(first).ok()?;
    any_at(str::from_utf8(reader.slice_to_current(0)).ok()?, &[], test).ok()
}

/// Whether [`parse`] accepts the text. It builds nothing.
#[must_use]
pub fn is_valid(text: &str) -> bool {
    read(text, |parser, first| parser.skip(first, 0)).is_ok()
}

/// Whether a value at the path passes the `test`. It checks the whole text, and keeps only those values.
///
/// # Errors
/// As [`parse`].
pub fn any_at(text: &str, path: &[Step], test: &dyn Fn(Json<'_>) -> bool) -> Result<bool, Error> {
    read(text, |parser, first| parser.any(first, 0, path, test))
}

fn read<'a, T>(
    text: &'a str,
    whole: impl FnOnce(&mut Parser<'a>, Peek) -> Parsed<T>,
) -> Result<T, Error> {
    let mut parser = Parser(Jiter::new(text.as_bytes()), text);
    let read = parser.0.peek().and_then(|first| whole(&mut parser, first));
    read.and_then(|value| parser.0.finish().map(|()| value)).map_err(|error| Error {
        text: error.description(&parser.0),
        column: parser.0.error_position(error.index).column,
        is_too_deep: error.error_type
            == JiterErrorType::JsonError(JsonErrorType::RecursionLimitExceeded),
    })
}

type Parsed<T> = Result<T, JiterError>;

/// Each method reads the value that begins with `first`, inside of `depth` others.
struct Parser<'a>(Jiter<'a>, &'a str);

/// `jiter` returns a part of the text, unless it had to replace escapes.
#[inline]
fn lend<'a>(text: &'a str, string: &str) -> Cow<'a, str> {
    let start = string.as_ptr().addr().wrapping_sub(text.as_ptr().addr());
    let part = text.get(start..).and_then(|rest| rest.get(..string.len()));
    part.map_or_else(|| string.to_owned().into(), Cow::Borrowed)
}

impl<'a> Parser<'a> {
    #[inline(always)]
    fn value(&mut self, first: Peek, depth: usize, tape: &mut Tape<'a>) -> Parsed<()> {
        match first {
            Peek::Array => self.array(depth, tape),
            Peek::Object => self.object(depth, tape),
            _ => self.scalar(first).map(|token| tape.0.push(token)),
        }
    }

    #[inline(always)]
    fn scalar(&mut self, first: Peek) -> Parsed<Token<'a>> {
        let text = self.1;
        Ok(match first {
            Peek::Null => self.0.known_null().map(|()| Token::Null)?,
            Peek::True | Peek::False => Token::Bool(self.0.known_bool(first)?),
            Peek::String => Token::String(lend(text, self.0.known_str()?)),
            _ => Token::Number(self.number(first)?),
        })
    }

    fn array(&mut self, depth: usize, tape: &mut Tape<'a>) -> Parsed<()> {
        let (start, mut len) = (tape.open(), 0);
        self.elements(depth, |parser, first| {
            len += 1;
            parser.value(first, depth + 1, tape)
        })?;
        tape.close_array(start, len);
        Ok(())
    }

    fn object(&mut self, depth: usize, tape: &mut Tape<'a>) -> Parsed<()> {
        let (text, mut object) = (self.1, tape.open_object());
        self.properties(
            depth,
            |name| lend(text, name),
            |parser, name, first| {
                tape.push_name(&mut object, name);
                parser.value(first, depth + 1, tape)
            },
        )?;
        tape.close_object(&object);
        Ok(())
    }

    /// A single value needs no tape.
    fn passes(
        &mut self,
        first: Peek,
        depth: usize,
        test: &dyn Fn(Json<'_>) -> bool,
    ) -> Parsed<bool> {
        if !matches!(first, Peek::Array | Peek::Object) {
            return self.scalar(first).map(|token| test(Json::first_of(&[token])));
        }
        let mut tape = Tape(Vec::new());
        self.value(first, depth, &mut tape).map(|()| test(tape.root()))
    }

    fn part(&mut self, name: Option<Cow<'a, str>>, first: Peek) -> Parsed<Part<'a>> {
        let (text, start) = (self.1, self.0.current_index());
        let string = match first {
            Peek::String => Some(lend(text, self.0.known_str()?)),
            _ => self.skip(first, 1).map(|()| None)?,
        };
        Ok(Part { name, json: &text[start..self.0.current_index()], string })
    }

    fn skip(&mut self, first: Peek, depth: usize) -> Parsed<()> {
        match first {
            Peek::Null => self.0.known_null(),
            Peek::True | Peek::False => self.0.known_bool(first).map(drop),
            Peek::String => self.0.known_bytes().map(drop),
            Peek::Array => self.elements(depth, |parser, first| parser.skip(first, depth + 1)),
            Peek::Object => {
                self.properties(depth, |_| (), |parser, (), first| parser.skip(first, depth + 1))
            }
            _ => self.number(first).map(drop),
        }
    }

    fn any(
        &mut self,
        first: Peek,
        depth: usize,
        path: &[Step],
        test: &dyn Fn(Json<'_>) -> bool,
    ) -> Parsed<bool> {
        let Some((step, rest)) = path.split_first() else { return self.passes(first, depth, test) };
        let (inner, mut is_found) = (depth + 1, false);
        match (step, first) {
            (Step::Field(wanted), Peek::Object) => {
                self.properties(
                    depth,
                    |name| name == wanted,
                    |parser, is_wanted, first| match is_wanted {
                        true => {
                            parser.any(first, inner, rest, test).map(|passes| is_found = passes)
                        }
                        false => parser.skip(first, inner),
                    },
                )?;
            }
            (Step::Any, Peek::Object) => {
                // The last property with a name counts.
                let mut verdicts = BTreeMap::new();
                self.properties(depth, str::to_owned, |parser, name, first| {
                    parser
                        .any(first, inner, rest, test)
                        .map(|passes| _ = verdicts.insert(name, passes))
                })?;
                is_found = verdicts.into_values().any(|passes| passes);
            }
            (Step::Index(_) | Step::Any, Peek::Array) => {
                let mut indexes = 0..;
                self.elements(depth, |parser, first| {
                    match !is_found
                        && (*step == Step::Any
                            || indexes.next().map(Step::Index).as_ref() == Some(step))
                    {
                        true => {
                            parser.any(first, inner, rest, test).map(|passes| is_found = passes)
                        }
                        false => parser.skip(first, inner),
                    }
                })?;
            }
            _ => self.skip(first, depth)?,
        }
        Ok(is_found)
    }

    fn elements(
        &mut self,
        depth: usize,
        mut each: impl FnMut(&mut Self, Peek) -> Parsed<()>,
    ) -> Parsed<()> {
        self.enter(depth)?;
        let mut next = self.0.known_array()?;
        while let Some(first) = next {
            each(self, first)?;
            next = self.0.array_step()?;
        }
        Ok(())
    }

    /// `of_name` takes what `each` needs of a name, which is only lent.
    fn properties<N>(
        &mut self,
        depth: usize,
        of_name: impl Fn(&str) -> N,
        mut each: impl FnMut(&mut Self, N, Peek) -> Parsed<()>,
    ) -> Parsed<()> {
        self.enter(depth)?;
        let mut next = self.0.known_object()?.map(&of_name);
        while let Some(name) = next {
            let first = self.0.peek()?;
            each(self, name, first)?;
            next = self.0.next_key()?.map(&of_name);
        }
        Ok(())
    }

    #[inline]
    fn enter(&self, depth: usize) -> Parsed<()> {
        if depth + 1 < DEPTH_END {
            Ok(())
        } else {
            Err(failure(JsonErrorType::RecursionLimitExceeded, self.0.current_index()))
        }
    }

    #[inline]
    fn number(&mut self, first: Peek) -> Parsed<&'a str> {
        let at = self.0.current_index();
        let digits = &self.1[at..at + self.0.known_number_bytes(first)?.len()];
        if has_valid_exponent(digits) {
            Ok(digits)
        } else {
            Err(failure(JsonErrorType::NumberOutOfRange, at))
        }
    }
}

#[cold]
fn failure(kind: JsonErrorType, index: usize) -> JiterError {
    JiterError { error_type: JiterErrorType::JsonError(kind), index }
}

impl Error {
    /// Where in its line the mistake is, from 1.
    #[must_use]
    pub fn column(&self) -> usize {
        self.column
    }

    /// Whether the text has too many levels.
    #[must_use]
    pub fn is_too_deep(&self) -> bool {
        self.is_too_deep
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Error {}
