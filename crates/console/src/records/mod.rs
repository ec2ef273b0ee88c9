//! Reads records for a page: searches and live tails. Both have limits on bytes, time and
//! concurrency, so that they never slow down the producers of a node.

mod scan;
mod tail;
mod view;

use std::sync::Arc;

use bytes::Bytes;
use hyper::Response;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use kalda_client::{ConsumedRecord, Consumer, Error};
use kalda_inspect::RecordFilter;
use kalda_inspect::schemas::Schemas;
use kalda_net::task::spawn_local;
use kalda_web::Body;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::api::{Call, Failure};
use crate::sessions::Account;
use view::Part;

/// The maximum number of lines that wait for a slow browser.
const LINES_MAX: usize = 8;

/// Where a search starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Start {
    /// At the end, backward.
    Newest,
    /// At the first record.
    Oldest,
    /// At this time, in milliseconds since 1970.
    Time(i64),
    /// At this offset of each partition.
    Offset(i64),
}

/// What a user looks for.
#[derive(Debug)]
struct Search {
    topic: String,
    partition: Option<i32>,
    start: Start,
    query: RecordFilter,
    /// The whole key, which the indexes of the leaders know.
    key: Option<String>,
    /// The maximum number of records to show.
    limit: usize,
    part: Part,
    schemas: Arc<Schemas>,
}

impl Search {
    /// A consumer that gets only batches in which a record may match.
    fn consumer(&self, account: &Account) -> Result<Consumer, Error> {
        let own = if self.key.is_some() { &kalda_inspect::find::CONSUMER[..2] } else { &[] };
        self.query.with_settings(|settings| account.consumer(&[settings, own].concat()))
    }

    /// Removes the records that do not match.
    async fn retain(&self, records: &mut Vec<ConsumedRecord>) {
        if let Some(key) = &self.key {
            records.retain(|record| record.key.as_deref() == Some(key.as_bytes()));
        }
        self.query.retain(records, &self.schemas).await;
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

    async fn send_line(&self, line: Bytes) -> Result<(), Closed> {
        self.0.send(line).await.map_err(|_| Closed)
    }
}

fn line(value: &Value) -> Bytes {
    format!("{value}\n").into()
}

/// `GET /api/topics/{topic}/records`: a line of JSON for each record, and one at the end.
pub(crate) async fn respond(call: &Call<'_>, topic: &str) -> Result<Response<Body>, Failure> {
    let parameters = &call.parameters;
    let start = match parameters.text("from").unwrap_or("newest") {
        "newest" => Start::Newest,
        "oldest" => Start::Oldest,
        "time" => Start::Time(parameters.parsed("at")?.unwrap_or(0)),
        "offset" => Start::Offset(parameters.parsed("at")?.unwrap_or(0)),
        other => return Err(Failure::input(format!("from: {other:?} is unknown"))),
    };
    let query = parameters.text("q").unwrap_or_default();
    let limit = parameters.parsed("limit")?.unwrap_or(50).clamp(1, scan::RECORDS_MAX);
    // For a record that was cut off in the list.
    let is_whole = parameters.text("whole").is_some();
    let search = Search {
        topic: topic.to_owned(),
        partition: parameters.parsed("partition")?,
        start,
        query: RecordFilter::parse(query).map_err(Failure::input)?,
        key: parameters.text("key").map(str::to_owned),
        limit: if is_whole { 1 } else { limit },
        part: if is_whole { Part::Whole } else { Part::Beginning },
        schemas: call.console.schemas.or_of_cluster(&call.account.client),
    };
    let is_tail = parameters.text("live").is_some();
    let busy = "too many searches and live views are open; close one and try again";
    let place = call.console.scans.clone().try_acquire_owned().map_err(|_| Failure::busy(busy))?;
    let (lines, parts) = mpsc::channel(LINES_MAX);
    let (lines, account) = (Lines(lines), call.account.clone());
    spawn_local(async move {
        let outcome = match is_tail {
            true => tail::run(&account, &search, &lines).await,
            false => scan::run(&account, &search, &lines).await,
        };
        if let Err(Stopped::Failed(why)) = outcome {
            let _closed = lines.send(&json!({ "error": why })).await;
        }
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
}

impl From<Closed> for Stopped {
    fn from(_: Closed) -> Self {
        Self::Closed
    }
}

impl From<kalda_client::Error> for Stopped {
    fn from(error: kalda_client::Error) -> Self {
        Self::Failed(error.to_string())
    }
}
