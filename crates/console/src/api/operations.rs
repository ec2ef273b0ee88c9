//! Every change of a cluster: first its plan, and then exactly that.

use kalda_operations::{Actor, Operation, deleted};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Call, Failure};

#[derive(Deserialize)]
struct Seen {
    operation: Operation,
    /// The id of the plan that the page has shown.
    id: String,
}

fn actor(call: &Call<'_>) -> Actor {
    Actor { client: call.account.client.clone(), user: call.account.user.clone() }
}

/// `POST /api/plan`. It changes nothing, so a console that is read-only shows plans too.
pub(super) async fn plan(call: &Call<'_>) -> Result<Value, Failure> {
    let operation = call.input()?;
    let _place =
        matches!(operation, Operation::SettleFailed(_)).then(|| call.take_scan()).transpose()?;
    Ok(json!(actor(call).plan(operation).await?))
}

/// `POST /api/apply`
pub(super) async fn apply(call: &Call<'_>) -> Result<Value, Failure> {
    call.check_changes()?;
    let Seen { operation, id } = call.input()?;
    let mut done = actor(call).apply(operation, &id).await?;
    match done.failure.take() {
        Some(error) if done.effects.is_empty() => return Err(error.into()),
        Some(error) => done.lacks.push(error.to_string()),
        None => {}
    }
    Ok(json!(done))
}

/// `GET /api/deleted`: the deleted topics that can be brought back.
pub(super) async fn deleted_topics(call: &Call<'_>) -> Result<Value, Failure> {
    let row = |topic: &deleted::Deleted| {
        json!({
            "name": topic.head.name, "id": topic.id.to_string(), "size": topic.bytes(), "lacks": topic.lacks(),
            "deletedAt": topic.head.deleted_ms, "keptUntil": topic.head.until_ms, "hasExpired": topic.exceeded_retention_ms.is_some(),
        })
    };
    Ok(json!({ "topics": Vec::from_iter(deleted::list(&call.admin()).await?.iter().map(row)) }))
}
