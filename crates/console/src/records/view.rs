//! A record as JSON for a page. Large values are cut off.

use kalda_client::ConsumedRecord;
use kalda_inspect::java;
use kalda_inspect::schemas::{Encoded, Schemas};
use kalda_operations::dead_letter::Origin;
use serde_json::{Value, json};

/// How much a page gets of a key or a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Part {
    /// Enough for a list.
    Beginning,
    Whole,
}

impl Part {
    /// The maximum number of bytes of a text.
    fn text_max(self) -> usize {
        if self == Self::Whole { usize::MAX } else { 64 * 1024 }
    }

    /// The same of binary data.
    fn binary_max(self) -> usize {
        if self == Self::Whole { usize::MAX } else { 4 * 1024 }
    }
}

/// A record.
pub(super) fn record(record: &ConsumedRecord, schemas: &Schemas, part: Part) -> Value {
    let with_schema = |encoded: Option<Encoded<'_>>| match schemas.decode(encoded?) {
        Some(decoded) => {
            let mut shown = text(&decoded.json, part);
            shown["schema"] = decoded.schema.into();
            Some(shown)
        }
        None => {
            let mut shown = data(Some(encoded?.data), part);
            if let Some(why) = schemas.obstacle(encoded?) {
                shown["undecoded"] = format!("its schema is not available: {why}").into();
            } else if let Some(digits) = java::number(encoded?.data) {
                shown["number"] = digits.into();
            }
            Some(shown)
        }
    };
    let header = |(name, value): &(bytes::Bytes, Option<bytes::Bytes>)| {
        json!([String::from_utf8_lossy(name), data(value.as_deref(), part)])
    };
    json!({
        "topic": &*record.partition.topic,
        "partition": record.partition.partition,
        "offset": record.offset.0,
        "timestamp": record.timestamp,
        "key": with_schema(Encoded::key(record)),
        "value": with_schema(Encoded::value(record)),
        "origin": Origin::of(record),
        "headers": record.headers.iter().map(header).collect::<Vec<_>>(),
    })
}

/// A text, or binary data in hexadecimal digits.
fn data(bytes: Option<&[u8]>, part: Part) -> Value {
    let Some(bytes) = bytes else { return Value::Null };
    // Log lines often have a terminal's codes for colours.
    let is_text = |text: &&str| {
        !text
            .split("\x1b[")
            .any(|part| part.contains(|it: char| it.is_control() && !it.is_whitespace()))
    };
    match std::str::from_utf8(bytes).ok().filter(is_text) {
        Some(shown) => text(shown, part),
        None => {
            let shown = &bytes[..bytes.len().min(part.binary_max())];
            json!({ "hex": hex::encode(shown), "size": bytes.len(), "isCut": shown.len() < bytes.len() })
        }
    }
}

fn text(text: &str, part: Part) -> Value {
    let shown = &text[..text.floor_char_boundary(part.text_max())];
    json!({ "text": shown, "size": text.len(), "isCut": shown.len() < text.len() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_stay_texts_and_the_rest_is_hexadecimal() {
        fn data(bytes: Option<&[u8]>) -> Value {
            super::data(bytes, Part::Beginning)
        }
        assert_eq!(data(None), Value::Null);
        assert_eq!(
            data(Some("a\n<b>".as_bytes())),
            json!({ "text": "a\n<b>", "size": 5, "isCut": false })
        );
        assert_eq!(data(Some(b"\x1b[31mERROR\x1b[0m"))["text"], "\x1b[31mERROR\x1b[0m");
        for (bytes, digits) in [([0x1b, b'a'], "1b61"), ([0, 0xff], "00ff"), ([0, 1], "0001")] {
            assert_eq!(data(Some(&bytes)), json!({ "hex": digits, "size": 2, "isCut": false }));
        }
        let long = "ä".repeat(64 * 1024);
        let cut = data(Some(long.as_bytes()));
        assert_eq!(cut["text"].as_str().unwrap().len(), 64 * 1024);
        assert_eq!((&cut["size"], &cut["isCut"]), (&json!(long.len()), &json!(true)));
        let whole = super::data(Some(long.as_bytes()), Part::Whole);
        assert_eq!((whole["text"].as_str(), &whole["isCut"]), (Some(&*long), &json!(false)));
    }
}
