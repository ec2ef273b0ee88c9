//! Reads JSON text: as a whole, or only at one path. `jiter` checks the syntax, and lends the text.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use jiter::{Jiter, JiterError, JiterErrorType, JsonErrorType, Peek};

use crate::number::has_valid_exponent;
use crate::{Json, Number, Object, Value};

/// Arrays and objects can be nested less deep than this.
const DEPTH_END: usize = 128;

/// Why a text is no JSON, with its line and column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Error {
    text: String,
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

/// Reads one value.
///
/// # Errors
/// The text is no JSON, or has 128 levels.
pub fn parse(text: &str) -> Result<Value, Error> {
    borrow(text).map(Value::from)
}

/// Reads one value, and copies only the strings that have escapes.
///
/// # Errors
/// As [`parse`].
pub fn borrow(text: &str) -> Result<Json<'_>, Error> {
    read(text, |parser, first| parser.value(first, 0))
}

/// The number, string, flag or null with which the text begins.
pub(crate) fn first_scalar(text: &str) -> Option<Json<'_>> {
    let mut parser = Parser(Jiter::new(text.as_bytes()), text);
    let first =
        parser.0.peek().ok().filter(|first| !matches!(*first, Peek::Array | Peek::Object))?;
    parser.value(first, 0).ok()
}

/// Whether [`parse`] accepts the text. It builds nothing.
#[must_use]
pub fn is_valid(text: &str) -> bool {
    read(text, |parser, first| parser.skip(first, 0)).is_ok()
}

/// Whether a value at the path passes the `test`. It checks the whole text, and builds only those values.
///
/// # Errors
/// As [`parse`].
pub fn any_at(text: &str, path: &[Step], test: &dyn Fn(&Json<'_>) -> bool) -> Result<bool, Error> {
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
    fn value(&mut self, first: Peek, depth: usize) -> Parsed<Json<'a>> {
        let text = self.1;
        Ok(match first {
            Peek::Null => self.0.known_null().map(|()| Json::Null)?,
            Peek::True | Peek::False => Json::Bool(self.0.known_bool(first)?),
            Peek::String => Json::String(lend(text, self.0.known_str()?)),
            Peek::Array => {
                let mut all = Vec::new();
                self.elements(depth, |parser, first| {
                    parser.value(first, depth + 1).map(|one| all.push(one))
                })?;
                Json::Array(all)
            }
            Peek::Object => {
                let mut all = Object::default();
                self.properties(
                    depth,
                    |name| lend(text, name),
                    |parser, name, first| {
                        parser.value(first, depth + 1).map(|one| all.insert(name, one))
                    },
                )?;
                Json::Object(all)
            }
            _ => Json::Number(Number(self.number(first)?.into())),
        })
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
        test: &dyn Fn(&Json<'_>) -> bool,
    ) -> Parsed<bool> {
        let Some((step, rest)) = path.split_first() else {
            return self.value(first, depth).map(|value| test(&value));
        };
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

    fn enter(&self, depth: usize) -> Parsed<()> {
        if depth + 1 < DEPTH_END {
            Ok(())
        } else {
            Err(failure(JsonErrorType::RecursionLimitExceeded, self.0.current_index()))
        }
    }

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

fn failure(kind: JsonErrorType, index: usize) -> JiterError {
    JiterError { error_type: JiterErrorType::JsonError(kind), index }
}

impl Error {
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
