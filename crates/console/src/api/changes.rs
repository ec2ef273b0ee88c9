//! Who changed what and when.

use kalda_extensions::state::change::{ENTRIES_MAX, Entry};
use kalda_inspect::changes::history;
use kalda_operations::Operation;
use serde_json::{Value, json};

use super::topics::PATIENCE;
use super::{Call, Failure};

/// `GET /api/changes`
pub(super) async fn list(call: &Call<'_>) -> Result<Value, Failure> {
    let history = history(&call.admin().with_timeout(PATIENCE)).await?;
    let (entries, is_recorded) =
        history.map(|found| (found.entries, found.is_recorded)).unwrap_or_default();
    let shown = |entry: &Entry| json!({ "author": entry.author, "change": entry.change, "operation": Operation::of_undo(&entry.change.undo) });
    Ok(
        json!({ "entries": Vec::from_iter(entries.iter().map(shown)), "isRecorded": is_recorded, "kept": ENTRIES_MAX }),
    )
}
