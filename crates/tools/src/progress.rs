//! A progress bar on the standard error, while that is a terminal.

use indicatif::{ProgressBar, ProgressStyle};

/// A bar for work whose size is set with `set_length`.
pub(crate) fn bar(unit: &'static str) -> ProgressBar {
    styled("[{bar:20}] {percent}%  {pos} of {len} {msg}", unit)
}

/// A number, for work whose size is unknown.
pub(crate) fn counter(unit: &'static str) -> ProgressBar {
    styled("{pos} {msg}", unit)
}

fn styled(template: &str, unit: &'static str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("the template is valid");
    ProgressBar::no_length().with_style(style.progress_chars("#-")).with_message(unit)
}
