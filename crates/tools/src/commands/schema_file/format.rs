//! Finds the schema in a file, and its format. Almost any JSON is a valid JSON Schema, so the name of a file proves little.

use kalda_inspect::schemas::Format;
use serde_json::{Map, Value};

use crate::failure::{Failure, Outcome};

/// What a registration keeps of a saved request or response. Ids and versions belong to the other registry.
const KEPT: [&str; 3] = ["metadata", "references", "ruleSet"];

pub(super) struct Content {
    pub(super) format: Format,
    pub(super) text: String,
    /// The members of [`KEPT`].
    pub(super) rest: Map<String, Value>,
}

pub(super) fn content(path: &str, text: String, named: Option<Format>) -> Outcome<Content> {
    let refuse = |why: &str| Failure::Message(format!("{path}: {why}"));
    let object = serde_json::from_str::<Map<String, Value>>(&text).ok();
    let Some((inner, mut rest)) = object.and_then(|all| Some((saved_schema(&all)?, all))) else {
        let format =
            named.map_or_else(|| format_of(path, &text), Ok).map_err(|why| refuse(&why))?;
        return Ok(Content { format, text, rest: Map::new() });
    };
    let format = match (rest.get("schemaType").and_then(Value::as_str), named) {
        (None, named) => named.unwrap_or(Format::Avro),
        (Some(name), named) => Format::named(name)
            .filter(|it| named.is_none_or(|named| named == *it))
            .ok_or_else(|| refuse(&format!("its schemaType is {name}, which does not fit")))?,
    };
    let is_empty = |it: &Value| it.is_null() || it.as_array().is_some_and(Vec::is_empty);
    rest.retain(|name, value| KEPT.contains(&&**name) && !is_empty(value));
    Ok(Content { format, text: inner, rest })
}

/// The schema within a request to a registry, or within its response.
fn saved_schema(all: &Map<String, Value>) -> Option<String> {
    let is_schema = ["$schema", "properties", "type"].iter().any(|it| all.contains_key(*it));
    Some(all.get("schema")?.as_str().filter(|_| !is_schema)?.to_owned())
}

fn format_of(path: &str, text: &str) -> Result<Format, String> {
    const OPTION: &str = "`kalda schema register --type` names the format";
    let path = path.to_lowercase();
    let is_json = match path.rsplit('.').next() {
        Some("proto") => return Ok(Format::Protobuf),
        Some("avsc") => return Ok(Format::Avro),
        ending => ending == Some("json"),
    };
    match Format::candidates(text).as_deref() {
        Ok([only]) => Ok(*only),
        Ok([]) => Err(format!("it is JSON, but neither Avro nor a JSON Schema. {OPTION}")),
        Ok(_) if is_json => Ok(Format::Json),
        Err(why) if is_json => Err(why.clone()),
        _ => Err(format!("the name of a schema ends with .avsc, .proto or .json, or {OPTION}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_decides_between_avro_and_json_schema() {
        for (path, text, format) in [
            ("a.json", r#"{"type":"enum","name":"E","symbols":[]}"#, Some(Format::Avro)),
            ("a.json", r#"["null","shop.Address"]"#, Some(Format::Avro)),
            ("a.json", r#"{"type":"array","items":"long"}"#, Some(Format::Avro)),
            ("a.avro", r#"/* c */ {"type":"record","name":"R","fields":[]}"#, Some(Format::Avro)),
            ("a.json", r#"{"type":"array","items":{"type":"integer"}}"#, Some(Format::Json)),
            ("a.schema", r#"{"properties":{"schema":{}}}"#, Some(Format::Json)),
            ("a.json", r#"{"type":"string"}"#, Some(Format::Json)),
            ("a.txt", r#"{"type":"string"}"#, None),
            ("a.json", r#"{"id":1,"title":"a record"}"#, None),
            ("a.json", r#"{"schema":{"type":"record"}}"#, None),
        ] {
            assert_eq!(format_of(path, text).ok(), format, "{text}");
        }
    }

    #[test]
    fn a_saved_response_gives_its_schema_and_not_its_id() {
        let saved = r#"{"id":7,"version":2,"schema":"\"int\"","references":[],"metadata":{}}"#;
        let found = content("a.json", saved.to_owned(), None).unwrap();
        assert_eq!((found.format, &*found.text), (Format::Avro, r#""int""#));
        assert!(found.rest.keys().eq(["metadata"]));
    }
}
