//! JSON that owns its texts, for documents that are kept or changed.

use std::ops::{Deref, DerefMut, Index, IndexMut};

use crate::tree::{Properties, Tree};

/// Any JSON.
pub type Value = Tree<String, Map>;

type Entries = indexmap::IndexMap<String, Value, ahash::RandomState>;

/// The properties of an object, in their order. The order does not count for equality.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Map(Entries);

impl Properties for Map {
    type Value = Value;

    fn value_of(&self, name: &str) -> Option<&Value> {
        self.0.get(name)
    }

    fn pairs(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.0.iter().map(|(name, value)| (&**name, value))
    }
}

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
