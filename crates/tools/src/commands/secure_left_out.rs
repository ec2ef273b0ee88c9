//! `secure` in a build without the cargo feature `authority`.

use super::args::operands;
use super::{Command, Request};
use crate::failure::Failure;

const LEFT_OUT: &str =
    "this build cannot create certificates: build it with the cargo feature `authority`";

pub(super) fn command() -> Command {
    let refuse = |_: &Request| Err(Failure::Message(LEFT_OUT.to_owned()));
    Command::local("secure", LEFT_OUT, refuse)
        .args([operands("OPTION").required(false).allow_hyphen_values(true)])
}

/// Names the missing feature.
///
/// # Errors
/// Always.
pub fn local() -> Result<String, String> {
    Err(LEFT_OUT.to_owned())
}
