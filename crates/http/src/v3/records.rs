//! Writes records in v3: a stream of objects gets a stream of reports, in the same order. The queues
//! between them are bounded, so a client that reads slowly also has to send slowly.

use std::collections::BTreeSet;

use bytes::Bytes;
use hyper::StatusCode;
use kalda_client::Record;
use kalda_inspect::schemas::{Wanted, record_name};
use kalda_web::Body;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;
use tokio::sync::mpsc;

use crate::Upload;
use crate::call::{Call, Reply, invalid};
use crate::failure::{Failure, code};
use crate::formats::{self, Encoder, Format, Header};
use crate::json::{self, List};
use crate::split::{Splitter, Unit};
use crate::writing::{Destination, Sent};

/// The most records that wait for their reports.
const SENT_MAX: usize = 8_192;
/// The most reports in one part of the response.
const REPORTS_AT_ONCE: usize = 512;
const PARTS_MAX: usize = 16;
const BATCH_ENTRIES_MAX: usize = 1_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a record")]
struct Entry<'a> {
    /// Only in a batch.
    id: Option<String>,
    partition_id: Option<i32>,
    headers: Option<List<Header>>,
    #[serde(borrow)]
    key: Option<Data<'a>>,
    value: Option<Data<'a>>,
    timestamp: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with type and data")]
struct Data<'a> {
    r#type: Option<String>,
    subject: Option<String>,
    subject_name_strategy: Option<String>,
    schema_id: Option<i32>,
    schema_version: Option<i32>,
    schema: Option<String>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct Batch<'a> {
    #[serde(borrow)]
    entries: List<Entry<'a>>,
}

/// A record that waits for its report.
struct Waiting {
    sent: Sent,
    key: Option<DataReport>,
    value: Option<DataReport>,
}

#[derive(Serialize)]
struct Report<'a> {
    error_code: u32,
    cluster_id: &'a str,
    topic_name: &'a str,
    partition_id: i32,
    offset: i64,
    timestamp: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<DataReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<DataReport>,
}

#[derive(Serialize, Default)]
struct DataReport {
    r#type: &'static str,
    size: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_version: Option<i32>,
}

struct Writing {
    destination: Destination,
    cluster_id: String,
}

pub(crate) async fn stream(mut call: Call<'_>) -> Reply {
    let mut splitter = Splitter::new(Unit::Object);
    let first = call.upload.piece(&mut splitter).await?.ok_or_else(json::no_body)?;
    let (writing, upload) = (Writing::open(&call).await?, call.upload);
    let (parts, body) = mpsc::channel(PARTS_MAX);
    tokio::task::spawn_local(async move {
        let (queue, waiting) = mpsc::channel(SENT_MAX);
        tokio::join!(
            writing.send_all(first, upload, splitter, queue),
            writing.report_all(waiting, parts)
        );
    });
    Ok(json::typed(json::TYPE, Body::stream(body)))
}

pub(crate) async fn batch(mut call: Call<'_>) -> Reply {
    let body = call.upload.whole(usize::MAX).await?;
    let Batch { entries: List(entries) } = json::parse(&body)?;
    let ids: BTreeSet<_> = entries.iter().filter_map(|entry| entry.id.as_ref()).collect();
    if !(1..=BATCH_ENTRIES_MAX).contains(&entries.len()) || ids.len() < entries.len() {
        let why =
            format!("A batch has 1 to {BATCH_ENTRIES_MAX} entries, each with an id of its own.");
        return Err(Failure::new(code::INVALID_BATCH, why));
    }
    let writing = Writing::open(&call).await?;
    let mut all = Vec::new();
    for mut entry in entries {
        all.push((entry.id.take(), writing.send(entry).await));
    }
    let (mut successes, mut failures) = (Vec::new(), Vec::new());
    for (id, waiting) in all {
        let (list, mut report) = match writing.report(waiting).await {
            Ok(report) => (&mut successes, json!(report)),
            Err(failure) => (&mut failures, failure.json()),
        };
        report["id"] = id.into();
        list.push(report);
    }
    Ok(json::response(
        StatusCode::MULTI_STATUS,
        &json!({ "successes": successes, "failures": failures }),
    ))
}

impl Writing {
    async fn open(call: &Call<'_>) -> Result<Self, Failure> {
        let destination = Destination::open(call, &[]).await?;
        Ok(Self { destination, cluster_id: call.api.node.cluster_id().to_owned() })
    }

    /// An invalid record fails alone. The stream ends when the next record cannot be found.
    async fn send_all(
        &self,
        mut object: Bytes,
        mut upload: Upload,
        mut splitter: Splitter,
        queue: mpsc::Sender<Result<Waiting, Failure>>,
    ) {
        loop {
            let waiting = async move { self.send(json::parse(&object)?).await }.await;
            if queue.send(waiting).await.is_err() {
                return;
            }
            object = match upload.piece(&mut splitter).await {
                Ok(Some(next)) => next,
                Ok(None) => return,
                Err(failure) => return drop(queue.send(Err(failure)).await),
            };
        }
    }

    async fn report_all(
        &self,
        mut queue: mpsc::Receiver<Result<Waiting, Failure>>,
        parts: mpsc::Sender<Bytes>,
    ) {
        let mut some = Vec::new();
        while queue.recv_many(&mut some, REPORTS_AT_ONCE).await > 0 {
            let mut out = Vec::new();
            for waiting in some.drain(..) {
                let written = match self.report(waiting).await {
                    Ok(report) => serde_json::to_writer(&mut out, &report),
                    Err(failure) => serde_json::to_writer(&mut out, &failure.json()),
                };
                written.expect("writing a report into memory does not fail");
                out.extend_from_slice(b"\r\n");
            }
            if parts.send(out.into()).await.is_err() {
                return;
            }
        }
    }

    async fn send(&self, entry: Entry<'_>) -> Result<Waiting, Failure> {
        let mut record = Record {
            partition: entry.partition_id,
            headers: formats::headers(entry.headers)?,
            timestamp: entry.timestamp.map(|it| formats::timestamp(it.get())).transpose()?,
            ..Record::default()
        };
        let (key, value);
        (record.key, key) = self.encode("key", entry.key).await.map_err(|it| it.at("key"))?;
        (record.value, value) =
            self.encode("value", entry.value).await.map_err(|it| it.at("value"))?;
        Ok(Waiting { sent: self.destination.send(record).await, key, value })
    }

    async fn encode(
        &self,
        side: &str,
        data: Option<Data<'_>>,
    ) -> Result<(Option<Bytes>, Option<DataReport>), Failure> {
        let Some(data) = data.filter(|it| it.data.is_some()) else { return Ok((None, None)) };
        let format =
            data.r#type.as_deref().map(|it| Format::named(it).ok_or_else(|| invalid("type", it)));
        let format = format.transpose()?;
        let wanted = data.wanted(format)?;
        let mut report = DataReport::default();
        let encoder = match format.and_then(|format| Encoder::of(format).ok()) {
            Some(encoder) if matches!(wanted, Wanted::Latest) && data.subject.is_none() => encoder,
            Some(_) => return Err(Failure::new(code::MALFORMED, "This type has no schema.")),
            None => {
                let subject = data.subject(&self.destination.topic, side, &wanted)?;
                let writer = self.destination.account.schemas.writer(&subject, wanted).await?;
                (report.schema_id, report.schema_version) = (Some(writer.id), writer.version);
                report.subject = Some(subject);
                Encoder::Schema(writer)
            }
        };
        let bytes = encoder.encode(data.data)?;
        (report.r#type, report.size) =
            (encoder.format().v3_name(), bytes.as_ref().map_or(0, Bytes::len));
        Ok((bytes, Some(report)))
    }

    async fn report(&self, waiting: Result<Waiting, Failure>) -> Result<Report<'_>, Failure> {
        let Waiting { sent, key, value } = waiting?;
        let stored = self.destination.stored(sent).await?;
        Ok(Report {
            error_code: 200,
            cluster_id: &self.cluster_id,
            topic_name: &self.destination.topic,
            partition_id: stored.partition.partition,
            offset: stored.offset.unwrap_or(-1),
            timestamp: kalda_model::WallMs(stored.timestamp).as_rfc3339(),
            key,
            value,
        })
    }
}

impl Data<'_> {
    fn wanted(&self, format: Option<Format>) -> Result<Wanted<'_>, Failure> {
        match (self.schema_id, self.schema_version, &self.schema, format) {
            (None, None, None, _) => Ok(Wanted::Latest),
            (Some(id), None, None, _) => Ok(Wanted::Id(id)),
            (None, Some(version), None, _) => Ok(Wanted::Version(version)),
            (None, None, Some(text), Some(Format::Schema(kind))) => Ok(Wanted::Text(kind, text)),
            _ => {
                let why = "Give schema_id, or schema_version, or schema with the type AVRO, JSONSCHEMA or PROTOBUF.";
                Err(Failure::new(code::MALFORMED, why))
            }
        }
    }

    fn subject(&self, topic: &str, side: &str, wanted: &Wanted<'_>) -> Result<String, Failure> {
        let record = || {
            let name =
                if let Wanted::Text(kind, text) = wanted { record_name(*kind, text) } else { None };
            let why =
                "This strategy needs the text of a schema with a name; otherwise give the subject.";
            name.ok_or_else(|| Failure::new(code::MALFORMED, why))
        };
        match (&self.subject, self.subject_name_strategy.as_deref()) {
            (Some(subject), _) => Ok(subject.clone()),
            (None, None | Some("TOPIC_NAME")) => Ok(format!("{topic}-{side}")),
            (None, Some("RECORD_NAME")) => record(),
            (None, Some("TOPIC_RECORD_NAME")) => Ok(format!("{topic}-{}", record()?)),
            (None, Some(other)) => Err(invalid("subject_name_strategy", other)),
        }
    }
}
