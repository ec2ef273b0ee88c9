//! The scheduled backups of a cluster: its settings, and the sum of what its brokers report.

use kalda_client::Admin;
use kalda_client::admin::{ConfigResource, ResourceType};
use kalda_inspect::calls;
use kalda_inspect::polling::Polling;

use crate::query::{self, Facts, Query};
use crate::{Result, Summary};

/// The schedule and its last result.
#[derive(Clone, Debug)]
pub struct Status {
    /// `None` without a schedule.
    pub url: Option<String>,
    /// The time between two backups.
    pub interval_ms: Option<i64>,
    /// How many backups stay, or for how long.
    pub keep: Option<String>,
    /// The pattern of the saved topics.
    pub topics: Option<String>,
    /// The pattern of those that are left out.
    pub exclude: Option<String>,
    /// The newest backup that a broker has seen.
    pub newest: Option<Summary>,
    /// The brokers that are making a backup.
    pub running: Vec<i32>,
    /// Why the last attempt failed, for each broker at which it did.
    pub errors: Vec<String>,
}

/// What a command waits for after it has changed the settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Awaited {
    /// All brokers have applied them.
    Settings,
    /// A backup has also succeeded or failed since then.
    FirstResult,
}

/// Waits without a limit.
///
/// # Errors
/// A broker refuses, or cannot be reached.
pub async fn wait(admin: &Admin, awaited: Awaited) -> Result<()> {
    // If the settings are the same as before, the brokers would still report their last failure.
    query::tell_all(admin, Query::RetryBackup).await?;
    let (wait, mut newest) = (Polling::start(), None);
    loop {
        let mut all = Vec::new();
        for node in admin.nodes().await? {
            all.extend(calls::ask(admin, node.id, &query::schedule()).await?);
        }
        // The broker that has passed the settings on has applied them.
        let newest = *newest.get_or_insert(all.iter().map(|(_, end)| *end).max());
        let is_behind = all.iter().any(|(_, end)| Some(*end) < newest);
        let has_result = all.iter().any(|(schedule, _)| {
            schedule.error.is_some() || schedule.newest.is_some() && !schedule.is_running
        });
        if !is_behind && (has_result || awaited == Awaited::Settings) {
            return Ok(());
        }
        wait.pause().await;
    }
}

/// Asks every running broker. It does not need the object store.
///
/// # Errors
/// A broker refuses, or cannot be reached.
pub async fn status(admin: &Admin) -> Result<Status> {
    let facts = facts(admin).await?;
    let name = facts.first().map(|(id, _)| id.to_string()).unwrap_or_default();
    let entries =
        admin.describe_configs(&ConfigResource { kind: ResourceType::Broker, name }).await?;
    let setting =
        |name: &str| entries.iter().find(|it| it.name == name).and_then(|it| it.value.clone());
    let newest =
        facts.iter().filter_map(|(_, it)| it.schedule.newest.as_ref()).max_by_key(|it| it.number);
    let errors = facts
        .iter()
        .filter_map(|(id, it)| Some(format!("broker {id}: {}", it.schedule.error.as_ref()?)));
    Ok(Status {
        url: setting("backup.url").filter(|url| !url.is_empty()),
        interval_ms: setting("backup.interval.ms").and_then(|ms| ms.parse().ok()),
        keep: setting("backup.keep"),
        topics: setting("backup.topics"),
        exclude: setting("backup.topics.exclude"),
        newest: newest.cloned(),
        running: facts.iter().filter(|(_, it)| it.schedule.is_running).map(|(id, _)| *id).collect(),
        errors: errors.collect(),
    })
}

/// The facts of the brokers that can make backups, by id.
///
/// # Errors
/// As [`status`].
pub async fn facts(admin: &Admin) -> Result<Vec<(i32, Facts)>> {
    let mut all = Vec::new();
    for node in admin.nodes().await? {
        let question = query::facts();
        let asked = calls::ask(admin, node.id, &question);
        let facts = query::while_running(admin, node.id, asked).await.transpose()?;
        all.extend(facts.flatten().map(|facts| (node.id.0, facts)));
    }
    all.sort_by_key(|(id, _)| *id);
    Ok(all)
}
