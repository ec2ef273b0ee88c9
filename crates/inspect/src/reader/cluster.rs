//! What a reader asks the cluster: where its partitions begin and end, and why it does not get on.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::admin::TopicDescription;
use kalda_client::config::IsolationLevel;
use kalda_client::{Error, OffsetSpec, TopicPartition, Uuid};
use kalda_model::CollectTree as _;
use tokio::time::{Instant, sleep, timeout_at};

use super::{End, Gap, Position, Ranges, ReadError, Reader, STALLED_LOOK, Start};
use crate::polling::Polling;

/// Most transactions end within this time.
const TRANSACTION_WAIT: Duration = Duration::from_secs(3);
/// Longer than a quota, an object store or a change of leaders delays a fetch.
const STALL_MAX: Duration = Duration::from_secs(60);
/// How often a start is repeated because a leader has gone meanwhile.
const STARTS_MAX: usize = 3;
const PARTITIONS_AT_ONCE: i32 = 2_000;

impl Reader {
    pub(super) async fn begin(&mut self) -> Result<(), ReadError> {
        let (name, deadline) =
            (self.selection.topic.clone(), Instant::now() + self.selection.patience);
        let mut topic = self.await_leaders(deadline).await?;
        (self.position.topic_id, self.partition_count) = (topic.id, topic.partitions.len() as i32);
        if self.selected(&topic).next().is_none() {
            return Err(ReadError::NoPartition { topic: name, count: self.partition_count });
        }
        if let Start::Position(earlier) = &self.selection.start
            && self.is_other_topic(earlier.topic_id)
        {
            self.selection.start = Start::Beginning;
            self.gaps.push_back(Gap::Replaced);
        }
        self.absence = self.look_up_key(&topic).await?;
        self.unplaced = self.selected(&topic).map(|(index, _)| index).collect_tree();
        let mut attempts = 1..STARTS_MAX;
        loop {
            match self.place(&topic).await {
                Err(error) if error.is_retriable() && attempts.next().is_some() => {
                    sleep(STALLED_LOOK).await
                }
                placed => break placed?,
            }
            topic = self.await_leaders(deadline).await?;
        }
        for &partition in &self.unplaced {
            self.gaps.push_back(Gap::NoLeader { partition });
            let offset = match &self.selection.start {
                Start::Position(earlier) => earlier.offsets.get(&partition).copied(),
                Start::BeforeEnd(_) => Some(Position::UNKNOWN_END),
                Start::Offset(offset) => Some(*offset).filter(|it| *it > 0),
                Start::Beginning => None,
            };
            self.position.offsets.extend(offset.map(|offset| (partition, offset)));
        }
        Ok(())
    }

    /// The topic, as soon as all selected partitions have a leader, or at the deadline.
    async fn await_leaders(&self, deadline: Instant) -> Result<TopicDescription, ReadError> {
        let wait = Polling::start();
        loop {
            let topic = self.describe().await?;
            let topic = topic.ok_or_else(|| ReadError::NoTopic(self.selection.topic.clone()))?;
            if self.selected(&topic).all(|(_, is_led)| is_led) || Instant::now() >= deadline {
                return Ok(topic);
            }
            let _late = timeout_at(deadline, wait.pause()).await;
        }
    }

    /// `None` if the topic does not exist.
    async fn describe(&self) -> Result<Option<TopicDescription>, Error> {
        match self
            .admin
            .describe_topic(&self.selection.topic.as_str().into(), PARTITIONS_AT_ONCE)
            .await
        {
            Err(Error::InvalidArgument(_)) => Ok(None),
            described => described.map(Some),
        }
    }

    /// The selected partitions, and whether each has a leader.
    fn selected<'a>(
        &self,
        topic: &'a TopicDescription,
    ) -> impl Iterator<Item = (i32, bool)> + use<'a> {
        let only = self.selection.partition;
        let all = topic.partitions.iter().map(|it| (it.index, it.leader.is_some()));
        all.filter(move |(index, _)| only.is_none_or(|only| only == *index))
    }

    /// Brokers before Kafka 2.8 have no topic ids.
    pub(super) fn is_other_topic(&self, id: Uuid) -> bool {
        id != self.position.topic_id && !id.is_zero() && !self.position.topic_id.is_zero()
    }

    /// The offsets that exist, also behind open transactions.
    pub(super) async fn offsets(
        &self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let specs = partitions.iter().map(|at| (at.clone(), spec)).collect_tree();
        let mut found = BTreeMap::new();
        for (at, listed) in
            self.admin.list_offsets_as(&specs, IsolationLevel::ReadUncommitted).await?
        {
            found.extend(listed?.offset.map(|offset| (at, offset.0)));
        }
        Ok(found)
    }

    async fn logs(&self, partitions: &[TopicPartition]) -> Result<Ranges, Error> {
        let starts = self.offsets(partitions, OffsetSpec::Earliest).await?;
        let ends = self.offsets(partitions, OffsetSpec::Latest).await?;
        let log = |at: &TopicPartition| match starts.get(at).zip(ends.get(at)) {
            Some((start, end)) => Ok((at.clone(), *start..*end)),
            None => Err(Error::Protocol(format!("the leader of {at} returns no offsets"))),
        };
        partitions.iter().map(log).collect()
    }

    /// Begins to read the unplaced partitions that have a leader.
    async fn place(&mut self, topic: &TopicDescription) -> Result<(), Error> {
        let led =
            self.selected(topic).filter(|(index, is_led)| *is_led && self.unplaced.contains(index));
        let led = Vec::from_iter(led.map(|(index, _)| self.at(index)));
        if led.is_empty() {
            return Ok(());
        }
        let (logs, end) = (self.logs(&led).await?, self.selection.end);
        let recent = match self.selection.since_ms {
            Some(ms) => Some(self.offsets(&led, OffsetSpec::Timestamp(ms)).await?),
            None => None,
        };
        let (mut ranges, so_far) =
            (std::mem::take(&mut self.left), Start::Position(self.position.clone()));
        for (at, log) in logs {
            // A partition without a record of that time ends before it.
            let find =
                |found: &BTreeMap<_, i64>| found.get(&at).map_or(log.end, |it| log.end.min(*it));
            let is_late = at.partition >= self.partition_count
                || self.position.offsets.contains_key(&at.partition);
            let start = if is_late { &so_far } else { &self.selection.start };
            let (first, gap) =
                start.within(at.partition, log.clone(), recent.as_ref().map_or(0, find));
            let last = match end {
                End::Now => log.end,
                End::Offset(offset) => log.end.min(offset),
                End::Never => i64::MAX,
            };
            self.gaps.extend(gap);
            self.unplaced.remove(&at.partition);
            ranges.insert(at, first..last);
        }
        self.assign(ranges)
    }

    /// The topic, unless it is gone. The read then ends.
    async fn same_topic(&mut self) -> Result<Option<TopicDescription>, Error> {
        let topic = self.describe().await?.filter(|topic| !self.is_other_topic(topic.id));
        if topic.is_none() {
            self.on_replaced();
        }
        Ok(topic)
    }

    pub(super) fn on_replaced(&mut self) {
        self.gaps.push_back(Gap::Replaced);
        self.left.clear();
        self.selection.end = End::Now;
    }

    /// The regular look. No position has moved for the time `still`.
    pub(super) async fn look(&mut self, still: Duration) -> Result<(), Error> {
        let outcome = match self.is_following() {
            true => self.add_partitions().await,
            false => self.name_obstacles(still).await,
        };
        self.looked_at = Instant::now();
        // A leader may have gone since the last question. A reader without an end outlasts an outage of the cluster.
        let goes_on = self.is_following() || still < STALL_MAX;
        outcome.or_else(|error| if error.is_retriable() && goes_on { Ok(()) } else { Err(error) })
    }

    async fn add_partitions(&mut self) -> Result<(), Error> {
        let Some(topic) = self.same_topic().await? else { return Ok(()) };
        let all = self.selected(&topic).map(|(index, _)| index);
        self.unplaced.extend(all.filter(|index| !self.position.offsets.contains_key(index)));
        self.place(&topic).await
    }

    /// Gives up the partitions that have waited long enough for a leader or a transaction. The others are slow, unless
    /// nothing at all arrives.
    async fn name_obstacles(&mut self, still: Duration) -> Result<(), Error> {
        let Some(topic) = self.same_topic().await? else { return Ok(()) };
        let (led, patience) = (self.led(&topic), self.selection.patience);
        self.fit_to_logs(&led).await?;
        let stable = self.consumer.list_offsets(&led, OffsetSpec::Latest).await?;
        let mut given_up = Vec::new();
        for (at, range) in &self.left {
            let (partition, stable) = (at.partition, stable.get(at).and_then(|it| it.offset));
            self.gaps.push_back(match stable {
                None if still >= patience => Gap::NoLeader { partition },
                Some(from) if from.0 <= range.start && still >= patience.min(TRANSACTION_WAIT) => {
                    Gap::OpenTransaction { partition, from: from.0 }
                }
                _ if still >= STALL_MAX => Gap::Stalled { partition, from: range.start },
                _ => continue,
            });
            given_up.push(at.clone());
        }
        given_up.iter().for_each(|at| _ = self.left.remove(at));
        self.consumer.pause(&given_up)
    }

    /// The partitions that are left to read and have a leader.
    fn led(&self, topic: &TopicDescription) -> Vec<TopicPartition> {
        let led = self.selected(topic).filter(|(_, is_led)| *is_led);
        led.map(|(index, _)| self.at(index)).filter(|at| self.left.contains_key(at)).collect()
    }

    pub(super) async fn on_out_of_range(&mut self) -> Result<(), Error> {
        match self.same_topic().await? {
            Some(topic) => self.fit_to_logs(&self.led(&topic)).await,
            None => Ok(()),
        }
    }

    /// Names and skips the offsets that the logs no longer have.
    async fn fit_to_logs(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        let (mut ranges, is_following) = (self.left.clone(), self.is_following());
        for (at, log) in self.logs(partitions).await? {
            let (Some(range), partition) = (ranges.get_mut(&at), at.partition) else { continue };
            if range.start < log.start {
                let offsets = range.start..log.start.min(range.end);
                range.start = offsets.end;
                self.gaps.push_back(Gap::Deleted { partition, offsets });
            } else if log.end < if is_following { range.start } else { range.end } {
                *range = range.start.min(log.end)..if is_following { range.end } else { log.end };
                self.gaps.push_back(Gap::Truncated { partition, from: log.end });
            }
        }
        if ranges == self.left { Ok(()) } else { self.assign(ranges) }
    }

    /// The consumer has found that the log has other records from the offset `from` on.
    pub(super) async fn on_truncated(
        &mut self,
        at: &TopicPartition,
        from: i64,
    ) -> Result<(), Error> {
        if self.same_topic().await?.is_none() {
            return Ok(());
        }
        self.gaps.push_back(Gap::Truncated { partition: at.partition, from });
        let mut ranges = std::mem::take(&mut self.left);
        ranges.insert(at.clone(), from..if self.is_following() { i64::MAX } else { from });
        self.assign(ranges)
    }
}
