//! Collects all metrics of the node.

use std::sync::Arc;
use std::time::Duration;

use kalda_console::{Console, Look};
use kalda_extensions::events::trouble;
use kalda_metrics::{Format, Page};
use tokio::sync::Mutex;

use super::clients;
use super::cluster::{self, Totals};
use super::compat::{Compat, Seen};
use super::families::{CLIENT_SERIES_REFUSED, SERIES_LEFT_OUT};
use super::groups::Groups;
use super::lag::Lags;
use super::machine;
use super::topics::Topics;
use super::{losses, memory, tier, views};
use crate::replicas::hanging::OpenTransactions;
use crate::requests::broker::Broker;
use crate::requests::console;

/// How long a page waits for the state of the quorum. Without it, the page lacks that part.
const QUORUM_WAIT: Duration = Duration::from_secs(1);

/// Writes the pages for `/metrics`.
pub(crate) struct Pages {
    pub(crate) broker: Arc<Broker>,
    pub(crate) console: Option<Console>,
    lags: Lags,
    compat: Compat,
    last: Arc<Mutex<Option<Written>>>,
}

/// A page that several clients get.
struct Written {
    begun_us: i64,
    format: Format,
    text: String,
}

impl Pages {
    pub(crate) fn new(broker: Arc<Broker>) -> Self {
        let (lags, compat, last) = (Lags::default(), Compat::default(), Arc::default());
        Self { console: console::open(&broker), broker, lags, compat, last }
    }

    /// Writes the history and the alerts of the node until the future is dropped.
    pub(crate) async fn watch(&self) {
        let (broker, mut open) = (&self.broker, OpenTransactions::default());
        let look = async || {
            let metrics = self.write(Format::Prometheus).await;
            open.look(&broker.node);
            let report = broker.node.suspects();
            let trouble = trouble::find(&report.rows, report.now_ms);
            Look { metrics, trouble, forecasts: broker.replicas.space.forecasts(&broker.node) }
        };
        broker.watch.run(look).await;
    }

    /// A page with the current values. Clients that wait for the same page share the next one.
    pub(crate) async fn write(&self, format: Format) -> String {
        let now_us = || self.broker.node.clock.monotonic_us();
        let (requested_us, last) = (now_us(), Arc::clone(&self.last));
        let mut last = last.lock().await;
        if let Some(last) = &*last
            && last.begun_us >= requested_us
            && last.format == format
        {
            return last.text.clone();
        }
        let begun_us = now_us();
        let text = self.collect(format).await;
        // Every client that waits has a reference.
        let is_shared = Arc::strong_count(&self.last) > 2;
        *last = is_shared.then(|| Written { begun_us, format, text: text.clone() });
        text
    }

    /// What matters most comes first, in case there are too many series.
    async fn collect(&self, format: Format) -> String {
        let broker = &self.broker;
        let quorum = tokio::time::timeout(QUORUM_WAIT, broker.cluster.quorum.describe()).await;
        let quorum = quorum.ok().flatten();
        let settings = &broker.node.config.settings.metrics;
        let image = broker.node.image();
        let totals = Totals::of(&image);
        let is_reporter = cluster::is_reporter(&broker.node, &image);

        let mut page = Page::new(format, settings.series_max);
        broker.clients.metrics.write(&mut page);
        broker.clients.connections.write(broker, &mut page);
        clients::write(&broker.clients.metrics.activities, &mut page);
        machine::write(broker, &mut page);
        losses::write(&broker.replicas, &mut page);
        memory::write(broker, &mut page);
        cluster::write_quorum(broker, quorum.as_ref(), &mut page);
        if is_reporter {
            cluster::write_brokers(&image, &totals, &mut page);
        }
        if broker.node.config.roles.broker {
            cluster::write_transactions(broker, &mut page);
            Groups::collect(broker, &image, &self.lags).await.write(&mut page);
        }
        if let Some(tiered) = &broker.replicas.tier {
            tier::write(tiered, &image, settings.is_like_strimzi, &mut page);
        }
        views::write(&broker.clients.views, &image, &mut page);
        let topics = Topics::collect(broker, &image, is_reporter);
        topics.write(broker, &mut page);
        if settings.is_like_strimzi {
            let seen = Seen { topics: &topics, totals: &totals, quorum: quorum.as_ref() };
            self.compat.write(broker, &seen, &mut page);
        }
        broker.clients.telemetry.write(&mut page, broker.node.clock.monotonic_ms());
        page.single(&CLIENT_SERIES_REFUSED, broker.clients.telemetry.refused());
        let left_out = page.left_out();
        page.single(&SERIES_LEFT_OUT, left_out);
        page.finish()
    }
}
