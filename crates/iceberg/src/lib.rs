//! Topics as tables of Apache Iceberg, in format version 2.
//!
//! The writer is a client of the cluster, and keeps its offsets in the table. Each commit stores rows and offsets
//! together, and only if no other writer has committed since the writer loaded the table. So each record is one row,
//! whichever writers run or fail. See `docs/decisions/0053-a-table-is-its-own-state.md`.
//!
//! <https://iceberg.apache.org/spec/>

mod append;
mod catalog;
mod commit;
mod compaction;
mod contents;
mod convert;
mod cores;
mod creation;
mod deletes;
mod erase;
mod files;
mod grace;
mod head;
mod index;
mod late;
mod latest;
mod lookup;
mod manifests;
mod metadata;
mod reached;
mod reading;
mod rebuild;
mod remedy;
mod retention;
mod rollback;
mod schema;
mod source;
mod state;
mod together;
mod unread;
mod upkeep;
mod warehouse;

pub use append::{Progress, Wish, Writer};
pub use catalog::{Access, Login, RestCatalog, serve};
pub use contents::Contents;
pub use erase::Erasure;
pub use files::Row;
pub use kalda_schemas::columns::{Cell, Field, Type};
pub use lookup::NO_SCHEMA;
pub use reached::OpenTransaction;
pub use retention::{Owner, Retention};
pub use state::BadRows;
pub use together::join_all;
pub use warehouse::{Listed, Warehouse, missing};

use kalda_bucket::BucketError;

/// Why a table does not advance. Every attempt can be repeated.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// Another program has committed first.
    #[error("another program has changed the table")]
    Conflict,
    /// The cluster, the store, the registry or the catalog does not respond.
    #[error("{0}")]
    Unavailable(String),
    /// An operator must act.
    #[error("{0}")]
    Paused(String),
    /// The log has lost records that the table has. A turn stores this in the table, which stays paused until a
    /// leader shows those records.
    #[error("{0}")]
    Diverged(String),
}

/// The outcome of work on a table.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl From<BucketError> for Error {
    fn from(error: BucketError) -> Self {
        match error {
            BucketError::Unavailable(_) => Self::Unavailable(error.to_string()),
            _ => Self::Paused(error.to_string()),
        }
    }
}

impl From<kalda_client::Error> for Error {
    fn from(error: kalda_client::Error) -> Self {
        match error.is_retriable() || matches!(error, kalda_client::Error::Timeout(_)) {
            true => Self::Unavailable(error.to_string()),
            false => Self::Paused(error.to_string()),
        }
    }
}

impl From<parquet::errors::ParquetError> for Error {
    fn from(error: parquet::errors::ParquetError) -> Self {
        Self::Paused(error.to_string())
    }
}

fn pause<T>(why: impl Into<String>) -> Result<T> {
    Err(Error::Paused(why.into()))
}

/// The error for a file that cannot be read.
fn damaged<E: std::fmt::Display>(file: &str) -> impl Fn(E) -> Error {
    move |error| Error::Paused(format!("{file} cannot be read: {error}"))
}
