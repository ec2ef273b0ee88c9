//! JSON that borrows its names, strings and numbers. Only its arrays and objects take memory.

use std::borrow::Cow;
use std::fmt::{self, Write as _};
use std::str::FromStr;

use indexmap::IndexMap;

use crate::{Number, Value};

/// In a smaller object, comparing all names is quicker than hashing one.
const INDEXED_FROM: usize = 32;

/// Any JSON. Its methods mean the same as those of [`Value`].
#[derive(Clone, Debug)]
pub enum Json<'a> {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number with all its digits.
    Number(Number<Cow<'a, str>>),
    /// A text.
    String(Cow<'a, str>),
    /// An array.
    Array(Vec<Self>),
    /// An object.
    Object(Object<'a>),
}

/// The properties of an object, in their order. A repeated name has its first position and its last value.
#[derive(Clone, Debug, Default)]
pub struct Object<'a> {
    properties: Vec<(Cow<'a, str>, Json<'a>)>,
    /// The positions of all names, if there are many.
    index: Option<Box<IndexMap<Cow<'a, str>, usize, ahash::RandomState>>>,
}

impl<'a> Object<'a> {
    /// The value of a property.
    #[must_use]
    #[inline]
    pub fn get(&self, name: &str) -> Option<&Json<'a>> {
        self.position(name).map(|at| &self.properties[at].1)
    }

    /// The names and the values.
    #[inline]
    pub fn properties(&self) -> impl ExactSizeIterator<Item = (&str, &Json<'a>)> {
        self.properties.iter().map(|(name, value)| (&**name, value))
    }

    pub(crate) fn insert(&mut self, name: Cow<'a, str>, value: Json<'a>) {
        if let Some(at) = self.position(&name) {
            self.properties[at].1 = value;
            return;
        }
        if self.properties.len() == INDEXED_FROM {
            let names = self.properties.iter().map(|(name, _)| name.clone());
            self.index = Some(Box::new(names.zip(0..).collect()));
        }
        if let Some(index) = &mut self.index {
            index.insert(name.clone(), self.properties.len());
        }
        self.properties.push((name, value));
    }

    #[inline]
    fn position(&self, name: &str) -> Option<usize> {
        match &self.index {
            Some(index) => index.get(name).copied(),
            None => self.properties.iter().position(|(own, _)| own == name),
        }
    }
}

impl<'a> FromIterator<(&'a str, Json<'a>)> for Object<'a> {
    fn from_iter<T: IntoIterator<Item = (&'a str, Json<'a>)>>(properties: T) -> Self {
        let mut all = Self::default();
        properties.into_iter().for_each(|(name, value)| all.insert(name.into(), value));
        all
    }
}

impl<'a> Json<'a> {
    /// The number, if it is one.
    #[must_use]
    pub fn as_number(&self) -> Option<&Number<Cow<'a, str>>> {
        if let Self::Number(number) = self { Some(number) } else { None }
    }

    /// The text, if it is one.
    #[must_use]
    #[inline]
    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    /// The properties of an object.
    #[must_use]
    pub fn as_object(&self) -> Option<&Object<'a>> {
        if let Self::Object(all) = self { Some(all) } else { None }
    }

    /// A property of an object.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Self> {
        self.as_object()?.get(name)
    }

    /// A number as the type `T`.
    #[must_use]
    pub fn to<T: FromStr>(&self) -> Option<T> {
        self.as_number()?.as_str().parse().ok()
    }

    /// Whether it is `null`.
    #[must_use]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }
}

/// Without white space.
impl fmt::Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = |text: &str| serde_json::to_string(text).map_err(|_| fmt::Error);
        let comma = |at| if at == 0 { "" } else { "," };
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(flag) => write!(f, "{flag}"),
            Self::Number(number) => f.write_str(number.as_str()),
            Self::String(text) => f.write_str(&quoted(text)?),
            Self::Array(all) => {
                f.write_char('[')?;
                for (at, value) in all.iter().enumerate() {
                    write!(f, "{}{value}", comma(at))?;
                }
                f.write_char(']')
            }
            Self::Object(all) => {
                f.write_char('{')?;
                for (at, (name, value)) in all.properties().enumerate() {
                    write!(f, "{}{}:{value}", comma(at), quoted(name)?)?;
                }
                f.write_char('}')
            }
        }
    }
}

impl From<i64> for Json<'_> {
    fn from(number: i64) -> Self {
        Self::Number(Number(number.to_string().into()))
    }
}

impl<'a> From<&'a str> for Json<'a> {
    fn from(text: &'a str) -> Self {
        Self::String(text.into())
    }
}

impl<'a> From<&'a Value> for Json<'a> {
    fn from(value: &'a Value) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Bool(flag) => Self::Bool(*flag),
            Value::Number(number) => Self::Number(Number(number.as_str().into())),
            Value::String(text) => text.as_str().into(),
            Value::Array(all) => Self::Array(all.iter().map(Self::from).collect()),
            Value::Object(all) => {
                Self::Object(all.iter().map(|(name, value)| (&**name, value.into())).collect())
            }
        }
    }
}

impl From<Json<'_>> for Value {
    fn from(json: Json<'_>) -> Self {
        match json {
            Json::Null => Self::Null,
            Json::Bool(flag) => Self::Bool(flag),
            Json::Number(number) => Self::Number(Number(number.0.into())),
            Json::String(text) => Self::String(text.into()),
            Json::Array(all) => all.into_iter().map(Self::from).collect(),
            Json::Object(all) => Self::Object(
                all.properties
                    .into_iter()
                    .map(|(name, value)| (name.into(), value.into()))
                    .collect(),
            ),
        }
    }
}
