//! The options that select the records of one key.

use clap::Arg;
use kalda_inspect::reader::Keys;

use crate::commands::args::option;
use crate::failure::{Failure, Outcome};
use crate::options::Parsed;

/// For keys that are not text.
pub(crate) fn key_hex() -> Arg {
    option("key-hex", "DIGITS", "Like --key, with the bytes in hexadecimal digits.")
}

/// The bytes of `--key` or `--key-hex`.
pub(crate) fn key_of(parsed: &Parsed) -> Outcome<Option<Vec<u8>>> {
    let Some(digits) = parsed.value("key-hex")? else {
        return Ok(parsed.value("key")?.map(Vec::from));
    };
    if parsed.has("key") {
        return Err(Failure::usage("give --key or --key-hex, not both"));
    }
    let invalid = |_| Failure::usage(format!("--key-hex {digits} needs two digits for each byte"));
    hex::decode(digits).map(Some).map_err(invalid)
}

/// The same for a reader.
pub(crate) fn keys_of(parsed: &Parsed) -> Outcome<Keys> {
    Ok(match key_of(parsed)? {
        Some(bytes) if parsed.has("key-hex") => Keys::Exactly(vec![bytes]),
        _ => parsed.value("key")?.into(),
    })
}

/// The number of `--last`.
pub(crate) fn last_of(parsed: &Parsed) -> Outcome<Option<usize>> {
    match parsed.number::<usize>("last")? {
        Some(_) if key_of(parsed)?.is_none() => Err(Failure::usage("--last needs --key")),
        Some(0) => Err(Failure::usage("--last needs a number of at least 1")),
        count => Ok(count),
    }
}
