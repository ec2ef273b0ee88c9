//! The partitions that a backup can read. One without a leader must not stop the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::admin::{GroupListing, TopicDescription};
use kalda_client::{Admin, OffsetSpec, TopicPartition};
use kalda_protocol::messages::list_transactions::TransactionState;

use super::TRANSACTIONS_TOPIC;
use crate::Result;
use crate::coordinators::{self, GivenUp};
use crate::error::waiting_for;
use crate::leaders::{Leaders, Offsets};
use crate::manifest::OFFSETS_TOPIC;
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
        let mut for_leaders = Retries::new(self.retry_time);
        let mut for_responses = Retries::default();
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

    /// All groups whose coordinator is up, or comes soon.
    pub(super) async fn groups(&mut self) -> Result<Vec<GroupListing>> {
        let mut retries = coordinators::retries();
        loop {
            match coordinators::groups_without(&self.leaders.admin, &self.given_up).await {
                Ok(groups) => return Ok(groups),
                Err(error) => retries.after(error).await?,
            }
            self.await_leaders(OFFSETS_TOPIC).await?;
        }
    }

    /// All transactional ids whose coordinator is up, or comes soon.
    pub(super) async fn transactions(&mut self) -> Result<Vec<TransactionState>> {
        let mut retries = coordinators::retries();
        loop {
            match coordinators::transactions_without(&self.leaders.admin, &self.given_up).await {
                Ok(transactions) => return Ok(transactions),
                Err(error) => retries.after(error).await?,
            }
            self.await_leaders(TRANSACTIONS_TOPIC).await?;
        }
    }

    /// Gives up the partitions of the topic that have lost their leader, and get none soon.
    async fn await_leaders(&mut self, topic: &str) -> Result<()> {
        let described = self.leaders.refresh().await?;
        let named = Vec::from_iter(described.iter().filter(|it| it.name == topic));
        self.offsets(&named, OffsetSpec::Latest).await.map(drop)
    }
}

pub(super) const NO_LEADER: &str = "it has no leader";
