//! What a shrink asks the cluster about the old topic and its clients.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kalda_client::admin::TopicDescription;
use kalda_client::{Admin, BrokerId, CommittedOffsets, ErrorCode, OffsetSpec, TopicPartition};
use kalda_extensions::state::store::{HALF_RESTORED, RESTORING};
use kalda_inspect::calls;
use kalda_model::CollectTree as _;
use kalda_protocol::messages::write_txn_markers::{ImportPartition, WriteTxnMarkersRequest};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::route::Positions;
use super::source::{Grain, Source};
use crate::error::{check, refuse, waiting_for};
use crate::hold::Needs;
use crate::import::{REQUEST_PARTITIONS, empty_batch};
use crate::leaders::{self, Leaders};
use crate::query::{self, Consumers};
use crate::retries::Retries;
use crate::{Error, Result, coordinators, topic_settings};

/// The records that are fetched and not copied yet, of all partitions together.
const BUFFER_BYTES: usize = 64 * 1024 * 1024;
/// A consumer that assigns its partitions itself is no member, and shows only by its commits. This is a
/// little more than the default of `auto.commit.interval.ms`.
const COMMIT_WAIT: Duration = Duration::from_secs(6);

pub(super) struct Topic {
    pub(super) leaders: Arc<Leaders>,
    pub(super) described: TopicDescription,
    /// `delete.retention.ms`, if the topic is compacted.
    pub(super) tombstone_life: Option<Duration>,
    /// `retention.ms`, if it deletes records.
    pub(super) retention_ms: Option<i64>,
    /// The groups that had no members at the last look.
    memberless: Mutex<BTreeMap<String, Commits>>,
}

/// The offsets of a group, since when it has them, and whether it had others before.
struct Commits {
    offsets: CommittedOffsets,
    since: Instant,
    have_changed: bool,
}

/// A group with offsets in the topic.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Group {
    pub(super) id: String,
    pub(super) has_members: bool,
    /// 0 in a partition without a commit.
    pub(super) positions: Positions,
}

/// The producers that the leaders know.
pub(super) struct Producers {
    pub(super) by_partition: Vec<BTreeSet<i64>>,
    /// A sentence for each partition with an open transaction.
    pub(super) open: Vec<String>,
}

impl Group {
    /// The first partition that it has not read up to `ends`.
    pub(super) fn first_unread(&self, ends: &Positions) -> Option<usize> {
        self.positions.iter().zip(ends).position(|(it, end)| it < end)
    }
}

impl Topic {
    pub(super) async fn find(admin: &Admin, name: &str) -> Result<Self> {
        let leaders = Arc::new(Leaders::new(admin));
        let Some(mut described) = leaders.refresh().await?.into_iter().find(|it| it.name == name)
        else {
            return refuse(format!("there is no topic {name}, or this user may not describe it"));
        };
        described.partitions.sort_by_key(|it| it.index);
        let settings = topic_settings::read(admin, &[name.to_owned()]).await?.remove(name);
        let settings = settings.ok_or_else(|| waiting_for(format!("the settings of {name}")))?;
        if settings.own.contains_key(RESTORING) {
            return refuse(format!("{name}: {HALF_RESTORED}"));
        }
        let life_ms = settings.number("delete.retention.ms").unwrap_or(0).unsigned_abs();
        let tombstone_life = settings.is_compacted().then(|| Duration::from_millis(life_ms));
        let deletes =
            settings.effective.get("cleanup.policy").is_some_and(|it| it.contains("delete"));
        let retention_ms = settings.number("retention.ms").filter(|it| deletes && *it >= 0);
        Ok(Self { leaders, described, tombstone_life, retention_ms, memberless: Mutex::default() })
    }

    /// A reader for each partition.
    pub(super) fn sources(&self, starts: &Positions, grain: Grain) -> Vec<Source> {
        let fetch_bytes = (BUFFER_BYTES / self.count()).min(2 * 1024 * 1024) as i32;
        let source = |(at, start): (usize, &i64)| {
            let name = (self.partition(at), self.described.id);
            Source::new(&self.leaders, name, *start, fetch_bytes, grain)
        };
        starts.iter().enumerate().map(source).collect()
    }

    pub(super) fn admin(&self) -> &Admin {
        &self.leaders.admin
    }

    pub(super) fn count(&self) -> usize {
        self.described.partitions.len()
    }

    pub(super) fn partition(&self, index: usize) -> TopicPartition {
        TopicPartition::new(self.described.name.as_str(), index as i32)
    }

    pub(super) async fn offsets(&self, spec: OffsetSpec) -> Result<Positions> {
        let offsets = self.leaders.offsets(&[&self.described], spec).await?;
        if offsets.len() != self.count() {
            return refuse("the topic was deleted or replaced meanwhile");
        }
        Ok(offsets.into_values().collect())
    }

    /// Returns also a sentence for each group that cannot follow a shrink. No position is above `ends`.
    pub(super) async fn groups(&self, ends: &Positions) -> Result<(Vec<Group>, Vec<String>)> {
        let (admin, name) = (self.admin(), self.described.name.as_str());
        let (mut groups, mut obstacles) = (Vec::new(), Vec::new());
        for listing in coordinators::groups(admin).await? {
            let id = listing.group_id;
            if listing.group_type == "share" {
                let offsets = unless_gone(admin.list_share_group_offsets(&id).await, &id)?;
                if offsets.iter().any(|it| *it.partition.topic == *name) {
                    obstacles.push(format!(
                        "share group {id} reads it, and its acknowledgements cannot be moved; let it finish, and delete its offsets"
                    ));
                }
                continue;
            }
            let mut offsets = unless_gone(admin.list_group_offsets(&id).await, &id)?;
            offsets.retain(|it, _| *it.topic == *name);
            if offsets.is_empty() {
                continue;
            }
            if listing.group_type == "streams" {
                obstacles.push(format!(
                    "streams group {id} reads it, and has state for each partition; reset the application first"
                ));
            }
            let position = |(at, end): (usize, &i64)| {
                offsets.get(&self.partition(at)).map_or(0, |it| it.offset.clamp(0, *end))
            };
            let positions = ends.iter().enumerate().map(position).collect();
            let is_empty = ["Empty", "Dead"].contains(&listing.state.as_str());
            if !is_empty {
                self.memberless.lock().remove(&id);
            }
            let has_members = !is_empty || self.still_commits(&id, offsets);
            groups.push(Group { id, has_members, positions });
        }
        Ok((groups, obstacles))
    }

    /// Whether a group without members was watched for so long that a consumer would have committed.
    pub(super) fn is_known_as_stopped(&self, group: &str) -> bool {
        self.memberless.lock().get(group).is_some_and(|it| it.since.elapsed() >= COMMIT_WAIT)
    }

    fn still_commits(&self, group: &str, offsets: CommittedOffsets) -> bool {
        let mut all = self.memberless.lock();
        let before = all.get(group);
        if let Some(same) = before.filter(|it| it.offsets == offsets) {
            return same.have_changed && same.since.elapsed() < COMMIT_WAIT;
        }
        let have_changed = before.is_some();
        all.insert(group.to_owned(), Commits { offsets, since: Instant::now(), have_changed });
        have_changed
    }

    /// All offsets, if compaction could remove any. The copy may have to count the records again.
    pub(super) fn needs(&self) -> Needs {
        let compacted = self.described.partitions.iter().filter(|_| self.tombstone_life.is_some());
        compacted.map(|partition| ((self.described.id, partition.index), 0)).collect_tree()
    }

    /// Asks all brokers, because followers serve consumers too. Apache Kafka tells nothing.
    pub(super) async fn consumers(&self) -> Result<Consumers> {
        let (question, mut all) = (query::consumers(&self.described.name), Consumers::default());
        for node in self.admin().nodes().await? {
            let own: Consumers =
                calls::ask(self.admin(), node.id, &question).await?.unwrap_or_default();
            all.sent_bytes += own.sent_bytes;
            all.is_fetched |= own.is_fetched;
        }
        Ok(all)
    }

    pub(super) async fn producers(&self) -> Result<Producers> {
        let mut all = Producers { by_partition: Vec::new(), open: Vec::new() };
        let names = Vec::from_iter((0..self.count()).map(|at| self.partition(at)));
        for (name, known) in leaders::producers(self.admin(), &names).await? {
            let open = known.iter().find(|it| it.current_txn_start_offset >= 0);
            all.open.extend(open.map(|it| {
                format!("{name} has a transaction in progress, of producer {}", it.producer_id)
            }));
            all.by_partition.push(known.iter().map(|it| it.producer_id).collect_tree());
        }
        Ok(all)
    }

    /// Ends each log that is empty after offset 0. Its consumers then have a position that differs
    /// from a request for the beginning.
    pub(super) async fn leave_offset_zero(&self, ends: &Positions) -> Result<()> {
        let empty = Vec::from_iter((0..ends.len()).filter(|at| ends[*at] == 0));
        let import = ImportPartition { records: empty_batch(0), ..ImportPartition::default() };
        Retries::default().repeat(|| self.import(&empty, &import)).await.map(drop)
    }

    /// The committed ends of the logs, once all brokers have seen the pause.
    pub(super) async fn final_ends(&self, staging: &str) -> Result<Positions> {
        Retries::default().repeat(|| self.is_paused_everywhere(staging)).await?;
        // A leader refuses this while producers may write.
        let look =
            ImportPartition { log_end_offset: -1, is_mirrored: true, ..ImportPartition::default() };
        let all = Vec::from_iter(0..self.count());
        Retries::default().repeat(|| self.import(&all, &look)).await
    }

    /// The staging topics of the pauses that a broker has seen.
    pub(super) async fn pauses_at(&self, broker: BrokerId) -> Result<Vec<String>> {
        Ok(calls::require(self.admin(), broker, &query::paused()).await?)
    }

    /// A coordinator that has not seen the pause would let consumers start at old offsets.
    async fn is_paused_everywhere(&self, staging: &str) -> Result<()> {
        for node in self.admin().nodes().await? {
            if !self.pauses_at(node.id).await?.iter().any(|it| it == staging) {
                return Err(waiting_for(format!("broker {} to see the pause", node.id)));
            }
        }
        Ok(())
    }

    /// The partitions for each request, with their leader if they have one.
    fn by_leader(
        &self,
        partitions: impl Iterator<Item = usize>,
    ) -> Vec<(Option<BrokerId>, Vec<usize>)> {
        let mut led = BTreeMap::<_, Vec<_>>::new();
        partitions.for_each(|at| {
            led.entry(self.leaders.of(self.described.id, at as i32)).or_default().push(at)
        });
        let requests = led.iter().flat_map(|(leader, all)| {
            all.chunks(REQUEST_PARTITIONS).map(|some| (*leader, some.to_vec()))
        });
        requests.collect()
    }

    /// Sends the same import to these partitions, and returns their ends in the order of their indexes.
    async fn import(&self, partitions: &[usize], import: &ImportPartition) -> Result<Positions> {
        let attempt = async {
            let mut ends = BTreeMap::new();
            for (leader, some) in self.by_leader(partitions.iter().copied()) {
                let leader = leader.ok_or_else(|| {
                    waiting_for(format!("a leader of {}", self.partition(some[0])))
                })?;
                let of = |at: &usize| ImportPartition {
                    topic_id: self.described.id,
                    partition_index: *at as i32,
                    ..import.clone()
                };
                let request = WriteTxnMarkersRequest {
                    kalda_imports: some.iter().map(of).collect(),
                    ..Default::default()
                };
                let response = self.admin().connection(leader).await?.call(&request).await?;
                let mut results = response.kalda_imports.into_iter();
                for at in some {
                    let name = self.partition(at);
                    let result = results
                        .next()
                        .filter(|result| result.error_code != ErrorCode::PolicyViolation.code());
                    let result =
                        result.ok_or_else(|| waiting_for(format!("the leader of {name}")))?;
                    check(result.error_code, result.error_message).map_err(Error::about(&name))?;
                    ends.insert(at, result.log_end_offset);
                }
            }
            Ok(ends.into_values().collect())
        };
        let outcome = attempt.await;
        if outcome.as_ref().is_err_and(Error::is_retriable) {
            self.leaders.refresh().await?;
        }
        outcome
    }
}

fn unless_gone<T: Default>(read: kalda_client::Result<T>, group: &str) -> Result<T> {
    match read {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(T::default()),
        read => read.map_err(Error::about(format!("group {group}"))),
    }
}
