//! The kind of a topic, and the changes that the pages offer for it.

use kalda_operations::kinds::{self, Change, Kind};
use serde_json::{Value, json};

use super::{Call, Failure};

/// `GET /api/topics/{topic}/kind`
pub(super) async fn describe(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    let kind = kinds::of(&call.admin(), topic).await?;
    let mut out = summary(&kind);
    out["filter"] = kind.view().1.into();
    out["views"] = json!(kind.views);
    if !kind.is_known() || kind.labels().contains(&"iceberg") {
        let job = kalda_moves::jobs::of_table(&call.admin(), topic).await;
        out["table"] =
            json!(job.map(|it| json!({ "name": it.id, "state": it.state, "detail": it.detail })));
    }
    out["obstacles"] = json!({
        "produce": kind.obstacle(Change::Produce),
        "grow": kind.obstacle(Change::Grow),
        "empty": kind.obstacle(Change::Empty),
        "delete": kind.obstacle(Change::Delete),
    });
    Ok(out)
}

/// What a list shows.
pub(super) fn summary(kind: &Kind) -> Value {
    json!({ "isKnown": kind.is_known(), "labels": kind.labels(), "source": kind.view().0 })
}
