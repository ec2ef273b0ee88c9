//! Repeats backups while `backup.url` is set.
//!
//! The running broker with the lowest id makes them, on a thread of its own, as a client with the
//! login of the brokers. The store tells when the last one was made, so nothing else is remembered.
//! Two brokers that both take the duty do no harm: only one can finish a backup with its number.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kalda_bucket::Location;
use kalda_client::{Client, Environment, HostPort};
use kalda_metadata::config::broker_key;
use kalda_moves::erase::Place;
use kalda_moves::locations::Use;
use kalda_moves::query::{Query, Schedule};
use kalda_moves::{Error, Keep, Repository, SaveOptions, Summary};
use kalda_net::{Listener, Net, Pending, Stream};
use kalda_protocol::messages::describe_cluster::DescribeClusterRequest;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::erasures::Erasures;
use crate::cluster::Cluster;
use crate::node::{Node, locations};
use crate::requests::broker::Broker;
use crate::requests::peer_login;

/// The longest time until a broker looks again whether the duty is its own, or repeats a failure.
const CHECK_MS_MAX: i64 = 60_000;
/// How long an erasure repeats a request to the store before it reports the error, and then pauses.
const ERASE_PATIENCE: Duration = Duration::from_secs(5);

/// The state of the scheduled backups, for tools and metrics.
#[derive(Debug, Default)]
pub(crate) struct Scheduled {
    state: Mutex<Schedule>,
    pub(crate) erasures: Erasures,
}

#[derive(Clone, PartialEq, Eq)]
struct Plan {
    url: String,
    interval_ms: i64,
    keep: Option<String>,
    key_file: Option<PathBuf>,
    options_file: Option<PathBuf>,
    uses: Vec<Use>,
}

/// Connections on which the client is logged in as this broker.
#[derive(Debug)]
struct BrokerNet {
    cluster: Arc<Cluster>,
    /// The advertised address of this broker, and the one at which it reaches itself.
    own: (HostPort, HostPort),
}

impl Scheduled {
    pub(crate) fn state(&self) -> Schedule {
        self.state.lock().clone()
    }
}

/// Follows the settings until the node stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    let mut published = broker.node.subscribe();
    loop {
        let plan = Plan::of(&broker.node);
        *broker.backups.state.lock() = Schedule::default();
        broker.backups.erasures.clear();
        tokio::select! {
            biased;
            () = broker.node.stopping() => return,
            () = published.wait_for(|_| Plan::of(&broker.node) != plan) => {}
            () = follow(&broker, plan.as_ref()) => {}
        }
    }
}

async fn follow(broker: &Arc<Broker>, plan: Option<&Plan>) {
    let Some(plan) = plan else { return std::future::pending().await };
    let (clock, state) = (&broker.node.clock, &broker.backups.state);
    let check_ms = plan.interval_ms.min(CHECK_MS_MAX);
    loop {
        erase(broker, plan).await;
        let until_due =
            |newest: &Summary| newest.time_ms.saturating_add(plan.interval_ms) - clock.wall_ms().0;
        let due_ms = state.lock().newest.as_ref().map_or(0, until_due);
        let pause_ms = if due_ms > 0 {
            due_ms.min(check_ms)
        } else if has_duty(broker).await {
            state.lock().is_running = true;
            let (broker, plan) = (Arc::clone(broker), plan.clone());
            let outcome =
                on_thread("kalda-backup", async move || back_up(&broker, &plan).await).await;
            let mut state = state.lock();
            (state.is_running, state.error) = (false, outcome.err());
            state
                .error
                .iter()
                .for_each(|error| tracing::error!("the scheduled backup failed: {error}"));
            if state.error.is_some() { check_ms } else { 0 }
        } else {
            *state.lock() = Schedule::default();
            check_ms
        };
        let mut pause = std::pin::pin!(sleep(Duration::from_millis(pause_ms.unsigned_abs())));
        loop {
            tokio::select! {
                biased;
                () = &mut pause => break,
                () = broker.backups.erasures.requested.notified() => erase(broker, plan).await,
            }
        }
    }
}

/// The state of an erasure in the backups, if this broker has a part in them.
pub(crate) async fn erasure_status(broker: &Broker, topic: &str, id: u64) -> Option<Place> {
    Plan::of(&broker.node)?;
    if has_duty(broker).await {
        return Some(broker.backups.erasures.status(topic, id));
    }
    broker.backups.state().is_running.then(|| Place::obstacle("it is making a backup"))
}

/// Does the erasures that clients wait for.
async fn erase(broker: &Arc<Broker>, plan: &Plan) {
    if !broker.backups.erasures.are_due(&broker.node) || !has_duty(broker).await {
        return;
    }
    let (own, plan) = (Arc::clone(broker), plan.clone());
    let work = async move || {
        let repository = plan.open(&own.node).map(|(_, it)| it.with_patience(ERASE_PATIENCE));
        own.backups.erasures.perform(&own.node, repository).await;
        Ok(())
    };
    if let Err(error) = on_thread("kalda-backup", work).await {
        tracing::error!("the erasure in the backups failed: {error}");
    }
    if broker.backups.erasures.are_due(&broker.node) {
        sleep(ERASE_PATIENCE).await;
    }
}

/// Whether no broker with a lower id runs and can make backups.
async fn has_duty(broker: &Broker) -> bool {
    let (cluster, image) = (&broker.cluster, broker.node.image());
    let request = DescribeClusterRequest { kalda_query: Query::Facts.text(), ..Default::default() };
    for lower in image.brokers.values().filter(|it| it.id < broker.node.id && !it.fenced) {
        let response = crate::coordinators::runtime::remote::ask(cluster, lower.id, &request).await;
        if response.is_ok_and(|response| !response.kalda_result.is_empty()) {
            return false;
        }
    }
    true
}

/// Compression and encryption must not delay an event loop. The thread ends with this future.
pub(super) async fn on_thread(
    name: &str,
    work: impl AsyncFnOnce() -> Result<(), Error> + Send + 'static,
) -> Result<(), String> {
    let (mut done, outcome) = oneshot::channel();
    let work = move || {
        let outcome = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Err(error) => Err(error.to_string()),
            Ok(runtime) => runtime.block_on(async {
                tokio::select! {
                    biased;
                    () = done.closed() => Ok(()),
                    outcome = work() => outcome.map_err(|error| error.to_string()),
                }
            }),
        };
        let _cancelled = done.send(outcome);
    };
    std::thread::Builder::new().name(name.to_owned()).spawn(work).map_err(|it| it.to_string())?;
    outcome.await.map_err(|_| "its thread has failed")?
}

async fn back_up(broker: &Broker, plan: &Plan) -> Result<(), Error> {
    let keep = plan.keep.as_deref().map(str::parse::<Keep>).transpose().map_err(Error::Refused)?;
    let (location, repository) = plan.open(&broker.node)?;
    let now_ms = broker.node.clock.wall_ms().0;
    // A store that is not there is reported at once.
    match repository.clone().with_patience(Duration::ZERO).newest().await {
        Ok(Some(newest)) if now_ms - newest.time_ms < plan.interval_ms => {
            broker.backups.state.lock().newest = Some(newest);
            return Ok(());
        }
        Ok(newest) => broker.backups.state.lock().newest = newest,
        // The next backup does without it.
        Err(Error::Damaged { .. }) => {}
        Err(error) => return Err(error),
    }
    let admin = client(broker, "kalda-backup")?.admin();
    let notes = |note| tracing::warn!("backup: {note}");
    // The operator has allowed the place.
    let (keys, options) = (super::credentials(&broker.node.image()), SaveOptions::default());
    let saved =
        kalda_moves::save_with_keys(&admin, &repository, options, Some(&keys), &notes).await?;
    tracing::info!("backup {} is at {location}, with {} new bytes", saved.number, saved.new_bytes);
    broker.backups.state.lock().newest = Some(saved);
    repository.prune(keep).await.map(drop)
}

pub(super) fn client(broker: &Broker, id: &str) -> Result<Client, Error> {
    let (cluster, name) = (Arc::clone(&broker.cluster), &broker.node.config.inter_broker_listener);
    let bound = cluster.listeners.iter().find(|bound| bound.listener.name == *name);
    let bound = bound.ok_or_else(|| Error::Refused(format!("there is no listener {name}")))?;
    // A node in a container often cannot reach its own advertised address.
    let ip = bound.address.ip();
    let host = if ip.is_unspecified() { "localhost".to_owned() } else { ip.to_string() };
    let own = (cluster.advertised(bound), HostPort { host, port: bound.address.port() });
    let builder = Client::builder(&own.0.to_string()).client_id(id);
    let net = Arc::new(BrokerNet { cluster, own });
    Ok(builder.environment(Environment { net, ..environment(&broker.node) }).build()?)
}

pub(super) fn environment(node: &Node) -> Environment {
    let (clock, rng, net) = (Arc::clone(&node.clock), Arc::clone(&node.rng), Arc::clone(&node.net));
    Environment { clock, rng, net }
}

impl Plan {
    fn open(&self, node: &Node) -> Result<(Location, Repository), Error> {
        locations::check(node, &self.uses).map_err(Error::Refused)?;
        let location = Repository::locate(&self.url, self.options_file.as_deref())?;
        let repository = Repository::open(&*node.buckets, &location, self.key_file.as_deref())?;
        Ok((location, repository))
    }

    fn of(node: &Node) -> Option<Self> {
        let image = node.image();
        let setting = |name: &str| {
            let value = node.config_sources(&image).broker(broker_key(name)?).value?;
            Some(value.trim().to_owned()).filter(|value| !value.is_empty())
        };
        Some(Self {
            url: setting("backup.url")?,
            interval_ms: setting("backup.interval.ms")?.parse().ok()?,
            keep: setting("backup.keep"),
            key_file: setting("backup.key.file").map(Into::into),
            options_file: setting("backup.store.config.file").map(Into::into),
            uses: Use::of_backup(setting),
        })
    }
}

impl Net for BrokerNet {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> Pending<'a, Stream> {
        Box::pin(async move {
            let (advertised, own) = &self.own;
            let is_own = advertised.host == host && advertised.port == port;
            let (dialled, port) = if is_own { (own.host.as_str(), own.port) } else { (host, port) };
            let stream = self.cluster.node.net.connect(dialled, port).await?;
            peer_login::as_broker(&self.cluster, stream, host).await
        })
    }

    fn bind(&self, _: &str, _: u16, _: i32) -> io::Result<Box<dyn Listener>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
