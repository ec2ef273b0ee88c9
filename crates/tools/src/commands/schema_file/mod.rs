//! A schema in a file, with the schemas that it uses. For `produce` and `schema register`.

mod format;
mod search;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kalda_inspect::schemas::{Format, Import, Schema, Schemas, percent};
use kalda_model::CollectTree as _;
use serde_json::{Value, json};

use crate::failure::{Failure, Outcome};
use crate::options::Parsed;
use crate::text_file;

pub(crate) struct SchemaFile {
    format: Format,
    own: Part,
    /// Each follows those that it uses.
    imported: Vec<Part>,
    /// The subject and the version of each name that `--reference` settles.
    registered: BTreeMap<String, [String; 2]>,
    /// What a saved request has beside its schema.
    rest: serde_json::Map<String, Value>,
}

struct Part {
    /// The path of an `import`, the full name of a type, or the document of a `$ref`.
    name: String,
    path: PathBuf,
    text: String,
    /// The names of its references.
    needs: Vec<String>,
}

/// What the options of `schema register` say about a file.
#[derive(Default)]
pub(crate) struct Hints {
    format: Option<Format>,
    registered: BTreeMap<String, [String; 2]>,
}

impl Hints {
    pub(crate) fn of(parsed: &Parsed) -> Outcome<Self> {
        let format = parsed.value("type")?.map(|name| {
            Format::named(&name.to_uppercase())
                .ok_or_else(|| Failure::usage("--type takes avro, json or protobuf"))
        });
        let reference = |text: &str| {
            let (name, place) = text.split_once('=').unwrap_or((text, text));
            let numbered = place.rsplit_once('@').filter(|it| it.1.parse::<u32>().is_ok());
            let (subject, version) = numbered.unwrap_or((place, "latest"));
            (name.to_owned(), [subject, version].map(str::to_owned))
        };
        let registered = parsed.values("reference").map(reference).collect_tree();
        Ok(Self { format: format.transpose()?, registered })
    }
}

impl SchemaFile {
    pub(crate) fn read(path: &str) -> Outcome<Self> {
        Self::read_with(path, Hints::default())
    }

    pub(crate) fn read_with(path: &str, Hints { format, registered }: Hints) -> Outcome<Self> {
        let format::Content { format, text, rest } =
            format::content(path, text_file::read(path)?, format)?;
        let mut own = Part::new(format, path, Path::new(path), text)?;
        // A saved request names its own references.
        let listed = rest.get("references").and_then(Value::as_array);
        if listed.is_some_and(|it| !it.is_empty()) {
            own.needs.clear();
        }
        let mut search = search::Search::new(format, &own.path, &registered);
        search.follow(&mut own)?;
        let imported = search.found;
        let is_needed = |name| imported.iter().chain([&own]).any(|it| it.needs.contains(name));
        if let Some(unused) = registered.keys().find(|name| !is_needed(*name)) {
            return Err(Failure::usage(format!(
                "--reference names {unused}, but {path} needs {:?}",
                own.needs
            )));
        }
        Ok(Self { format, own, imported, registered, rest })
    }

    pub(crate) fn parse(&self) -> Outcome<Schema> {
        let imports = self.imported.iter().map(|it| Import { name: &it.name, text: &it.text });
        Schema::parse(self.format, &self.own.text, &Vec::from_iter(imports))
            .map_err(|why| Failure::Message(format!("{}: {why}", self.own.name)))
    }

    /// Registers the imports. Returns the body that registers the schema itself.
    pub(crate) async fn register_imports(&self, schemas: &Schemas) -> Outcome<Value> {
        // Only the registry has the texts of `--reference`.
        if !self.imported.is_empty() && self.registered.is_empty() {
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
        let reference = async |name: &str, subject: &str, path: &str, body| {
            let path = format!("/subjects/{}{path}", percent::encode(subject));
            let found = schemas.call(&path, body).await;
            let found =
                found.map_err(|why| Failure::Message(format!("the reference {name}: {why}")))?;
            Ok::<_, Failure>(
                json!({ "name": name, "subject": subject, "version": found["version"] }),
            )
        };
        let mut references = Vec::new();
        for (name, [subject, version]) in &self.registered {
            references.push(reference(name, subject, &format!("/versions/{version}"), None).await?);
        }
        for part in &self.imported {
            let (body, mut found) = (part.body(self.format, &references).to_string(), Value::Null);
            for path in paths {
                found = reference(&part.name, part.subject(), path, Some(body.clone())).await?;
            }
            references.push(found);
        }
        let mut body = self.own.body(self.format, &references);
        self.rest.iter().for_each(|(name, value)| body[name] = value.clone());
        Ok(body)
    }
}

impl Part {
    fn new(format: Format, name: &str, path: &Path, text: String) -> Outcome<Self> {
        let needs = Schema::needs(format, &text)
            .map_err(|why| Failure::Message(format!("{name}: {why}")))?;
        Ok(Self { name: name.to_owned(), path: std::path::absolute(path)?, text, needs })
    }

    /// Its name, as with Confluent's serializers.
    fn subject(&self) -> &str {
        self.name.trim_start_matches("./").trim_start_matches("../")
    }

    fn body(&self, format: Format, references: &[Value]) -> Value {
        let mut body = json!({ "schemaType": format.name(), "schema": self.text });
        if !self.needs.is_empty() {
            let reference = |name: &String| references.iter().find(|it| it["name"] == *name);
            body["references"] = self.needs.iter().filter_map(reference).cloned().collect();
        }
        body
    }
}
