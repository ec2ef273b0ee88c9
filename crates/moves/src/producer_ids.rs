//! Keeps the producer ids of a source from being given out again in the target of a mirror, a restore or a recovery.
//!
//! A producer keeps its id when it reaches another cluster. If a second one had the same id there, a leader would drop
//! their records as each other's duplicates.

use std::time::Duration;

use kalda_client::{Admin, ErrorCode};
use kalda_extensions::calls::backup::PRODUCER_ID_GAP;
use kalda_inspect::calls;
use tokio::time::timeout;

use crate::Result;
use crate::error::{refuse, waiting_for};
use crate::query::{self};
use crate::retries::Retries;

/// How many ids a source may have given out above the highest one in its copied records.
const UNSEEN_IDS: i64 = 1 << 28;
/// A broker that has just failed stays in the metadata for some seconds.
const RESPONSE_MAX: Duration = Duration::from_secs(5);

/// Reserves ids for copied batches. Returns the first, or `None` if the wanted ones are in use.
pub(crate) async fn reserve(admin: &Admin, first: Option<i64>, count: i64) -> Result<Option<i64>> {
    match calls::ask_any(admin, &query::reserve(first, count)).await? {
        Some(reserved) => Ok(reserved),
        None => refuse("a restore needs brokers with this release of Kalda or a later one"),
    }
}

/// Afterwards, producers and reservations get only ids far above `highest`, the highest known id of the source.
pub(crate) async fn retire(admin: &Admin, highest: i64) -> Result<()> {
    for first in [Some(highest.saturating_add(UNSEEN_IDS)), None] {
        let reserved = match calls::ask_any(admin, &query::reserve(first, PRODUCER_ID_GAP)).await {
            Err(it) if it.code() == Some(ErrorCode::UnsupportedVersion) => None,
            reserved => reserved?,
        };
        // Apache Kafka reserves nothing, and so imports no batch with a producer id.
        let Some(reserved) = reserved else { return Ok(()) };
        if let Some(first) = reserved {
            return Retries::default().repeat(|| is_seen(admin, first + PRODUCER_ID_GAP)).await;
        }
    }
    refuse("this cluster has no producer ids left")
}

/// A broker gives out the ids of its block until it has seen the reservation.
async fn is_seen(admin: &Admin, next: i64) -> Result<()> {
    for node in admin.nodes().await? {
        let late = || waiting_for(format!("broker {} to see the reserved producer ids", node.id));
        let asked = timeout(RESPONSE_MAX, calls::ask(admin, node.id, &query::facts())).await;
        if asked.map_err(|_| late())??.is_some_and(|it| (1..next).contains(&it.next_producer_id)) {
            return Err(late());
        }
    }
    Ok(())
}
