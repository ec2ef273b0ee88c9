//! JSON values whose numbers keep their digits, for schemas, the data that they check, and filters.
//!
//! The values of `serde_json` turn long numbers into doubles. Its feature `arbitrary_precision` would apply to the whole
//! program, and changes how `serde` reads numbers in `flatten` and `untagged`.

mod decimal;
mod number;
mod parse;
mod sieve;
mod tape;
mod value;
mod view;

#[cfg(test)]
mod tests;

pub use decimal::Decimal;
pub use number::{Number, Spelling, has_doubles, respell};
pub use parse::{Error, Part, Step, any_at, borrow, is_valid, parse, parts, utf8};
pub use sieve::Sieve;
pub use tape::Tape;
pub use value::{Map, Value};
pub use view::{Array, Finder, Json, Object};
