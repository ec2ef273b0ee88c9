//! kcat's format strings: how `consume` prints a record. Pure.

use std::borrow::Cow;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use kalda_client::ConsumedRecord;
use kalda_records::TimestampType;
use serde::Serialize;

use super::csv;

/// How a record is printed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Template {
    /// Text and fields, in order.
    Parts(Vec<Part>),
    /// One JSON object in a line.
    Json,
    /// A row for a spreadsheet.
    Csv,
    /// The same, with the topic in the first column.
    CsvWithTopic,
}

/// What applies to all templates.
#[derive(Clone, Copy)]
pub(super) struct Style {
    /// What is printed for a key or value that is null or empty.
    pub(super) null: &'static str,
    /// A terminal would obey the control codes of a record.
    pub(super) is_terminal: bool,
}

/// A part of a format string.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Part {
    Text(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Timestamp,
    Headers,
    Key,
    KeyLength,
    Value,
    ValueLength,
    /// As four bytes.
    ValueLengthBinary,
}

impl Template {
    /// Parses a format string such as `%t %p %o %k %s\n`.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('%') {
            parts.push(Part::Text(unescape(before)));
            let letter = after.chars().next();
            parts.push(match letter {
                Some('t') => Part::Topic,
                Some('p') => Part::Partition,
                Some('o') => Part::Offset,
                Some('T') => Part::Timestamp,
                Some('h') => Part::Headers,
                Some('k') => Part::Key,
                Some('K') => Part::KeyLength,
                Some('s') => Part::Value,
                Some('S') => Part::ValueLength,
                Some('R') => Part::ValueLengthBinary,
                Some('%') => Part::Text(b"%".to_vec()),
                other => {
                    let other = other.map(String::from).unwrap_or_default();
                    return Err(format!(
                        "%{other} is not a field. Fields are %t %p %o %T %h %k %K %s %S %R"
                    ));
                }
            });
            rest = &after[letter.map_or(0, char::len_utf8)..];
        }
        parts.push(Part::Text(unescape(rest)));
        parts.retain(|part| *part != Part::Text(Vec::new()));
        Ok(Self::Parts(parts))
    }

    /// The value with a delimiter after it, and the key before it if that has a delimiter.
    pub(super) fn delimited(key: Option<&str>, delimiter: &str) -> Self {
        let key = key.into_iter().flat_map(|key| [Part::Key, Part::Text(unescape(key))]);
        Self::Parts(key.chain([Part::Value, Part::Text(unescape(delimiter))]).collect())
    }

    /// The template for several topics.
    pub(super) fn with_topic(self) -> Self {
        match self {
            Self::Parts(parts) => {
                Self::Parts([vec![Part::Topic, Part::Text(b"\t".to_vec())], parts].concat())
            }
            Self::Csv | Self::CsvWithTopic => Self::CsvWithTopic,
            Self::Json => Self::Json,
        }
    }

    /// What precedes the first record.
    pub(super) fn header(&self) -> String {
        match self {
            Self::Csv => csv::HEADER.to_owned(),
            Self::CsvWithTopic => csv::HEADER.replace("partition", "topic,partition"),
            Self::Parts(_) | Self::Json => String::new(),
        }
    }

    /// Appends a record.
    pub(super) fn write(&self, record: &ConsumedRecord, style: Style, out: &mut Vec<u8>) {
        let start = out.len();
        match self {
            Self::Parts(parts) => {
                for part in parts {
                    let start = out.len();
                    part.write(record, style.null, out);
                    // The user's own format can have colours.
                    if !matches!(part, Part::Text(_)) {
                        style.escape(out, start);
                    }
                }
                return;
            }
            Self::Json => {
                serde_json::to_writer(&mut *out, &Envelope::of(record))
                    .expect("a vector takes any text");
                out.push(b'\n');
            }
            Self::Csv | Self::CsvWithTopic => {
                if *self == Self::CsvWithTopic {
                    out.extend(
                        format!("{},", csv::cell(record.partition.topic.as_bytes())).into_bytes(),
                    );
                }
                let mut headers = Vec::new();
                Part::Headers.write(record, style.null, &mut headers);
                out.extend(csv::row(record, &headers).into_bytes());
            }
        }
        style.escape(out, start);
    }
}

impl Style {
    /// For a terminal, writes the control codes from `start` on as JSON does.
    fn escape(self, out: &mut Vec<u8>, start: usize) {
        if !self.is_terminal {
            return;
        }
        for letter in String::from_utf8_lossy(&out.split_off(start)).chars() {
            match letter.is_control() && !['\n', '\t'].contains(&letter) {
                true => out.extend(format!("\\u{:04x}", u32::from(letter)).bytes()),
                false => out.extend(letter.encode_utf8(&mut [0; 4]).bytes()),
            }
        }
    }
}

impl Part {
    fn write(&self, record: &ConsumedRecord, null: &str, out: &mut Vec<u8>) {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let length = |bytes: Option<&[u8]>| {
            bytes.map_or(-1, |it| i32::try_from(it.len()).unwrap_or(i32::MAX))
        };
        let number = match self {
            Self::Text(text) => return out.extend_from_slice(text),
            Self::Topic => return out.extend_from_slice(record.partition.topic.as_bytes()),
            Self::Key => return out.extend_from_slice(shown(key, null)),
            Self::Value => return out.extend_from_slice(shown(value, null)),
            Self::ValueLengthBinary => return out.extend(length(value).to_be_bytes()),
            Self::Headers => {
                let header = |(name, value): &(bytes::Bytes, Option<bytes::Bytes>)| {
                    [&name[..], b"=", value.as_deref().unwrap_or(b"NULL")].concat()
                };
                let headers: Vec<_> = record.headers.iter().map(header).collect();
                return out.extend(headers.join(&b","[..]));
            }
            Self::Partition => i64::from(record.partition.partition),
            Self::Offset => record.offset.0,
            Self::Timestamp => record.timestamp,
            Self::KeyLength => i64::from(length(key)),
            Self::ValueLength => i64::from(length(value)),
        };
        out.extend(number.to_string().into_bytes());
    }
}

/// A key or value. As in kcat, an empty one counts as null.
fn shown<'a>(bytes: Option<&'a [u8]>, null: &'a str) -> &'a [u8] {
    bytes.filter(|bytes| !bytes.is_empty()).unwrap_or(null.as_bytes())
}

/// kcat's JSON, without the id of the broker. As there, headers are names and values in turn.
#[derive(Serialize)]
struct Envelope<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    tstype: &'static str,
    ts: i64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<Option<Cow<'a, str>>>,
    key: Option<Cow<'a, str>>,
    payload: Option<Cow<'a, str>>,
    /// The texts lack the bytes that are not UTF-8. `produce -J` prefers these fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_base64: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers_base64: Vec<Option<Cow<'a, str>>>,
}

impl<'a> Envelope<'a> {
    fn of(record: &'a ConsumedRecord) -> Self {
        // The lossy conversion checks valid text more slowly.
        let text = |bytes: &'a [u8]| {
            kalda_json::utf8(bytes).map_or_else(|| String::from_utf8_lossy(bytes), Cow::from)
        };
        let exact = |data: Option<&[u8]>, shown: &Option<Cow<'_, str>>| {
            data.filter(|_| matches!(shown, Some(Cow::Owned(_))))
                .map(|bytes| BASE64_STANDARD.encode(bytes))
        };
        let headers = |show: &dyn Fn(&'a [u8]) -> Cow<'a, str>| {
            let pairs = record
                .headers
                .iter()
                .map(|(name, value)| [Some(text(name)), value.as_deref().map(show)]);
            Vec::from_iter(pairs.flatten())
        };
        let mut header_values = record.headers.iter().filter_map(|(_, value)| value.as_deref());
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let (key_text, value_text) = (key.map(text), value.map(text));
        Self {
            topic: &record.partition.topic,
            partition: record.partition.partition,
            offset: record.offset.0,
            tstype: match record.timestamp_type {
                TimestampType::CreateTime => "create",
                TimestampType::LogAppendTime => "logappend",
            },
            ts: record.timestamp,
            headers: headers(&text),
            key_base64: exact(key, &key_text),
            payload_base64: exact(value, &value_text),
            headers_base64: match header_values.any(|value| str::from_utf8(value).is_err()) {
                true => headers(&|value| BASE64_STANDARD.encode(value).into()),
                false => Vec::new(),
            },
            key: key_text,
            payload: value_text,
        }
    }
}

/// Replaces `\n`, `\r`, `\t`, `\xNN` and the decimal `\NNN`. Other characters after a backslash stay.
pub(crate) fn unescape(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('\\') {
        bytes.extend_from_slice(before.as_bytes());
        let (digits, radix) = after.strip_prefix('x').map_or((after, 10), |hex| (hex, 16));
        let count = digits.chars().take(if radix == 16 { 2 } else { 3 });
        let count = count.take_while(|digit| digit.is_digit(radix)).count();
        if let Ok(byte) = u8::from_str_radix(&digits[..count], radix) {
            bytes.push(byte);
            rest = &digits[count..];
            continue;
        }
        let Some(letter) = after.chars().next() else {
            bytes.push(b'\\');
            return bytes;
        };
        match letter {
            'n' => bytes.push(b'\n'),
            'r' => bytes.push(b'\r'),
            't' => bytes.push(b'\t'),
            other => bytes.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes()),
        }
        rest = &after[letter.len_utf8()..];
    }
    bytes.extend_from_slice(rest.as_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kalda_model::{LeaderEpoch, Offset, TopicPartition};

    use super::*;

    fn record() -> ConsumedRecord {
        let header =
            |name, value: Option<&'static str>| (Bytes::from(name), value.map(Bytes::from));
        ConsumedRecord {
            partition: TopicPartition::new("k", 3),
            offset: Offset(5),
            timestamp: 1_798_048_318_167,
            timestamp_type: TimestampType::CreateTime,
            leader_epoch: LeaderEpoch(0),
            key: Some("a".into()),
            value: None,
            headers: vec![header("h", Some("1")), header("z", None)],
        }
    }

    fn printed(template: &Template, null: &'static str) -> String {
        let mut out = Vec::new();
        template.write(&record(), Style { null, is_terminal: false }, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn fields_are_printed_as_in_kcat() {
        let template = Template::parse("%t|%p|%o|%k|%K|%s|%S|%h|%%|\\x41\\101\\q|%T\\n").unwrap();
        let line = "k|3|5|a|1||-1|h=1,z=NULL|%|Aeq|1798048318167\n";
        assert_eq!(printed(&template, ""), line);
        assert_eq!(printed(&Template::delimited(Some(":"), "\\n"), "NULL"), "a:NULL\n");
        assert_eq!(
            printed(&Template::Json, ""),
            "{\"topic\":\"k\",\"partition\":3,\"offset\":5,\"tstype\":\"create\",\"ts\":1798048318167,\"headers\":[\"h\",\"1\",\"z\",null],\"key\":\"a\",\"payload\":null}\n"
        );
    }

    #[test]
    fn a_terminal_gets_control_codes_only_from_the_format() {
        let (record, mut out) =
            (ConsumedRecord { value: Some("\x1b[2J\u{9b}\tü".into()), ..record() }, Vec::new());
        Template::parse("\\x1b[1m%S %s").unwrap().write(
            &record,
            Style { null: "", is_terminal: true },
            &mut out,
        );
        assert_eq!(out, "\x1b[1m9 \\u001b[2J\\u009b\tü".as_bytes());
    }

    #[test]
    fn unknown_fields_are_errors() {
        assert!(Template::parse("%x").is_err());
        assert!(Template::parse("100%").is_err());
    }

    #[test]
    fn a_backslash_at_the_end_stays() {
        assert_eq!(unescape("ü\\t\\x0ab\\"), "ü\t\nb\\".as_bytes());
    }
}
