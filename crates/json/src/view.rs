//! The values of a [`Tape`](crate::Tape). The methods have the names and meanings of those in `serde_json`.

use std::fmt;
use std::str::FromStr;

use indexmap::IndexMap;

use crate::tape::Token;
use crate::{Number, Value};

/// In a smaller object, comparing all names is quicker than hashing them.
pub(crate) const INDEXED_FROM: usize = 32;

/// Any JSON, with the texts of its input.
#[derive(Clone, Copy, Debug)]
pub enum Json<'a> {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number with all its digits.
    Number(Number<&'a str>),
    /// A text.
    String(&'a str),
    /// An array.
    Array(Array<'a>),
    /// An object.
    Object(Object<'a>),
}

/// The elements of an array.
#[derive(Clone, Copy, Debug)]
pub struct Array<'a>(&'a [Token<'a>]);

/// The properties of an object, in their order. A repeated name has its first position and its last value.
#[derive(Clone, Copy, Debug)]
pub struct Object<'a>(&'a [Token<'a>]);

/// Looks up several properties of one object, each in constant time.
#[derive(Debug)]
pub struct Finder<'a> {
    all: Object<'a>,
    /// Most data has the order of its schema, so the next property is tried first.
    rest: Properties<'a>,
    index: Option<IndexMap<&'a str, Json<'a>, ahash::RandomState>>,
}

/// Values that follow each other on a tape.
#[derive(Clone, Debug)]
pub(crate) struct Items<'a> {
    tokens: &'a [Token<'a>],
    left: usize,
}

#[derive(Clone, Debug)]
struct Properties<'a>(Items<'a>);

impl<'a> Json<'a> {
    #[inline]
    pub(crate) fn first_of(tokens: &'a [Token<'a>]) -> Self {
        match &tokens[0] {
            Token::Null => Self::Null,
            Token::Bool(flag) => Self::Bool(*flag),
            Token::Number(digits) => Self::Number(Number(digits)),
            Token::String(text) => Self::String(text),
            Token::Array(_) => Self::Array(Array(tokens)),
            Token::Object(_) => Self::Object(Object(tokens)),
        }
    }

    /// Whether it is `null`.
    #[must_use]
    #[inline]
    pub fn is_null(self) -> bool {
        matches!(self, Self::Null)
    }

    /// The number, if it is one.
    #[must_use]
    #[inline]
    pub fn as_number(self) -> Option<Number<&'a str>> {
        if let Self::Number(it) = self { Some(it) } else { None }
    }

    /// The text, if it is one.
    #[must_use]
    #[inline]
    pub fn as_str(self) -> Option<&'a str> {
        if let Self::String(it) = self { Some(it) } else { None }
    }

    /// The elements of an array.
    #[must_use]
    #[inline]
    pub fn as_array(self) -> Option<Array<'a>> {
        if let Self::Array(it) = self { Some(it) } else { None }
    }

    /// The properties of an object.
    #[must_use]
    #[inline]
    pub fn as_object(self) -> Option<Object<'a>> {
        if let Self::Object(it) = self { Some(it) } else { None }
    }

    /// As [`Value::to`].
    #[must_use]
    #[inline]
    pub fn to<N: FromStr>(self) -> Option<N> {
        self.as_number()?.0.parse().ok()
    }

    /// A property of an object. It looks at all names: use a [`Finder`] for many.
    #[must_use]
    pub fn get(self, name: &str) -> Option<Self> {
        self.as_object()?.get(name)
    }

    /// Appends its text, without white space.
    pub fn write(self, out: &mut Vec<u8>) {
        match self {
            Self::Null => out.extend_from_slice(b"null"),
            Self::Bool(flag) => out.extend_from_slice(if flag { b"true" } else { b"false" }),
            Self::Number(number) => out.extend_from_slice(number.0.as_bytes()),
            Self::String(text) => {
                serde_json::to_writer(out, text).expect("a vector takes all bytes")
            }
            Self::Array(all) => write_list(*b"[]", all.items(), out, Self::write),
            Self::Object(all) => all.write_only(|_| true, out),
        }
    }
}

impl<'a> Array<'a> {
    /// The elements, in their order.
    #[inline]
    pub fn items(self) -> impl ExactSizeIterator<Item = Json<'a>> {
        Items::inside(self.0)
    }
}

impl<'a> Object<'a> {
    /// The names and the values.
    #[inline]
    pub fn properties(self) -> impl ExactSizeIterator<Item = (&'a str, Json<'a>)> {
        Properties(Items::inside(self.0))
    }

    /// Prepares to look up properties by their names.
    #[must_use]
    #[inline]
    pub fn finder(self) -> Finder<'a> {
        Finder { all: self, rest: Properties(Items::inside(self.0)), index: None }
    }

    /// Appends the text of an object with some of the properties.
    pub fn write_only(self, is_wanted: impl Fn(&str) -> bool, out: &mut Vec<u8>) {
        let wanted = self.properties().filter(|(name, _)| is_wanted(name));
        write_list(*b"{}", wanted, out, |(name, value), out| {
            Json::String(name).write(out);
            out.push(b':');
            value.write(out);
        });
    }

    #[inline]
    fn get(self, name: &str) -> Option<Json<'a>> {
        self.properties().find(|(own, _)| is_same(own, name)).map(|(_, value)| value)
    }
}

impl<'a> Finder<'a> {
    /// The value of a property.
    #[inline]
    pub fn get(&mut self, name: &str) -> Option<Json<'a>> {
        let mut rest = self.rest.clone();
        match rest.next() {
            Some((own, value)) if is_same(own, name) => {
                self.rest = rest;
                Some(value)
            }
            _ if self.all.properties().len() < INDEXED_FROM => self.all.get(name),
            _ => {
                self.index.get_or_insert_with(|| self.all.properties().collect()).get(name).copied()
            }
        }
    }
}

impl<'a> Items<'a> {
    #[inline]
    pub(crate) fn of(tokens: &'a [Token<'a>], left: usize) -> Self {
        Self { tokens, left }
    }

    /// The parts of the array or the object with which `tokens` begin.
    #[inline]
    fn inside(tokens: &'a [Token<'a>]) -> Self {
        let left = match &tokens[0] {
            Token::Array(extent) => extent.len,
            Token::Object(extent) => 2 * extent.len,
            _ => 0,
        };
        Self::of(&tokens[1..], left)
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = Json<'a>;

    #[inline]
    fn next(&mut self) -> Option<Json<'a>> {
        self.left = self.left.checked_sub(1)?;
        let tokens = self.tokens;
        self.tokens = &tokens[tokens[0].width()..];
        Some(Json::first_of(tokens))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for Items<'_> {}

impl<'a> Iterator for Properties<'a> {
    type Item = (&'a str, Json<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        Some((self.0.next()?.as_str()?, self.0.next()?))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.0.left / 2, Some(self.0.left / 2))
    }
}

impl ExactSizeIterator for Properties<'_> {}

/// Names are short, so that a call of `memcmp` costs more than this loop.
#[inline]
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    one.len() == other.len() && one.bytes().zip(other.bytes()).all(|(own, theirs)| own == theirs)
}

fn write_list<T>(
    [open, close]: [u8; 2],
    all: impl Iterator<Item = T>,
    out: &mut Vec<u8>,
    write: impl Fn(T, &mut Vec<u8>),
) {
    out.push(open);
    for (at, item) in all.enumerate() {
        if at > 0 {
            out.push(b',');
        }
        write(item, out);
    }
    out.push(close);
}

/// Without white space.
impl fmt::Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = Vec::new();
        self.write(&mut text);
        f.write_str(str::from_utf8(&text).map_err(|_| fmt::Error)?)
    }
}

impl From<Json<'_>> for Value {
    fn from(json: Json<'_>) -> Self {
        match json {
            Json::Null => Self::Null,
            Json::Bool(flag) => Self::Bool(flag),
            Json::Number(number) => Self::Number(Number(number.0.into())),
            Json::String(text) => text.into(),
            Json::Array(all) => all.items().map(Self::from).collect(),
            Json::Object(all) => {
                Self::Object(all.properties().map(|(name, it)| (name.into(), it.into())).collect())
            }
        }
    }
}
