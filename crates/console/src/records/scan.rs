//! A search for a page, and the download of all its records.

use std::time::Duration;

use kalda_inspect::reader::{Gap, Order, Reader, Step, Top};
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

/// Sends the first `limit` records, what they lack, and the reason why the search ended.
pub(super) async fn search(
    reader: Reader,
    (order, limit): (Order, usize),
    shown: &Shown,
    lines: &Lines,
) -> Result<(), Stopped> {
    let mut top = Top::new(reader, order, limit, SHOWN_BYTES_MAX);
    let keep = |record| {
        let line = shown.line(&record);
        let bytes = line.len();
        (line, bytes)
    };
    let (deadline, mut report_at) = (Instant::now() + TIME_MAX, Instant::now() + PROGRESS);
    while top.step(PROGRESS, keep).await?
        && Instant::now() < deadline
        && top.progress().1 <= BYTES_MAX
    {
        report(top.progress(), &mut report_at, lines).await?;
    }
    let ((records, bytes), found) = (top.progress(), top.finish());
    let is_stopped =
        found.is_cut || found.gaps.iter().any(|gap| matches!(gap, Gap::Stopped { .. }));
    let end = match found.records.len() {
        _ if is_stopped => "budget",
        count if count == limit => "limit",
        _ if found.gaps.is_empty() => "complete",
        _ => "incomplete",
    };
    for record in found.records {
        lines.send_line(record).await?;
    }
    for gap in &found.gaps {
        lines.send_gap(gap).await?;
    }
    Ok(lines.send(&json!({ "end": end, "records": records, "bytes": bytes })).await?)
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
