//! What the text of a schema tells before the schemas that it uses are at hand.

use kalda_json::Value;

use crate::avro::{self, Avro};
use crate::json_schema::{self, JsonSchema};
use crate::protobuf::Protobuf;
use crate::{Format, Schema, limits};

impl Format {
    /// The formats in which a JSON document can be meant. `{"type": "string"}` has two, and data has none.
    ///
    /// # Errors
    /// The text is no JSON, with or without comments.
    pub fn candidates(text: &str) -> Result<Vec<Self>, String> {
        let document = avro::read(text)?;
        let has_keyword =
            |all: &kalda_json::Map| all.iter().any(|(name, it)| json_schema::is_keyword(name, it));
        Ok(match document.as_object() {
            Some(all) if all.contains_key("$schema") => vec![Self::Json],
            _ if is_only_avro(&document) => vec![Self::Avro],
            _ if Avro::parse(text, &[]).is_ok() => vec![Self::Avro, Self::Json],
            Some(all) if all.is_empty() || has_keyword(all) => vec![Self::Json],
            _ => Vec::new(),
        })
    }
}

impl Schema {
    /// The names of the references that a schema needs: the paths of Protobuf's imports without those that
    /// registries know, the full names of Avro's types, and the documents of `$ref`.
    ///
    /// # Errors
    /// The schema is invalid, or exceeds a limit.
    pub fn needs(format: Format, text: &str) -> Result<Vec<String>, String> {
        limits::check_size(text, &[])?;
        match format {
            Format::Avro => Avro::needs(text),
            Format::Json => Ok(JsonSchema::parse(text, &[])?.needs()),
            Format::Protobuf => Ok(Protobuf::parse(text, &[])?.imports().cloned().collect()),
        }
    }

    /// The full names of the types at the top of an Avro schema. Any other text has none.
    #[must_use]
    pub fn avro_types(text: &str) -> Vec<String> {
        Avro::top_names(text)
    }
}

fn is_only_avro(schema: &Value) -> bool {
    match (schema, schema["type"].as_str()) {
        (Value::String(_), _) => true,
        (Value::Array(branches), _) => branches.iter().any(is_only_avro),
        (_, Some("array")) => is_only_avro(&schema["items"]),
        (_, Some("record" | "error" | "enum" | "fixed" | "map")) => true,
        (_, Some("int" | "long" | "float" | "double" | "bytes")) => true,
        _ => schema.get("logicalType").is_some(),
    }
}
