//! This node's copy of the registry. It has only committed records, and gets them from the leader when
//! a request needs them.

use std::sync::Arc;
use std::time::Duration;

use kalda_model::{Offset, Uuid};
use kalda_net::task::spawn_local;
use kalda_registry::{Error, Registry, Update};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::leader::{self, Entry, Page};
use super::{RETRY, query, topic, work};
use crate::requests::broker::Broker;

/// How long a known id is used without a question to the leader. So long a deleted one lives on.
const RECENT: Duration = Duration::from_secs(1);
/// How long a request with a known id waits for the leader.
const RECENT_WAIT: Duration = Duration::from_millis(200);
/// How long other requests try to reach a leader, and how long they wait for one page.
const LEADER_WAIT: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct LocalCopy {
    state: Mutex<State>,
    /// Held during an update. Has the beginning and the result of the last one.
    last: tokio::sync::Mutex<Option<(Instant, Result<(), Error>)>>,
}

#[derive(Debug, Default)]
struct State {
    /// `None` until the topic was read to its end.
    snapshot: Option<Snapshot>,
    /// When it had all records.
    complete_at: Option<Instant>,
    /// When [`recent`] began an update.
    tried_at: Option<Instant>,
}

/// The state at one place in the topic. An update copies it only while a decision uses it.
#[derive(Clone, Debug)]
pub(super) struct Snapshot {
    pub(super) registry: Arc<Registry>,
    pub(super) at: Position,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Position {
    /// Zero while there is no topic.
    pub(super) topic: Uuid,
    pub(super) next: Offset,
}

impl LocalCopy {
    pub(super) fn snapshot(&self) -> Option<Snapshot> {
        self.state.lock().snapshot.clone()
    }
}

impl Snapshot {
    fn empty(topic: Uuid) -> Self {
        Self { registry: Arc::default(), at: Position { topic, next: Offset(0) } }
    }

    fn replay(&mut self, updates: Vec<Update>, next: Offset) {
        for update in updates {
            Arc::make_mut(&mut self.registry).replay(update);
        }
        self.at.next = next;
    }
}

/// A state that is at most a second old, or older while there is no leader.
pub(super) async fn recent(broker: &Arc<Broker>) -> Option<Snapshot> {
    let now = Instant::now();
    {
        let mut state = broker.registry.copy.state.lock();
        if state.snapshot.is_none()
            || state.complete_at.max(state.tried_at).is_some_and(|at| now < at + RECENT)
        {
            return state.snapshot.clone();
        }
        state.tried_at = Some(now);
    }
    let _late_or_failed = timeout(RECENT_WAIT, update(broker)).await;
    broker.registry.copy.snapshot()
}

/// A state with all changes that were acknowledged before the call.
pub(super) async fn current(broker: &Arc<Broker>) -> Result<Snapshot, Error> {
    let deadline = Instant::now() + LEADER_WAIT;
    loop {
        match update(broker).await {
            Err(_) if Instant::now() < deadline => sleep(RETRY).await,
            result => return result,
        }
    }
}

/// One attempt, which the requests that wait for it share.
pub(super) async fn update(broker: &Arc<Broker>) -> Result<Snapshot, Error> {
    let (called_at, own) = (Instant::now(), Arc::clone(broker));
    // A task goes on when its request ends, so that impatient clients cannot prevent a long load.
    let task = spawn_local(async move {
        let mut last = own.registry.copy.last.lock().await;
        match &*last {
            Some((begun_at, result)) if *begun_at > called_at => result.clone(),
            _ => last.insert((Instant::now(), read_to_end(&own).await)).1.clone(),
        }
    });
    task.await.map_err(|error| topic::unavailable(broker, &error))??;
    Ok(broker.registry.copy.snapshot().expect("an update leaves a state"))
}

async fn read_to_end(broker: &Arc<Broker>) -> Result<(), Error> {
    let state = &broker.registry.copy.state;
    let Some((id, _)) = topic::find(broker) else {
        state.lock().snapshot = Some(Snapshot::empty(Uuid(0)));
        return Ok(());
    };
    let start = Position { topic: id, next: Offset(0) };
    let mut at =
        state.lock().snapshot.as_ref().map(|it| it.at).filter(|it| it.topic == id).unwrap_or(start);
    let mut page = read(broker, at).await?;
    let pause = state.lock().complete_at.map_or(Duration::MAX, |at| at.elapsed());
    // Compaction may have dropped removals that this copy has not seen, or the log was cut.
    let has_gap =
        page.next > at.next && pause >= Duration::from_millis(topic::removals_kept_ms(broker) / 2);
    if at != start && (has_gap || (page.is_settled && page.end < at.next)) {
        (at, page) = (start, read(broker, start).await?);
    }
    // Requests must not see half of a load.
    let mut fresh = (at == start).then(|| Snapshot::empty(id));
    let (end, is_settled) = (page.end, page.is_settled);
    loop {
        at.next = page.next;
        let is_last = page.next >= end.min(page.end);
        let updates = decode(broker, page.entries).await?;
        if let Some(snapshot) = fresh.as_mut().or(state.lock().snapshot.as_mut()) {
            snapshot.replay(updates, at.next);
        }
        if is_last {
            break;
        }
        page = read(broker, at).await?;
    }
    let mut state = state.lock();
    state.snapshot = fresh.or(state.snapshot.take());
    state.complete_at = Some(Instant::now());
    match is_settled && at.next >= end {
        true => Ok(()),
        false => Err(topic::unavailable(broker, &"too few replicas have its newest records")),
    }
}

async fn read(broker: &Arc<Broker>, at: Position) -> Result<Page, Error> {
    let page = match topic::find(broker).map(|it| it.1).filter(|leader| leader.0 >= 0) {
        None => Err("it has no leader".to_owned()),
        Some(leader) if leader == broker.node.id => leader::read(broker, at).await,
        Some(leader) => timeout(LEADER_WAIT, query::read(broker, leader, at))
            .await
            .unwrap_or_else(|_| Err(format!("its leader, broker {leader}, does not respond"))),
    };
    page.map_err(|why| topic::unavailable(broker, &why))
}

/// Skips foreign records, as other registries do: one line of a console producer must not end the
/// registry.
async fn decode(broker: &Broker, entries: Vec<Entry>) -> Result<Vec<Update>, Error> {
    if entries.is_empty() {
        return Ok(Vec::new());
    }
    let decode = |(offset, timestamp_ms, record): Entry| {
        let skipped = |why: &String| {
            tracing::warn!("the schema registry skips the record at offset {offset}: {why}")
        };
        record.decode(timestamp_ms).inspect_err(skipped).ok()
    };
    work::aside(broker, move || entries.into_iter().filter_map(decode).collect()).await
}
