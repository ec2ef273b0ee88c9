//! The pauses of a command that waits for the cluster. The command looks with any requests, and looks again after the next
//! event on a broker. Apache Kafka and earlier releases report no events, so there the command polls.

use std::time::Duration;

use kalda_client::{Admin, BrokerId};
use kalda_extensions::calls::events::Query;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::polling::{PAUSE_MIN, Polling};

/// The longest pause. A command must see its time limit, and the changes on a broker that it cannot reach.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// An event on a broker. The broker is asked for the next one when this is dropped.
type Event = oneshot::Sender<()>;

/// One wait of a command.
#[derive(Debug)]
pub struct Wait {
    topics: Vec<String>,
    polling: Polling,
    /// When the last look began.
    looked: Instant,
    /// From the first pause on, so that a command that need not wait opens no connection.
    listener: Option<Listener>,
}

#[derive(Debug)]
struct Listener {
    events: mpsc::UnboundedReceiver<Event>,
    /// The events that have led to the last look.
    taken: Vec<Event>,
    /// Whether a broker has reported an event.
    has_heard: bool,
    _task: JoinSet<()>,
}

/// Notes when a pause ends, also if the caller ends it.
struct NextLook<'a>(&'a mut Instant);

impl Drop for NextLook<'_> {
    fn drop(&mut self) {
        *self.0 = Instant::now();
    }
}

impl Wait {
    /// Begins a wait for a change of the metadata, or for work of the brokers.
    #[must_use]
    pub fn start() -> Self {
        Self::for_records([""; 0])
    }

    /// The same, and a record that is committed in one of the topics is an event, too.
    #[must_use]
    pub fn for_records(topics: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let topics = topics.into_iter().map(Into::into).collect();
        Self { topics, polling: Polling::start(), looked: Instant::now(), listener: None }
    }

    /// Begins the next wait on the same connections.
    pub fn restart(&mut self) {
        (self.polling, self.looked) = (Polling::start(), Instant::now());
    }

    /// The time since the start.
    #[must_use]
    pub fn waited(&self) -> Duration {
        self.polling.waited()
    }

    /// Returns when something may have changed since the last call. The caller may drop the future.
    pub async fn until_event(&mut self, admin: &Admin) {
        let now = Instant::now();
        let Listener { events, taken, has_heard, .. } =
            self.listener.get_or_insert_with(|| Listener::start(admin, self.topics.clone()));
        taken.clear();
        let due = if *has_heard { now + PAUSE_MAX } else { self.polling.next() };
        // A busy cluster has events all the time. A long wait then spends a quarter of its time on looks.
        let rest = (3 * (now - self.looked)).max(PAUSE_MIN).min(self.polling.part());
        let _look = NextLook(&mut self.looked);
        sleep_until(now + rest).await;
        match timeout_at(due, events.recv_many(taken, usize::MAX)).await {
            // No broker knows the call.
            Ok(0) => sleep_until(due).await,
            heard => *has_heard |= heard.is_ok(),
        }
    }
}

impl Default for Wait {
    fn default() -> Self {
        Self::start()
    }
}

impl Listener {
    fn start(admin: &Admin, topics: Vec<String>) -> Self {
        // A held call would delay the command's next request on the same connection.
        let admin = admin.with_quiet_connections();
        let ((sender, events), mut task) = (mpsc::unbounded_channel(), JoinSet::new());
        task.spawn(async move {
            // Each broker applies the metadata in its own time, and the next look may go to any of them.
            let follow = |id| follow(admin.clone(), id, topics.clone(), sender.clone());
            let brokers = admin.nodes().await.unwrap_or_default();
            JoinSet::from_iter(brokers.iter().map(|node| follow(node.id))).join_all().await;
        });
        Self { events, taken: Vec::new(), has_heard: false, _task: task }
    }
}

/// The first response is an event, because the broker may have changed since the command's first look.
async fn follow(
    admin: Admin,
    broker: BrokerId,
    topics: Vec<String>,
    events: mpsc::UnboundedSender<Event>,
) {
    let mut query = Query { seen: None, topics };
    loop {
        match admin.query_kalda(broker, &query.text()).await.map(|count| count.parse().ok()) {
            Ok(Some(count)) if query.seen.replace(count) != Some(count) => {
                let (event, dropped) = oneshot::channel();
                drop(events.send(event));
                let _dropped = dropped.await;
            }
            Ok(Some(_)) => {}
            Err(error) if error.is_retriable() => sleep(PAUSE_MAX).await,
            // The command's own requests meet any refusal, too.
            Ok(None) | Err(_) => return,
        }
    }
}
