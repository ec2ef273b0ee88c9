//! Members of a consumer group that read, commit, fail and rejoin.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kalda_client::{ConsumedRecord, GroupConsumer};
use kalda_model::{Offset, TopicPartition};
use tokio::time::{sleep, timeout};

use crate::chance::Chance;
use crate::lines::LINES;
use crate::workload::{Phase, Workload};

/// The group id.
pub(crate) const READERS: &str = "readers";
/// The number of members.
pub(crate) const MEMBERS: u64 = 3;
/// How long to wait for a member to leave.
const LEAVE_MAX: Duration = Duration::from_secs(2);

/// The state of a member's assignment.
#[derive(Debug, Default)]
pub(crate) struct Assignment {
    /// The generation and the member id.
    member: (i32, String),
    /// The committed offsets by partition, from before the assignment.
    committed: BTreeMap<i32, i64>,
    /// The next offset by partition, for partitions that the member has started to read.
    pub(crate) next: BTreeMap<i32, i64>,
}

impl Workload {
    /// Runs one consumer after the other as a member of the group.
    pub(crate) async fn read_as_member(self: Rc<Self>, place: u64) {
        let chance = Chance::of(self.seed, 7_000_000 + place);
        let client = self.member_client(READERS, &format!("member-{place}"), 50 + place);
        while self.phase.get() != Phase::Done {
            let mut consumer = group_consumer(&client);
            let mut assignment = Assignment::default();
            let mut polls = chance.between(10, 80);
            while polls > 0 || self.phase.get() != Phase::Faults {
                polls = polls.saturating_sub(1);
                let Some(records) = self.poll_group(&mut consumer, &mut assignment).await else {
                    break;
                };
                let are_faults_over = self.phase.get() != Phase::Faults;
                if are_faults_over || !records.is_empty() && chance.percent(70) {
                    self.commit_group(&mut consumer, &assignment).await;
                }
                if self.phase.get() == Phase::Done {
                    return;
                }
                sleep(Duration::from_millis(chance.between(20, 400))).await;
            }
            self.oracle.borrow_mut().counts.members_gone += 1;
            if chance.percent(50) {
                // The result does not matter.
                let _left = timeout(LEAVE_MAX, consumer.close()).await;
            } else {
                // The member does not leave, so the coordinator must notice by the session timeout.
                drop(consumer);
            }
            sleep(Duration::from_millis(chance.between(10, 3000))).await;
        }
    }

    /// Polls once and checks the records. Returns `None` if the member cannot continue.
    pub(crate) async fn poll_group(
        &self,
        consumer: &mut GroupConsumer,
        assignment: &mut Assignment,
    ) -> Option<Vec<ConsumedRecord>> {
        let group = consumer.group_metadata().group_id;
        let committed = self.oracle.borrow().groups.committed(&group);
        let polled = consumer.poll(Duration::from_millis(500)).await;
        let mut oracle = self.oracle.borrow_mut();
        let metadata = consumer.group_metadata();
        let member = (metadata.generation_id, metadata.member_id);
        if member != assignment.member {
            *assignment = Assignment { member, committed, next: BTreeMap::new() };
            let (generation, member) = &assignment.member;
            for at in consumer.assignment() {
                oracle.groups.on_assigned(&group, *generation, at.partition, member);
            }
            oracle.counts.assignments += u64::from(!consumer.assignment().is_empty());
        }
        let records = match polled {
            Ok(records) => records,
            Err(error) => {
                self.trace.record("group", error.to_string().as_bytes());
                return None;
            }
        };
        for record in &records {
            let (partition, offset) = (record.partition.partition, record.offset.0);
            match assignment.next.insert(partition, offset + 1) {
                Some(next) if offset >= next => {
                    assert_eq!(offset, next, "{group}: in {}", record.partition);
                }
                // The member starts to read this partition, possibly again: a new coordinator does
                // not know about a rebalance in progress, and may assign the same partitions in the
                // same generation when the member rejoins.
                _ => {
                    let at_least = assignment.committed.get(&partition).copied().unwrap_or(0);
                    oracle.groups.on_begin(&group, partition, offset, at_least);
                }
            }
            oracle.groups.on_read(&group, partition, offset);
            let value = record.value.clone().unwrap_or_default();
            oracle.on_read(LINES.name, partition, offset, &value);
        }
        Some(records)
    }

    async fn commit_group(&self, consumer: &mut GroupConsumer, assignment: &Assignment) {
        let group = consumer.group_metadata().group_id;
        let mut next = assignment.next.clone();
        // A member that has lost a partition can get it back in the same generation, at the committed offset.
        next.retain(|index, next| {
            consumer.position(&TopicPartition::new(LINES.name, *index)) >= Some(Offset(*next))
        });
        let committed = consumer.commit().await;
        let mut oracle = self.oracle.borrow_mut();
        match committed {
            // During a rebalance there is no assignment to commit for, and the commit succeeds
            // without effect.
            Ok(()) if !next.is_empty() => {
                oracle.counts.commits += 1;
                oracle.groups.on_committed(&group, &next);
            }
            Ok(()) => {}
            Err(error) => self.trace.record("commit", error.to_string().as_bytes()),
        }
    }
}

/// A consumer in the group of its client.
pub(crate) fn group_consumer(client: &kalda_client::Client) -> GroupConsumer {
    client.group_consumer([LINES.name.to_owned()]).expect("the settings hold")
}
