//! Who reads and writes each topic. Produce, Fetch and ShareFetch count here, and the calls for usage read it.
//!
//! Each event loop has a table of its own, so a request waits for no other loop. The tables end with the process.

mod table;

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use kalda_extensions::calls::usage::{Client, Report, Role, TopicReport};
use kalda_metadata::TopicImage;
use kalda_metrics::PerThread;
use kalda_model::{BrokerId, TopicId, WallMs};
use kalda_partitions::HostedPartition;
use kalda_protocol::ErrorCode;
use kalda_security::{CLUSTER_NAME, Operation, ResourceKind};
use parking_lot::Mutex;

use super::broker::Broker;
use super::connection::Peer;
use super::dispatch::RequestContext;
use crate::cluster::security::Caller;
use table::{Known, Table};

/// The maximum number of pairs of a client and a topic in all tables. Each takes less than a kilobyte.
const ROWS_MAX: usize = 20_000;
/// The maximum number of bytes in each name of a client.
const NAME_BYTES_MAX: usize = 150;

/// The tables of all event loops.
#[derive(Debug)]
pub(crate) struct TopicUsage {
    tables: PerThread<Mutex<Table>>,
    rows_max: usize,
}

impl TopicUsage {
    pub(crate) fn new(event_loops: usize) -> Self {
        Self {
            tables: PerThread::new(event_loops),
            rows_max: ROWS_MAX.div_ceil(event_loops.max(1)),
        }
    }
}

/// Counts what one request does with its topics.
pub(crate) struct Counting<'a> {
    pub(crate) broker: &'a Broker,
    pub(crate) peer: &'a Peer,
    pub(crate) caller: &'a Caller,
    pub(crate) role: Role,
    pub(crate) now: WallMs,
}

impl<'a> Counting<'a> {
    pub(crate) fn of_reader(cx: &'a RequestContext) -> Self {
        let (broker, now) = (&*cx.broker, cx.broker.node.clock.wall_ms());
        Self { broker, peer: &cx.peer, caller: &cx.caller, role: Role::Reader, now }
    }

    /// The client has written or read so many bytes of a topic, perhaps none.
    #[inline]
    pub(crate) fn add(&self, topic: TopicId, bytes: usize) {
        let usage = &self.broker.clients.usage;
        let client = self.caller.row.in_topics.get_or_init(|| self.identify());
        let mut table = usage.tables.here().lock();
        table.add((topic, self.role), client, bytes as u64, self.now);
        if table.named() > usage.rows_max {
            let image = self.broker.node.image();
            table.shrink(usage.rows_max * 3 / 4, |id| image.topics.by_id(id).is_some());
        }
    }

    #[cold]
    fn identify(&self) -> Known {
        let short = |name: &str| name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned();
        let software = self.peer.counted.lock().as_ref().map(|counted| counted.software.clone());
        let software = software.unwrap_or_default();
        let client = Client {
            user: short(&self.caller.principal.to_string()),
            client_id: short(self.caller.client_id.as_deref().unwrap_or_default()),
            library: short(&software.name),
            version: short(&software.version),
        };
        // The table uses 0 for the clients that it has forgotten.
        (BuildHasherDefault::<DefaultHasher>::new().hash_one(&client).max(1), Arc::new(client))
    }
}

/// Whether another broker fetches as a consumer, to learn the age of a group's lag. That keeps no topic in use.
pub(crate) fn is_from_broker(cx: &RequestContext) -> bool {
    let id = cx.caller.client_id.as_deref().and_then(|id| id.parse().ok());
    id.is_some_and(|id| cx.broker.node.image().brokers.contains_key(&BrokerId(id)))
        && cx.peer.counted.lock().as_ref().is_some_and(|counted| counted.software.name == "kalda")
        && cx.access().shows(Operation::ClusterAction, ResourceKind::Cluster, CLUSTER_NAME)
}

/// The report on one topic with its clients, or on all that the sender may describe.
pub(super) async fn serve(cx: &RequestContext, only: Option<&str>) -> Result<String, ErrorCode> {
    let (broker, caller, only) =
        (Arc::clone(&cx.broker), Arc::clone(&cx.caller), only.map(str::to_owned));
    // The first look at the timestamps of a log reads its indexes.
    let work = move || serde_json::json!(report(&broker, &caller, only.as_deref())).to_string();
    cx.broker.node.aside("kalda-usage", work).await.map_err(|_| ErrorCode::RequestTimedOut)
}

fn report(broker: &Broker, caller: &Caller, only: Option<&str>) -> Report {
    let (image, now) = (broker.node.image(), broker.node.clock.wall_ms());
    // The clients of a view use the records of its source.
    let mut views: BTreeMap<TopicId, Vec<TopicId>> = BTreeMap::new();
    for view in image.topics.iter().filter(|topic| topic.view.is_some()) {
        views.entry(image.source_of(view).id).or_default().push(view.id);
    }
    let is_wanted = |topic: &&Arc<TopicImage>| match only {
        Some(name) => *topic.name == *name,
        None => broker.cluster.access_control.shows_topic(caller, &topic.name),
    };
    let mut topics = BTreeMap::new();
    for topic in image.topics.iter().filter(is_wanted) {
        let mut found = of_logs(broker, image.source_of(topic).id, now);
        if topic.view.is_some() {
            let own_ms = of_logs(broker, topic.id, now).since_ms;
            found = TopicReport {
                is_view: true,
                since_ms: found.since_ms.max(own_ms),
                ..TopicReport::default()
            };
        }
        for id in views.get(&topic.id).into_iter().flatten().chain([&topic.id]) {
            for table in broker.clients.usage.tables.all() {
                let table = table.lock();
                found.last_write_ms = found.last_write_ms.max(table.last_ms(*id, Role::Writer));
                found.last_read_ms = found.last_read_ms.max(table.last_ms(*id, Role::Reader));
                if only.is_some() {
                    found.clients.extend(table.clients(*id, now));
                }
            }
        }
        if found != TopicReport::default() {
            let tables = || broker.clients.usage.tables.all();
            let rate = |role| tables().map(|table| table.lock().rate(topic.id, role, now)).sum();
            found.rates = Some([Role::Writer, Role::Reader].map(rate));
            topics.insert(topic.name.to_string(), found);
        }
    }
    Report { now_ms: now.0, topics }
}

/// What the replicas on this broker say of a topic.
fn of_logs(broker: &Broker, topic: TopicId, now: WallMs) -> TopicReport {
    let (mut found, monotonic) = (TopicReport::default(), broker.node.clock.monotonic_ms());
    for hosted in broker.replicas.partitions.of_topic(topic) {
        found.since_ms = found.since_ms.max(Some(now.0 - (monotonic.0 - hosted.since_ms.0)));
        if let Some((size, newest_ms)) = led_log(&hosted) {
            found.sizes.insert(hosted.index, size);
            // A producer can write any timestamp.
            found.last_write_ms = found.last_write_ms.max(newest_ms.filter(|ms| *ms <= now.0));
        }
    }
    found
}

/// The size and the latest timestamp of a log, on its leader.
fn led_log(hosted: &HostedPartition) -> Option<(u64, Option<i64>)> {
    let read = hosted.with_log(|log, partition| {
        partition.is_leader().then(|| (log.size_bytes(), log.newest_timestamp().ok().flatten()))
    });
    read.ok()?
}
