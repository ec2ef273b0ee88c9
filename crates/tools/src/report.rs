//! Prints the result of a command as text or as data.

use kalda_model::WallMs;
use serde_json::Value;

use crate::failure::Outcome;
use crate::options::Format;
use crate::output::print_line;

pub(crate) fn print(format: Format, text: &str, data: &Value) -> Outcome {
    match format {
        Format::Text => Ok(print_line(text)?),
        Format::Data(encoding) => encoding.print(data),
    }
}

/// A time in the form that `restore --at` takes.
pub(crate) fn time(ms: i64) -> String {
    WallMs(ms).as_rfc3339()
}

pub(crate) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
