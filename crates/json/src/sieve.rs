//! Rules out most texts for a path without parsing them: it searches for the name of the path's last field.

use memchr::memmem::Finder;

use crate::parse::test_first_scalar;
use crate::{Json, Step};

/// Never rules out a text for which [`crate::any_at`] is true.
#[derive(Clone, Debug)]
pub struct Sieve {
    /// In quotation marks.
    name: Finder<'static>,
    /// With this, any name has further spellings.
    escape: Finder<'static>,
}

impl Sieve {
    /// `None` unless the path ends with a field whose name has no short escapes.
    #[must_use]
    pub fn of(path: &[Step]) -> Option<Self> {
        let Step::Field(name) = path.last()? else { return None };
        // Such a name cannot be the text between two strings, as `:` can.
        let is_plain = name.chars().all(|char| char.is_alphanumeric() || "_-.@$".contains(char));
        let name = Finder::new(&format!("\"{name}\"")).into_owned();
        (is_plain && name.needle().len() > 2).then(|| Self { name, escape: Finder::new(br"\u") })
    }

    /// Whether a value at the path may pass the `test`. It does not check that the text is UTF-8.
    #[must_use]
    pub fn may_pass(&self, text: &[u8], test: &dyn Fn(Json<'_>) -> bool) -> bool {
        let mut ends = self.name.find_iter(text).map(|at| at + self.name.needle().len());
        let may_pass = |end: usize| {
            let value = text[end..].trim_ascii_start().strip_prefix(b":");
            value.is_some_and(|value| test_first_scalar(value, test).unwrap_or(true))
        };
        ends.any(may_pass) || self.escape.find(text).is_some()
    }
}
