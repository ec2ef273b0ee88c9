//! Reads records for a page: searches and live tails. Both have limits on bytes, time and
//! concurrency, so that they never slow down the producers of a node.

mod scan;
mod tail;
mod view;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use hyper::Response;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use kalda_client::{ConsumedRecord, ErrorCode};
use kalda_inspect::RecordFilter;
use kalda_inspect::reader::{End, Gap, Order, ReadError, Reader, Selection, Start};
use kalda_inspect::schemas::Encoded;
use kalda_inspect::schemas::Schemas;
use kalda_net::task::spawn_local;
use kalda_operations::kinds;
use kalda_web::Body;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::api::{Call, Failure};
use view::Part;

/// The maximum number of lines that wait for a slow browser.
const LINES_MAX: usize = 8;

/// How long a page waits for a leader or a transaction.
pub(crate) const PATIENCE: Duration = Duration::from_secs(1);

/// How a page gets a record.
#[derive(Debug)]
struct Shown {
    part: Part,
    schemas: Arc<Schemas>,
}

impl Shown {
    fn line(&self, record: &ConsumedRecord) -> Bytes {
        line(&view::record(record, &self.schemas, self.part))
    }
}

/// Sends lines of JSON to the page.
#[derive(Clone, Debug)]
struct Lines(mpsc::Sender<Bytes>);

/// The page is closed.
struct Closed;

impl Lines {
    async fn send(&self, value: &Value) -> Result<(), Closed> {
        self.send_line(line(value)).await
    }

    async fn send_gap(&self, gap: &Gap) -> Result<(), Closed> {
        self.send(&json!({ "missing": gap.to_string() })).await
    }

    async fn send_line(&self, line: Bytes) -> Result<(), Closed> {
        self.0.send(line).await.map_err(|_| Closed)
    }
}

fn line(value: &Value) -> Bytes {
    format!("{value}\n").into()
}

/// `GET /api/search`: as [`respond`], for a list of `topics`. A name with a star at its end is a prefix.
pub(crate) async fn search(call: &Call<'_>) -> Result<Response<Body>, Failure> {
    let words = call.parameters.text("topics").unwrap_or_default().split([',', ' ']);
    let (prefixes, names): (Vec<&str>, _) =
        words.filter(|word| !word.is_empty()).partition(|word| word.ends_with('*'));
    let prefixes =
        Vec::from_iter(prefixes.iter().map(|word| word.trim_end_matches('*').to_owned()));
    let mut topics = Vec::from_iter(names.into_iter().map(str::to_owned));
    if !prefixes.is_empty() {
        topics.extend(kinds::with_prefixes(&call.admin(), &prefixes).await?);
    }
    if let Some(unused) =
        prefixes.iter().find(|prefix| !topics.iter().any(|name| name.starts_with(*prefix)))
    {
        return Err(Failure::input(format!("no topic that you may describe begins with {unused}")));
    }
    topics.sort();
    topics.dedup();
    if topics.is_empty() || ["live", "all"].iter().any(|name| call.parameters.text(name).is_some())
    {
        return Err(Failure::input(
            "a search needs topics, and has no live view or download".to_owned(),
        ));
    }
    respond(call, &topics).await
}

/// `GET /api/topics/{topic}/records`: a line of JSON for each record and each gap, and one at the end.
pub(crate) async fn respond(call: &Call<'_>, topics: &[String]) -> Result<Response<Body>, Failure> {
    let parameters = &call.parameters;
    let (from, at) = (parameters.text("from").unwrap_or("newest"), parameters.parsed("at")?);
    let [is_tail, is_download, is_whole] =
        ["live", "all", "whole"].map(|it| parameters.text(it).is_some());
    let start = match from {
        _ if is_tail => parameters.parsed("position")?.map_or(Start::BeforeEnd(0), Start::Position),
        "newest" | "oldest" | "time" => Start::Beginning,
        "offset" => Start::Offset(at.unwrap_or(0)),
        other => return Err(Failure::input(format!("from: {other:?} is unknown"))),
    };
    let end = match at {
        _ if is_tail => End::Never,
        // For a record that was cut off in the list.
        Some(offset) if is_whole => End::Offset(offset.saturating_add(1)),
        _ => End::Now,
    };
    let order = if from == "newest" { Order::Newest } else { Order::Oldest };
    let limit = parameters.parsed("limit")?.unwrap_or(50).clamp(1, scan::RECORDS_MAX);
    let shown = Shown {
        part: if is_whole || is_download { Part::Whole } else { Part::Beginning },
        schemas: call.schemas(),
    };
    let select = |topic: &String| {
        Ok(Selection {
            isolation_level: None,
            topic: topic.clone(),
            partition: parameters.parsed("partition")?,
            start: start.clone(),
            end,
            since_ms: at.filter(|_| from == "time" && !is_tail),
            until_ms: None,
            keys: parameters.text("key").into(),
            filter: RecordFilter::parse(parameters.text("q").unwrap_or_default())
                .map_err(Failure::input)?,
            schemas: Arc::clone(&shown.schemas),
            loads_schemas: true,
            patience: PATIENCE,
        })
    };
    let mut selections: Vec<Selection> =
        topics.iter().map(select).collect::<Result<_, Failure>>()?;
    let place = call.take_scan()?;
    let sessions = &call.console.sessions;
    let (changes, seen) =
        (Arc::clone(&sessions.target.password_changes), sessions.password_changes());
    let is_allowed = move || changes.load(Ordering::Acquire) == seen;
    let (lines, parts) = mpsc::channel(LINES_MAX);
    let (lines, client) = (Lines(lines), call.account.reading()?);
    spawn_local(async move {
        let read = async {
            let Some(only) = selections.pop_if(|_| is_tail || is_download) else {
                return scan::search(&client, selections, (order, limit), (&shown, &lines)).await;
            };
            match Reader::open(&client, only).await? {
                reader if is_tail => tail::run(reader, &shown, &lines, is_allowed).await,
                reader => scan::download(reader, &shown, &lines).await,
            }
        };
        let _closed = match Box::pin(read).await {
            Err(Stopped::Failed(why)) => lines.send(&json!({ "error": why })).await,
            Err(Stopped::Refused(why)) => {
                lines.send(&json!({ "error": why, "isFinal": true })).await
            }
            Err(Stopped::Closed) | Ok(()) => Ok(()),
        };
        drop(place);
    });
    let mut response = Response::new(Body::stream(parts));
    let kind = HeaderValue::from_static("application/x-ndjson");
    response.headers_mut().insert(CONTENT_TYPE, kind);
    Ok(response)
}

/// Why reading ended early.
enum Stopped {
    /// The page is closed.
    Closed,
    /// The cluster returned an error.
    Failed(String),
    /// The user may not read the topic, so the page does not try again.
    Refused(String),
}

impl From<Closed> for Stopped {
    fn from(_: Closed) -> Self {
        Self::Closed
    }
}

impl From<kalda_client::Error> for Stopped {
    fn from(error: kalda_client::Error) -> Self {
        match error.code() {
            Some(ErrorCode::TopicAuthorizationFailed) => Self::Refused(error.to_string()),
            _ => Self::Failed(error.to_string()),
        }
    }
}

impl From<ReadError> for Stopped {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Client(error) => error.into(),
            other => Self::Failed(other.to_string()),
        }
    }
}

/// One whole record, as a search shows it.
pub(crate) async fn one(call: &Call<'_>, record: &ConsumedRecord) -> serde_json::Value {
    let schemas = call.schemas();
    schemas.load([Encoded::key(record), Encoded::value(record)].into_iter().flatten()).await;
    view::record(record, &schemas, Part::Whole)
}
