//! A search for a page, and the download of all its records.

use std::time::Duration;

use bytes::Bytes;
use kalda_client::Client;
use kalda_inspect::health::some_of;
use kalda_inspect::reader::{Gap, Order, Reader, Selection, Step, Top};
use serde_json::json;
use tokio::time::Instant;

use super::{Lines, Shown, Stopped};

/// The maximum number of records that one search returns.
pub(super) const RECORDS_MAX: usize = 1_000;
/// The maximum number of bytes that one search reads.
const BYTES_MAX: usize = 512 * 1024 * 1024;
/// How long one search may take.
const TIME_MAX: Duration = Duration::from_secs(30);
/// How often the page learns about the progress.
const PROGRESS: Duration = Duration::from_millis(300);
/// The most text that one search returns, unless its first record has more.
const SHOWN_BYTES_MAX: usize = 8 << 20;
/// The most text of a download. The browser has it in memory.
const DOWNLOAD_BYTES_MAX: usize = 256 << 20;

/// Sends the first `limit` records of all selections, what they lack, and the reason why the search ended. Among several
/// topics, one that cannot be read is a gap.
pub(super) async fn search(
    client: &Client,
    selections: Vec<Selection>,
    (order, limit): (Order, usize),
    (shown, lines): (&Shown, &Lines),
) -> Result<(), Stopped> {
    let keep = |record| {
        let line = shown.line(&record);
        let bytes = line.len();
        (line, bytes)
    };
    let (deadline, mut report_at) = (Instant::now() + TIME_MAX, Instant::now() + PROGRESS);
    let (mut gaps, mut read) =
        (Gaps { has_topics: selections.len() > 1, ..Gaps::default() }, (0, 0));
    let mut current: Option<(String, Top<Bytes>)> = None;
    let has_budget = |read: (u64, usize)| Instant::now() < deadline && read.1 <= BYTES_MAX;
    for selection in selections {
        let topic = selection.topic.clone();
        if !has_budget(read) {
            gaps.unsearched.push(topic);
            continue;
        }
        let reader = match Reader::open(client, selection).await {
            Err(error) if gaps.has_topics => {
                gaps.texts.push(format!("{topic}: {error}"));
                continue;
            }
            opened => opened?,
        };
        let (topic, top) = match current.take() {
            None => current.insert((topic, Top::new(reader, order, limit, SHOWN_BYTES_MAX))),
            Some((last, mut top)) => {
                gaps.add(&last, top.continue_with(reader));
                current.insert((topic, top))
            }
        };
        let (before, mut has_more) = (read, true);
        while has_more && has_budget(read) {
            has_more = match top.step(PROGRESS, keep).await {
                Err(error) if gaps.has_topics => {
                    gaps.texts.push(format!("{topic}: {error}"));
                    false
                }
                stepped => stepped?,
            };
            read = (before.0 + top.progress().0, before.1 + top.progress().1);
            report(read, &mut report_at, lines).await?;
        }
    }
    let mut records = Vec::new();
    if let Some((last, top)) = current {
        let found = top.finish();
        gaps.add(&last, found.gaps);
        (records, gaps.is_stopped) = (found.records, gaps.is_stopped || found.is_cut);
    }
    gaps.send_with(records, limit, read, lines).await
}

/// What a search lacks.
#[derive(Default)]
struct Gaps {
    /// Whether the search has several topics, so that each text must name its own.
    has_topics: bool,
    texts: Vec<String>,
    unsearched: Vec<String>,
    is_stopped: bool,
}

impl Gaps {
    fn add(&mut self, topic: &str, gaps: Vec<Gap>) {
        for gap in gaps {
            self.is_stopped |= matches!(gap, Gap::Stopped { .. });
            self.texts.push(if self.has_topics {
                format!("{topic}: {gap}")
            } else {
                gap.to_string()
            });
        }
    }

    async fn send_with(
        mut self,
        found: Vec<Bytes>,
        limit: usize,
        (records, bytes): (u64, usize),
        lines: &Lines,
    ) -> Result<(), Stopped> {
        if !self.unsearched.is_empty() {
            self.is_stopped = true;
            self.texts
                .insert(0, format!("the search was stopped before {}", some_of(&self.unsearched)));
        }
        let end = match found.len() {
            _ if self.is_stopped => "budget",
            count if count == limit => "limit",
            _ if self.texts.is_empty() => "complete",
            _ => "incomplete",
        };
        for record in found {
            lines.send_line(record).await?;
        }
        for text in self.texts {
            lines.send(&json!({ "missing": text })).await?;
        }
        Ok(lines.send(&json!({ "end": end, "records": records, "bytes": bytes })).await?)
    }
}

/// Sends all records, in the order in which they arrive. Fails at the first gap.
pub(super) async fn download(
    mut reader: Reader,
    shown: &Shown,
    lines: &Lines,
) -> Result<(), Stopped> {
    let (mut bytes, mut report_at) = (0, Instant::now() + PROGRESS);
    loop {
        let records = match reader.next(PROGRESS).await? {
            Step::Records(records) => records,
            Step::Missing(gap) => {
                return Err(Stopped::Failed(format!("Nothing was saved: {gap}.")));
            }
            Step::End => return Ok(lines.send(&json!({ "end": "complete" })).await?),
        };
        for line in records.iter().map(|record| shown.line(record)) {
            bytes += line.len();
            lines.send_line(line).await?;
        }
        if bytes > DOWNLOAD_BYTES_MAX {
            let why = "Nothing was saved: the records have more than 256 MiB. Use the command below the page.";
            return Err(Stopped::Failed(why.to_owned()));
        }
        report(reader.progress(), &mut report_at, lines).await?;
    }
}

async fn report(
    (records, bytes): (u64, usize),
    due: &mut Instant,
    lines: &Lines,
) -> Result<(), Stopped> {
    if Instant::now() >= *due {
        *due = Instant::now() + PROGRESS;
        lines.send(&json!({ "records": records, "bytes": bytes })).await?;
    }
    Ok(())
}
