//! Reads the records in which an erasure looks for spellings of its key, and for dead letters.

use std::time::Duration;

use kalda_client::{Client, ConsumedRecord, Error, OffsetSpec};
use tokio::time::timeout;

use crate::failure::{Failure, Outcome};
use crate::offset_range::{OffsetRange, Selection, Start};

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
        Part::Oldest => (Start::At(OffsetSpec::Earliest), Duration::from_secs(3)),
        Part::Newest => (Start::BeforeEnd(NEWEST), Duration::from_secs(30)),
        Part::All => (Start::At(OffsetSpec::Earliest), Duration::from_secs(60)),
    };
    let end = Some(OffsetSpec::Latest);
    let selection = Selection { topic: topic.to_owned(), partition, start, end };
    let mut range = within(patience, OffsetRange::open(client, &selection)).await?;
    while let Some(records) = within(patience, range.next()).await? {
        for record in &records {
            visit(record).await;
        }
        if part == Part::Oldest {
            break;
        }
    }
    Ok(())
}

async fn within<T>(limit: Duration, step: impl Future<Output = Outcome<T>>) -> Result<T, String> {
    let late = || Error::Timeout(format!("no record has arrived for {} seconds", limit.as_secs()));
    match timeout(limit, step).await.unwrap_or_else(|_| Err(late().into())) {
        Ok(result) => Ok(result),
        Err(Failure::Client(error)) => Err(error.to_string()),
        Err(Failure::Message(message)) => Err(message),
        Err(other) => Err(format!("{other:?}")),
    }
}
