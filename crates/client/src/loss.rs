//! Reports lost records that no call can return as an error.

use std::fmt;
use std::io::Write as _;

/// Logs the loss. A program without a subscriber for `tracing` gets it on the standard error.
pub(crate) fn report(loss: fmt::Arguments<'_>) {
    if tracing::enabled!(tracing::Level::ERROR) {
        tracing::error!("{loss}");
    } else {
        // There is no other place for it.
        let _closed = writeln!(std::io::stderr(), "kalda-client: {loss}");
    }
}
