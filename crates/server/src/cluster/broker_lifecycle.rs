//! The life cycle of this broker in the cluster (`BrokerLifecycleManager`). It registers, applies
//! the metadata, opens its logs and is unfenced. Then it sends regular heartbeats, and requests a
//! controlled shutdown before it ends.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kalda_env::{LogLimit, Rng};
use kalda_metadata::Image;
use kalda_model::{
    BrokerEpoch, CLUSTER_METADATA_TOPIC, CollectTree as _, DirectoryId, Offset, Uuid,
};
use kalda_partitions::Room;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::broker_heartbeat::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, LogEnd,
};
use kalda_protocol::messages::broker_registration::{
    BrokerRegistrationRequest, Listener, UncleanPartitions,
};
use kalda_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, RequestPartitionData, RequestTopicData,
};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::Cluster;
use crate::cluster::peer::{ControllerChannel, Link, PeerError, ask_active};
use crate::cluster::publication::Publication;
use crate::cluster::{cordoned, directory_history, history, leases, releases};
use crate::config::settings::wanted_replicas;
use crate::node::opened::OpenedDirectories;
use crate::node::start_error::{MIGRATING, StartError};
use crate::node::{Node, locations};

/// How long a stopping broker waits until its leaderships are moved. Docker kills a container ten seconds after the
/// signal, and the rest of that time is for closing the logs.
const HAND_OVER_MAX: Duration = Duration::from_secs(7);
/// How long it waits for its disks before that.
const LAST_STAMP_MAX: Duration = Duration::from_millis(500);

/// The pause after the controller refused a registration that it may accept later.
const REGISTRATION_RETRY: Duration = Duration::from_millis(100);
/// The time until the first message about waiting for the controllers.
const WAITING: Duration = Duration::from_millis(500);
/// The interval of such messages after that.
const STILL_WAITING: Duration = Duration::from_secs(5);
/// The interval of heartbeats while the broker's state must change.
const HEARTBEAT_SOON: Duration = Duration::from_millis(20);

/// The state that this broker requests from the controller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Wish {
    Serve,
    End,
}

/// Requests a controlled shutdown, and receives the controller's permission.
#[derive(Debug)]
pub(crate) struct Lifecycle {
    wish: watch::Sender<Wish>,
    /// Whether the controller has permitted the shutdown.
    is_over: watch::Sender<bool>,
    /// Makes the next heartbeat due at once.
    news: tokio::sync::Notify,
    /// The ids of log directories that could not be opened. Set before the registration.
    unopened: OnceLock<Vec<DirectoryId>>,
    /// The logs of partitions without a leader. Each heartbeat repeats them, because the controller may be new.
    pub(crate) log_ends: parking_lot::Mutex<Vec<LogEnd>>,
}

/// What a node does after its start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Begun {
    Broker,
    OnlyController,
}

impl Default for Lifecycle {
    fn default() -> Self {
        Self {
            wish: watch::Sender::new(Wish::Serve),
            is_over: watch::Sender::new(false),
            news: tokio::sync::Notify::new(),
            unopened: OnceLock::new(),
            log_ends: parking_lot::Mutex::default(),
        }
    }
}

impl Lifecycle {
    /// Asks the controller to move this broker's leaderships. Returns when that is done, or after a
    /// timeout.
    pub(crate) async fn end(&self, cluster: &Cluster) {
        let node = &cluster.node;
        if node.epoch().0 < 0 || !node.config.settings.lifecycle.has_controlled_shutdown {
            return;
        }
        if history::has_other_brokers(node) {
            // So no copy from this run can pass for the stopped broker.
            let _slow_disk = timeout(LAST_STAMP_MAX, history::report(cluster)).await;
        }
        let mut over = self.is_over.subscribe();
        self.wish.send_replace(Wish::End);
        let longest = node.config.settings.lifecycle.session_timeout.min(HAND_OVER_MAX);
        if timeout(longest, over.wait_for(|over| *over)).await.is_err() {
            return tracing::warn!(
                "the controller did not move the leaderships of this broker in time"
            );
        }
        // Until this broker knows the new leaders, it does not know that they wait for its last records.
        node.until_seen(|image| image.brokers.get(&node.id).is_none_or(|own| own.fenced)).await;
    }

    /// Sends the next heartbeat at once, for example after a log directory failed.
    pub(crate) fn hurry(&self) {
        self.news.notify_one();
    }
}

/// Registers this broker and opens its logs. Returns once it is unfenced.
pub(crate) async fn begin(
    cluster: &Arc<Cluster>,
    mut opened: OpenedDirectories,
    publications: &mpsc::UnboundedSender<Publication>,
) -> Result<Begun, StartError> {
    // Only the recovery of the logs shows whether a crash lost records. The logs are opened
    // according to the metadata, which must contain this registration first. So the first
    // registration assumes that no records were lost.
    until_metadata_is_current(cluster).await?;
    if cluster.node.image().is_migrating_from_zookeeper() {
        return Err(StartError(MIGRATING.to_owned()));
    }
    releases::check(&cluster.node).await?;
    if cluster.node.image().is_decommissioned(cluster.node.id) {
        return stay_out(&cluster.node);
    }
    directory_history::compare(&cluster.node, &mut opened).await?;
    let known = cluster.node.image().brokers.get(&cluster.node.id).cloned();
    if known.as_ref().is_some_and(|known| !known.checks_locations()) {
        locations::keep_those_in_use(&cluster.node);
    }
    let previous = opened.complete_for(known.map(|known| known.epoch));
    let mut registration = registration(cluster, previous);
    register(cluster, &mut registration).await?;
    until_published(&cluster.node).await;
    let (hosted, is_hosted) = oneshot::channel();
    let _ended = publications.send(Publication::Host { opened, hosted });
    let doubts = match is_hosted.await {
        Ok(hosted) => hosted?,
        Err(_) => return Err(StartError("the metadata publisher ended".to_owned())),
    };
    if !doubts.is_empty() && previous.is_some() {
        // The first registration assumed that no records were lost. Register again as a broker that
        // may have lost some.
        tracing::warn!(
            "some logs may lack records that other replicas have: this broker must catch up before it rejoins their ISRs"
        );
        registration.incarnation_id = incarnation(&*cluster.node.rng);
        registration.previous_broker_epoch = -1;
        for (topic_id, partitions) in doubts.by_topic() {
            registration.kalda_unclean_topics.push(topic_id);
            if !partitions.is_empty() {
                registration
                    .kalda_unclean_partitions
                    .push(UncleanPartitions { topic_id, partitions });
            }
        }
        register(cluster, &mut registration).await?;
        until_published(&cluster.node).await;
    }
    history::on_registered(cluster).await;
    until_unfenced(cluster, registration).await.map(|()| Begun::Broker)
}

fn stay_out(node: &Node) -> Result<Begun, StartError> {
    let id = node.id;
    let line = format!(
        "broker {id} was decommissioned: to take it back, run `kalda broker undrain {id}` and start it again"
    );
    if !node.config.roles.controller {
        return Err(StartError(line));
    }
    tracing::warn!("{line}. This node continues as a controller");
    Ok(Begun::OnlyController)
}

async fn until_unfenced(
    cluster: &Arc<Cluster>,
    mut registration: BrokerRegistrationRequest,
) -> Result<(), StartError> {
    loop {
        match heartbeat(cluster, &cluster.controller_channel, Wish::Serve).await {
            Ok(response) if response.error_code == 0 && !response.is_fenced => {
                // Clients get this node's metadata, which must have a broker.
                let is_active = |image: &Image| {
                    image.brokers.get(&cluster.node.id).is_some_and(|known| !known.fenced)
                };
                cluster.node.until_seen(is_active).await;
                return Ok(());
            }
            Ok(response) if response.error_code == ErrorCode::StaleBrokerEpoch.code() => {
                register(cluster, &mut registration).await?;
                until_published(&cluster.node).await;
            }
            Ok(_) => sleep(HEARTBEAT_SOON).await,
            Err(error) => {
                tracing::warn!("waiting for the controller to unfence this broker: {error}")
            }
        }
        if cluster.node.is_stopping() {
            return Err(StartError("stopped while starting".to_owned()));
        }
    }
}

/// Waits until this node has applied all metadata that the quorum leader has now, and logs while
/// there is no leader. The metadata contains this broker's previous registration. If the broker
/// named an older one, the controller would assume that it lost records. A node that is also a
/// controller waits without a timeout, because the others need it to elect a leader.
async fn until_metadata_is_current(cluster: &Cluster) -> Result<(), StartError> {
    let request = describe_quorum();
    let here = async || {
        let description = cluster.quorum.describe().await?;
        let own = description.replicas.iter().find(|it| it.replica.id == cluster.node.id);
        own.filter(|_| description.is_leader)?.end_offset
    };
    let there = async |link: Link| Ok(end_of_leader(&link.call(&request).await?));
    let deadline = Instant::now() + cluster.node.config.settings.lifecycle.registration_timeout;
    let mut patience = WAITING;
    loop {
        // The next leader may lack the end of this leader's log. So each attempt requests it again.
        let known = async {
            let end = ask_active(cluster, here, there).await?.response;
            cluster.node.published(end).await;
            Ok::<_, PeerError>(())
        };
        let why = match timeout(patience, known).await {
            // A node that refuses the leader's metadata must not register either.
            Ok(Ok(())) if cluster.node.is_stopping() => PeerError::NoController,
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error,
            Err(_) => PeerError::NoController,
        };
        if cluster.node.is_stopping() {
            return Err(StartError("stopped while starting".to_owned()));
        }
        if Instant::now() >= deadline && !cluster.node.config.roles.controller {
            return Err(StartError(format!("no controller accepted this broker: {why}")));
        }
        patience = STILL_WAITING;
        let quorum = &cluster.node.config.quorum;
        // Many configurations name the same controllers in both settings.
        let named = quorum.voters.values().chain(&quorum.bootstrap).map(ToString::to_string);
        let named = named.collect_tree::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(", ");
        tracing::info!("waiting for a majority of the controllers to elect a leader: {named}");
    }
}

pub(super) fn describe_quorum() -> DescribeQuorumRequest {
    let partitions = vec![RequestPartitionData { partition_index: 0 }];
    let topic = RequestTopicData { topic_name: CLUSTER_METADATA_TOPIC.to_owned(), partitions };
    DescribeQuorumRequest { topics: vec![topic] }
}

/// The end of the leader's log, if the response is from the leader.
fn end_of_leader(response: &DescribeQuorumResponse) -> Option<Offset> {
    let part = response.topics.first()?.partitions.first()?;
    let mut replicas = part.current_voters.iter().chain(&part.observers);
    let leader = replicas.find(|replica| replica.replica_id == part.leader_id)?;
    (part.error_code == 0).then_some(Offset(leader.log_end_offset))
}

/// Waits until this node has applied the metadata with its registration.
async fn until_published(node: &Node) {
    node.published(Offset(node.epoch().0 + 1)).await;
}

/// Sends heartbeats until the broker stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let every = cluster.node.config.settings.lifecycle.heartbeat_interval;
    let mut wish = cluster.lifecycle.wish.subscribe();
    let (mut is_fenced, mut is_unregistered) = (false, false);
    let log_limit = LogLimit::default();
    // The shared connection may belong to an event loop whose write blocks.
    let channel = ControllerChannel::default();
    loop {
        let now = *wish.borrow_and_update();
        let pause = match now {
            Wish::Serve if is_fenced => HEARTBEAT_SOON * 5,
            Wish::Serve => every,
            Wish::End => HEARTBEAT_SOON,
        };
        tokio::select! {
            biased;
            () = cluster.node.stopping() => return,
            _ = wish.changed() => {}
            () = cluster.lifecycle.news.notified() => {}
            () = cluster.leases.wanted() => {}
            () = sleep(pause) => {}
        }
        let now = *wish.borrow_and_update();
        let response = tokio::select! {
            biased;
            () = cluster.node.stopping() => return,
            response = heartbeat(&cluster, &channel, now) => response,
        };
        match response {
            Ok(response) if response.error_code == 0 => {
                if response.is_fenced && !is_fenced && now == Wish::Serve {
                    let why = match cluster.disk_watch.is_stuck(&cluster.node) {
                        true => "one of its event loops is blocked",
                        false => "the controller did not receive its heartbeats in time",
                    };
                    tracing::warn!("this broker is fenced: {why}");
                } else if is_fenced && !response.is_fenced {
                    tracing::info!("this broker is unfenced");
                }
                is_fenced = response.is_fenced;
                if response.should_shut_down && now == Wish::End {
                    cluster.lifecycle.is_over.send_replace(true);
                    return;
                }
            }
            Ok(response) if response.error_code == ErrorCode::StaleBrokerEpoch.code() => {
                let known = cluster.node.image().brokers.get(&cluster.node.id).map(|it| it.epoch);
                if known == Some(cluster.node.epoch()) {
                    // The next fetch of the metadata shows the cause, which may be another history.
                    is_fenced = true;
                    continue;
                }
                if known.is_some() {
                    cluster.node.stop.ask(Some(format!(
                        "another process was registered as node {}: give each its own node.id",
                        cluster.node.id
                    )));
                    return;
                }
                if !std::mem::replace(&mut is_unregistered, true) {
                    on_unregistered(&cluster);
                }
            }
            Ok(response) => {
                let error = ErrorCode::from_code(response.error_code);
                let error = error.unwrap_or(ErrorCode::UnknownServerError);
                if log_limit.due(cluster.node.clock.monotonic_ms()).is_some() {
                    tracing::warn!("the controller refused a heartbeat: {error}");
                }
            }
            Err(error) => {
                if log_limit.due(cluster.node.clock.monotonic_ms()).is_some() {
                    tracing::warn!("no heartbeat reached the controller: {error}");
                }
            }
        }
    }
}

/// Handles the removal of this broker from the cluster by an operator (`kalda broker
/// decommission`).
fn on_unregistered(cluster: &Cluster) {
    if cluster.node.config.roles.controller {
        tracing::info!(
            "broker {0} was removed from the cluster; this node continues as a controller. To add the broker again, restart it, after `kalda broker undrain {0}` if it was decommissioned",
            cluster.node.id
        );
    } else {
        tracing::info!("broker {} was removed from the cluster: it stops", cluster.node.id);
        cluster.node.stop.ask(None);
    }
}

/// The ids of log directories that could not be opened: those of this broker's replicas that no other
/// directory has. The directories themselves cannot be read.
fn unopened(node: &Node) -> Vec<DirectoryId> {
    let directories = &node.directories;
    if directories.iter().all(|directory| directory.id != DirectoryId::ZERO) {
        return Vec::new();
    }
    let image = node.image();
    let partitions = image.topics.iter().flat_map(|topic| topic.partitions.values());
    let ours = partitions.filter(|partition| partition.replicas.contains(&node.id));
    let assigned: BTreeSet<_> =
        ours.map(|partition| partition.directory_of(node.id)).collect_tree();
    let is_unopened = |id: &DirectoryId| {
        *id > DirectoryId::LOST_DIRECTORY
            && !directories.iter().any(|directory| directory.id == *id)
    };
    assigned.into_iter().filter(is_unopened).collect()
}

async fn heartbeat(
    cluster: &Arc<Cluster>,
    channel: &ControllerChannel,
    wish: Wish,
) -> Result<BrokerHeartbeatResponse, PeerError> {
    let offline =
        cluster.node.directories.iter().filter(|directory| {
            directory.storage.is_offline() && directory.id != DirectoryId::ZERO
        });
    let unopened = cluster.lifecycle.unopened.get().into_iter().flatten().copied();
    let leases = cluster.leases.request();
    let request = BrokerHeartbeatRequest {
        broker_id: cluster.node.id.0,
        broker_epoch: cluster.node.epoch().0,
        // The offset of the last record that this node has applied.
        current_metadata_offset: cluster.node.published_end().0 - 1,
        want_fence: cluster.disk_watch.is_stuck(&cluster.node),
        want_shut_down: wish == Wish::End,
        offline_log_dirs: offline.map(|directory| directory.id).chain(unopened).collect(),
        cordoned_log_dirs: cordoned::for_controller(&cluster.node),
        kalda_short_log_dirs: with_room(&cluster.node, &[Room::Short]),
        kalda_full_log_dirs: with_room(&cluster.node, &[Room::Full, Room::Exhausted]),
        kalda_loads: cluster.balancing.outgoing.lock().take().into_iter().collect(),
        kalda_leases: leases.topics.clone(),
        kalda_sync_times: cluster.disk_watch.sync_times(),
        kalda_stamps: cluster.history.reported(),
        kalda_log_ends: cluster.lifecycle.log_ends.lock().clone(),
        kalda_wanted_replicas: wanted_replicas(
            &cluster.node.config.settings,
            &cluster.node.image(),
            cluster.node.id,
        ),
    };
    let response = channel.call(cluster, &request).await?;
    leases::on_response(cluster, leases, &response);
    Ok(response)
}

/// The online log directories with one of these rooms, so that the controller moves their leaderships.
fn with_room(node: &Node, rooms: &[Room]) -> Vec<DirectoryId> {
    let online = node.directories.iter().filter(|directory| !directory.storage.is_offline());
    online.filter(|it| rooms.contains(&it.last_room())).map(|it| it.id).collect()
}

/// Registers this run of the broker. Waits for a controller, and until the session of an earlier
/// run has expired.
async fn register(
    cluster: &Arc<Cluster>,
    registration: &mut BrokerRegistrationRequest,
) -> Result<(), StartError> {
    let deadline = Instant::now() + cluster.node.config.settings.lifecycle.registration_timeout;
    let mut logged_at = Instant::now();
    let mut why;
    loop {
        let asked = tokio::select! {
            biased;
            asked = cluster.controller_channel.call(cluster, registration) => asked,
            () = cluster.node.stopping() => {
                return Err(StartError("stopped while starting".to_owned()));
            }
            () = sleep(STILL_WAITING) => Err(PeerError::NoController),
        };
        match asked {
            Ok(response) if response.error_code == 0 => {
                cluster.node.set_epoch(BrokerEpoch(response.broker_epoch));
                return Ok(());
            }
            Ok(response) => {
                let error = ErrorCode::from_code(response.error_code);
                let error = error.unwrap_or(ErrorCode::UnknownServerError);
                why = refusal(cluster, error);
                let is_final = matches!(
                    error,
                    ErrorCode::InconsistentClusterId
                        | ErrorCode::UnsupportedVersion
                        | ErrorCode::InvalidRegistration
                );
                if is_final {
                    return Err(StartError(why));
                }
                if logged_at.elapsed() >= STILL_WAITING {
                    logged_at = Instant::now();
                    tracing::warn!("{why}");
                }
                sleep(REGISTRATION_RETRY).await;
            }
            Err(error) => {
                why = format!("no controller accepted this broker: {error}");
                tracing::info!("waiting for the controllers to elect a leader");
            }
        }
        if Instant::now() >= deadline {
            return Err(StartError(why));
        }
    }
}

fn refusal(cluster: &Cluster, error: ErrorCode) -> String {
    match error {
        ErrorCode::DuplicateBrokerRegistration => format!(
            "another process is registered as node {}: give each its own node.id; if it was just killed, its session ends within {} ms",
            cluster.node.id,
            cluster.node.config.settings.lifecycle.session_timeout.as_millis()
        ),
        ErrorCode::InconsistentClusterId => format!(
            "this node belongs to cluster {}, but the controllers belong to another: use other log.dirs or other controllers",
            cluster.node.cluster_id
        ),
        ErrorCode::UnsupportedVersion => "this version does not support the features of the cluster: see the log of the active controller".to_owned(),
        other => format!("the controller refused this broker ({other}): see the controller's log"),
    }
}

fn incarnation(rng: &dyn Rng) -> Uuid {
    Uuid::from_bytes(kalda_env::random_uuid_bytes(rng))
}

fn registration(cluster: &Cluster, previous: Option<BrokerEpoch>) -> BrokerRegistrationRequest {
    let ours = cluster.listeners.iter().filter(|bound| !bound.listener.is_controllers);
    let listeners = ours.map(|bound| {
        let address = cluster.advertised(bound);
        Listener {
            name: bound.listener.name.clone(),
            host: address.host,
            port: address.port,
            security_protocol: bound.listener.protocol.code(),
        }
    });
    let directories = cluster.node.directories.iter();
    let opened = directories.filter(|directory| directory.id != DirectoryId::ZERO);
    // The first heartbeat reports that they are offline. Without them, the controller would take
    // their disks for replaced ones, and their replicas for lost.
    let unopened = cluster.lifecycle.unopened.get_or_init(|| unopened(&cluster.node));
    BrokerRegistrationRequest {
        broker_id: cluster.node.id.0,
        cluster_id: cluster.node.cluster_id.clone(),
        incarnation_id: incarnation(&*cluster.node.rng),
        listeners: listeners.collect(),
        features: releases::features(&cluster.node),
        rack: cluster.node.config.settings.lifecycle.rack.clone(),
        log_dirs: opened.map(|directory| directory.id).chain(unopened.iter().copied()).collect(),
        previous_broker_epoch: previous.map_or(-1, |epoch| epoch.0),
        ..BrokerRegistrationRequest::default()
    }
}

#[cfg(test)]
mod tests {
    use kalda_protocol::messages::describe_quorum::{
        ReplicaState, ResponsePartitionData, ResponseTopicData,
    };

    use super::*;

    #[test]
    fn only_the_leader_knows_the_end_of_the_metadata() {
        let replica = |replica_id, log_end_offset| ReplicaState {
            replica_id,
            log_end_offset,
            ..ReplicaState::default()
        };
        let mut part = ResponsePartitionData {
            leader_id: 2,
            current_voters: vec![replica(1, 70), replica(2, 80)],
            observers: vec![replica(3, 60)],
            ..ResponsePartitionData::default()
        };
        let response = |part: &ResponsePartitionData| DescribeQuorumResponse {
            topics: vec![ResponseTopicData {
                topic_name: CLUSTER_METADATA_TOPIC.to_owned(),
                partitions: vec![part.clone()],
            }],
            ..DescribeQuorumResponse::default()
        };
        assert_eq!(end_of_leader(&response(&part)), Some(Offset(80)));
        part.leader_id = -1;
        assert_eq!(end_of_leader(&response(&part)), None);
        part.leader_id = 2;
        part.error_code = ErrorCode::NotLeaderOrFollower.code();
        assert_eq!(end_of_leader(&response(&part)), None);
        assert_eq!(end_of_leader(&DescribeQuorumResponse::default()), None);
    }
}
