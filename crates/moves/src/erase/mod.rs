//! Erasures: the order that all brokers get through the metadata, the client that places and follows
//! it, and the erasure in backups. See `docs/decisions/0044-an-erasure-is-an-order-in-the-metadata.md`.

mod backups;
mod follow;
mod order;
mod query;

pub use follow::{Report, Wanted, close, open_orders, place, prepare};
pub use order::{Bound, Order, SetAside, Target};
pub use query::{Kind, PREFIX, Place, Query, Reply, acl_resource};
