//! The file format of `topic export`: a line of JSON about the topic, then one for each record. Pure.
//!
//! Keys, values and the values of headers are texts, or null, or `{"base64": …}` if they are not UTF-8.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use kalda_client::{ConsumedRecord, Record};
use kalda_inspect::schema_ids::Origin;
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
        let topic = field(&line, "topic", Value::as_str).map_err(plain)?.to_owned();
        let configs = field(&line, "configs", Value::as_object).map_err(plain)?;
        let pair =
            |(name, value): (&String, &Value)| Some((name.clone(), value.as_str()?.to_owned()));
        let configs = configs.iter().map(pair).collect::<Option<_>>();
        let partitions = |value: &Value| value.as_i64()?.try_into().ok();
        Ok(Self {
            topic,
            partitions: field(&line, "partitions", partitions).map_err(plain)?,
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
fn field<'a, T>(
    line: &'a Map<String, Value>,
    name: &str,
    read: impl FnOnce(&'a Value) -> Option<T>,
) -> Result<T, String> {
    let value = line.get(name).ok_or_else(|| format!("`{name}` is missing"))?;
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
    pub(super) fn to_line(&self) -> String {
        let Record { partition, key, value, headers, timestamp, .. } = &self.record;
        let mut line =
            Vec::with_capacity(128 + value.as_ref().map_or(0, |value| value.len() * 5 / 4));
        let mut add = |start: &str, value: Value| {
            line.extend(start.as_bytes());
            serde_json::to_writer(&mut line, &value).expect("a vector takes all bytes");
        };
        add("{\"partition\":", (*partition).into());
        add(",\"offset\":", self.offset.into());
        add(",\"timestamp\":", (*timestamp).into());
        add(",\"key\":", to_json(key.as_deref()));
        add(",\"value\":", to_json(value.as_deref()));
        if !headers.is_empty() {
            let header =
                |(name, value): &(String, Option<Bytes>)| json!([name, to_json(value.as_deref())]);
            add(",\"headers\":", headers.iter().map(header).collect());
        }
        line.push(b'}');
        String::from_utf8(line).expect("JSON is text")
    }

    pub(super) fn from_line(line: &[u8]) -> Result<Self, String> {
        let line = parse(line)?;
        let header = |pair: &Value| Some((pair[0].as_str()?.to_owned(), from_json(&pair[1])?));
        let headers = |value: &Value| value.as_array()?.iter().map(header).collect();
        let partition = |value: &Value| value.as_i64()?.try_into().ok();
        let record = Record {
            topic: String::new(),
            partition: Some(field(&line, "partition", partition)?),
            key: field(&line, "key", from_json)?,
            value: field(&line, "value", from_json)?,
            headers: match line.contains_key("headers") {
                true => field(&line, "headers", headers)?,
                false => Vec::new(),
            },
            timestamp: field(&line, "timestamp", Some)?.as_i64(),
        };
        Ok(Self { offset: field(&line, "offset", Value::as_i64)?, record })
    }
}

fn to_json(bytes: Option<&[u8]>) -> Value {
    let Some(bytes) = bytes else { return Value::Null };
    match std::str::from_utf8(bytes) {
        Ok(text) => json!(text),
        Err(_) => json!({ "base64": BASE64_STANDARD.encode(bytes) }),
    }
}

/// Bytes or null. The outer `None` is an invalid value.
#[allow(clippy::option_option, reason = "null is a valid value")]
fn from_json(value: &Value) -> Option<Option<Bytes>> {
    match value {
        Value::Null => Some(None),
        Value::String(text) => Some(Some(Bytes::copy_from_slice(text.as_bytes()))),
        other => BASE64_STANDARD.decode(other["base64"].as_str()?).ok().map(|it| Some(it.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_survive_as_lines() {
        let mut record = Record::to("").key("k\n").value(&b"\xff\x00"[..]);
        record.partition = Some(2);
        record.timestamp = Some(17);
        let entry =
            Entry { offset: 5, record: record.header("h", None).header("i", Some("ü".into())) };
        let line = entry.to_line();
        assert_eq!(
            line,
            r#"{"partition":2,"offset":5,"timestamp":17,"key":"k\n","value":{"base64":"/wA="},"headers":[["h",null],["i","ü"]]}"#
        );
        assert_eq!(Entry::from_line(line.as_bytes()), Ok(entry));
        let tombstone = r#"{"partition":0,"offset":0,"timestamp":null,"key":"","value":null}"#;
        assert_eq!(Entry::from_line(tombstone.as_bytes()).unwrap().to_line(), tombstone);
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
