//! Brings every erasure to its end, also in the backups, when no tool waits for it.
//!
//! The running broker with the lowest id follows the orders as the tool does. Its progress is in memory, so another
//! broker that takes over checks all places again. Two that follow one order do no harm.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::Admin;
use kalda_extensions::jobs::{self, State};
use kalda_model::Tree as _;
use kalda_moves::Error;
use kalda_moves::erase::ErasureReport;
use tokio::time::sleep;

use super::duty::client;
use crate::requests::broker::Broker;
use crate::requests::jobs::{is_first_with, open_orders};
use crate::requests::keys::erase::close;

/// The pause between two looks at the orders.
const PAUSE: Duration = Duration::from_secs(5);
/// An erasure that takes longer needs an operator.
const LATE_MS: i64 = 3_600_000;
/// How long a complete order stays, so that `--resume` can print its report.
const REPORT_MS: i64 = 24 * 3_600_000;

struct Followed {
    report: ErasureReport,
    /// When this broker saw that it is complete.
    done_ms: Option<i64>,
}

/// Follows the orders until the node stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    tokio::select! {
        biased;
        () = broker.node.stopping() => {}
        () = follow(&broker) => {}
    }
}

async fn follow(broker: &Arc<Broker>) {
    let (mut published, mut all) = (broker.node.subscribe(), BTreeMap::new());
    let mut admin = None;
    loop {
        sleep(PAUSE).await;
        let (seen, mut orders) = {
            let image = broker.node.image();
            let orders = open_orders(&image).map(|(topic, order)| ((topic, order.id), order));
            (image.end_offset, BTreeMap::of(orders))
        };
        let is_idle = orders.is_empty();
        if is_idle || !is_first_with(broker, jobs::QUERY).await {
            orders.clear();
            admin = None;
        }
        all.retain(|key, _| orders.contains_key(key));
        broker.erasures.lock().retain(|key, _| orders.contains_key(key));
        for (key, order) in orders {
            let new = || Followed { report: ErasureReport::new(&key.0, order), done_ms: None };
            let followed = all.entry(key.clone()).or_insert_with(new);
            let admin =
                admin.get_or_insert_with(|| client(broker, "kalda-erasures").map(|it| it.admin()));
            let status = match admin {
                Ok(admin) => followed.advance(broker, admin).await,
                Err(error) => Err(error.clone()),
            };
            broker
                .erasures
                .lock()
                .insert(key, status.unwrap_or_else(|error| (State::Failed, error.to_string())));
        }
        if is_idle {
            published.wait_for(|_| broker.node.image().end_offset != seen).await;
        }
    }
}

impl Followed {
    /// Returns the state of the job, and its detail.
    async fn advance(&mut self, broker: &Broker, admin: &Admin) -> Result<(State, String), Error> {
        let (report, now_ms) = (&mut self.report, broker.node.clock.wall_ms().0);
        let is_due = self.done_ms.is_some_and(|done_ms| now_ms - done_ms >= REPORT_MS);
        if is_due {
            // A broker may have returned with an old disk, or the backups may have moved.
            *report = ErasureReport::new(&report.topic, report.order.clone());
        }
        report.advance(admin).await?;
        let (topic, id) = (&report.topic, report.order.id);
        if !report.is_complete() {
            self.done_ms = None;
            let state = if now_ms - report.order.time_ms > LATE_MS {
                State::Failed
            } else {
                State::Running
            };
            return Ok((state, report.waits_for()));
        }
        if self.done_ms.is_none() {
            tracing::info!("the erasure {id:016x} in {topic} is complete");
            self.done_ms = Some(now_ms);
        }
        if is_due {
            // The next look repeats a request that has failed.
            let _failed = close(broker, topic, id, "the broker").await;
        }
        Ok((
            State::Done,
            format!("`kalda topic erase {topic} --resume` prints the report and closes it"),
        ))
    }
}
