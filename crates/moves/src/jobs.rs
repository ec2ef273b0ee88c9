//! Lists the long work of a cluster.

use std::time::Duration;

use kalda_client::{Admin, BrokerId};
use kalda_extensions::calls::questions;
use kalda_extensions::jobs::{self, JobStatus, State};
use kalda_inspect::calls;

use crate::Result;
use crate::restore::marks::GROUP_PREFIX;

/// A description of a topic does not wait longer for its table.
const TABLE_WAIT: Duration = Duration::from_secs(3);

/// What the running brokers have reported.
#[derive(Clone, Debug)]
pub struct Listed {
    /// Their jobs, and the restores that have not ended.
    pub jobs: Vec<JobStatus>,
    /// The brokers that cannot report jobs, because they run Apache Kafka or an earlier release.
    pub unable: Vec<BrokerId>,
}

/// Asks every running broker.
///
/// # Errors
/// A broker refuses or does not respond, so a job may be missing.
pub async fn list(admin: &Admin) -> Result<Listed> {
    let (mut all, mut unable) = (Vec::new(), Vec::new());
    for node in admin.nodes().await? {
        match calls::ask(admin, node.id, &questions::jobs()).await? {
            Some(jobs) => all.extend(jobs),
            None => unable.push(node.id),
        }
    }
    for group in admin.list_groups().await? {
        let Some(id) = group.group_id.strip_prefix(GROUP_PREFIX) else { continue };
        let detail = "if its command has ended, run the same command again to continue";
        all.push(JobStatus {
            id: id.to_owned(),
            ..JobStatus::new(jobs::RESTORE, State::Running, detail)
        });
    }
    Ok(Listed { jobs: jobs::merge(all), unable })
}

/// The job of a topic's table. `None` if it has none, if the user may not read the topic, or if the leader of
/// partition 0 does not tell.
pub async fn of_table(admin: &Admin, topic: &str) -> Option<JobStatus> {
    let asking = async {
        let described = admin.describe_topic(&topic.into(), i32::MAX).await.ok()?;
        let leader = described.partitions.iter().find(|it| it.index == 0)?.leader?;
        // A new client learns the addresses of the brokers from this.
        let leader = admin.nodes().await.ok()?.into_iter().find(|it| it.id.0 == leader)?.id;
        calls::ask(admin, leader, &questions::table(topic)).await.ok()??.pop()
    };
    tokio::time::timeout(TABLE_WAIT, asking).await.ok()?
}
