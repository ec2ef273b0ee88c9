//! A schema in a file, with the files that it imports. For `produce` and `schema register`.

use std::path::Path;

use kalda_inspect::schemas::{Format, Import, Schema, Schemas, percent};
use serde_json::{Value, json};

use crate::failure::{Failure, Outcome};
use crate::text_file;

/// A longer chain of imports is a circle.
const DEPTH_MAX: usize = 100;

pub(crate) struct SchemaFile {
    format: Format,
    own: Part,
    /// Each follows those that it imports.
    imported: Vec<Part>,
}

struct Part {
    /// The path in the `import` statement. It is also the subject, as with Confluent's serializers.
    name: String,
    text: String,
    imports: Vec<String>,
}

impl SchemaFile {
    pub(crate) fn read(path: &str) -> Outcome<Self> {
        let text = text_file::read(path)?;
        let format = format_of(path, &text)?;
        let own = Part::new(format, path, text)?;
        let mut imported = Vec::new();
        add_imports(&own, &std::path::absolute(path)?, 0, &mut imported)?;
        Ok(Self { format, own, imported })
    }

    pub(crate) fn parse(&self) -> Outcome<Schema> {
        let imports = self.imported.iter().map(|it| Import { name: &it.name, text: &it.text });
        Schema::parse(self.format, &self.own.text, &Vec::from_iter(imports))
            .map_err(|why| Failure::Message(format!("{}: {why}", self.own.name)))
    }

    /// Registers the imports. Returns the body that registers the schema itself.
    pub(crate) async fn register_imports(&self, schemas: &Schemas) -> Outcome<Value> {
        if !self.imported.is_empty() {
            // A flaw of the file must not leave its imports behind.
            let flaw = |why| Failure::Message(format!("{}: {why}", self.own.name));
            self.parse()?.check().map_err(flaw)?;
        }
        self.body(schemas, &["/versions", ""]).await
    }

    /// The same for imports that the registry has already.
    pub(crate) async fn find_imports(&self, schemas: &Schemas) -> Outcome<Value> {
        self.body(schemas, &[""]).await
    }

    /// Posts each import to these paths below its subject. The last response must have its version.
    async fn body(&self, schemas: &Schemas, paths: &[&str]) -> Outcome<Value> {
        let mut references = Vec::new();
        for part in &self.imported {
            let (body, name) = (part.body(self.format, &references).to_string(), &part.name);
            let mut found = Value::Null;
            for path in paths {
                let path = format!("/subjects/{}{path}", percent::encode(name));
                let response = schemas.call(&path, Some(body.clone())).await;
                found = response
                    .map_err(|why| Failure::Message(format!("the import {name}: {why}")))?;
            }
            references.push(json!({ "name": name, "subject": name, "version": found["version"] }));
        }
        Ok(self.own.body(self.format, &references))
    }
}

impl Part {
    fn new(format: Format, name: &str, text: String) -> Outcome<Self> {
        let imports = match format {
            Format::Protobuf => Schema::parse(format, &text, &[])
                .map_err(|why| Failure::Message(format!("{name}: {why}")))?
                .imports(),
            Format::Avro | Format::Json => Vec::new(),
        };
        Ok(Self { name: name.to_owned(), text, imports })
    }

    fn body(&self, format: Format, references: &[Value]) -> Value {
        let mut body = json!({ "schemaType": format.name(), "schema": self.text });
        if !self.imports.is_empty() {
            let reference = |name: &String| references.iter().find(|it| it["name"] == *name);
            body["references"] = self.imports.iter().filter_map(reference).cloned().collect();
        }
        body
    }
}

/// A compiler has options for the roots of imports. Here they are the directories above the `first` file.
fn add_imports(part: &Part, first: &Path, depth: usize, all: &mut Vec<Part>) -> Outcome {
    for name in &part.imports {
        let refuse = |why: &str| Failure::Message(format!("{} imports {name}, {why}", part.name));
        if all.iter().any(|it| it.name == *name) {
            continue;
        }
        if depth == DEPTH_MAX {
            return Err(refuse("and the imports form a circle"));
        }
        let mut paths = first.ancestors().skip(1).map(|directory| directory.join(name));
        let path = paths.find(|path| path.is_file()).ok_or_else(|| {
            refuse(&format!("which is not beside {} or in a directory above it", first.display()))
        })?;
        let import = Part::new(Format::Protobuf, name, text_file::read(&path.to_string_lossy())?)?;
        add_imports(&import, first, depth + 1, all)?;
        all.push(import);
    }
    Ok(())
}

fn format_of(path: &str, text: &str) -> Outcome<Format> {
    // Avro schemas end with `.json` too, and JSON Schema has no such type.
    let is_record = || serde_json::from_str::<Value>(text).is_ok_and(|it| it["type"] == "record");
    match path.to_lowercase().rsplit('.').next() {
        Some("proto") => Ok(Format::Protobuf),
        Some("avsc") => Ok(Format::Avro),
        _ if is_record() => Ok(Format::Avro),
        Some("json") => Ok(Format::Json),
        _ => Err(Failure::usage(format!(
            "{path}: the name of a schema ends with .avsc, .proto or .json"
        ))),
    }
}
