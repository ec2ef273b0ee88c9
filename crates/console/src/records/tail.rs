//! A live view of new records. If they keep arriving faster than a person can read, some are skipped.

use std::time::Duration;

use kalda_inspect::reader::{Position, Reader, Step};
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use super::{Lines, Shown, Stopped};

const TICK: Duration = Duration::from_millis(250);
/// The records that each tick allows.
const RECORDS_PER_TICK: usize = 50;
/// The most that quiet ticks save up for a burst. The page keeps as many.
const BURST_MAX: usize = 500;
/// If the view is farther behind the end than this, it continues at the end.
const BEHIND_MAX: i64 = 5_000;
/// The same if a search must look at all records.
const BEHIND_MAX_IN_SEARCH: i64 = 500_000;
/// How often the page gets a sign of life. The server ends silent connections.
const SIGN: Duration = Duration::from_secs(20);
/// How often it learns a new position.
const POSITION: Duration = Duration::from_secs(1);
/// How long a request lasts. The server closes connections soon afterwards.
const TIME_MAX: Duration = Duration::from_secs(540);

/// Sends new records until the page is closed. When the time is up, or the session must be checked again, the page
/// continues with a new request at the last position.
pub(super) async fn run(
    mut reader: Reader,
    shown: &Shown,
    lines: &Lines,
    is_allowed: impl Fn() -> bool,
) -> Result<(), Stopped> {
    let is_search = reader.selection().is_search();
    let (end, mut allowed) = (Instant::now() + TIME_MAX, BURST_MAX);
    let mut sent: Option<(Instant, Position)> = None;
    while Instant::now() < end && !lines.0.is_closed() && is_allowed() {
        let now = reader.position();
        if sent
            .as_ref()
            .is_none_or(|(at, old)| at.elapsed() >= if old == now { SIGN } else { POSITION })
        {
            lines.send(&json!({ "live": now.offsets.len(), "position": now.to_string() })).await?;
            sent = Some((Instant::now(), now.clone()));
        }
        let (next, mut skipped) = (Instant::now() + TICK, 0);
        while Instant::now() < next && (allowed > 0 || is_search) {
            match reader.next(next - Instant::now()).await? {
                Step::Records(records) => {
                    let (first, rest) = records.split_at(allowed.min(records.len()));
                    for record in first {
                        lines.send_line(shown.line(record)).await?;
                    }
                    (allowed, skipped) = (allowed - first.len(), skipped + rest.len() as i64);
                }
                Step::Missing(gap) => lines.send_gap(&gap).await?,
                Step::End => return Ok(lines.send(&json!({ "end": "incomplete" })).await?),
            }
        }
        skipped += reader.catch_up(if is_search { BEHIND_MAX_IN_SEARCH } else { BEHIND_MAX })?;
        if skipped > 0 {
            lines.send(&json!({ "skipped": skipped })).await?;
        }
        sleep_until(next).await;
        allowed = BURST_MAX.min(allowed + RECORDS_PER_TICK);
    }
    Ok(lines.send(&json!({ "end": "budget", "position": reader.position().to_string() })).await?)
}
