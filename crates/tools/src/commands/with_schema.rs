//! `--schema` of `produce` and `consume`: JSON on the terminal, and data with a schema in the topic.

use bytes::Bytes;
use kalda_client::{Client, ConsumedRecord, Record};
use kalda_inspect::schemas::copy::OtherRegistry;
use kalda_inspect::schemas::{Encoded, Schemas, Side, Style, Wanted, Writer};

use crate::commands::schema_file::SchemaFile;
use crate::connect::gather;
use crate::failure::{Failure, Outcome};
use crate::options::Parsed;

/// Encodes the keys and values for which the options name a schema.
#[derive(Clone, Default)]
pub(crate) struct Encoder {
    writers: Vec<(Side, Writer)>,
    /// The number of records so far.
    count: u64,
}

impl Encoder {
    pub(crate) async fn open(parsed: &Parsed, client: &Client) -> Outcome<Self> {
        let (schemas, mut encoder) = (registry(parsed, client)?, Self::default());
        let topic = parsed.value("topic")?.unwrap_or_default();
        for (side, prefix) in [(Side::Key, "key-"), (Side::Value, "")] {
            let [latest, file, message] =
                ["schema", "schema-file", "message"].map(|name| format!("{prefix}{name}"));
            let name = parsed.value(&message)?;
            let unknown = |why| Failure::usage(format!("--{message}: {why}"));
            let body;
            let wanted = match parsed.value(&file)?.map(SchemaFile::read).transpose()? {
                Some(given) => {
                    if let Some(name) = name {
                        given.parse()?.position(name).map_err(unknown)?;
                    }
                    body = given.register_imports(&schemas).await?;
                    Wanted::Body(&body)
                }
                None if parsed.has(&latest) => Wanted::Latest,
                None if name.is_some() => {
                    return Err(unknown(format!("it needs --{latest} or --{file}")));
                }
                None => continue,
            };
            let writer = schemas.writer(&format!("{topic}-{}", side.name()), wanted).await;
            let mut writer = writer.map_err(|error| match error.status() {
                404 => Failure::Message(format!("{error} --{file} registers a schema.")),
                _ => Failure::Message(error.message),
            })?;
            name.map(|name| writer.choose_message(name)).transpose().map_err(unknown)?;
            encoder.writers.push((side, writer));
        }
        if parsed.has("schema-registry") && encoder.writers.is_empty() {
            return Err(Failure::usage("--schema-registry needs --schema or --schema-file"));
        }
        Ok(encoder)
    }

    pub(crate) fn is_on(&self) -> bool {
        !self.writers.is_empty()
    }

    pub(crate) fn writer(&self, side: Side) -> Option<&Writer> {
        self.writers.iter().find(|it| it.0 == side).map(|it| &it.1)
    }

    pub(crate) fn encode(&mut self, record: &mut Record) -> Result<(), String> {
        self.count += 1;
        for (side, writer) in &self.writers {
            let Some(data) = (if *side == Side::Key { &mut record.key } else { &mut record.value })
            else {
                continue;
            };
            let json = kalda_json::utf8(data).map_or_else(|| str::from_utf8(data), Ok);
            let json = json.map_err(|error| format!("no JSON in UTF-8: {error}"));
            let encoded = json.and_then(|it| writer.encode(it, Style::Readable));
            let refused = |why| {
                format!(
                    "the {} of record {} does not fit schema {}: {why}",
                    side.name(),
                    self.count,
                    writer.id
                )
            };
            *data = encoded.map_err(refused)?.into();
        }
        Ok(())
    }
}

pub(crate) fn registry(parsed: &Parsed, client: &Client) -> Outcome<Schemas> {
    match parsed.value("schema-registry")? {
        Some(url) => {
            Schemas::at(url).map_err(|why| Failure::usage(format!("--schema-registry: {why}")))
        }
        None => Ok(Schemas::of_cluster(client.clone())),
    }
}

/// The source of a copy of schemas, with the login in `--source-config`.
pub(crate) fn other_registry(url: &str, parsed: &Parsed) -> Outcome<OtherRegistry> {
    OtherRegistry::new(url, &gather(parsed, &["source-config"], &[])?)
        .map_err(|why| Failure::usage(format!("The registry of the source: {why}")))
}

/// The record with JSON in place of its data. Data without a schema stays as it is.
pub(crate) async fn decoded(
    schemas: &Schemas,
    record: &ConsumedRecord,
) -> Result<ConsumedRecord, String> {
    let mut decoded = record.clone();
    if let Some(value) = Encoded::value(record).filter(|it| it.names_schema()) {
        let failed =
            |error| format!("offset {} of partition {}: {error}", record.offset, record.partition);
        decoded.value =
            Some(Bytes::from(schemas.read(value, Style::Readable).await.map_err(failed)?.json));
    }
    // A key that is a number of eight bytes begins like one with a schema, so a failure is no error.
    schemas.load(Encoded::key(record).into_iter()).await;
    if let Some(key) = Encoded::key(record).and_then(|it| schemas.decode(it)) {
        decoded.key = Some(key.json.into());
    }
    Ok(decoded)
}
