//! The state that features keep in settings, with its only parsers and printers.

pub mod change;
pub mod deleted;
pub mod erasure;
pub mod hold;
pub mod ledger;
pub mod life;
pub mod lineage;
pub mod mirror;
pub mod past;
pub mod queue;
pub mod shrink;
pub mod store;
