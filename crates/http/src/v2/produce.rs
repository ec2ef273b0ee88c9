//! `POST /topics/{topic}`: a list of records. If one cannot be encoded, none is sent. If the leader
//! refuses some, the status is 200 all the same, and their entries have an `error_code`.

use kalda_client::Record;
use kalda_inspect::schemas::Wanted;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use crate::call::{Call, Reply};
use crate::failure::{Failure, code};
use crate::formats::{self, Encoder, Format, Header};
use crate::json::{self, List, write_number};
use crate::lines;
use crate::writing::Destination;

#[derive(Deserialize)]
struct Request<'a> {
    #[serde(borrow)]
    records: List<Entry<'a>>,
    key_schema: Option<String>,
    key_schema_id: Option<i32>,
    value_schema: Option<String>,
    value_schema_id: Option<i32>,
}

/// A misspelt `value` must not become a tombstone.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a record")]
struct Entry<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    value: Option<&'a RawValue>,
    partition: Option<i32>,
    headers: Option<List<Header>>,
    timestamp: Option<&'a RawValue>,
}

/// What a request says about its keys, or about its values.
struct Side {
    name: &'static str,
    schema: Option<String>,
    schema_id: Option<i32>,
    /// The code for a missing schema; `None` if all are null.
    missing: Option<u32>,
}

pub(crate) async fn produce(mut call: Call<'_>) -> Reply {
    let Some(format) = format(&call.content_type())? else {
        return Box::pin(lines::produce(call)).await;
    };
    let body = call.upload.whole(usize::MAX).await?;
    let request: Request<'_> = json::parse(&body)?;
    let (entries, of_path) = (request.records.0, call.number("partition")?);
    if entries.is_empty() {
        return Err(Failure::new(code::INVALID, "records must not be empty"));
    }
    let partitions: Vec<i32> = entries.iter().filter_map(|it| of_path.or(it.partition)).collect();
    let destination = Destination::open(&call, &partitions).await?;
    let keys = Side {
        name: "key",
        schema: request.key_schema,
        schema_id: request.key_schema_id,
        missing: entries.iter().any(|it| it.key.is_some()).then_some(code::NO_KEY_SCHEMA),
    };
    let values = Side {
        name: "value",
        schema: request.value_schema,
        schema_id: request.value_schema_id,
        missing: entries.iter().any(|it| it.value.is_some()).then_some(code::NO_VALUE_SCHEMA),
    };
    let keys = keys.encoder(format, &destination).await?;
    let values = values.encoder(format, &destination).await?;
    let record = |entry: Entry<'_>| {
        Ok::<_, Failure>(Record {
            partition: of_path.or(entry.partition),
            key: keys.encode(entry.key).map_err(|it| it.at("key"))?,
            value: values.encode(entry.value).map_err(|it| it.at("value"))?,
            headers: formats::headers(entry.headers)?,
            timestamp: entry.timestamp.map(|it| formats::timestamp(it.get())).transpose()?,
            ..Record::default()
        })
    };
    let numbered =
        |(number, entry)| record(entry).map_err(|it| it.at(format!("records[{number}]")));
    let records = entries.into_iter().enumerate().map(numbered).collect::<Result<_, _>>()?;
    let mut out = store(records, &destination).await?;
    let id = |encoder: &Encoder| match encoder {
        Encoder::Schema(writer) => writer.id.to_string(),
        _ => "null".to_owned(),
    };
    out.extend(
        format!("],\"key_schema_id\":{},\"value_schema_id\":{}}}", id(&keys), id(&values)).bytes(),
    );
    Ok(json::typed(json::TYPE, out.into()))
}

/// `None` for a record per line.
fn format(content_type: &str) -> Result<Option<Format>, Failure> {
    match content_type {
        "" | json::TYPE | super::TYPE | "application/octet-stream" => Ok(Some(Format::Binary)),
        "text/plain" | lines::FORM => Ok(None),
        kind if lines::JSON_LINES.contains(&kind) => Ok(None),
        kind => Format::named(kind).map(Some).ok_or_else(|| {
            let known = "application/vnd.kafka.json.v2+json or text/plain";
            Failure::new(
                code::WRONG_TYPE,
                format!("Use a Content-Type such as {known}, not {kind}."),
            )
        }),
    }
}

impl Side {
    async fn encoder(self, format: Format, to: &Destination) -> Result<Encoder, Failure> {
        let name = self.name;
        let wanted = match (Encoder::of(format), self.schema_id, &self.schema, self.missing) {
            (Ok(encoder), ..) => return Ok(encoder),
            (_, Some(id), ..) => Wanted::Id(id),
            (Err(kind), _, Some(text), _) => Wanted::Text(kind, text),
            (.., Some(code)) => {
                let why = format!("Request includes {name}s but does not include {name} schema");
                return Err(Failure::new(code, why));
            }
            (.., None) => return Ok(Encoder::Binary),
        };
        let subject = format!("{}-{name}", to.topic);
        Ok(Encoder::Schema(to.account.schemas.writer(&subject, wanted).await?))
    }
}

/// Returns the response up to its last offset.
async fn store(records: Vec<Record>, destination: &Destination) -> Result<Vec<u8>, Failure> {
    let mut all = Vec::with_capacity(records.len());
    for record in records {
        all.push(destination.send(record).await);
    }
    let mut out = b"{\"offsets\":[".to_vec();
    for sent in all {
        match destination.stored(sent).await {
            Ok(stored) => {
                write_number("{\"partition\":", stored.partition.partition.into(), &mut out);
                write_number(",\"offset\":", stored.offset.unwrap_or(-1), &mut out);
                out.extend_from_slice(b",\"error_code\":null,\"error\":null},");
            }
            Err(failure) if failure.code == code::NOT_ALLOWED => return Err(failure),
            Err(Failure { code, message }) => {
                let code = if code == code::TRY_AGAIN { code } else { code::KAFKA_ERROR };
                let entry = json!({ "partition": null, "offset": null, "error_code": code, "error": message });
                out.extend(format!("{entry},").bytes());
            }
        }
    }
    out.pop();
    Ok(out)
}
