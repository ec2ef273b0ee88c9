//! `produce -J`, the reverse of `consume -J`, and `--key-field`. A value that is no string keeps its exact text.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use kalda_client::Record;
use kalda_json::{Part, parts};
use serde_json::value::RawValue;

use crate::csv_file::text;

type Header = (String, Option<Bytes>);
type Decode = fn(Part<'_>) -> Result<Option<Bytes>, String>;

/// The fields of an object. The last one with a name counts.
struct Fields<'a>(Vec<Part<'a>>);

impl<'a> Fields<'a> {
    fn of(text: &'a str) -> Result<Self, String> {
        match parts(text) {
            Ok(all) if text.trim_ascii_start().starts_with('{') => Ok(Self(all)),
            read => Err(no_object(text, read.map_or_else(|error| error.column(), |_| 1))),
        }
    }

    fn get(&self, name: &str) -> Option<&Part<'a>> {
        self.0.iter().rfind(|part| part.name.as_deref() == Some(name))
    }

    fn take(&mut self, name: &str) -> Option<Part<'a>> {
        self.0.extract_if(.., |part| part.name.as_deref() == Some(name)).last()
    }
}

/// The fields that say where a record was.
const IGNORED: [&str; 4] = ["broker", "offset", "topic", "tstype"];
const WHOLE_LINES: &str = "Without -J, each line is a value, and --key-field names its key";

/// The record of a line, with the partition that the line names.
pub(super) fn record(line: &[u8], template: &Record) -> Result<Record, String> {
    let (mut fields, mut record) = (Fields::of(text(line)?)?, template.clone());
    let has_exact =
        fields.0.iter().flat_map(|part| &part.name).any(|name| name.ends_with("_base64"));
    if has_exact {
        check_unedited(&fields)?;
    }
    // rpk prints a tombstone without `value`.
    let is_consumed = ["topic", "partition", "offset"].iter().all(|it| fields.get(it).is_some());
    // `consume` adds the exact bytes of what is not text.
    let mut take = |name: &str| {
        let shown = fields.take(name).map(|it| (it, plain as Decode));
        let exact = has_exact.then(|| fields.take(&format!("{name}_base64"))).flatten();
        exact.map(|it| (it, base64 as Decode)).or(shown)
    };
    record.value = match take("payload").or_else(|| take("value")) {
        Some((value, decode)) => decode(value)?,
        None if is_consumed => None,
        None => return Err(format!("it has neither `payload` nor `value`. {WHOLE_LINES}")),
    };
    if let Some((key, decode)) = take("key") {
        record.key = decode(key)?.or(record.key);
    }
    if let Some((all, decode)) = take("headers") {
        record.headers.splice(
            0..0,
            headers(all.json, decode)
                .ok_or("`headers` must be like {\"name\": \"value\"} or [\"name\", \"value\"]")?,
        );
    }
    for Part { name, json, .. } in fields.0 {
        let name = name.unwrap_or_default();
        let invalid = |_| format!("`{name}` is not a whole number");
        match &*name {
            "partition" => record.partition = serde_json::from_str(json).map_err(invalid)?,
            "ts" | "timestamp" => {
                let ms: Option<i64> = serde_json::from_str(json).map_err(invalid)?;
                record.timestamp = ms.filter(|ms| *ms >= 0);
            }
            name if IGNORED.contains(&name) => {}
            _ => return Err(format!("its field {name:?} would be lost. {WHOLE_LINES}")),
        }
    }
    Ok(record)
}

/// The exact bytes count, so an edit of the text beside them would be lost.
fn check_unedited(fields: &Fields<'_>) -> Result<(), String> {
    for name in ["key", "payload", "value", "headers"] {
        let Some((shown, exact)) = fields.get(name).zip(fields.get(&format!("{name}_base64")))
        else {
            continue;
        };
        let is_same = match name {
            "headers" => headers(shown.json, plain) == headers(exact.json, as_shown),
            _ => plain(shown.clone())? == as_shown(exact.clone())?,
        };
        if !is_same {
            return Err(format!("`{name}` differs from `{name}_base64`. Remove one of them"));
        }
    }
    Ok(())
}

fn as_shown(exact: Part<'_>) -> Result<Option<Bytes>, String> {
    Ok(base64(exact)?.map(|it| String::from_utf8_lossy(&it).into_owned().into()))
}

/// The field of a value with this name, or at a path such as `customer.id`: its text, and its JSON. The value is sent as it
/// is, so its other fields only need the syntax of JSON: a string may have half of a surrogate pair.
pub(super) fn field<'a>(value: &'a [u8], path: &str) -> Result<(Bytes, &'a str), String> {
    let object = |text: &'a str| {
        serde_json::from_str::<BTreeMap<String, &RawValue>>(text)
            .map_err(|error| no_object(text, error.column()))
    };
    let (mut fields, mut rest) = (object(text(value)?)?, path.strip_prefix("$.").unwrap_or(path));
    let lacks = || format!("it has no value in the field {path:?}");
    loop {
        if let Some(json) = fields.get(rest).map(|found| found.get()) {
            let string =
                json.starts_with('"').then(|| serde_json::from_str::<String>(json)).transpose();
            let string = string.map_err(|error| error.to_string())?.map(Into::into);
            let found = plain(Part { name: None, json, string })?;
            return Ok((found.filter(|it| !it.is_empty()).ok_or_else(lacks)?, json));
        }
        let (outer, inner) = rest.split_once('.').ok_or_else(lacks)?;
        (fields, rest) =
            (fields.remove(outer).and_then(|it| object(it.get()).ok()).ok_or_else(lacks)?, inner);
    }
}

fn no_object(text: &str, column: usize) -> String {
    match text.trim_start().starts_with('[') {
        true => "it is an array. `jq -c '.[]'` puts each of its objects on one line".to_owned(),
        false => format!(
            "it is not one JSON object (column {column}). `jq -c` puts each object on one line"
        ),
    }
}

fn plain(value: Part<'_>) -> Result<Option<Bytes>, String> {
    let text = value.string.or((value.json != "null").then_some(value.json.into()));
    Ok(text.map(|text| text.into_owned().into()))
}

fn base64(value: Part<'_>) -> Result<Option<Bytes>, String> {
    let decoded = plain(value)?.map(|it| BASE64_STANDARD.decode(it).map(Bytes::from));
    decoded.transpose().map_err(|error| format!("it has invalid Base64: {error}"))
}

/// Reads an object, kcat's names and values in turn, or rpk's objects with `key` and `value`.
fn headers(json: &str, decode: Decode) -> Option<Vec<Header>> {
    let items = parts(json).ok().filter(|_| json.starts_with(['{', '[', 'n']))?;
    let (mut items, mut headers) = (items.into_iter(), Vec::new());
    while let Some(mut item) = items.next() {
        let (name, value) = match (item.name.take(), item.json.starts_with('{')) {
            (Some(name), _) => (name, item),
            (None, true) => {
                let mut pair = Fields::of(item.json).ok()?;
                (pair.take("key")?.string?, pair.take("value")?)
            }
            (None, false) => (item.string?, items.next()?),
        };
        headers.push((name.into_owned(), decode(value).ok()?));
    }
    Some(headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Record, String> {
        record(line.as_bytes(), &Record::to("t"))
    }

    #[test]
    fn headers_keep_their_order_and_repeated_names() {
        let read = read(r#"{"value": 1, "headers": {"b": "1", "a": "2", "b": "3"}}"#).unwrap();
        assert_eq!(Vec::from_iter(read.headers.iter().map(|(name, _)| &**name)), ["b", "a", "b"]);
    }

    #[test]
    fn values_keep_their_digits_and_headers_have_three_forms() {
        let wanted =
            Record::to("t").key("7").value("[1.50, 1e400]").header("h", Some(Bytes::from("1")));
        for headers in [r#"{"h": 1}"#, r#"["h", "1"]"#, r#"[{"key": "h", "value": "1"}]"#] {
            assert_eq!(
                read(&format!(r#"{{"key": 7, "value": [1.50, 1e400], "headers": {headers}}}"#)),
                Ok(wanted.clone())
            );
        }
    }

    #[test]
    fn an_ordinary_object_loses_no_field_and_is_no_tombstone() {
        assert!(read(r#"{"key": "a"}"#).unwrap_err().contains("neither"));
        assert!(read(r#"{"value": 1, "unit": "m"}"#).unwrap_err().contains("would be lost"));
    }

    #[test]
    fn a_line_of_rpk_without_a_value_is_a_tombstone() {
        let record =
            read(r#"{"topic":"a","key":"k","timestamp":5,"partition":0,"offset":3}"#).unwrap();
        assert_eq!((record.key, record.value), (Some("k".into()), None));
    }

    #[test]
    fn the_advice_for_an_array_takes_it_apart() {
        assert!(read(r#"[{"value": 1}]"#).unwrap_err().contains("jq -c '.[]'"));
    }

    #[test]
    fn an_edit_beside_the_exact_bytes_is_refused() {
        let line = |shown| read(&format!(r#"{{"payload": {shown}, "payload_base64": "/w=="}}"#));
        assert_eq!(line(r#""\ufffd""#).unwrap().value.unwrap(), b"\xff"[..]);
        assert!(line("null").unwrap_err().contains("differs"));
    }

    #[test]
    fn a_field_is_found_by_its_name_or_its_path() {
        let found =
            |path| field(br#"{"a.b": "x", "c": {"d": 5, "e": null}}"#, path).ok().map(|it| it.0);
        assert_eq!(
            ["a.b", "$.c.d", "c.e", "f"].map(found),
            [Some("x".into()), Some("5".into()), None, None]
        );
    }
}
