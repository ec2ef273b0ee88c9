//! The JSON of a record as one flat list of tokens, which borrow from its text.
//!
//! Encoders need that list and not only a stream: properties come in any order, the last of a name counts, and a union
//! tries a value several times.

use std::borrow::Cow;

use indexmap::IndexMap;
use indexmap::map::Entry;

use crate::{Json, Value};

/// In a smaller object, comparing all names is quicker than hashing one.
const INDEXED_FROM: usize = 32;

/// One value. It takes one allocation, and more only for strings with escapes and for large objects.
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
    /// The names and the values follow in turn.
    Object(Extent),
    /// The same for a large object, or one with repeated names.
    Indexed(Box<Index<'a>>),
    /// Stands for the first value of a repeated name, which took `width` tokens. The last one is `by` tokens ahead.
    Replaced {
        by: usize,
        width: usize,
    },
    /// Stands for a repeated name. So many tokens belong to such properties.
    Gap(usize),
}

#[derive(Clone, Debug)]
pub(crate) struct Index<'a> {
    extent: Extent,
    /// How far the value of each name is from the token of the object.
    pub(crate) distances: IndexMap<Cow<'a, str>, usize, ahash::RandomState>,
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
    has_repeats: bool,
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
        OpenObject { start: self.open(), len: 0, bits: 0, has_repeats: false }
    }

    #[inline]
    pub(crate) fn push_name(&mut self, object: &mut OpenObject, name: Cow<'a, str>) {
        let bit = bit_of(&name);
        if object.bits & bit != 0 && object.len < INDEXED_FROM {
            object.has_repeats |= self.has_name(object, &name);
        }
        object.bits |= bit;
        object.len += 1;
        self.0.push(Token::String(name));
    }

    #[inline]
    pub(crate) fn close_object(&mut self, object: &OpenObject) {
        self.0[object.start] = match object.has_repeats || object.len >= INDEXED_FROM {
            true => Token::Indexed(self.index(object.start).into()),
            false => Token::Object(self.extent(object.start, object.len)),
        };
    }

    #[inline]
    fn extent(&self, start: usize, len: usize) -> Extent {
        Extent { len, tokens: self.0.len() - start - 1 }
    }

    fn has_name(&self, object: &OpenObject, name: &str) -> bool {
        let mut rest = &self.0[object.start + 1..];
        while let [Token::String(own), value, ..] = rest {
            if is_same(own, name) {
                return true;
            }
            rest = &rest[1 + value.width()..];
        }
        false
    }

    /// Also gives a repeated name its first position and its last value. No token moves, because each level around it
    /// could move it again.
    #[cold]
    fn index(&mut self, start: usize) -> Index<'a> {
        let (mut distances, mut at, mut gap) = (IndexMap::default(), start + 1, None);
        while let [Token::String(name), value, ..] = &self.0[at..] {
            let end = at + 1 + value.width();
            match distances.entry(name.clone()) {
                Entry::Vacant(new) => {
                    new.insert(at + 1 - start);
                    gap = None;
                }
                Entry::Occupied(known) => {
                    let (first, gap) = (start + known.get(), *gap.get_or_insert(at));
                    self.0[first] =
                        Token::Replaced { by: at + 1 - first, width: self.0[first].width() };
                    self.0[gap] = Token::Gap(end - gap);
                }
            }
            at = end;
        }
        Index { extent: self.extent(start, distances.len()), distances }
    }

    fn push_value(&mut self, value: &'a Value) {
        match value {
            Value::Null => self.0.push(Token::Null),
            Value::Bool(flag) => self.0.push(Token::Bool(*flag)),
            Value::Number(number) => self.0.push(Token::Number(number.as_str())),
            Value::String(text) => self.0.push(Token::String(text.into())),
            Value::Array(all) => {
                let start = self.open();
                all.iter().for_each(|item| self.push_value(item));
                self.close_array(start, all.len());
            }
            Value::Object(all) => {
                let mut object = self.open_object();
                for (name, value) in all {
                    self.push_name(&mut object, name.into());
                    self.push_value(value);
                }
                self.close_object(&object);
            }
        }
    }
}

impl Token<'_> {
    /// That of an array or an object.
    #[inline(always)]
    pub(crate) fn extent(&self) -> Extent {
        match self {
            Self::Array(extent) | Self::Object(extent) => *extent,
            Self::Indexed(index) => index.extent,
            _ => Extent::default(),
        }
    }

    /// The number of tokens of the value that begins with this one.
    #[inline(always)]
    pub(crate) fn width(&self) -> usize {
        if let Self::Replaced { width, .. } = self { *width } else { 1 + self.extent().tokens }
    }
}

/// Names are short, so that a call of `memcmp` costs more than this loop.
#[inline]
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    one.len() == other.len() && one.bytes().zip(other.bytes()).all(|(own, theirs)| own == theirs)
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
