//! Transactions: those that coordinators know, and hanging ones, which no coordinator will end.

use kalda_client::admin::TransactionFilter;
use kalda_client::{Admin, Error, ErrorCode};
use kalda_env::{Clock, SystemClock};
use kalda_inspect::transactions::{has_coordinators, search};
use serde_json::{Value, json};

use super::cluster::PATIENCE;
use super::{Call, Failure};

/// The maximum number of open transactions that are described.
const OPEN_MAX: usize = 100;

/// `GET /api/transactions`: the open ones, or the `hanging` ones.
pub(super) async fn list(call: &Call<'_>) -> Result<Value, Failure> {
    let admin = call.admin().with_timeout(PATIENCE);
    if call.parameters.text("hanging").is_some() {
        return hanging(&admin).await;
    }
    let known =
        admin.list_transactions(&TransactionFilter::default()).await.map_err(
            |error| match error {
                Error::Timeout(_) => Error::Timeout(
                    "the open transactions are unknown: a broker does not respond".to_owned(),
                ),
                error => error,
            },
        )?;
    let open = Vec::from_iter(known.iter().filter(|it| !is_over(&it.state)));
    let mut rows = Vec::new();
    for listed in open.iter().take(OPEN_MAX) {
        // The user may list a transaction and not describe it.
        let described = match admin.describe_transaction(&listed.transactional_id).await {
            Err(Error::Api { code: ErrorCode::TransactionalIdAuthorizationFailed, .. }) => {
                rows.push(json!({ "id": listed.transactional_id, "state": listed.state, "partitions": [] }));
                continue;
            }
            described => described?,
        };
        rows.extend(described.map(|it| {
            json!({
                "id": listed.transactional_id,
                "producerId": it.producer_id,
                "state": it.state,
                "start": it.start_time_ms,
                "timeoutMs": it.timeout_ms,
                "partitions": it.partitions.iter().map(ToString::to_string).collect::<Vec<_>>(),
            })
        }));
    }
    let is_complete = has_coordinators(&admin.describe_all_topics().await?);
    let more = open.len().saturating_sub(OPEN_MAX);
    Ok(json!({ "open": rows, "more": more, "all": known.len(), "hasAllCoordinators": is_complete }))
}

fn is_over(state: &str) -> bool {
    matches!(state, "Empty" | "CompleteCommit" | "CompleteAbort" | "Dead")
}

async fn hanging(admin: &Admin) -> Result<Value, Failure> {
    let now_ms = SystemClock::new().wall_ms().0;
    let found = search(admin, &admin.describe_all_topics().await?, now_ms).await;
    let rows = found.hanging.iter().map(|open| {
        json!({
            "topic": &*open.partition.topic,
            "partition": open.partition.partition,
            "producerId": open.state.producer_id,
            "producerEpoch": open.state.producer_epoch,
            "coordinatorEpoch": open.state.coordinator_epoch,
            "startOffset": open.state.current_txn_start_offset,
            "ageMs": now_ms - open.state.last_timestamp,
        })
    });
    Ok(json!({ "hanging": Vec::from_iter(rows), "gaps": found.gaps() }))
}
