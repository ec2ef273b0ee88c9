//! The link between a group consumer and the background task of its membership.
//!
//! The task sends events with assignments and revocations. The consumer applies them during polls
//! and confirms each one. Both look at the shared state without waiting for each other.

use std::fmt::{self, Debug, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use kalda_model::{MonotonicMs, TopicPartition};
use kalda_protocol::{ErrorCode, Request};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

use super::Revocation;
use crate::cluster::{AutoCreate, Cluster, Node};
use crate::connection::Connection;
use crate::coordinator;
use crate::group_offsets::Committer;
use crate::{Error, Result};

/// How long leaving the group may delay the end of the task.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// An event for the consumer.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum GroupEvent {
    /// Read these partitions and no others.
    Assigned(Vec<TopicPartition>),
    /// Revoke all partitions.
    Revoke(Revocation),
    /// The membership failed for good.
    Failed(Error),
}

/// What the consumer reports to the task.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Notice {
    /// The event with this number is applied.
    Applied(u64),
    /// A poll has begun. Sent only while the membership is idle.
    Polled,
}

/// What the consumer and the task both read.
#[derive(Debug)]
pub(super) struct Shared {
    start: Instant,
    is_polling: AtomicBool,
    polled_at: AtomicI64,
    /// Whether the task waits for a poll only.
    is_idle: AtomicBool,
    member: Mutex<Member>,
}

/// The member as the coordinator knows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Member {
    pub(super) committer: Committer,
    /// Whether a commit can fail because the members are joining again.
    pub(super) is_rebalancing: bool,
}

impl Member {
    fn none() -> Self {
        Self { committer: Committer::without_member(), is_rebalancing: false }
    }
}

/// Whether the consumer must notify the task of a poll.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum NotifyTask {
    /// The task looks at the state itself.
    No,
    /// The task waits for a notice.
    Yes,
}

impl Shared {
    pub(super) fn new() -> Self {
        Self {
            start: Instant::now(),
            is_polling: AtomicBool::new(false),
            polled_at: AtomicI64::new(0),
            is_idle: AtomicBool::new(false),
            member: Mutex::new(Member::none()),
        }
    }

    pub(super) fn now(&self) -> MonotonicMs {
        MonotonicMs(0) + self.start.elapsed()
    }

    fn instant(&self, at: MonotonicMs) -> Option<Instant> {
        self.start.checked_add(Duration::from_millis(u64::try_from(at.0).unwrap_or_default()))
    }

    /// Records the beginning or end of a poll. The consumer sets `is_polling` and then reads
    /// `is_idle`; the task does the reverse. So at least one of them sees the other's flag.
    pub(super) fn set_polling(&self, is_polling: bool) -> NotifyTask {
        self.polled_at.store(self.now().0, Ordering::SeqCst);
        self.is_polling.store(is_polling, Ordering::SeqCst);
        match self.is_idle.load(Ordering::SeqCst) {
            true => NotifyTask::Yes,
            false => NotifyTask::No,
        }
    }

    fn is_polling(&self) -> bool {
        self.is_polling.load(Ordering::SeqCst)
    }

    pub(super) fn last_poll(&self) -> MonotonicMs {
        if self.is_polling() {
            return self.now();
        }
        MonotonicMs(self.polled_at.load(Ordering::SeqCst))
    }

    pub(super) fn member(&self) -> Member {
        self.member.lock().clone()
    }

    /// The member that commits: none without an assignment.
    pub(super) fn member_if(&self, has_assignment: bool) -> Member {
        if has_assignment { self.member() } else { Member::none() }
    }

    pub(super) fn set_committer(&self, committer: Committer) {
        self.member.lock().committer = committer;
    }

    pub(super) fn set_rebalancing(&self, is_rebalancing: bool) {
        self.member.lock().is_rebalancing = is_rebalancing;
    }
}

/// The task's end of the link, and its way to the coordinator.
pub(super) struct Link {
    /// Its own connections to the coordinator, so that heartbeats do not wait behind fetches.
    pub(super) cluster: Arc<Cluster>,
    /// The consumer fetches through it, and refreshes its metadata after errors.
    pub(super) fetching: Arc<Cluster>,
    pub(super) auto_create: AutoCreate,
    pub(super) group: String,
    pub(super) shared: Arc<Shared>,
    pub(super) events: mpsc::UnboundedSender<(u64, GroupEvent)>,
    pub(super) notices: mpsc::UnboundedReceiver<Notice>,
    pub(super) coordinator: Option<Node>,
    /// The number of the last event.
    pub(super) sent: u64,
}

/// The name of a variant.
struct Name(String);

impl fmt::Write for Name {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let end = text.find(|at: char| !at.is_alphanumeric());
        self.0.push_str(&text[..end.unwrap_or(text.len())]);
        // An error ends the formatting.
        if end.is_none() { Ok(()) } else { Err(fmt::Error) }
    }
}

fn name_of(variant: &impl Debug) -> String {
    let mut name = Name(String::new());
    let _has_content = write!(name, "{variant:?}").is_err();
    name.0
}

impl Link {
    /// Logs the name of a step. Its content can be large and binary.
    pub(super) fn log(&self, step: &impl Debug) {
        tracing::debug!("group {}: {}", self.group, name_of(step));
    }

    pub(super) fn send(&mut self, event: GroupEvent) {
        self.sent += 1;
        // If the consumer is gone, this task ends too.
        let _ = self.events.send((self.sent, event));
    }

    /// Waits until this time or a notice. `is_idle` means that only a poll leads to another step.
    /// Returns whether the consumer has applied the last event.
    pub(super) async fn wait(&mut self, until: MonotonicMs, is_idle: bool) -> bool {
        self.shared.is_idle.store(until == MonotonicMs::NEVER, Ordering::SeqCst);
        if until == MonotonicMs::NEVER && is_idle && self.shared.is_polling() {
            self.shared.is_idle.store(false, Ordering::SeqCst);
            return false;
        }
        let until = self.shared.instant(until);
        let timer = async {
            match until {
                Some(until) => sleep_until(until).await,
                None => std::future::pending().await,
            }
        };
        let notice = tokio::select! {
            biased;
            notice = self.notices.recv() => match notice {
                Some(notice) => Some(notice),
                // The consumer is gone and aborts this task.
                None => std::future::pending().await,
            },
            () = timer => None,
        };
        self.shared.is_idle.store(false, Ordering::SeqCst);
        notice == Some(Notice::Applied(self.sent))
    }

    /// Waits for a request that leaves the group, but not for long: the coordinator removes a member
    /// without heartbeats anyway.
    pub(super) async fn await_leaving(&self, request: impl Future<Output = Result<()>>) {
        let group = &self.group;
        match timeout(LEAVE_TIMEOUT, request).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!("leaving the group {group} failed: {error}"),
            Err(_) => tracing::warn!("leaving the group {group} timed out"),
        }
    }

    pub(super) fn warn_without_polls(&self) {
        tracing::warn!(
            "leaving the group {}: the time between polls was longer than max.poll.interval.ms",
            self.group
        );
    }

    pub(super) async fn find_coordinator(&mut self) -> Result<()> {
        self.coordinator = Some(coordinator::find(&self.cluster, &self.group).await?);
        Ok(())
    }

    pub(super) fn node(&self) -> Result<&Node> {
        self.coordinator.as_ref().ok_or_else(|| ErrorCode::CoordinatorNotAvailable.into())
    }

    pub(super) async fn connection(&self) -> Result<Arc<Connection>> {
        coordinator::connect(&self.cluster, self.node()?).await
    }

    pub(super) async fn call<R: Request>(&self, request: &R) -> Result<R::Response> {
        self.connection().await?.call(request).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_names_variants_without_their_content() {
        assert_eq!(name_of(&NotifyTask::Yes), "Yes");
        assert_eq!(name_of(&GroupEvent::Revoke(Revocation::Lost)), "Revoke");
        assert_eq!(name_of(&GroupEvent::Failed(Error::Closed)), "Failed");
    }
}
