//! The values of a [`Tape`](crate::Tape). The methods have the names and meanings of those in `serde_json`.

use std::collections::TryReserveError;
use std::fmt;
use std::str::FromStr;

use jiter::JsonWriter;

use crate::tape::{Token, is_same};
use crate::{Number, Value};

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

/// Looks up several properties of one object.
#[derive(Debug)]
pub struct Finder<'a> {
    all: Object<'a>,
    /// Most data has the order of its schema, so the next property is tried first.
    rest: Properties<'a>,
}

/// What is left of an array or an object.
#[derive(Clone, Copy, Debug)]
struct Parts<'a> {
    tokens: &'a [Token<'a>],
    left: usize,
}

struct Items<'a>(Parts<'a>);

#[derive(Clone, Copy, Debug)]
struct Properties<'a>(Parts<'a>);

type Written = Result<(), TryReserveError>;

impl<'a> Json<'a> {
    #[inline(always)]
    pub(crate) fn first_of(tokens: &'a [Token<'a>]) -> Self {
        let tokens =
            if let Token::Replaced { by, .. } = tokens[0] { &tokens[by..] } else { tokens };
        match &tokens[0] {
            Token::Null => Self::Null,
            Token::Bool(flag) => Self::Bool(*flag),
            Token::Number(digits) => Self::Number(Number(digits)),
            Token::String(text) => Self::String(text),
            Token::Array(_) => Self::Array(Array(tokens)),
            Token::Object(_) | Token::Indexed(_) => Self::Object(Object(tokens)),
            Token::Replaced { .. } | Token::Gap(_) => unreachable!("no value begins with these"),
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

    /// A property of an object.
    #[must_use]
    pub fn get(self, name: &str) -> Option<Self> {
        self.as_object()?.get(name)
    }

    /// Appends its text, without white space.
    #[inline]
    pub fn write(self, out: &mut Vec<u8>) {
        append(out, |writer| self.write_to(writer));
    }

    /// The same with the properties sorted by their names, at all levels.
    pub fn write_sorted(self, out: &mut Vec<u8>) {
        append(out, |writer| self.write_sorted_to(writer));
    }

    fn write_sorted_to(self, writer: &mut JsonWriter<'_>) -> Written {
        match self {
            Self::Array(all) => write_array(all, writer, Self::write_sorted_to),
            Self::Object(all) => {
                let mut sorted = Vec::from_iter(all.properties());
                sorted.sort_unstable_by_key(|(name, _)| *name);
                write_object(sorted.into_iter(), writer, Self::write_sorted_to)
            }
            _ => self.write_to(writer),
        }
    }

    fn write_to(self, writer: &mut JsonWriter<'_>) -> Written {
        match self {
            Self::Null => writer.write_null(),
            Self::Bool(flag) => writer.write_bool(flag),
            Self::Number(number) => writer.write_raw(number.0),
            Self::String(text) => writer.write_str(text),
            Self::Array(all) => write_array(all, writer, Self::write_to),
            Self::Object(all) => write_object(all.properties(), writer, Self::write_to),
        }
    }
}

impl<'a> Array<'a> {
    /// The elements, in their order.
    #[inline]
    pub fn items(self) -> impl ExactSizeIterator<Item = Json<'a>> {
        Items(Parts::of(self.0))
    }
}

impl<'a> Object<'a> {
    /// The names and the values.
    #[inline]
    pub fn properties(self) -> impl ExactSizeIterator<Item = (&'a str, Json<'a>)> {
        Properties::of(self.0)
    }

    /// Prepares to look up properties by their names.
    #[must_use]
    #[inline]
    pub fn finder(self) -> Finder<'a> {
        Finder { all: self, rest: Properties::of(self.0) }
    }

    /// Appends the text of an object with some of the properties.
    pub fn write_only(self, is_wanted: impl Fn(&str) -> bool, out: &mut Vec<u8>) {
        let wanted = self.properties().filter(|(name, _)| is_wanted(name));
        append(out, |writer| write_object(wanted, writer, Json::write_to));
    }

    /// The value of a property.
    #[must_use]
    pub fn get(self, name: &str) -> Option<Json<'a>> {
        if let Token::Indexed(index) = &self.0[0] {
            return index.distances.get(name).map(|at| Json::first_of(&self.0[*at..]));
        }
        let mut rest = Properties::of(self.0);
        loop {
            let (own, value) = rest.next_tokens()?;
            if is_same(own, name) {
                return Some(Json::first_of(value));
            }
        }
    }
}

impl<'a> Finder<'a> {
    /// The value of a property.
    #[inline(always)]
    pub fn get(&mut self, name: &str) -> Option<Json<'a>> {
        let mut rest = self.rest;
        match rest.next_tokens() {
            Some((own, value)) if is_same(own, name) => {
                self.rest = rest;
                Some(Json::first_of(value))
            }
            _ => self.all.get(name),
        }
    }
}

impl<'a> Parts<'a> {
    /// Those of the array or the object with which `tokens` begin.
    #[inline(always)]
    fn of(tokens: &'a [Token<'a>]) -> Self {
        Self { tokens: &tokens[1..], left: tokens[0].extent().len }
    }

    /// Passes one value, and returns the tokens that begin with it.
    #[inline(always)]
    fn pass(&mut self) -> &'a [Token<'a>] {
        let tokens = self.tokens;
        self.tokens = &tokens[tokens[0].width()..];
        tokens
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = Json<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Json<'a>> {
        self.0.left = self.0.left.checked_sub(1)?;
        Some(Json::first_of(self.0.pass()))
    }

    #[inline]
    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.0.left, Some(self.0.left))
    }
}

impl ExactSizeIterator for Items<'_> {}

impl<'a> Properties<'a> {
    #[inline(always)]
    fn of(tokens: &'a [Token<'a>]) -> Self {
        Self(Parts::of(tokens))
    }

    /// The next name, and the tokens that begin with its value.
    #[inline(always)]
    fn next_tokens(&mut self) -> Option<(&'a str, &'a [Token<'a>])> {
        self.0.left = self.0.left.checked_sub(1)?;
        if let Token::Gap(width) = self.0.tokens[0] {
            self.0.tokens = &self.0.tokens[width..];
        }
        let Token::String(name) = self.0.tokens.split_off_first()? else { return None };
        Some((name, self.0.pass()))
    }
}

impl<'a> Iterator for Properties<'a> {
    type Item = (&'a str, Json<'a>);

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let (name, value) = self.next_tokens()?;
        Some((name, Json::first_of(value)))
    }

    #[inline]
    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.0.left, Some(self.0.left))
    }
}

impl ExactSizeIterator for Properties<'_> {}

#[inline]
fn append(out: &mut Vec<u8>, write: impl FnOnce(&mut JsonWriter<'_>) -> Written) {
    let mut writer = JsonWriter::new(out);
    write(&mut writer).expect("without memory, any allocation ends the process");
    writer.finish();
}

fn write_array<'a>(
    all: Array<'a>,
    writer: &mut JsonWriter<'_>,
    write_item: impl Fn(Json<'a>, &mut JsonWriter<'_>) -> Written,
) -> Written {
    writer.start_array()?;
    all.items().try_for_each(|item| write_item(item, writer))?;
    writer.end_array()
}

fn write_object<'a>(
    all: impl Iterator<Item = (&'a str, Json<'a>)>,
    writer: &mut JsonWriter<'_>,
    write_value: impl Fn(Json<'a>, &mut JsonWriter<'_>) -> Written,
) -> Written {
    writer.start_object()?;
    for (name, value) in all {
        writer.write_key(name)?;
        write_value(value, writer)?;
    }
    writer.end_object()
}

/// Without white space.
impl fmt::Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = Vec::new();
        self.write(&mut text);
        f.write_str(str::from_utf8(&text).map_err(|_| fmt::Error)?)
    }
}

/// As between two [`Value`]s.
impl PartialEq<Value> for Json<'_> {
    fn eq(&self, other: &Value) -> bool {
        match (*self, other) {
            (Self::Null, Value::Null) => true,
            (Self::Bool(own), Value::Bool(other)) => own == *other,
            (Self::Number(own), Value::Number(other)) => own == Number(other.as_str()),
            (Self::String(own), Value::String(other)) => own == other,
            (Self::Array(own), Value::Array(other)) => {
                own.items().len() == other.len()
                    && own.items().zip(other).all(|(own, other)| own == *other)
            }
            (Self::Object(own), Value::Object(other)) => {
                own.properties().len() == other.len()
                    && own
                        .properties()
                        .all(|(name, own)| other.get(name).is_some_and(|it| own == *it))
            }
            _ => false,
        }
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
