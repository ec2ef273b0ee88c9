//! Who changed what and when.

use kalda_extensions::state::change::ENTRIES_MAX;
use kalda_inspect::changes::history;
use serde_json::{Value, json};

use super::topics::PATIENCE;
use super::{Call, Failure};

/// `GET /api/changes`
pub(super) async fn list(call: &Call<'_>) -> Result<Value, Failure> {
    let history = history(&call.admin().with_timeout(PATIENCE)).await?;
    let (entries, is_recorded) =
        history.map(|found| (found.entries, found.is_recorded)).unwrap_or_default();
    Ok(json!({ "entries": entries, "isRecorded": is_recorded, "kept": ENTRIES_MAX }))
}
