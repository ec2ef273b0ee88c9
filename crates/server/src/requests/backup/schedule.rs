//! The plan and the state of the scheduled backups, which `services/backups.rs` makes.

use std::path::PathBuf;

use kalda_bucket::Location;
use kalda_extensions::calls::erase::ErasurePlace;
use kalda_metadata::config::broker_key;
use kalda_moves::locations::Use;
use kalda_moves::query::{Query, Schedule};
use kalda_moves::{Error, Repository};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::erasures::Erasures;
use crate::node::{Node, locations};
use crate::requests::broker::Broker;
use crate::requests::jobs::is_first_with;

/// The state of the scheduled backups, for tools and metrics.
#[derive(Default)]
pub(crate) struct Scheduled {
    pub(crate) state: Mutex<Schedule>,
    /// The settings to which the state belongs.
    settings: Mutex<Option<BackupSettings>>,
    pub(crate) erasures: Erasures,
    /// Ends the pause after a failed backup.
    pub(crate) retry: Notify,
}

/// The settings `backup.*`.
#[derive(Clone, PartialEq, Eq)]
// The URL can contain credentials.
#[cfg_attr(test, derive(Debug))]
pub(crate) struct BackupSettings {
    url: String,
    pub(crate) interval_ms: i64,
    pub(crate) keep: Option<String>,
    pub(crate) topics: Option<String>,
    pub(crate) excluded: Option<String>,
    key_file: Option<PathBuf>,
    options_file: Option<PathBuf>,
    uses: Vec<Use>,
}

impl std::fmt::Debug for Scheduled {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Scheduled").field("state", &self.state).finish_non_exhaustive()
    }
}

impl Scheduled {
    pub(crate) fn state(&self) -> Schedule {
        self.state.lock().clone()
    }

    /// The same, but empty between a change of the settings and the [`reset`](Self::reset).
    pub(crate) fn state_of_settings(&self, node: &Node) -> Schedule {
        let is_current = *self.settings.lock() == BackupSettings::of(node);
        if is_current { self.state() } else { Schedule::default() }
    }

    /// The operator may have removed the cause of the last failure.
    pub(crate) fn retry_if_failed(&self) {
        let mut state = self.state.lock();
        if state.error.take().is_some() {
            state.is_running = true;
            self.retry.notify_one();
        }
    }

    /// Forgets the results of earlier settings.
    pub(crate) fn reset(&self, node: &Node) {
        *self.state.lock() = Schedule::default();
        *self.settings.lock() = BackupSettings::of(node);
        self.erasures.clear();
    }
}

/// The state of an erasure in the backups, if this broker has a part in them.
pub(crate) async fn erasure_status(broker: &Broker, topic: &str, id: u64) -> Option<ErasurePlace> {
    BackupSettings::of(&broker.node)?;
    if has_duty(broker).await {
        return Some(broker.backups.erasures.status(topic, id));
    }
    broker.backups.state().is_running.then(|| ErasurePlace::obstacle("it is making a backup"))
}

/// Whether no broker with a lower id runs and can make backups.
pub(crate) async fn has_duty(broker: &Broker) -> bool {
    is_first_with(broker, &Query::Facts.text()).await
}

impl BackupSettings {
    pub(crate) fn open(&self, node: &Node) -> Result<(Location, Repository), Error> {
        locations::check(node, &self.uses).map_err(Error::Refused)?;
        let location = Repository::locate(&self.url, self.options_file.as_deref())?;
        let repository = Repository::open(&*node.buckets, &location, self.key_file.as_deref())?;
        Ok((location, repository.with_rng(std::sync::Arc::clone(&node.rng))))
    }

    pub(crate) fn of(node: &Node) -> Option<Self> {
        let image = node.image();
        let setting = |name: &str| {
            let value = node.config_sources(&image).broker(broker_key(name)?).value?;
            Some(value.trim().to_owned()).filter(|value| !value.is_empty())
        };
        Some(Self {
            url: setting("backup.url")?,
            interval_ms: setting("backup.interval.ms")?.parse().ok()?,
            keep: setting("backup.keep"),
            topics: setting("backup.topics"),
            excluded: setting("backup.topics.exclude"),
            key_file: setting("backup.key.file").map(Into::into),
            options_file: setting("backup.store.config.file").map(Into::into),
            uses: Use::of_backup(setting),
        })
    }
}
