//! The JSON of a record as one flat list of tokens, which borrow from its text.
//!
//! Encoders need that list and not only a stream: properties come in any order, the last of a name counts, and a union
//! tries a value several times.

use std::borrow::Cow;
use std::ops::Range;

use indexmap::IndexMap;

use crate::view::{INDEXED_FROM, Items, is_same};
use crate::{Json, Value};

/// One value, which takes one allocation unless its strings have escapes.
#[derive(Clone, Debug)]
pub struct Tape<'a>(pub(crate) Vec<Token<'a>>);

#[derive(Clone, Debug)]
pub(crate) enum Token<'a> {
    Null,
    Bool(bool),
    Number(&'a str),
    String(Cow<'a, str>),
    /// The elements follow.
    Array(Extent),
    /// The names and the values follow in turn. No name is repeated.
    Object(Extent),
}

/// The size of an array or an object.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Extent {
    /// Its elements or properties.
    pub(crate) len: usize,
    /// The tokens inside of it, at all levels.
    pub(crate) tokens: usize,
}

/// An object whose properties are being added.
pub(crate) struct OpenObject {
    start: usize,
    len: usize,
    /// One bit for each name so far. Most new names find their bit unset, and so need no comparison.
    bits: u64,
    may_repeat: bool,
}

impl<'a> Tape<'a> {
    /// The outermost value.
    #[must_use]
    #[inline]
    pub fn root(&self) -> Json<'_> {
        Json::first_of(&self.0)
    }

    /// Reserves the token of an array or an object, and returns its position.
    #[inline]
    pub(crate) fn open(&mut self) -> usize {
        self.0.push(Token::Null);
        self.0.len() - 1
    }

    #[inline]
    pub(crate) fn close_array(&mut self, start: usize, len: usize) {
        self.0[start] = Token::Array(self.extent(start, len));
    }

    #[inline]
    pub(crate) fn open_object(&mut self) -> OpenObject {
        OpenObject { start: self.open(), len: 0, bits: 0, may_repeat: false }
    }

    #[inline]
    pub(crate) fn push_name(&mut self, object: &mut OpenObject, name: Cow<'a, str>) {
        let bit = bit_of(&name);
        if object.bits & bit != 0 && !object.may_repeat {
            object.may_repeat = object.len >= INDEXED_FROM || self.has_name(object, &name);
        }
        object.bits |= bit;
        object.len += 1;
        self.0.push(Token::String(name));
    }

    #[inline]
    pub(crate) fn close_object(&mut self, object: &OpenObject) {
        let len = if object.may_repeat { self.merge_names(object) } else { object.len };
        self.0[object.start] = Token::Object(self.extent(object.start, len));
    }

    #[inline]
    fn extent(&self, start: usize, len: usize) -> Extent {
        Extent { len, tokens: self.0.len() - start - 1 }
    }

    fn has_name(&self, object: &OpenObject, name: &str) -> bool {
        let mut names = Items::of(&self.0[object.start + 1..], 2 * object.len).step_by(2);
        names.any(|own| own.as_str().is_some_and(|own| is_same(own, name)))
    }

    /// Gives a repeated name its first position and its last value. Returns the number of properties that are left.
    #[cold]
    fn merge_names(&mut self, object: &OpenObject) -> usize {
        let mut kept = IndexMap::<Option<&str>, Range<usize>, ahash::RandomState>::default();
        let mut at = object.start + 1;
        while at < self.0.len() {
            let end = at + 1 + self.0[at + 1].width();
            kept.insert(Json::first_of(&self.0[at..]).as_str(), at..end);
            at = end;
        }
        let len = kept.len();
        if len < object.len {
            let merged = Vec::from_iter(kept.into_values().flat_map(|at| &self.0[at]).cloned());
            self.0.splice(object.start + 1.., merged);
        }
        len
    }

    fn push_value(&mut self, value: &'a Value) {
        let start = self.open();
        self.0[start] = match value {
            Value::Null => Token::Null,
            Value::Bool(flag) => Token::Bool(*flag),
            Value::Number(number) => Token::Number(number.as_str()),
            Value::String(text) => Token::String(text.into()),
            Value::Array(all) => {
                all.iter().for_each(|item| self.push_value(item));
                Token::Array(self.extent(start, all.len()))
            }
            Value::Object(all) => {
                for (name, value) in all {
                    self.0.push(Token::String(name.into()));
                    self.push_value(value);
                }
                Token::Object(self.extent(start, all.len()))
            }
        };
    }
}

impl Token<'_> {
    /// The number of tokens of the value that begins with this one.
    #[inline]
    pub(crate) fn width(&self) -> usize {
        match self {
            Self::Array(extent) | Self::Object(extent) => 1 + extent.tokens,
            _ => 1,
        }
    }
}

#[inline]
fn bit_of(name: &str) -> u64 {
    let byte = |byte: Option<&u8>| usize::from(byte.copied().unwrap_or(0));
    let (first, last) = (byte(name.as_bytes().first()), byte(name.as_bytes().last()));
    1 << ((first + 5 * last + 11 * name.len()) % 64)
}

impl<'a> From<&'a Value> for Tape<'a> {
    fn from(value: &'a Value) -> Self {
        let mut tape = Self(Vec::new());
        tape.push_value(value);
        tape
    }
}
