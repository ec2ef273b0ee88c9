//! The file format of `topic export`: a line of JSON about the topic, then one for each record. Pure.
//!
//! Keys, values and the values of headers are texts, or null, or `{"base64": …}` if they are not UTF-8.

use std::collections::BTreeMap;
use std::io::{self, Write as _};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use kalda_client::{ConsumedRecord, Record};
use kalda_inspect::schema_ids::Origin;
use kalda_json::{Json, utf8};
use serde_json::{Map, Value, json};

/// What a new copy of a topic needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Shape {
    pub(super) topic: String,
    pub(super) partitions: i32,
    /// The configs that differ from the defaults.
    pub(super) configs: BTreeMap<String, String>,
    /// Whether a [`Count`] ends the file. There is none in a pipe, and earlier releases wrote none.
    pub(super) is_counted: bool,
    /// What the schema ids of the records mean.
    pub(super) origin: Origin,
}

/// The last line of an export that has failed: why.
pub(super) struct Abort(pub(super) String);

impl Abort {
    pub(super) fn to_line(&self) -> String {
        json!({ "exportFailed": self.0 }).to_string()
    }

    pub(super) fn from_line(line: &[u8]) -> Option<Self> {
        let line: Value = serde_json::from_slice(line).ok()?;
        Some(Self(line.get("exportFailed")?.as_str()?.to_owned()))
    }
}

/// The last line: the number of records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Count(pub(super) u64);

/// A record with the offset that it had. Its partition is set, and its topic is not.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Entry {
    pub(super) offset: i64,
    pub(super) record: Record,
}

impl Shape {
    pub(super) fn to_line(&self) -> String {
        let Self { topic, partitions, configs, is_counted, origin } = self;
        let mut line = json!({ "topic": topic, "partitions": partitions, "configs": configs });
        if *is_counted {
            line["counted"] = true.into();
        }
        if *origin != Origin::default() {
            line["origin"] = origin.to_json();
        }
        line.to_string()
    }

    pub(super) fn from_line(line: &[u8]) -> Result<Self, String> {
        // Most likely these are records for a producer.
        let plain = |why: String| {
            format!(
                "{why}, so this is no file of `kalda topic export`. To send its lines as records: kalda produce -b HOST:PORT -t TOPIC -l FILE"
            )
        };
        let line = parse(line).map_err(plain)?;
        let get = |name| (name, line.get(name));
        let topic = field(get("topic"), Value::as_str).map_err(plain)?.to_owned();
        let configs = field(get("configs"), Value::as_object).map_err(plain)?;
        let pair =
            |(name, value): (&String, &Value)| Some((name.clone(), value.as_str()?.to_owned()));
        let configs = configs.iter().map(pair).collect::<Option<_>>();
        let partitions = |value: &Value| value.as_i64()?.try_into().ok();
        Ok(Self {
            topic,
            partitions: field(get("partitions"), partitions).map_err(plain)?,
            configs: configs.ok_or_else(|| plain("`configs` is invalid".to_owned()))?,
            is_counted: line.get("counted") == Some(&Value::Bool(true)),
            origin: line.get("origin").map(Origin::from_json).unwrap_or_default(),
        })
    }
}

impl Count {
    pub(super) fn to_line(self) -> String {
        json!({ "records": self.0 }).to_string()
    }

    pub(super) fn from_line(line: &[u8]) -> Option<Self> {
        // Only this line begins like that.
        line.starts_with(b"{\"records\"").then_some(())?;
        Some(Self(parse(line).ok()?.get("records")?.as_u64()?))
    }
}

fn parse(line: &[u8]) -> Result<Map<String, Value>, String> {
    serde_json::from_slice(line).map_err(|error| format!("it is not JSON ({error})"))
}

/// The value of a field that must be there.
fn field<V, T>(
    (name, value): (&str, Option<V>),
    read: impl FnOnce(V) -> Option<T>,
) -> Result<T, String> {
    let value = value.ok_or_else(|| format!("`{name}` is missing"))?;
    read(value).ok_or_else(|| format!("`{name}` is invalid"))
}

impl From<ConsumedRecord> for Entry {
    fn from(consumed: ConsumedRecord) -> Self {
        let header =
            |(name, value): (Bytes, _)| (String::from_utf8_lossy(&name).into_owned(), value);
        let record = Record {
            topic: String::new(),
            partition: Some(consumed.partition.partition),
            key: consumed.key,
            value: consumed.value,
            headers: consumed.headers.into_iter().map(header).collect(),
            // Records of very old clients have no timestamp.
            timestamp: Some(consumed.timestamp).filter(|timestamp| *timestamp >= 0),
        };
        Self { offset: consumed.offset.0, record }
    }
}

impl Entry {
    /// Appends its line, without the line break.
    pub(super) fn write(&self, line: &mut Vec<u8>) -> io::Result<()> {
        let Record { partition, key, value, headers, timestamp, .. } = &self.record;
        let (partition, offset, timestamp) = (json!(partition), self.offset, json!(timestamp));
        write!(
            line,
            "{{\"partition\":{partition},\"offset\":{offset},\"timestamp\":{timestamp},\"key\":"
        )?;
        write_json(key.as_deref(), line)?;
        line.extend(b",\"value\":");
        write_json(value.as_deref(), line)?;
        for (at, (name, value)) in headers.iter().enumerate() {
            line.extend(if at == 0 { ",\"headers\":[[" } else { ",[" }.as_bytes());
            write_json(Some(name.as_bytes()), line)?;
            line.push(b',');
            write_json(value.as_deref(), line)?;
            line.push(b']');
        }
        line.write_all(if headers.is_empty() { b"}" } else { b"]}" })
    }

    pub(super) fn from_line(line: &[u8]) -> Result<Self, String> {
        let tape = kalda_json::borrow(utf8(line).ok_or("it is not JSON (no UTF-8)")?);
        let tape = tape.map_err(|error| format!("it is not JSON ({error})"))?;
        let header = |pair: Json<'_>| {
            let mut pair = pair.as_array()?.items();
            Some((pair.next()?.as_str()?.to_owned(), from_json(pair.next().unwrap_or(Json::Null))?))
        };
        let headers = |value: Json<'_>| value.as_array()?.items().map(header).collect();
        let get = |name| (name, tape.root().get(name));
        let record = Record {
            topic: String::new(),
            partition: Some(field(get("partition"), Json::to)?),
            key: field(get("key"), from_json)?,
            value: field(get("value"), from_json)?,
            headers: match get("headers") {
                (_, None) => Vec::new(),
                given => field(given, headers)?,
            },
            timestamp: field(get("timestamp"), Some)?.to(),
        };
        Ok(Self { offset: field(get("offset"), Json::to)?, record })
    }
}

fn write_json(bytes: Option<&[u8]>, line: &mut Vec<u8>) -> io::Result<()> {
    match (bytes, bytes.and_then(utf8)) {
        (Some(bytes), None) => write!(line, "{{\"base64\":\"{}\"}}", BASE64_STANDARD.encode(bytes)),
        (_, text) => Ok(serde_json::to_writer(line, &text)?),
    }
}

/// Bytes or null. The outer `None` is an invalid value.
#[allow(clippy::option_option, reason = "null is a valid value")]
fn from_json(value: Json<'_>) -> Option<Option<Bytes>> {
    match value {
        Json::Null => Some(None),
        Json::String(text) => Some(Some(Bytes::copy_from_slice(text.as_bytes()))),
        other => {
            BASE64_STANDARD.decode(other.get("base64")?.as_str()?).ok().map(|it| Some(it.into()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line_of(entry: &Entry) -> String {
        let mut line = Vec::new();
        entry.write(&mut line).unwrap();
        String::from_utf8(line).unwrap()
    }

    #[test]
    fn records_survive_as_lines() {
        let mut record = Record::to("").key("k\n").value(&b"\xff\x00"[..]);
        record.partition = Some(2);
        record.timestamp = Some(17);
        let entry =
            Entry { offset: 5, record: record.header("h", None).header("i", Some("ü".into())) };
        let line = line_of(&entry);
        assert_eq!(
            line,
            r#"{"partition":2,"offset":5,"timestamp":17,"key":"k\n","value":{"base64":"/wA="},"headers":[["h",null],["i","ü"]]}"#
        );
        assert_eq!(Entry::from_line(line.as_bytes()), Ok(entry));
        let tombstone = r#"{"partition":0,"offset":0,"timestamp":null,"key":"","value":null}"#;
        assert_eq!(line_of(&Entry::from_line(tombstone.as_bytes()).unwrap()), tombstone);
    }

    #[test]
    fn invalid_lines_are_refused() {
        for line in [
            "",
            "[]",
            r#"{"partition":0}"#,
            r#"{"partition":0,"offset":0,"timestamp":1,"key":3,"value":""}"#,
        ] {
            assert!(Entry::from_line(line.as_bytes()).is_err(), "{line}");
        }
        let shape = Shape {
            topic: "t".to_owned(),
            partitions: 3,
            configs: [("retention.ms".to_owned(), "1".to_owned())].into(),
            is_counted: true,
            origin: Origin::from_json(&json!({"cluster": "c", "schemas": [["key", 1, "hash"]]})),
        };
        assert_eq!(Shape::from_line(shape.to_line().as_bytes()), Ok(shape));
        assert_eq!(Count::from_line(Count(7).to_line().as_bytes()), Some(Count(7)));
    }
}
