//! Erasures: the client that places an order and follows it,
//! and the erasure in backups. See `docs/decisions/0044-an-erasure-is-an-order-in-the-metadata.md`.

mod backups;
mod follow;

pub use backups::{ErasedInBackups, ErasedTopic};
pub use follow::{
    ErasureReport, Wanted, close, letter_topics, mirrors, open_orders, place, prepare, withdraw,
};
pub use kalda_extensions::calls::erase::{ErasurePlace, Kind, LetterTopic, Query, Reply};
pub use kalda_extensions::state::erasure::{Bound, ErasureTarget, Order, SetAside};
pub use kalda_extensions::state::ledger::{Follower, Mirrors};
