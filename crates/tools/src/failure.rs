//! The errors of the tools: their output and exit codes.
//!
//! Tools return a [`Failure`]; only `main` reports it.

use crate::output::complain;
use std::io;
use std::process::ExitCode;

/// The result of a tool.
pub type Outcome<T = ()> = Result<T, Failure>;

/// Why a tool failed.
#[derive(Debug)]
pub enum Failure {
    /// Invalid arguments. The message is followed by the table of options, if there is one.
    Usage {
        /// One line.
        message: String,
        /// The table of options, or an empty string.
        table: String,
    },
    /// Another error with a one-line message, for the standard error.
    Message(String),
    /// The broker returned an error or could not be reached.
    Client(kalda_client::Error),
    /// The process exits with this code, without a message.
    Code(u8),
    /// The tool has already printed the error in Kafka's format.
    Reported(Blame),
    /// The standard output could not be written.
    Output(io::Error),
}

/// The cause of a reported failure, for `--strict-exit`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Blame {
    /// Invalid arguments.
    Usage,
    /// The broker returned an error.
    Refused,
    /// No broker responded.
    Unreachable,
}

impl Blame {
    /// The cause of a client error.
    pub fn of(error: &kalda_client::Error) -> Self {
        use kalda_client::Error;
        match error {
            Error::Timeout(_) | Error::Disconnected { .. } => Self::Unreachable,
            Error::Config(_) | Error::InvalidArgument(_) | Error::OffsetStore(_) => Self::Usage,
            _ => Self::Refused,
        }
    }

    fn code(self) -> u8 {
        match self {
            Self::Usage => 1,
            Self::Refused => 2,
            Self::Unreachable => 3,
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

impl From<kalda_client::Error> for Failure {
    fn from(error: kalda_client::Error) -> Self {
        Self::Client(error)
    }
}

impl From<kalda_client::ConfigError> for Failure {
    fn from(error: kalda_client::ConfigError) -> Self {
        Self::Client(error.into())
    }
}

impl Failure {
    /// A usage error without the table of options.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::Usage { message: message.into(), table: String::new() }
    }

    /// The same failure without the name of a Java exception, which only scripts for Kafka's tools need.
    #[must_use]
    pub fn in_plain_words(self) -> Self {
        let Self::Client(error) = self else { return self };
        complain!("{error}");
        Self::Reported(Blame::of(&error))
    }

    /// Prints the error and returns the exit code: 1, or 1 to 3 with `--strict-exit`.
    pub fn report(self, is_strict: bool) -> ExitCode {
        let blame = match self {
            Self::Usage { message, table } => {
                complain!("{message}");
                if !table.is_empty() {
                    complain!("{}", table.trim_end());
                }
                Blame::Usage
            }
            Self::Message(message) => {
                complain!("{message}");
                Blame::Usage
            }
            Self::Client(error) => {
                complain!("{}: {error}", error.exception_name());
                Blame::of(&error)
            }
            Self::Code(code) => return ExitCode::from(code),
            Self::Reported(blame) => blame,
            // The reader of the output has closed the pipe, which is not an error.
            Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                return ExitCode::SUCCESS;
            }
            Self::Output(error) => {
                complain!("the output cannot be written: {error}");
                Blame::Usage
            }
        };
        ExitCode::from(if is_strict { blame.code() } else { 1 })
    }
}

impl From<kalda_operations::Error> for Failure {
    fn from(error: kalda_operations::Error) -> Self {
        use kalda_operations::Error;
        match error {
            Error::Cluster(error) => Self::Client(error),
            Error::Invalid(message) => Self::usage(message),
            Error::Missing(message) => Self::Message(message),
            Error::Refused(_) | Error::Stale => {
                complain!("{error}");
                Self::Reported(Blame::Refused)
            }
        }
    }
}
