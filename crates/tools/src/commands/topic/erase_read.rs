//! Reads the records in which an erasure looks for spellings of its key, and for dead letters.

use std::time::Duration;

use kalda_client::{Client, ConsumedRecord};
use kalda_inspect::keys::Meaning;
use kalda_inspect::reader::{Gap, Reader, Selection, Step};
use tokio::time::{Instant, timeout_at};

/// The longest time without a record.
const PATIENCE: Duration = Duration::from_secs(30);

/// With a `key`, it reads the records that may have it, and learns their spellings.
///
/// Returns why it has not read them all. That does not stop an erasure, which may be what a stalled partition waits for.
pub(super) async fn read(
    client: &Client,
    selection: Selection,
    key: Option<&mut Meaning>,
    visit: impl FnMut(&ConsumedRecord),
) -> Result<(), String> {
    let open = Reader::open_with(client, selection, key.as_deref().cloned());
    let mut reader = in_time(Instant::now() + PATIENCE, open).await?;
    let outcome = read_all(&mut reader, visit).await;
    if let Some((key, learned)) = key.zip(reader.meaning()) {
        key.clone_from(learned);
    }
    outcome
}

async fn read_all(
    reader: &mut Reader,
    mut visit: impl FnMut(&ConsumedRecord),
) -> Result<(), String> {
    let mut deadline = Instant::now() + PATIENCE;
    loop {
        let before = reader.progress();
        match in_time(deadline, reader.next(PATIENCE)).await? {
            Step::Records(records) => records.iter().for_each(&mut visit),
            // Deleted records need no erasure, and the meaning names the keys that it could not compare.
            Step::Missing(Gap::Deleted { .. } | Gap::UndecodedKeys { .. }) => {}
            Step::Missing(gap) => return Err(gap.to_string()),
            Step::End => return Ok(()),
        }
        if reader.progress() != before {
            deadline = Instant::now() + PATIENCE;
        }
    }
}

async fn in_time<T>(
    deadline: Instant,
    step: impl Future<Output = Result<T, impl ToString>>,
) -> Result<T, String> {
    let late = |_| format!("no record has arrived for {} seconds", PATIENCE.as_secs());
    timeout_at(deadline, step).await.map_err(late)?.map_err(|error| error.to_string())
}
