//! JSON in requests and responses. Keys and values of records stay text: a number keeps all its digits,
//! and deep nesting needs no stack.

use std::fmt;
use std::marker::PhantomData;

use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use kalda_web::Body;
use serde::de::{self, Deserialize, Deserializer, SeqAccess, Visitor};
use serde_json::Value;

use crate::call::Reply;
use crate::failure::{Failure, code};

pub(crate) const TYPE: &str = "application/json";
/// Windows programs begin a file in UTF-8 with it.
pub(crate) const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// The most entries of a [`List`].
const ENTRIES_MAX: usize = 250_000;

pub(crate) fn typed(kind: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

pub(crate) fn response(status: StatusCode, value: &Value) -> Response<Body> {
    let mut response = typed(TYPE, value.to_string().into());
    *response.status_mut() = status;
    response
}

pub(crate) fn ok(value: &Value) -> Reply {
    Ok(response(StatusCode::OK, value))
}

pub(crate) fn empty(status: StatusCode) -> Response<Body> {
    let mut response = Response::new(Body::from(""));
    *response.status_mut() = status;
    response
}

pub(crate) fn no_content() -> Reply {
    Ok(empty(StatusCode::NO_CONTENT))
}

pub(crate) fn no_body() -> Failure {
    Failure::new(code::INVALID, "Request body is empty. Data is required.")
}

pub(crate) fn parse<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Result<T, Failure> {
    let text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
    if text.trim_ascii().is_empty() {
        return Err(no_body());
    }
    serde_json::from_slice(text).map_err(|error| match error.is_data() {
        true => Failure::new(code::INVALID, error),
        false => Failure::new(code::MALFORMED, format_args!("Not JSON in UTF-8: {error}")),
    })
}

pub(crate) fn is_valid(text: &str) -> bool {
    serde_json::from_str::<de::IgnoredAny>(text).is_ok()
}

/// Appends valid JSON without its optional white space. So equal keys get the same partition, and a
/// record fits on one line.
pub fn compact(json: &str, out: &mut Vec<u8>) {
    let mut rest = json.as_bytes();
    out.reserve(rest.len());
    while let [first, after @ ..] = rest {
        let len = if *first == b'"' { 1 + string_len(after) } else { 1 };
        if !first.is_ascii_whitespace() {
            out.extend_from_slice(&rest[..len]);
        }
        rest = &rest[len..];
    }
}

/// The bytes of a string after its opening quotation mark, with the closing one.
fn string_len(text: &[u8]) -> usize {
    let mut len = 0;
    while let Some(found) = text.get(len..).and_then(|rest| memchr::memchr2(b'"', b'\\', rest)) {
        if text[len + found] == b'"' {
            return len + found + 1;
        }
        len += found + 2;
    }
    text.len()
}

pub(crate) fn write_string(text: &str, out: &mut Vec<u8>) {
    serde_json::to_writer(out, text).expect("writing a string into memory does not fail");
}

/// Appends `before` and a number.
pub(crate) fn write_number(before: &str, number: i64, out: &mut Vec<u8>) {
    out.extend_from_slice(before.as_bytes());
    out.extend_from_slice(number.format_into(&mut fmt::NumBuffer::new()).as_bytes());
}

/// An array with a limit. An entry takes far more memory than the `{}` that a client needs for it.
pub(crate) struct List<T>(pub(crate) Vec<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for List<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Entries(PhantomData))
    }
}

struct Entries<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for Entries<T> {
    type Value = List<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an array with at most {ENTRIES_MAX} entries")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<List<T>, A::Error> {
        let mut entries = Vec::new();
        while let Some(entry) = array.next_element()? {
            if entries.len() == ENTRIES_MAX {
                return Err(de::Error::invalid_length(ENTRIES_MAX + 1, &self));
            }
            entries.push(entry);
        }
        Ok(List(entries))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compact_json_keeps_strings_and_digits() {
        let mut out = Vec::new();
        compact("{ \"a \\\" b\\\\\" :\r\n\t[ 1.10, 123456789012345678901234567890 ] }", &mut out);
        assert_eq!(out, br#"{"a \" b\\":[1.10,123456789012345678901234567890]}"#);
    }

    #[test]
    fn a_list_names_its_limit() {
        let list =
            |len: usize| parse::<List<u8>>(format!("[{}0]", "0,".repeat(len - 1)).as_bytes());
        assert!(list(ENTRIES_MAX).is_ok());
        assert!(list(ENTRIES_MAX + 1).err().unwrap().message.contains("at most 250000"));
    }
}
