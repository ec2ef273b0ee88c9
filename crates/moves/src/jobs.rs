//! Lists the long work of a cluster.

use kalda_client::Admin;
use kalda_extensions::jobs::{self, JobStatus, State};

use crate::restore::marks::GROUP_PREFIX;
use crate::{Error, Result};

/// The jobs that the running brokers know, and the restores that have not ended. Apache Kafka and earlier releases
/// report none.
///
/// # Errors
/// A broker refuses or does not respond, so a job may be missing.
pub async fn list(admin: &Admin) -> Result<Vec<JobStatus>> {
    let mut all = Vec::new();
    for node in admin.nodes().await? {
        let text = match admin.query_kalda(node.id, jobs::QUERY).await {
            Err(kalda_client::Error::UnsupportedApi { .. }) => continue,
            text => text.map_err(Error::about(format!("broker {}", node.id)))?,
        };
        if !text.is_empty() {
            let parsed = serde_json::from_str::<Vec<JobStatus>>(&text);
            all.extend(parsed.map_err(|error| kalda_client::Error::Protocol(error.to_string()))?);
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
    Ok(jobs::merge(all))
}
