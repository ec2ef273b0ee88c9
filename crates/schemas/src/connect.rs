//! The JSON of Kafka Connect's `JsonConverter`, which has its schema in each record.
//!
//! Schema and payload are translated to Avro, so a record has the same columns whichever converter has written it.
//!
//! <https://github.com/apache/kafka/blob/trunk/connect/json/src/main/java/org/apache/kafka/connect/json/JsonConverter.java>

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kalda_json::{Json, Step, Tape, Value};
use serde_json::json;

use crate::{Format, Schema, json, limits, varint};

const BEGINNING: &[u8] = br#"{"schema":"#;
const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
/// What Connect's converter for Avro declares if it does not know the digits of a decimal.
const UNKNOWN_DIGITS: u32 = 64;

/// The property of an Avro field whose column has a default.
pub(crate) const HAS_DEFAULT: &str = "connect.has.default";

/// A key or a value with its schema.
#[derive(Debug)]
pub struct SelfDescribed<'a> {
    /// The text of the schema. Most records repeat it, so the caller keeps what it has parsed.
    pub schema: &'a str,
    /// The data.
    pub payload: Tape<'a>,
}

/// A schema in Connect's own notation.
#[derive(Debug)]
pub struct ConnectSchema(Value);

impl<'a> SelfDescribed<'a> {
    /// The converter always begins in the same way, so other JSON is not parsed twice.
    #[must_use]
    #[inline]
    pub fn may_be(data: &[u8]) -> bool {
        data.starts_with(BEGINNING)
    }

    /// `None` if the converter has not written the data, or without `schemas.enable`.
    #[must_use]
    pub fn read(data: &'a [u8]) -> Option<Self> {
        let text = Self::may_be(data).then(|| kalda_json::utf8(data))??;
        let (mut schema, mut payload) = (None, None);
        for part in kalda_json::parts(text).ok()? {
            match part.name.as_deref()? {
                "schema" => schema = Some(part.json),
                "payload" => payload = Some(part.json),
                _ => return None,
            }
        }
        let (schema, payload) = (schema?, kalda_json::borrow(payload?).ok()?);
        let path = [Step::Field("type".to_owned())];
        let has_type = kalda_json::any_at(schema, &path, &|it| it.as_str().is_some()).ok()?;
        has_type.then_some(Self { schema, payload })
    }

    /// The length of the data up to the end of its schema, unless it has spaces there.
    #[must_use]
    pub fn end_of_schema(&self) -> usize {
        BEGINNING.len() + self.schema.len()
    }

    /// Parses its schema.
    #[must_use]
    pub fn connect_schema(&self) -> ConnectSchema {
        ConnectSchema(kalda_json::parse(self.schema).unwrap_or_default())
    }
}

impl ConnectSchema {
    /// The schema of [`to_avro`](Self::to_avro).
    ///
    /// # Errors
    /// The schema is invalid, or exceeds a limit.
    pub fn avro_schema(&self) -> Result<Schema, String> {
        Schema::parse(Format::Avro, &Records::default().plain(&self.0)?.to_string(), &[])
    }

    /// A column in which this event of Debezium may have the default in place of NULL.
    ///
    /// Outside of snapshots, Debezium leaves `source.snapshot` null. So its default shows that the converter replaces nulls.
    #[must_use]
    pub fn replaced_null(&self, payload: Json<'_>) -> Option<&str> {
        let inner = |name: &'static str| {
            fields(&self.0).filter(move |(own, _)| *own == name).flat_map(|(_, of)| fields(of))
        };
        let may_be_replaced =
            |schema: &Value| schema["optional"] == true && !schema["default"].is_null();
        let snapshot = payload.get("source").and_then(|source| source.get("snapshot"));
        let is_replacing = snapshot.and_then(Json::as_str) == Some("false")
            && inner("source").any(|(name, schema)| name == "snapshot" && may_be_replaced(schema));
        let column =
            is_replacing.then(|| inner("after").find(|(_, schema)| may_be_replaced(schema)));
        column?.map(|(name, _)| name)
    }

    /// The fields of a struct, each with what its type adds to the meaning of its JSON, such as the unit of a time.
    pub fn meanings(&self) -> impl Iterator<Item = (&str, String)> {
        fields(&self.0).map(|(name, schema)| {
            let logical = schema["name"].as_str().unwrap_or_default().rsplit('.').next();
            let scale = parameter(schema, "scale").map(|scale| format!("({scale})"));
            (name, format!("{}{}", logical.unwrap_or_default(), scale.unwrap_or_default()))
        })
    }

    /// A payload in Avro's binary encoding.
    ///
    /// # Errors
    /// The payload does not fit the schema. The error names the field, and quotes no data.
    pub fn to_avro(&self, payload: Json<'_>) -> Result<Vec<u8>, String> {
        let mut out = Vec::new();
        write_plain(&self.0, payload, &mut out).map(|()| out)
    }
}

/// Avro defines a record once, and then uses its name. Connect repeats it, as in Debezium's `before` and `after`.
#[derive(Default)]
struct Records {
    /// The full name of each definition.
    names: BTreeMap<String, String>,
    taken: BTreeSet<String>,
}

impl Records {
    fn nullable(&mut self, schema: &Value) -> Result<serde_json::Value, String> {
        let plain = self.plain(schema)?;
        Ok(if schema["optional"] == true { json!(["null", plain]) } else { plain })
    }

    fn plain(&mut self, schema: &Value) -> Result<serde_json::Value, String> {
        let name = schema["name"].as_str().unwrap_or_default();
        let logical = |kind, logical| json!({"type": kind, "logicalType": logical});
        let named = |kind| json!({"type": kind, "connect.name": name});
        let own = name.strip_prefix("org.apache.kafka.connect.data.");
        Ok(match (kind(schema), own) {
            ("int32", Some("Date")) => logical("int", "date"),
            ("int32", Some("Time")) => logical("int", "time-millis"),
            ("int64", Some("Timestamp")) => logical("long", "timestamp-millis"),
            ("bytes", Some("Decimal")) => {
                let digits = parameter(schema, "connect.decimal.precision");
                json!({
                    "type": "bytes",
                    "logicalType": "decimal",
                    "precision": digits.unwrap_or(UNKNOWN_DIGITS),
                    "scale": scale(schema)?,
                })
            }
            ("int8" | "int16" | "int32", _) => named("int"),
            ("int64", _) => named("long"),
            (same @ ("boolean" | "float" | "double" | "string" | "bytes"), _) => named(same),
            ("array", _) => json!({"type": "array", "items": self.nullable(&schema["items"])?}),
            ("map", _) if kind(&schema["keys"]) == "string" => {
                json!({"type": "map", "values": self.nullable(&schema["values"])?})
            }
            ("map", _) => {
                let entry = [("key", &schema["keys"]), ("value", &schema["values"])];
                json!({"type": "array", "items": self.record("MapEntry", &entry)?})
            }
            ("struct", _) => self.record(name, &Vec::from_iter(fields(schema)))?,
            (other, _) => return Err(format!("Connect has no type '{}'", json::shortened(other))),
        })
    }

    fn record(&mut self, name: &str, all: &[(&str, &Value)]) -> Result<serde_json::Value, String> {
        let parts = all.iter().map(|(field, schema)| format!("{field:?}{schema}"));
        let definition = format!("{name:?}{}", String::from_iter(parts));
        if let Some(known) = self.names.get(&definition) {
            return Ok(json!(known));
        }
        let mut full_name = if name.contains('.') { name } else { "connect.Struct" }.to_owned();
        if !self.taken.insert(full_name.clone()) {
            full_name = format!("n{}.{full_name}", self.names.len());
        }
        self.names.insert(definition, full_name.clone());
        limits::check_parts(self.names.len())?;
        let field = |(field, schema): &(&str, &Value)| {
            let mut own =
                json!({"name": field, "type": self.nullable(schema).map_err(json::at(field))?});
            if !schema["default"].is_null() {
                own[HAS_DEFAULT] = true.into();
            }
            Ok(own)
        };
        let fields = all.iter().map(field).collect::<Result<Vec<_>, String>>()?;
        Ok(json!({"type": "record", "name": full_name, "connect.name": name, "fields": fields}))
    }
}

fn write(schema: &Value, value: Json<'_>, out: &mut Vec<u8>) -> Result<(), String> {
    if schema["optional"] == true {
        write_long((!value.is_null()).into(), out);
        if value.is_null() {
            return Ok(());
        }
    }
    write_plain(schema, value, out)
}

fn write_plain(schema: &Value, value: Json<'_>, out: &mut Vec<u8>) -> Result<(), String> {
    let wrong = || format!("expected {}", kind(schema));
    match (kind(schema), value) {
        ("boolean", Json::Bool(flag)) => out.push(flag.into()),
        ("int8" | "int16" | "int32" | "int64", _) => write_long(value.to().ok_or_else(wrong)?, out),
        ("float", _) => out.extend(json::to_float::<f32>(value).ok_or_else(wrong)?.to_le_bytes()),
        ("double", _) => out.extend(json::to_float::<f64>(value).ok_or_else(wrong)?.to_le_bytes()),
        ("string", Json::String(text)) => write_bytes(text.as_bytes(), out),
        ("bytes", Json::String(text)) => {
            write_bytes(&STANDARD.decode(text).map_err(|_| wrong())?, out);
        }
        // With `decimal.format=NUMERIC`.
        ("bytes", Json::Number(number)) if schema["name"] == DECIMAL => {
            let digits = number.decimal().scaled(scale(schema)?).ok_or_else(wrong)?;
            write_bytes(&json::twos_complement(digits), out);
        }
        ("array", Json::Array(all)) => {
            write_block(all.items(), out, |item, out| write(&schema["items"], item, out))?;
        }
        ("map", Json::Object(all)) if kind(&schema["keys"]) == "string" => {
            write_block(all.properties(), out, |(key, value), out| {
                write_bytes(key.as_bytes(), out);
                write(&schema["values"], value, out)
            })?;
        }
        ("map", Json::Array(pairs)) if kind(&schema["keys"]) != "string" => {
            write_block(pairs.items(), out, |pair, out| {
                let pair = pair.as_array().filter(|it| it.items().len() == 2).ok_or_else(wrong)?;
                let mut parts = ["keys", "values"].into_iter().zip(pair.items());
                parts.try_for_each(|(name, part)| write(&schema[name], part, out))
            })?;
        }
        ("struct", Json::Object(all)) => {
            let mut finder = all.finder();
            for (name, field) in fields(schema) {
                write(field, finder.get(name).unwrap_or(Json::Null), out)
                    .map_err(json::at(name))?;
            }
        }
        _ => return Err(wrong()),
    }
    Ok(())
}

fn write_block<T>(
    all: impl ExactSizeIterator<Item = T>,
    out: &mut Vec<u8>,
    write_one: impl Fn(T, &mut Vec<u8>) -> Result<(), String>,
) -> Result<(), String> {
    if all.len() > 0 {
        write_long(all.len() as i64, out);
    }
    for one in all {
        write_one(one, out)?;
        // An empty object stands for as many nulls as its struct has fields.
        limits::within(out.len(), limits::OUTPUT_BYTES_MAX, "bytes")?;
    }
    write_long(0, out);
    Ok(())
}

fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    write_long(bytes.len() as i64, out);
    out.extend(bytes);
}

fn write_long(number: i64, out: &mut Vec<u8>) {
    varint::write(varint::to_zigzag(number), out);
}

fn kind(schema: &Value) -> &str {
    schema["type"].as_str().unwrap_or_default()
}

fn fields(schema: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let all = json::elements(&schema["fields"]).iter();
    all.map(|field| (field["field"].as_str().unwrap_or_default(), field))
}

fn parameter(schema: &Value, name: &str) -> Option<u32> {
    schema["parameters"][name].as_str()?.parse().ok()
}

fn scale(schema: &Value) -> Result<u32, String> {
    parameter(schema, "scale").ok_or_else(|| {
        "its scale is missing or negative. Set the connector's decimal.handling.mode=string"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Style;

    fn shown(schema: &serde_json::Value, payload: &serde_json::Value) -> Result<String, String> {
        let schema = json!({"type": "struct", "fields": [{"field": "a", "type": "struct", "fields": [schema]}]});
        let text = json!({"schema": schema, "payload": {"a": {"f": payload}}}).to_string();
        let record = SelfDescribed::read(text.as_bytes()).unwrap();
        let schema = record.connect_schema();
        let (avro, data) = (schema.avro_schema()?, schema.to_avro(record.payload.root())?);
        let json = avro.decode(None, &data, Style::Readable).unwrap();
        Ok(json[r#"{"a":{"f":"#.len()..json.len() - 2].to_owned())
    }

    #[test]
    fn each_type_keeps_its_value() {
        let (text, int) = (json!({"type": "string", "optional": true}), json!({"type": "int8"}));
        let price = json!({"type": "bytes", "name": DECIMAL, "parameters": {"scale": "2"}});
        for (mut schema, payload, expected) in [
            (price.clone(), json!("B88="), Ok("19.99")),
            (price.clone(), json!(-19.5), Ok("-19.50")),
            (price, json!(0.001), Err("a: f: expected bytes")),
            (json!({"type": "int64"}), json!(9_007_199_254_740_993_i64), Ok("9007199254740993")),
            (json!({"type": "double"}), json!("NaN"), Ok(r#""NaN""#)),
            (
                json!({"type": "boolean", "optional": true, "default": true}),
                json!(null),
                Ok("null"),
            ),
            (json!({"type": "boolean"}), json!(null), Err("a: f: expected boolean")),
            (json!({"type": "array", "items": text}), json!(["x", null]), Ok(r#"["x",null]"#)),
            (json!({"type": "array", "items": text}), json!([]), Ok("[]")),
            (
                json!({"type": "map", "keys": text, "values": int}),
                json!({"k": 1}),
                Ok(r#"{"k":1}"#),
            ),
            (
                json!({"type": "map", "keys": int, "values": text}),
                json!([[1, "x"]]),
                Ok(r#"[{"key":1,"value":"x"}]"#),
            ),
        ] {
            schema["field"] = "f".into();
            let result = shown(&schema, &payload);
            assert_eq!(result.as_deref().map_err(String::as_str), expected, "{schema}");
        }
    }

    #[test]
    fn other_json_is_not_taken_for_it() {
        for text in
            [r#"{"schema":"v1","payload":1}"#, r#"{"schema":{"type":"int8"},"payload":1,"id":2}"#]
        {
            assert!(SelfDescribed::read(text.as_bytes()).is_none(), "{text}");
        }
    }
}
