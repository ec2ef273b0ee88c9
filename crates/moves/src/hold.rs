//! Tells a cluster the first offsets that a copier still needs, so that compaction waits for it.
//!
//! A hold proves nothing: it can expire or come late, and Apache Kafka has none. So no call here fails, and each
//! copier must also notice what it has missed. See `docs/decisions/0056-copiers-hold-compaction.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::{Admin, Uuid};
use kalda_extensions::calls::questions;
use kalda_extensions::state::hold::{self, DURATION_MS_MAX, ERASURES, PARTITIONS_MAX};
use kalda_inspect::calls;
use tokio::time::{Instant, sleep, timeout};

use crate::Result;

/// Each update is a record in the metadata log, so a copier reports only this often.
const UPDATE_PAUSE: Duration = Duration::from_secs(30);
/// How long a request may take, and the pause after one has failed.
const ATTEMPT: Duration = Duration::from_secs(5);

/// The first needed offset, by topic id and partition.
pub type Needs = BTreeMap<(Uuid, i32), i64>;

/// Ends the holds of a copier until it reports again. Returns whether it had any.
///
/// # Errors
/// The user may not alter the cluster, or the controller has not stored the change.
pub async fn release(admin: &Admin, copier: &str) -> Result<bool> {
    for node in admin.nodes().await? {
        if let Some(Some(count)) = calls::ask(admin, node.id, &questions::release(copier)).await? {
            return Ok(count > 0);
        }
    }
    let why = "no broker could store the release: it needs an active controller of Kalda";
    Err(crate::Error::Refused(why.to_owned()))
}

/// The hold of one copier. It stays in the cluster when it is dropped, until it expires.
#[derive(Debug)]
pub struct Hold {
    admin: Admin,
    copier: String,
    duration: Duration,
    /// What was last sent, and when.
    sent: Needs,
    sent_at: Instant,
    /// `None` if that has failed.
    is_accepted: Option<bool>,
    /// The number of parts that the cluster may have.
    parts: usize,
    /// Chooses the broker. It changes when one does not accept the hold.
    misses: usize,
}

impl Hold {
    /// For a copier that begins again after it was killed.
    pub const SHORT: Duration = Duration::from_secs(600);
    /// For one that continues where it was.
    pub const LONG: Duration = Duration::from_millis(DURATION_MS_MAX.unsigned_abs());

    /// Sends nothing. It replaces an earlier hold of this user with the same `copier`.
    #[must_use]
    pub fn new(admin: &Admin, copier: String, duration: Duration) -> Self {
        Self {
            admin: admin.clone(),
            copier,
            duration,
            sent: Needs::new(),
            sent_at: Instant::now(),
            is_accepted: Some(false),
            parts: 0,
            misses: 0,
        }
    }

    /// Whether the cluster has stored the last update.
    #[must_use]
    pub fn is_accepted(&self) -> bool {
        self.is_accepted == Some(true)
    }

    /// Replaces the needs. It sends them only if that is due, so it can be called at any rate.
    pub async fn update(&mut self, needs: &Needs) {
        // An erasure waits until it sees that the mirror has followed.
        let is_urgent =
            |index: i32, offset, sent| offset < sent || index == ERASURES && offset > sent;
        let needs_more = needs.iter().any(|(key, offset)| {
            self.sent.get(key).is_none_or(|sent| is_urgent(key.1, offset, sent))
        });
        let pause = match self.is_accepted {
            None => ATTEMPT,
            Some(_) if needs_more || needs.is_empty() => Duration::ZERO,
            Some(true) if *needs == self.sent => self.duration / 4,
            Some(_) => UPDATE_PAUSE,
        };
        if self.sent_at.elapsed() >= pause {
            self.send(needs).await;
        }
    }

    /// Lets compaction continue.
    pub async fn release(&mut self) {
        self.send(&Needs::new()).await;
    }

    /// Holds `needs` for as long as `work` takes.
    pub(crate) async fn during<T>(mut self, needs: &Needs, work: impl Future<Output = T>) -> T {
        self.update(needs).await;
        let renewals = async {
            loop {
                sleep(ATTEMPT).await;
                self.update(needs).await;
            }
        };
        let outcome = tokio::select! {
            biased;
            outcome = work => outcome,
            never = renewals => never,
        };
        self.release().await;
        outcome
    }

    async fn send(&mut self, needs: &Needs) {
        let parts = needs.len().div_ceil(PARTITIONS_MAX);
        self.parts = self.parts.max(parts);
        for part in 0..self.parts {
            let hold = self.part(needs, part);
            self.is_accepted = timeout(ATTEMPT, self.call(hold)).await.ok().and_then(Result::ok);
            if !self.is_accepted() {
                self.misses += 1;
                break;
            }
        }
        if self.is_accepted.is_some() {
            self.parts = parts;
        }
        (self.sent, self.sent_at) = (needs.clone(), Instant::now());
    }

    fn part(&self, needs: &Needs, part: usize) -> hold::Hold {
        let mut offsets = BTreeMap::<String, BTreeMap<i32, i64>>::new();
        for (&(topic, index), &offset) in
            needs.iter().skip(part * PARTITIONS_MAX).take(PARTITIONS_MAX)
        {
            offsets.entry(topic.to_string()).or_default().insert(index, offset);
        }
        let duration_ms = self.duration.as_millis() as i64;
        hold::Hold { copier: self.copier.clone(), part, duration_ms, offsets }
    }

    async fn call(&self, hold: hold::Hold) -> Result<bool> {
        let nodes = self.admin.nodes().await?;
        let Some(at) = self.misses.checked_rem(nodes.len()) else { return Ok(false) };
        Ok(calls::ask(&self.admin, nodes[at].id, &questions::hold(hold)).await?.unwrap_or(false))
    }
}
