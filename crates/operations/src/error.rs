//! Why an operation was not planned, or not applied.

use std::fmt::Display;

use kalda_client::ErrorCode;
use kalda_inspect::reader::ReadError;

/// The result of an operation.
pub type Result<T> = std::result::Result<T, Error>;

/// Why an operation was not planned, or not applied.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub enum Error {
    /// The cluster refuses, or does not respond.
    #[error(transparent)]
    Cluster(#[from] kalda_client::Error),
    /// The operation is wrong in any cluster.
    #[error("{0}")]
    Invalid(String),
    /// What it names does not exist.
    #[error("{0}")]
    Missing(String),
    /// What the plan depends on has changed.
    #[error("Nothing was changed, because the cluster has changed since the plan was made.")]
    Stale,
    /// The state of the cluster does not allow it. The text says what to change.
    #[error("{0}")]
    Refused(String),
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Client(error) => error.into(),
            other => Self::Missing(other.to_string()),
        }
    }
}

impl Error {
    /// Whether a broker has responded with this code.
    #[must_use]
    pub fn has_code(&self, code: ErrorCode) -> bool {
        matches!(self, Self::Cluster(error) if error.code() == Some(code))
    }

    /// Names what an error of the cluster is about.
    pub fn about(subject: impl Display) -> impl FnOnce(kalda_client::Error) -> Self {
        move |error| match error {
            kalda_client::Error::Api { code, message } => {
                kalda_client::Error::Api { code, message: format!("{subject}: {message}") }.into()
            }
            other => other.into(),
        }
    }

    pub(crate) fn is_retriable(&self) -> bool {
        matches!(self, Self::Cluster(error) if error.is_retriable())
    }
}

pub(crate) fn refuse<T>(text: impl Into<String>) -> Result<T> {
    Err(Error::Refused(text.into()))
}

/// An error that may pass.
pub(crate) fn waiting_for(what: impl Display) -> Error {
    kalda_client::Error::Timeout(format!("Timed out waiting for {what}")).into()
}
