//! How the bytes of keys and values appear in JSON, in both directions.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
use kalda_client::ConsumedRecord;
use kalda_inspect::schemas::{self, Encoded, Schemas, Style, Writer};
use serde::Deserialize;
use serde_json::value::RawValue;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::failure::{Failure, code};
use crate::json::{self, List, write_number, write_string};

/// As in Java, the padding is optional.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// The most JSON that is encoded with a schema. It becomes a tree, which is many times larger.
const TREE_BYTES_MAX: usize = 8 << 20;

/// The form of a key or a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    /// A string in Base64.
    Binary,
    /// Any value, stored as its text.
    Json,
    /// A string, stored in UTF-8.
    Text,
    /// Any value, stored with the id of a schema.
    Schema(schemas::Format),
}

/// With the name in v2, the name in v3 and the content type.
#[rustfmt::skip]
const FORMATS: [(Format, [&str; 3]); 6] = [
    (Format::Binary, ["binary", "BINARY", "application/vnd.kafka.binary.v2+json"]),
    (Format::Json, ["json", "JSON", "application/vnd.kafka.json.v2+json"]),
    (Format::Text, ["text", "STRING", "application/vnd.kafka.text.v2+json"]),
    (Format::Schema(schemas::Format::Avro), ["avro", "AVRO", "application/vnd.kafka.avro.v2+json"]),
    (Format::Schema(schemas::Format::Json), ["jsonschema", "JSONSCHEMA", "application/vnd.kafka.jsonschema.v2+json"]),
    (Format::Schema(schemas::Format::Protobuf), ["protobuf", "PROTOBUF", "application/vnd.kafka.protobuf.v2+json"]),
];

impl Format {
    /// The format with this name or content type.
    pub(crate) fn named(name: &str) -> Option<Self> {
        let has_name = |names: &[&str]| names.iter().any(|it| it.eq_ignore_ascii_case(name));
        FORMATS.iter().find(|(_, names)| has_name(names)).map(|(format, _)| *format)
    }

    pub(crate) fn name(self) -> &'static str {
        self.names()[0]
    }

    pub(crate) fn v3_name(self) -> &'static str {
        self.names()[1]
    }

    pub(crate) fn content_type(self) -> &'static str {
        self.names()[2]
    }

    /// Producers often write a plain string as the key of a value with JSON or with a schema.
    fn of_key(self, bytes: &[u8], encoded: Encoded<'_>) -> Self {
        match (self, str::from_utf8(bytes).ok().filter(|_| !has_controls(bytes))) {
            (Self::Json, Some(text)) if !json::is_valid(text) => Self::Text,
            (Self::Schema(_), Some(_)) if !encoded.names_schema() => Self::Text,
            _ => self,
        }
    }

    fn names(self) -> [&'static str; 3] {
        FORMATS.iter().find(|(format, _)| *format == self).expect("the table has all formats").1
    }
}

/// Turns JSON into the bytes of a key or a value.
pub(crate) enum Encoder {
    Binary,
    Json,
    Text,
    Schema(Writer),
}

#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

impl Encoder {
    /// # Errors
    /// The format needs a schema of this kind.
    pub(crate) fn of(format: Format) -> Result<Self, schemas::Format> {
        match format {
            Format::Binary => Ok(Self::Binary),
            Format::Json => Ok(Self::Json),
            Format::Text => Ok(Self::Text),
            Format::Schema(kind) => Err(kind),
        }
    }

    pub(crate) fn format(&self) -> Format {
        match self {
            Self::Binary => Format::Binary,
            Self::Json => Format::Json,
            Self::Text => Format::Text,
            Self::Schema(writer) => Format::Schema(writer.format()),
        }
    }

    /// JSON's null is Kafka's null in all formats.
    pub(crate) fn encode(&self, data: Option<&RawValue>) -> Result<Option<Bytes>, Failure> {
        let Some(data) = data.map(RawValue::get) else { return Ok(None) };
        let string = || {
            json::parse::<Text<'_>>(data.as_bytes()).map_err(|_| {
                let name = self.format().name();
                let why =
                    format!("The format {name} takes a string; the format json takes any JSON.");
                Failure::new(code::INVALID, why)
            })
        };
        Ok(Some(match self {
            Self::Binary => from_base64(&string()?.0)?,
            Self::Text => string()?.0.into_owned().into(),
            Self::Json => {
                let mut text = Vec::new();
                json::compact(data, &mut text);
                text.into()
            }
            Self::Schema(writer) => with_schema(writer, data.as_bytes(), Style::Standard)?,
        }))
    }
}

pub(crate) fn with_schema(writer: &Writer, text: &[u8], style: Style) -> Result<Bytes, Failure> {
    if text.len() > TREE_BYTES_MAX {
        let why = format!("Data for a schema has at most {TREE_BYTES_MAX} bytes.");
        return Err(Failure::new(code::TOO_LARGE, why));
    }
    writer.encode(json::parse::<&RawValue>(text)?.get(), style).map(Bytes::from).map_err(|why| {
        Failure::new(code::DOES_NOT_FIT, format!("Conversion of JSON to Object failed: {why}"))
    })
}

fn from_base64(text: &str) -> Result<Bytes, Failure> {
    let bytes = BASE64.decode(text).map(Bytes::from);
    bytes.map_err(|error| Failure::new(code::INVALID, format!("Not Base64: {error}")))
}

/// A header of a record in a request. Strimzi's bridge calls the name `key`.
#[derive(Deserialize)]
pub(crate) struct Header {
    #[serde(alias = "key")]
    name: String,
    value: Option<String>,
}

pub(crate) fn headers(all: Option<List<Header>>) -> Result<Vec<(String, Option<Bytes>)>, Failure> {
    let decode = |Header { name, value }| {
        let value = value.as_deref().map(from_base64).transpose();
        let value = value.map_err(|failure| failure.at(format_args!("header {name}")))?;
        Ok((name, value))
    };
    all.into_iter().flat_map(|all| all.0).map(decode).collect()
}

/// Reads milliseconds since 1970, or a time such as `2026-12-24T10:00:00Z`.
pub(crate) fn timestamp(text: &str) -> Result<i64, Failure> {
    let text = text.trim_matches('"');
    let of_date = || {
        let nanoseconds = OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos();
        i64::try_from(nanoseconds / 1_000_000).ok()
    };
    text.parse().ok().or_else(of_date).filter(|ms| *ms >= 0).ok_or_else(|| {
        let why = "timestamp: use milliseconds since 1970, or a time like 2026-12-24T10:00:00Z";
        Failure::new(code::MALFORMED, format!("{why}, not {text}"))
    })
}

/// Turns records into JSON.
#[derive(Clone, Copy)]
pub(crate) struct Decoder<'a> {
    /// `None` takes for each key and value the first format that fits, and names it.
    pub(crate) format: Option<Format>,
    pub(crate) schemas: &'a Schemas,
}

impl Decoder<'_> {
    /// Appends a record on one line.
    ///
    /// # Errors
    /// The record does not have the format. A part of it is appended then.
    pub(crate) async fn write(
        self,
        record: &ConsumedRecord,
        out: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        out.extend_from_slice(b"{\"topic\":");
        write_string(&record.partition.topic, out);
        for (name, bytes, encoded) in [
            ("key", &record.key, Encoded::key(record)),
            ("value", &record.value, Encoded::value(record)),
        ] {
            write_all(&[",\"", name, "\":"], out);
            let Some((bytes, encoded)) = bytes.as_ref().zip(encoded) else {
                out.extend_from_slice(b"null");
                continue;
            };
            let Some(format) = self.format else {
                let found = self.write_as_found(bytes, encoded, out);
                write_all(&[",\"", name, "_format\":\"", found, "\""], out);
                if let Some(why) = self.schemas.obstacle(encoded) {
                    write_all(&[",\"", name, "_error\":"], out);
                    write_string(&why, out);
                }
                continue;
            };
            let format = if name == "key" { format.of_key(bytes, encoded) } else { format };
            self.write_as(format, bytes, encoded, out).await.map_err(|failure| {
                failure.at(format_args!(
                    "the {name} at offset {} of {}",
                    record.offset.0, record.partition
                ))
            })?;
        }
        write_number(",\"partition\":", record.partition.partition.into(), out);
        write_number(",\"offset\":", record.offset.0, out);
        write_number(",\"timestamp\":", record.timestamp, out);
        write_headers(&record.headers, out);
        out.push(b'}');
        Ok(())
    }

    async fn write_as(
        self,
        format: Format,
        bytes: &[u8],
        encoded: Encoded<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        let unfit = |why: &str| {
            let why = format!("{why}; seek past the record, or use the format binary");
            Failure::new(code::KAFKA_ERROR, why)
        };
        let text = || str::from_utf8(bytes).map_err(|_| unfit("not UTF-8"));
        match format {
            Format::Binary => write_base64(bytes, out),
            Format::Text => write_string(text()?, out),
            Format::Json if json::is_valid(text()?) => json::compact(text()?, out),
            Format::Json => return Err(unfit("not JSON")),
            Format::Schema(_) => match self.schemas.read(encoded, Style::Standard).await {
                // A producer can put anything behind the id of a JSON schema.
                Ok(decoded) if !json::is_valid(&decoded.json) => return Err(unfit("not JSON")),
                Ok(decoded) => json::compact(&decoded.json, out),
                Err(error) if matches!(error.status(), 403 | 500..) => return Err(error.into()),
                Err(error) => return Err(unfit(&error.message)),
            },
        }
        Ok(())
    }

    /// Returns the name of the format. The schemas of the record must be loaded.
    fn write_as_found(self, bytes: &[u8], encoded: Encoded<'_>, out: &mut Vec<u8>) -> &'static str {
        if let Some(decoded) = self.schemas.decode(encoded).filter(|it| json::is_valid(&it.json)) {
            json::compact(&decoded.json, out);
            return "schema";
        }
        match str::from_utf8(bytes) {
            Ok(text) if json::is_valid(text) => {
                json::compact(text, out);
                "json"
            }
            Ok(text) if !has_controls(bytes) => {
                write_string(text, out);
                "text"
            }
            _ => {
                write_base64(bytes, out);
                "binary"
            }
        }
    }
}

fn has_controls(bytes: &[u8]) -> bool {
    bytes.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace())
}

fn write_headers(headers: &[(Bytes, Option<Bytes>)], out: &mut Vec<u8>) {
    for (number, (name, value)) in headers.iter().enumerate() {
        write_all(&[if number == 0 { ",\"headers\":[" } else { "," }, "{\"key\":"], out);
        write_string(&String::from_utf8_lossy(name), out);
        out.extend_from_slice(b",\"value\":");
        match value {
            Some(value) => write_base64(value, out),
            None => out.extend_from_slice(b"null"),
        }
        write_all(&[if number + 1 == headers.len() { "}]" } else { "}" }], out);
    }
}

fn write_base64(bytes: &[u8], out: &mut Vec<u8>) {
    write_all(&["\"", &BASE64.encode(bytes), "\""], out);
}

fn write_all(parts: &[&str], out: &mut Vec<u8>) {
    parts.iter().for_each(|part| out.extend_from_slice(part.as_bytes()));
}
