//! What owned and borrowed JSON have in common. The methods have the names and meanings of those in `serde_json`.

use std::fmt::{self, Write as _};
use std::str::FromStr;

use crate::Number;

/// Any JSON, with texts of the type `T` and objects of the type `O`: a [`Value`](crate::Value) or a [`Json`](crate::Json).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Tree<T: AsRef<str>, O> {
    /// `null`.
    #[default]
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number with all its digits.
    Number(Number<T>),
    /// A text.
    String(T),
    /// An array.
    Array(Vec<Self>),
    /// An object.
    Object(O),
}

/// The objects of a [`Tree`].
pub trait Properties {
    /// That tree.
    type Value;

    /// The value of a property.
    fn value_of(&self, name: &str) -> Option<&Self::Value>;

    /// The names and the values, in their order.
    fn pairs(&self) -> impl Iterator<Item = (&str, &Self::Value)>;
}

impl<T: AsRef<str>, O: Properties<Value = Self>> Tree<T, O> {
    /// The flag, if it is one.
    #[must_use]
    pub fn as_bool(&self) -> Option<bool> {
        if let Self::Bool(it) = self { Some(*it) } else { None }
    }

    /// The number, if it is one.
    #[must_use]
    pub fn as_number(&self) -> Option<&Number<T>> {
        if let Self::Number(it) = self { Some(it) } else { None }
    }

    /// The text, if it is one.
    #[must_use]
    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(it) = self { Some(it.as_ref()) } else { None }
    }

    /// The elements of an array.
    #[must_use]
    pub fn as_array(&self) -> Option<&Vec<Self>> {
        if let Self::Array(it) = self { Some(it) } else { None }
    }

    /// The properties of an object.
    #[must_use]
    pub fn as_object(&self) -> Option<&O> {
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
        self.as_object()?.value_of(name)
    }
}

/// Without white space.
impl<T: AsRef<str>, O: Properties<Value = Self>> fmt::Display for Tree<T, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = |text: &str| serde_json::to_string(text).map_err(|_| fmt::Error);
        let comma = |at| if at == 0 { "" } else { "," };
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(flag) => write!(f, "{flag}"),
            Self::Number(number) => f.write_str(number.as_str()),
            Self::String(text) => f.write_str(&quoted(text.as_ref())?),
            Self::Array(all) => {
                f.write_char('[')?;
                for (at, value) in all.iter().enumerate() {
                    write!(f, "{}{value}", comma(at))?;
                }
                f.write_char(']')
            }
            Self::Object(all) => {
                f.write_char('{')?;
                for (at, (name, value)) in all.pairs().enumerate() {
                    write!(f, "{}{}:{value}", comma(at), quoted(name)?)?;
                }
                f.write_char('}')
            }
        }
    }
}

impl<T: AsRef<str> + From<String>, O> From<i64> for Tree<T, O> {
    fn from(number: i64) -> Self {
        Self::Number(Number(number.to_string().into()))
    }
}

impl<'a, T: AsRef<str> + From<&'a str>, O> From<&'a str> for Tree<T, O> {
    fn from(text: &'a str) -> Self {
        Self::String(text.into())
    }
}
