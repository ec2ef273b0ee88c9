//! What the tools share for the files that they read.

use std::io;

use crate::failure::Failure;

/// The error for a file.
pub(crate) fn unreadable(name: &str, error: &io::Error) -> Failure {
    Failure::Message(format!("{name} cannot be read: {error}"))
}
