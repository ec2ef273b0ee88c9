//! A broker that has replicas of tiered or diskless topics, but not the settings of their store. The controller
//! keeps it out of their ISRs.

use kalda_extensions::jobs::{JobStatus, STORE, State};
use kalda_metadata::{Image, TopicImage};
use kalda_partitions::HostedPartition;

use super::topics_in_store;
use crate::replicas::Replicas;

impl Replicas {
    /// Whether a follower must not catch up. Its leader would propose it for the ISR after every fetch.
    pub(crate) fn waits_for_store(&self, hosted: &HostedPartition) -> bool {
        self.tier.is_none()
            && (hosted.is_tiered() || hosted.is_diskless())
            && hosted.try_state(|_, state| state.isr().contains(&self.node.id)) == Ok(Some(false))
    }

    /// A failed job with the first such topic.
    pub(crate) fn unserved_job(&self, image: &Image) -> Option<JobStatus> {
        if self.tier.is_some() {
            return None;
        }
        let id = self.node.id;
        let is_here = |it: &&TopicImage| it.partitions.values().any(|it| it.replicas.contains(&id));
        let topic = topics_in_store(image).into_values().find(is_here)?;
        let detail = format!(
            "broker {id} lacks remote.log.storage.system.enable, so it cannot lead or follow tiered and diskless topics. Restart it with the settings of the object store"
        );
        Some(JobStatus {
            id: format!("settings-{id}"),
            topic: Some(topic.name.to_string()),
            ..JobStatus::new(STORE, State::Failed, detail)
        })
    }

    pub(super) fn report_unserved(&self) {
        if let Some(job) = self.unserved_job(&self.node.image()) {
            tracing::error!("{}: {}", job.topic.unwrap_or_default(), job.detail);
        }
    }
}
