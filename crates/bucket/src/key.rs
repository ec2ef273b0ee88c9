//! The keys that all stores accept. No key can name a file outside of a store's directory.

use crate::BucketError;

/// The names of unfinished files in a directory begin with this.
pub(crate) const UNFINISHED: &str = ".kalda-upload-";

pub(crate) fn is_valid(key: &str) -> bool {
    let is_name = |part: &str| !matches!(part, "" | "." | "..") && !part.starts_with(UNFINISHED);
    key.split('/').all(is_name) && !key.contains(char::is_control)
}

pub(crate) fn check(key: &str) -> Result<&str, BucketError> {
    if is_valid(key) { Ok(key) } else { Err(BucketError::Refused(format!("{key:?} is not a key"))) }
}

/// Returns the prefix of a listing without its final slash. It may be empty.
pub(crate) fn check_prefix(prefix: &str) -> Result<&str, BucketError> {
    if prefix.is_empty() { Ok(prefix) } else { check(prefix.strip_suffix('/').unwrap_or(prefix)) }
}

/// The error for a request to an upload that has failed or ended.
pub(crate) fn ended(key: &str) -> BucketError {
    BucketError::Unavailable(format!("the upload of {key} has ended and must begin again"))
}
