//! Erasures: the client that places an order and follows it,
//! and the erasure in backups. See `docs/decisions/0044-an-erasure-is-an-order-in-the-metadata.md`.

mod backups;
mod follow;

pub use backups::{ErasedInBackups, ErasedTopic};
pub use follow::{ErasureReport, Wanted, close, open_orders, place, prepare};
pub use kalda_extensions::calls::erase::{ErasurePlace, Kind, Query, Reply};
pub use kalda_extensions::state::erasure::{Bound, ErasureTarget, Order, SetAside};
