//! JSON that owns its texts, for documents that are kept or changed. The methods have the names and meanings of those
//! in `serde_json`.

use std::fmt;
use std::ops::{Deref, DerefMut, Index, IndexMut};
use std::str::FromStr;

use crate::{Number, Tape};

/// Any JSON.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Value {
    /// `null`.
    #[default]
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number with all its digits.
    Number(Number),
    /// A text.
    String(String),
    /// An array.
    Array(Vec<Self>),
    /// An object.
    Object(Map),
}

type Entries = indexmap::IndexMap<String, Value, ahash::RandomState>;

/// The properties of an object, in their order. The order does not count for equality.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Map(Entries);

impl Deref for Map {
    type Target = Entries;

    fn deref(&self) -> &Entries {
        &self.0
    }
}

impl DerefMut for Map {
    fn deref_mut(&mut self) -> &mut Entries {
        &mut self.0
    }
}

impl FromIterator<(String, Value)> for Map {
    fn from_iter<T: IntoIterator<Item = (String, Value)>>(all: T) -> Self {
        Self(all.into_iter().collect())
    }
}

impl IntoIterator for Map {
    type Item = (String, Value);
    type IntoIter = indexmap::map::IntoIter<String, Value>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a> IntoIterator for &'a Map {
    type Item = (&'a String, &'a Value);
    type IntoIter = indexmap::map::Iter<'a, String, Value>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl Value {
    /// The flag, if it is one.
    #[must_use]
    pub fn as_bool(&self) -> Option<bool> {
        if let Self::Bool(it) = self { Some(*it) } else { None }
    }

    /// The number, if it is one.
    #[must_use]
    pub fn as_number(&self) -> Option<&Number> {
        if let Self::Number(it) = self { Some(it) } else { None }
    }

    /// The text, if it is one.
    #[must_use]
    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(it) = self { Some(it) } else { None }
    }

    /// The elements of an array.
    #[must_use]
    pub fn as_array(&self) -> Option<&Vec<Self>> {
        if let Self::Array(it) = self { Some(it) } else { None }
    }

    /// The properties of an object.
    #[must_use]
    pub fn as_object(&self) -> Option<&Map> {
        if let Self::Object(it) = self { Some(it) } else { None }
    }

    /// A number as the type `N`. An integer type takes no point and no exponent; a floating one
    /// rounds, and can overflow to infinity.
    #[must_use]
    pub fn to<N: FromStr>(&self) -> Option<N> {
        self.as_number()?.as_str().parse().ok()
    }

    /// Whether it is `null`.
    #[must_use]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Whether it is `true` or `false`.
    #[must_use]
    pub fn is_boolean(&self) -> bool {
        matches!(self, Self::Bool(_))
    }

    /// Whether it is a number.
    #[must_use]
    pub fn is_number(&self) -> bool {
        matches!(self, Self::Number(_))
    }

    /// Whether it is a text.
    #[must_use]
    pub fn is_string(&self) -> bool {
        matches!(self, Self::String(_))
    }

    /// Whether it is an array.
    #[must_use]
    pub fn is_array(&self) -> bool {
        matches!(self, Self::Array(_))
    }

    /// Whether it is an object.
    #[must_use]
    pub fn is_object(&self) -> bool {
        matches!(self, Self::Object(_))
    }

    /// A property of an object.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Self> {
        self.as_object()?.get(name)
    }

    /// The value at a JSON pointer: <https://www.rfc-editor.org/rfc/rfc6901>.
    #[must_use]
    pub fn pointer(&self, pointer: &str) -> Option<&Self> {
        let mut steps = pointer.split('/');
        steps.next().filter(|first| first.is_empty())?;
        steps.try_fold(self, |value, step| match value {
            Self::Array(all) => all.get(step.parse::<usize>().ok()?),
            _ => value.get(&step.replace("~1", "/").replace("~0", "~")),
        })
    }

    /// Sorts the properties by their names, at all levels.
    pub fn sort_all_objects(&mut self) {
        match self {
            Self::Array(all) => all.iter_mut().for_each(Self::sort_all_objects),
            Self::Object(all) => {
                all.sort_unstable_keys();
                all.values_mut().for_each(Self::sort_all_objects);
            }
            _ => {}
        }
    }
}

/// Without white space.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Tape::from(self).root().fmt(f)
    }
}

/// A missing property is null.
impl<K: AsRef<str>> Index<K> for Value {
    type Output = Self;

    fn index(&self, name: K) -> &Self {
        self.get(name.as_ref()).unwrap_or(&Self::Null)
    }
}

/// Adds a missing property. Any other value becomes an object.
impl<K: AsRef<str>> IndexMut<K> for Value {
    fn index_mut(&mut self, name: K) -> &mut Self {
        if !self.is_object() {
            *self = Map::default().into();
        }
        let Self::Object(all) = self else { unreachable!("it has just become an object") };
        all.entry(name.as_ref().to_owned()).or_default()
    }
}

impl PartialEq<&str> for Value {
    fn eq(&self, text: &&str) -> bool {
        self.as_str() == Some(text)
    }
}

impl PartialEq<bool> for Value {
    fn eq(&self, flag: &bool) -> bool {
        self.as_bool() == Some(*flag)
    }
}

impl From<bool> for Value {
    fn from(flag: bool) -> Self {
        Self::Bool(flag)
    }
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Self::Number(Number(number.to_string()))
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::String(text.into())
    }
}

impl From<Map> for Value {
    fn from(all: Map) -> Self {
        Self::Object(all)
    }
}

impl FromIterator<Self> for Value {
    fn from_iter<T: IntoIterator<Item = Self>>(all: T) -> Self {
        Self::Array(all.into_iter().collect())
    }
}
