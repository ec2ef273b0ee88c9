//! The names of subjects. `:.shop:orders` is the subject `orders` in the context `.shop`.
//!
//! A *scope* is what can have settings: a subject, a context such as `:.shop:`, or the empty text for
//! the whole registry. Contexts are passed as scopes, so the default context is empty too.

use crate::error::{Code, Result};

/// The context whose settings all others inherit.
pub(crate) const GLOBAL: &str = ":.__GLOBAL:";
const NAME_BYTES_MAX: usize = 2_000;

/// The context, and the name within it.
pub(crate) fn split(subject: &str) -> (&str, &str) {
    let end = subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
    subject.split_at(end.map_or(0, |end| end + 3))
}

pub(crate) fn context(subject: &str) -> &str {
    split(subject).0
}

pub(crate) fn is_context(scope: &str) -> bool {
    split(scope).1.is_empty()
}

/// The context with the name `shop`, `.shop` or `:.shop:`.
pub(crate) fn named_context(name: &str) -> String {
    let name = name.trim_matches(':');
    qualified("", &format!(":.{}:", name.strip_prefix('.').unwrap_or(name)))
}

/// The name of a context in responses.
pub(crate) fn context_name(context: &str) -> &str {
    if context.is_empty() { "." } else { context.trim_matches(':') }
}

/// The stored name of a subject that a client names within `context`.
pub(crate) fn qualified(context: &str, subject: &str) -> String {
    match split(subject) {
        (":.:", name) => name.to_owned(),
        ("", ":.") => String::new(),
        ("", name) if name.starts_with(":.") => format!("{name}:"),
        ("", name) => format!("{context}{name}"),
        _ => subject.to_owned(),
    }
}

/// Checks a scope that gets a record.
pub(crate) fn check(scope: &str) -> Result<()> {
    if scope.len() > NAME_BYTES_MAX {
        return Err(
            Code::InvalidSubject.with(format!("A subject has at most {NAME_BYTES_MAX} bytes."))
        );
    }
    let is_reserved = matches!(split(scope).1, "__GLOBAL" | "__EMPTY") || scope.starts_with(":*:");
    match is_reserved || scope.contains(char::is_control) || qualified("", scope) != scope {
        true => {
            Err(Code::InvalidSubject
                .with(format!("The specified subject '{scope}' is not a valid.")))
        }
        false => Ok(()),
    }
}
