//! The partitions that a backup can read. One without a leader must not stop the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::admin::TopicDescription;
use kalda_client::{Admin, OffsetSpec, TopicPartition};

use crate::Result;
use crate::coordinators::GivenUp;
use crate::error::waiting_for;
use crate::leaders::{Leaders, Offsets};
use crate::retries::Retries;

pub(super) struct Readable {
    pub(super) leaders: Arc<Leaders>,
    /// How long the backup waits for a partition.
    pub(super) retry_time: Duration,
    /// The partitions that it has given up, with the cause.
    pub(super) given_up: GivenUp,
}

impl Readable {
    pub(super) fn new(admin: &Admin, retry_time: Duration) -> Self {
        Self { leaders: Arc::new(Leaders::new(admin)), retry_time, given_up: GivenUp::new() }
    }

    /// An offset of each partition that has a leader, or gets one soon.
    pub(super) async fn offsets(
        &mut self,
        topics: &[&TopicDescription],
        spec: OffsetSpec,
    ) -> Result<Offsets> {
        let (mut for_leaders, mut for_responses) =
            (Retries::new(self.retry_time), Retries::default());
        loop {
            let (mut wanted, mut leaderless) = (BTreeMap::new(), Vec::new());
            for topic in topics.iter().filter(|topic| self.leaders.exists(topic.id)) {
                for index in topic.partitions.iter().map(|it| it.index) {
                    let name = TopicPartition::new(topic.name.as_str(), index);
                    match self.leaders.of(topic.id, index) {
                        _ if self.given_up.contains_key(&name) => {}
                        Some(_) => drop(wanted.insert(name, spec)),
                        None => leaderless.push(name),
                    }
                }
            }
            if leaderless.is_empty() || for_leaders.after(waiting_for("leaders")).await.is_err() {
                self.given_up.extend(leaderless.into_iter().map(|it| (it, NO_LEADER.to_owned())));
                match self.leaders.list(wanted).await {
                    Ok(offsets) => return Ok(offsets),
                    Err(error) => for_responses.after(error).await?,
                }
            }
            self.leaders.refresh().await?;
        }
    }
}

pub(super) const NO_LEADER: &str = "it has no leader";
