//! Reads the records in which an erasure looks for spellings of its key, and for dead letters.

use std::time::Duration;

use kalda_client::{Client, ConsumedRecord};
use kalda_inspect::reader::{Gap, Reader, Selection, Start, Step};
use tokio::time::{Instant, timeout_at};

/// The number of offsets of each partition in [`Part::Newest`].
const NEWEST: i64 = 20;

/// Records of a topic.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    /// Those of the first fetch.
    Oldest,
    Newest,
    All,
}

/// Returns why it has not read all of the part. That does not stop an erasure, which may be what a stalled
/// partition waits for.
pub(super) async fn read(
    client: &Client,
    (topic, partition): (&str, Option<i32>),
    part: Part,
    mut visit: impl AsyncFnMut(&ConsumedRecord),
) -> Result<(), String> {
    let (start, patience) = match part {
        Part::Oldest => (Start::Beginning, Duration::from_secs(3)),
        Part::Newest => (Start::BeforeEnd(NEWEST), Duration::from_secs(30)),
        Part::All => (Start::Beginning, Duration::from_secs(60)),
    };
    let late = |_| format!("no record has arrived for {} seconds", patience.as_secs());
    let mut deadline = Instant::now() + patience;
    let open = Reader::open(client, Selection { partition, start, ..Selection::of(topic) });
    let mut reader =
        timeout_at(deadline, open).await.map_err(late)?.map_err(|it| it.to_string())?;
    loop {
        let (before, step) = (reader.progress(), timeout_at(deadline, reader.next(patience)).await);
        match step.map_err(late)?.map_err(|it| it.to_string())? {
            Step::Records(records) => {
                for record in &records {
                    visit(record).await;
                }
                if part == Part::Oldest && !records.is_empty() {
                    return Ok(());
                }
            }
            // Those records need no erasure.
            Step::Missing(Gap::Deleted { .. }) => {}
            Step::Missing(gap) => return Err(gap.to_string()),
            Step::End => return Ok(()),
        }
        if reader.progress() != before {
            deadline = Instant::now() + patience;
        }
    }
}
