//! The bounds of all work on schemas and data. Each error names the limit.

use crate::Import;

/// The largest schema. A registry's topic takes 1 MiB unless an operator allows more.
pub const SCHEMA_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The maximum number of schemas that one schema uses, directly or not.
pub const IMPORTS_MAX: usize = 1_000;
/// The maximum size of all of them.
const IMPORTED_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The maximum number of types and fields, with those of the imports.
const PARTS_MAX: usize = 200_000;
/// The longest full name. Each type repeats the name of its namespace.
const NAME_BYTES_MAX: usize = 1_000;
/// The maximum nesting of a schema or a value. `serde_json` has the same limit.
pub(crate) const DEPTH_MAX: usize = 128;
/// The maximum number of values in one record: an array can announce 2⁶³ elements that need no bytes.
pub(crate) const VALUES_MAX: usize = 1_000_000;
/// The largest result of a conversion. Names and defaults make it larger than its input.
pub(crate) const OUTPUT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The maximum work for one comparison or one value. Alternatives multiply it.
const STEPS_MAX: usize = 4_000_000;

/// Counts work.
#[derive(Debug, Default)]
pub(crate) struct Steps(usize);

impl Steps {
    #[inline]
    pub(crate) fn add(&mut self, steps: usize) -> Result<(), String> {
        self.0 = self.0.saturating_add(steps);
        within(self.0, STEPS_MAX, "steps")
    }
}

#[inline]
pub(crate) fn within(count: usize, limit: usize, unit: &str) -> Result<(), String> {
    if count <= limit { Ok(()) } else { Err(exceeded(limit, unit)) }
}

#[cold]
pub(crate) fn exceeded(limit: usize, unit: &str) -> String {
    format!("the limit of {limit} {unit} is exceeded")
}

pub(crate) fn check_size(text: &str, imports: &[Import<'_>]) -> Result<(), String> {
    within(text.len(), SCHEMA_BYTES_MAX, "bytes in a schema")?;
    within(imports.len(), IMPORTS_MAX, "references")?;
    within(imports.iter().map(|it| it.text.len()).sum(), IMPORTED_BYTES_MAX, "bytes in references")
}

#[inline]
pub(crate) fn check_depth(depth: usize) -> Result<(), String> {
    within(depth, DEPTH_MAX, "levels of nesting")
}

pub(crate) fn check_parts(count: usize) -> Result<(), String> {
    within(count, PARTS_MAX, "types and fields")
}

pub(crate) fn check_name(name: &str) -> Result<(), String> {
    within(name.len(), NAME_BYTES_MAX, "bytes in a name")
}

pub(crate) fn undecodable() -> String {
    format!(
        "the data does not fit the schema, or exceeds {DEPTH_MAX} levels, {VALUES_MAX} values or {OUTPUT_BYTES_MAX} bytes"
    )
}
