//! The recent events of all brokers, as one history. What a broker does not say is unknown.

use std::collections::BTreeMap;

use kalda_client::{Admin, Error};
use kalda_extensions::events::Kind;
use kalda_extensions::events::recent::Report;
pub use kalda_extensions::events::recent::{Query, Row};
use kalda_extensions::events::trouble::{self, Trouble};
use serde::Serialize;

use crate::calls::{ask_each, questions};
use crate::health::all_endpoints;

/// What the brokers remember.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct History {
    /// The events, by the time of their last repetition.
    pub events: Vec<Seen>,
    /// The brokers that have responded know all events since this time. `None` if none has.
    pub since_ms: Option<i64>,
    /// The latest time of a broker.
    #[serde(skip)]
    now_ms: i64,
    /// Why events may be missing, in sentences.
    pub unknown: Vec<String>,
}

/// An event of one broker.
#[derive(Debug, Serialize)]
pub struct Seen {
    /// The id of the broker.
    pub broker: i32,
    /// The event.
    #[serde(flatten)]
    pub row: Row,
}

impl History {
    /// Asks all brokers, because coordinators and leaders move.
    ///
    /// # Errors
    /// The brokers cannot be listed, or they refuse the user.
    pub async fn take(admin: &Admin, query: &Query) -> Result<Self, Error> {
        // The client learns the addresses of the brokers from this.
        admin.nodes().await?;
        let brokers = all_endpoints(admin).await?.nodes;
        let mut replies = ask_each(admin, &brokers, &questions::events(query)).await;
        let (mut reports, mut unknown) = (BTreeMap::new(), Vec::new());
        for id in brokers.iter().map(|broker| broker.node.id) {
            match replies.remove(&id) {
                Some(Ok(Some(report))) => drop(reports.insert(id.0, report)),
                Some(Ok(None)) => unknown.push(format!(
                    "Broker {id} keeps no events: it runs Apache Kafka or an earlier release of Kalda."
                )),
                Some(Err(error)) if !error.is_retriable() && error.code().is_some() => return Err(error),
                Some(Err(_)) | None => unknown.push(format!("Broker {id} does not respond, so its events are missing.")),
            }
        }
        Ok(Self { unknown, ..Self::of(reports) })
    }

    fn of(reports: BTreeMap<i32, Report>) -> Self {
        let mut history = Self::default();
        // Every broker sees the changes of all partitions.
        let eldest = reports.iter().min_by_key(|(_, report)| report.started_ms).map(|(id, _)| *id);
        for (broker, report) in reports {
            history.since_ms = history.since_ms.max(Some(report.since_ms));
            history.now_ms = history.now_ms.max(report.now_ms);
            let is_own = |row: &Row| {
                eldest == Some(broker)
                    || !matches!(row.event.kind, Kind::LeaderChanged | Kind::IsrChanged)
            };
            history
                .events
                .extend(report.rows.into_iter().filter(is_own).map(|row| Seen { broker, row }));
        }
        history.events.sort_by_key(|seen| seen.row.last_ms);
        history
    }

    /// What keeps happening.
    #[must_use]
    pub fn trouble(&self) -> Vec<Trouble> {
        trouble::find(self.events.iter().map(|seen| &seen.row), self.now_ms)
    }
}
