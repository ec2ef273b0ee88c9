//! Diskless topics: objects with batches of many partitions, and placeholders for them in the logs.
//!
//! The design is in `docs/decisions/0041-placeholders-in-the-log.md`.

mod keys;
mod object;
mod pieces;
mod sweep;

#[cfg(test)]
mod tests;

pub use keys::Keys;
pub use object::{ObjectWriter, joined, restore};
pub use pieces::{Piece, Pieces};
pub use sweep::{Report, Round, Sweeper};
