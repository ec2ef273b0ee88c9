//! One queue for a worker without a membership: its partitions, their leaders, and the requests to these.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kalda_model::{BrokerId, TopicPartition, Uuid};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::share_fetch::{
    FetchPartition, FetchTopic, ShareFetchRequest, ShareFetchResponse, TAKE, WATCH,
};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::{Job, Receipt, may_pass};
use crate::admin::Admin;
use crate::cluster::{AutoCreate, Cluster};
use crate::consumer::share::acquired::Acquired;
use crate::consumer::share::membership;
use crate::{Error, Result};

/// The member id and the session epoch of a request without a session. A broker that does not know such requests finds
/// no such session.
pub(super) const NO_MEMBER: &str = "kalda-queue";
pub(super) const NO_SESSION: i32 = i32::MAX;

/// After this time, new partitions and topics are looked for.
const ROUTES_LAST: Duration = Duration::from_secs(15);

/// The same after a failure.
const STALE_ROUTES_LAST: Duration = Duration::from_millis(100);

/// How long a leader may hold a watch.
const WATCH_MS: i32 = 5_000;

/// A leader that takes longer must not keep the workers from the others.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);

/// The most bytes of records in a response, unless the first batch is larger.
const BYTES_MAX: i32 = 4 << 20;

#[derive(Debug)]
pub(super) struct Source {
    group: String,
    topics: BTreeSet<String>,
    admin: Admin,
    takes: Arc<Cluster>,
    /// A broker serves the requests of a connection in order, so those that wait have their own.
    watches: Arc<Cluster>,
    routes: Mutex<Arc<Routes>>,
    /// When the routes were found. It is locked while they are looked for.
    found: tokio::sync::Mutex<Option<Instant>>,
    /// For how long they count.
    lasts: Mutex<Duration>,
}

/// The partitions by leader and topic.
#[derive(Debug, Default)]
struct Routes {
    led: BTreeMap<BrokerId, BTreeMap<Uuid, Vec<i32>>>,
    names: BTreeMap<Uuid, Arc<str>>,
    lacks_leader: bool,
}

impl Source {
    pub(super) fn new(
        group: &str,
        topics: &[&str],
        admin: Admin,
        takes: Arc<Cluster>,
        watches: Arc<Cluster>,
    ) -> Self {
        let (group, topics) =
            (group.to_owned(), topics.iter().map(|topic| (*topic).to_owned()).collect());
        let (routes, found, lasts) = Default::default();
        Self { group, topics, admin, takes, watches, routes, found, lasts }
    }

    pub(super) fn leaders(&self) -> Vec<BrokerId> {
        self.routes.lock().led.keys().copied().collect()
    }

    /// Asks the leaders until one has jobs. `turn` chooses the first.
    pub(super) async fn take(&self, count: i32, turn: usize) -> Result<Vec<Job>> {
        let routes = self.current_routes().await?;
        let mut nothing = if routes.lacks_leader {
            Err(ErrorCode::LeaderNotAvailable.into())
        } else {
            Ok(Vec::new())
        };
        let first = turn.checked_rem(routes.led.len()).unwrap_or(0);
        for leader in routes.led.keys().cycle().skip(first).take(routes.led.len()) {
            let request = ShareFetchRequest {
                kalda_step: TAKE,
                max_records: count,
                batch_size: count,
                ..self.request(&routes, *leader)
            };
            match call(&self.takes, *leader, &request)
                .await
                .and_then(|response| self.jobs(&routes, response))
            {
                Ok(jobs) if jobs.is_empty() => {}
                Ok(jobs) => return Ok(jobs),
                Err(error) => {
                    self.doubt();
                    // The topic may have a new id, or a new partition no state yet.
                    let is_stale = matches!(
                        error.code(),
                        Some(ErrorCode::UnknownTopicId | ErrorCode::InvalidRequest)
                    );
                    if !is_stale && !may_pass(&error) {
                        return Err(error);
                    }
                    nothing =
                        Err(if is_stale { ErrorCode::LeaderNotAvailable.into() } else { error });
                }
            }
        }
        nothing
    }

    /// Returns when the leader has a job, or after some seconds.
    pub(super) async fn watch(&self, leader: BrokerId) -> Result<()> {
        let routes = Arc::clone(&self.routes.lock());
        let request = ShareFetchRequest {
            kalda_step: WATCH,
            max_records: 1,
            max_wait_ms: WATCH_MS,
            ..self.request(&routes, leader)
        };
        let watched = call(&self.watches, leader, &request).await;
        if watched.is_err() {
            // These connections have their own addresses of the brokers.
            self.watches.refresh(Some(Vec::new()), AutoCreate::Forbidden).await?;
        }
        watched.map(drop)
    }

    fn doubt(&self) {
        *self.lasts.lock() = STALE_ROUTES_LAST;
    }

    async fn current_routes(&self) -> Result<Arc<Routes>> {
        let mut found = self.found.lock().await;
        if found.is_none_or(|at| at.elapsed() >= *self.lasts.lock()) {
            let routes = match self.find_routes().await {
                // The leaders may well serve without the group's coordinator.
                Err(error) if may_pass(&error) && found.is_some() => {
                    Arc::clone(&self.routes.lock())
                }
                routes => Arc::new(routes?),
            };
            *self.lasts.lock() = if routes.lacks_leader { STALE_ROUTES_LAST } else { ROUTES_LAST };
            (*self.routes.lock(), *found) = (routes, Some(Instant::now()));
        }
        Ok(Arc::clone(&self.routes.lock()))
    }

    async fn find_routes(&self) -> Result<Routes> {
        let started = match self.admin.list_share_group_starts(&self.group).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Vec::new(),
            starts => starts?,
        };
        let started = BTreeSet::from_iter(started.into_iter().map(|start| start.partition));
        let mut topics = self.topics.clone();
        if topics.is_empty() {
            topics.extend(started.iter().map(|at| at.topic.to_string()));
        }
        // A worker must not bring back a queue that was deleted while it ran.
        let has_run = !self.routes.lock().names.is_empty();
        if topics.is_empty() || started.is_empty() && has_run {
            let group = &self.group;
            let message = match self.admin.describe_share_group(group).await {
                Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {
                    Some(format!("There is no queue {group}. `kalda queue create` makes one."))
                }
                described => described.map(|_| {
                    topics.is_empty().then(|| {
                        format!("The queue {group} reads no topic that this user may describe. If its topic was deleted, `kalda queue alter {group} --topic` gives it another.")
                    })
                })?,
            };
            message.map_or(Ok(()), |message| {
                Err(Error::Api { code: ErrorCode::GroupIdNotFound, message })
            })?;
        }
        let (mut routes, mut is_new) = (Routes::default(), false);
        let response = self
            .takes
            .refresh(Some(topics.iter().cloned().collect()), AutoCreate::Forbidden)
            .await?;
        for topic in response.topics {
            let name: Arc<str> = topic.name.unwrap_or_default().into();
            if topic.error_code == ErrorCode::UnknownTopicOrPartition.code() {
                let message =
                    format!("The topic {name} of the queue {} does not exist.", self.group);
                return Err(Error::Api { code: ErrorCode::GroupIdNotFound, message });
            }
            Error::check(topic.error_code, None)?;
            for partition in topic.partitions {
                is_new |=
                    !started.contains(&TopicPartition::new(&*name, partition.partition_index));
                routes.lacks_leader |= partition.leader_id < 0;
                if partition.leader_id >= 0 {
                    let led = routes.led.entry(BrokerId(partition.leader_id)).or_default();
                    led.entry(topic.topic_id).or_default().push(partition.partition_index);
                }
            }
            routes.names.insert(topic.topic_id, name);
        }
        if is_new {
            membership::visit(&self.takes, &self.group, topics.into_iter().collect()).await?;
        }
        Ok(routes)
    }

    fn request(&self, routes: &Routes, leader: BrokerId) -> ShareFetchRequest {
        let partition = |index: &i32| FetchPartition {
            partition_index: *index,
            acknowledgement_batches: Vec::new(),
        };
        let topic = |(id, indexes): (&Uuid, &Vec<i32>)| FetchTopic {
            topic_id: *id,
            partitions: indexes.iter().map(partition).collect(),
        };
        ShareFetchRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(NO_MEMBER.to_owned()),
            share_session_epoch: NO_SESSION,
            max_bytes: BYTES_MAX,
            share_acquire_mode: 1,
            topics: routes.led.get(&leader).into_iter().flatten().map(topic).collect(),
            ..ShareFetchRequest::default()
        }
    }

    /// The jobs in a response. The error of a partition counts only if there are none.
    fn jobs(&self, routes: &Routes, response: ShareFetchResponse) -> Result<Vec<Job>> {
        let lock =
            Duration::from_millis(response.acquisition_lock_timeout_ms.unsigned_abs().into());
        let (mut jobs, mut outcome) = (Vec::new(), Ok(()));
        for topic in response.responses {
            let Some(name) = routes.names.get(&topic.topic_id) else { continue };
            for data in topic.partitions {
                let partition = TopicPartition::new(&**name, data.partition_index);
                let receipt = |offset| Receipt {
                    queue: self.group.clone(),
                    partition: partition.clone(),
                    topic_id: topic.topic_id,
                    offset,
                    holder: response.kalda_holder,
                };
                let acquired = Error::check(data.error_code, None)
                    .and_then(|()| Acquired::decode(partition.clone(), data, true));
                let Ok(acquired) = acquired.inspect_err(|error| outcome = Err(error.clone()))
                else {
                    continue;
                };
                super::receipt::pass_gaps(
                    &self.takes,
                    acquired.gaps.into_iter().map(receipt).collect(),
                );
                jobs.extend(acquired.records.into_iter().map(|shared| Job {
                    receipt: receipt(shared.record.offset.0),
                    record: shared.record,
                    attempt: shared.delivery_count,
                    lock,
                }));
            }
        }
        if outcome.is_err() {
            self.doubt();
        }
        if jobs.is_empty() { outcome.map(|()| jobs) } else { Ok(jobs) }
    }
}

async fn call(
    cluster: &Cluster,
    leader: BrokerId,
    request: &ShareFetchRequest,
) -> Result<ShareFetchResponse> {
    let response =
        timeout(PATIENCE, async { cluster.node(leader).await?.call(request).await }).await;
    let response = response.map_err(|_| Error::from(ErrorCode::RequestTimedOut))??;
    check_support(response.error_code, leader)?;
    Ok(response)
}

/// Checks the error code of a whole response.
pub(super) fn check_support(code: i16, leader: BrokerId) -> Result<()> {
    if code == ErrorCode::ShareSessionNotFound.code() {
        let message = format!(
            "broker {leader} cannot do this: it runs Apache Kafka or an earlier release of Kalda"
        );
        return Err(Error::Api { code: ErrorCode::UnsupportedVersion, message });
    }
    Error::check(code, None)
}
