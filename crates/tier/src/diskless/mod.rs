//! Diskless topics: objects with batches of many partitions, and placeholders for them in the logs.
//!
//! The design is in `docs/decisions/0041-placeholders-in-the-log.md`.

mod conversion;
mod index;
mod inventory;
mod keys;
mod object;
mod pieces;
mod report;
mod salvage;

#[cfg(test)]
mod tests;

pub use conversion::Conversion;
pub use index::{Index, IndexPart, PartName};
pub use inventory::{End, Inventory};
pub use keys::Keys;
pub use object::{
    Expected, LISTED_FROM, Listed, ObjectWriter, joined, list, list_len, restore, stored_len,
};
pub use pieces::{Piece, Pieces};
pub use report::{LogState, ObjectReport, Round, Writer};
pub use salvage::{Salvaged, Tiered};
