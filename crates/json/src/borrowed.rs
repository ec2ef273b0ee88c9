//! JSON that borrows its names, strings and numbers. Only its arrays and objects take memory.

use std::borrow::Cow;

use indexmap::IndexMap;

use crate::tree::{Properties, Tree};
use crate::{Number, Value};

/// In a smaller object, comparing all names is quicker than hashing one.
const INDEXED_FROM: usize = 32;
/// Most objects have no more properties, and so need one allocation.
const USUAL_PROPERTIES: usize = 8;

/// Any JSON, with the texts of its input.
pub type Json<'a> = Tree<Cow<'a, str>, Object<'a>>;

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

    /// The same for a caller that expects the property at a position. Most data has the order of its schema.
    #[must_use]
    #[inline]
    pub fn get_at(&self, expected: usize, name: &str) -> Option<&Json<'a>> {
        match self.properties.get(expected) {
            Some((own, value)) if is_same(own, name) => Some(value),
            _ => self.get(name),
        }
    }

    /// The names and the values.
    #[inline]
    pub fn properties(&self) -> impl ExactSizeIterator<Item = (&str, &Json<'a>)> {
        self.properties.iter().map(|(name, value)| (&**name, value))
    }

    /// The place for the value of a property.
    #[inline]
    pub(crate) fn entry(&mut self, name: Cow<'a, str>) -> &mut Json<'a> {
        if let Some(at) = self.position(&name) {
            return &mut self.properties[at].1;
        }
        match self.properties.len() {
            0 => self.properties = Vec::with_capacity(USUAL_PROPERTIES),
            INDEXED_FROM.. => self.add_to_index(name.clone()),
            _ => {}
        }
        &mut self.properties.push_mut((name, Json::Null)).1
    }

    #[cold]
    fn add_to_index(&mut self, name: Cow<'a, str>) {
        let names = self.properties.iter().map(|(name, _)| name.clone());
        let index = self.index.get_or_insert_with(|| Box::new(names.zip(0..).collect()));
        index.insert(name, self.properties.len());
    }

    #[inline]
    fn position(&self, name: &str) -> Option<usize> {
        match &self.index {
            Some(index) => index.get(name).copied(),
            None => self.properties.iter().position(|(own, _)| is_same(own, name)),
        }
    }
}

/// Names are short, so that a call of `memcmp` costs more than this loop.
#[inline]
fn is_same(one: &str, other: &str) -> bool {
    one.len() == other.len() && one.bytes().zip(other.bytes()).all(|(own, theirs)| own == theirs)
}

impl<'a> Properties for Object<'a> {
    type Value = Json<'a>;

    fn value_of(&self, name: &str) -> Option<&Json<'a>> {
        self.get(name)
    }

    fn pairs(&self) -> impl Iterator<Item = (&str, &Json<'a>)> {
        self.properties()
    }
}

impl<'a> FromIterator<(&'a str, Json<'a>)> for Object<'a> {
    fn from_iter<T: IntoIterator<Item = (&'a str, Json<'a>)>>(properties: T) -> Self {
        let mut all = Self::default();
        properties.into_iter().for_each(|(name, value)| *all.entry(name.into()) = value);
        all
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
