//! Why a backup or a restore failed.

use kalda_bucket::BucketError;

/// Why a backup or a restore failed. After any error, it can be started again.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub enum Error {
    /// The object store failed for longer than the retries last, or refuses.
    #[error(transparent)]
    Store(#[from] BucketError),
    /// The cluster failed for longer than the retries last, or refuses.
    #[error(transparent)]
    Cluster(#[from] kalda_client::Error),
    /// An object is not what was written.
    #[error("the object {object} is damaged: {problem}")]
    Damaged {
        /// Its key.
        object: String,
        /// What is wrong with it.
        problem: String,
    },
    /// The operator must change something. The text says what.
    #[error("{0}")]
    Refused(String),
}

impl From<kalda_operations::Error> for Error {
    fn from(error: kalda_operations::Error) -> Self {
        match error {
            kalda_operations::Error::Cluster(error) => Self::Cluster(error),
            other => Self::Refused(other.to_string()),
        }
    }
}

impl Error {
    pub(crate) fn damaged(object: &str, problem: impl ToString) -> Self {
        Self::Damaged { object: object.to_owned(), problem: problem.to_string() }
    }

    pub(crate) fn is_retriable(&self) -> bool {
        match self {
            Self::Store(error) => matches!(error, BucketError::Unavailable(_)),
            Self::Cluster(error) => error.is_retriable(),
            Self::Damaged { .. } | Self::Refused(_) => false,
        }
    }

    /// Whether a broker has responded with this code.
    #[must_use]
    pub fn has_code(&self, code: kalda_client::ErrorCode) -> bool {
        matches!(self, Self::Cluster(error) if error.code() == Some(code))
    }

    /// Names what an error of the cluster is about.
    pub(crate) fn about(
        subject: impl std::fmt::Display,
    ) -> impl FnOnce(kalda_client::Error) -> Self {
        move |error| kalda_operations::Error::about(subject)(error).into()
    }
}

pub(crate) fn refuse<T>(text: impl Into<String>) -> crate::Result<T> {
    Err(Error::Refused(text.into()))
}

/// An error that may pass.
pub(crate) fn waiting_for(what: impl std::fmt::Display) -> Error {
    kalda_client::Error::Timeout(format!("Timed out waiting for {what}")).into()
}

/// `Err` if a response has an error code.
pub(crate) fn check(code: i16, message: Option<String>) -> kalda_client::Result<()> {
    kalda_client::Error::from_code(code, message).map_or(Ok(()), Err)
}
