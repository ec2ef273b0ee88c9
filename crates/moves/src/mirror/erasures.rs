//! Erases in the target what the source has erased.
//!
//! The source remembers its erasures in a ledger. For each topic, the hold of the mirror has the last entry that is applied
//! here. So an erasure in the source can wait for the mirror, and another broker can take over the duty.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::OffsetSpec::Latest;
use kalda_client::admin::TopicDescription;
use kalda_client::{Admin, TopicPartition, Uuid};
use kalda_extensions::calls::questions;
use kalda_extensions::state::ledger::Entry;
use kalda_inspect::calls;
use kalda_inspect::polling::Polling;
use kalda_model::CollectTree as _;
use tokio::time::Instant;

use super::plan::ORIGIN;
use super::requests::{self, Topics};
use super::topics::TargetTopics;
use super::{Clusters, Problem, holds, source};
use crate::Result;
use crate::erase::{self, Bound, ErasureReport, ErasureTarget, Order};
use crate::error::{refuse, waiting_for};

/// Longer than a fetch from before an erasure can be on its way. Later fetches lack the records.
const FETCH_MAX: Duration = Duration::from_secs(45);
/// After this time the round goes on with the offsets of groups.
const ROUND_MAX: Duration = Duration::from_secs(3);
/// An erasure that takes longer is a problem.
const LATE: Duration = Duration::from_secs(600);

/// The erasures of the source, and how far each topic has followed them.
#[derive(Default)]
pub(super) struct Erasures {
    /// The last sequence of the ledger that was read. `None` until the source has shown one.
    read: Option<i64>,
    /// By the id in the source.
    topics: BTreeMap<String, Followed>,
}

#[derive(Default)]
struct Followed {
    sequence: i64,
    /// The later entries, each with the time at which it was read.
    due: Vec<(Entry, Instant)>,
    /// For the first of them.
    report: Option<ErasureReport>,
    /// The names of its copies. After `undelete --as` in the source, it has two.
    copies: Vec<String>,
    /// How many of these have the first entry applied.
    erased_copies: usize,
}

impl Erasures {
    /// Reads the new entries. The `new` topics are created afterwards, so they never get the records of earlier ones.
    pub(super) async fn read(
        &mut self,
        Clusters { source, target }: Clusters<'_>,
        new: impl Iterator<Item = &TopicDescription>,
    ) -> Result<()> {
        let query = questions::erasures_after(self.read.unwrap_or(0));
        let Some(ledger) = source::ask(source, &query).await? else { return Ok(()) };
        if self.read.is_none() {
            let query = questions::followed(holds::copier(target).await?);
            for follower in source::ask(source, &query).await?.unwrap_or_default() {
                let followed =
                    Followed { sequence: follower.sequence.unwrap_or(0), ..Followed::default() };
                self.topics.insert(follower.topic_id, followed);
            }
        }
        for entry in ledger.entries {
            let followed = self.topics.entry(entry.topic_id.clone()).or_default();
            if entry.sequence > followed.sequence {
                followed.due.push((entry, Instant::now()));
            }
        }
        for topic in new {
            let followed = self.topics.entry(topic.id.to_string()).or_default();
            if followed.copies.is_empty() && followed.earlier_ids().is_empty() {
                *followed = Followed { sequence: ledger.last_sequence, ..Followed::default() };
            }
        }
        self.read = self.read.max(Some(ledger.last_sequence));
        Ok(())
    }

    /// Returns when the source has an entry that is not read yet. Never, if the source cannot tell.
    pub(super) async fn until_new(&self, source: &Admin) {
        let query = questions::erasures_after(self.read.unwrap_or(0));
        let wait = Polling::start();
        while self.are_known()
            && let Ok(Some(ledger)) = calls::ask_any(source, &query).await
        {
            if Some(ledger.last_sequence) > self.read {
                return;
            }
            wait.pause().await;
        }
        std::future::pending().await
    }

    /// Whether the source tells what it erases.
    pub(super) fn are_known(&self) -> bool {
        self.read.is_some()
    }

    /// Works on the due erasures in the topics that follow the source.
    pub(super) async fn follow(&mut self, target: &Admin, here: &TargetTopics) -> Vec<Problem> {
        let (began, mut problems) = (Instant::now(), Vec::new());
        let mut by_origin = BTreeMap::<&str, Vec<&TopicDescription>>::new();
        // A copy that outlives its topic in the source still has the records.
        for copy in here.unswitched() {
            let origin = here.own(&copy.name, ORIGIN).and_then(|origin| origin.rsplit_once('/'));
            origin.into_iter().for_each(|(_, id)| by_origin.entry(id).or_default().push(copy));
        }
        for (id, followed) in &mut self.topics {
            let mut ids = followed.earlier_ids();
            ids.insert(id);
            let copies = Vec::from_iter(
                ids.into_iter().filter_map(|id| by_origin.get(id)).flatten().copied(),
            );
            let is_present = |copy: &TopicDescription| {
                by_origin
                    .get(id.as_str())
                    .is_some_and(|own| own.iter().any(|one| one.id == copy.id))
            };
            let names = Vec::from_iter(copies.iter().map(|copy| copy.name.clone()));
            if followed.copies != names {
                (followed.copies, followed.erased_copies, followed.report) = (names, 0, None);
            }
            while let Some(copy) =
                copies.get(followed.erased_copies).filter(|_| began.elapsed() < ROUND_MAX)
            {
                match followed.step(target, copy, is_present(copy)).await {
                    Ok(true) => continue,
                    Ok(false) => problems.extend(followed.lateness().map(|why| problem(copy, why))),
                    Err(error) => problems.push(problem(copy, error)),
                }
                break;
            }
        }
        problems
    }

    /// For the name of each copy, the ids in the source for which it follows erasures, each with the last applied entry.
    ///
    /// The id of its origin counts even while that topic is deleted. So does that of the topic with its name: if the
    /// source has restored a topic, or created it again, the old copy can have the same records. It follows none of the
    /// new topic's entries, so erasures there wait until an operator deletes it.
    pub(super) fn sequences(
        &self,
        source: &Topics,
        here: &TargetTopics,
    ) -> Vec<(String, (Uuid, i64))> {
        let mut all = Vec::new();
        for copy in here.unswitched().filter(|_| self.are_known()) {
            let Some(origin) = here.own(&copy.name, ORIGIN) else { continue };
            let origin = origin.rsplit_once('/').and_then(|(_, id)| id.parse().ok());
            for id in origin.into_iter().chain(source.get(&copy.name).map(|topic| topic.id)) {
                let sequence =
                    self.topics.get(&id.to_string()).map_or(0, |followed| followed.sequence);
                all.push((copy.name.clone(), (id, sequence)));
            }
        }
        all
    }
}

impl Followed {
    /// The ids that the topic had before its shrinks, as far as erasures are due.
    fn earlier_ids(&self) -> BTreeSet<&str> {
        self.due.iter().flat_map(|(entry, _)| &entry.earlier_ids).map(String::as_str).collect_tree()
    }

    /// Returns whether it has completed an erasure. A copy from before a shrink has other offsets than a present one.
    async fn step(
        &mut self,
        target: &Admin,
        copy: &TopicDescription,
        is_present: bool,
    ) -> Result<bool> {
        let topic = copy.name.as_str();
        let Some((entry, since)) = self.due.first() else { return Ok(false) };
        let report = match &mut self.report {
            Some(report) => report,
            None => {
                let Some(mut order) = entry.order() else {
                    return refuse("its order needs a later release of Kalda");
                };
                let ends = requests::offsets(target, requests::partitions(copy), Latest).await?;
                if ends.len() < copy.partitions.len() {
                    return Err(waiting_for("a leader of each partition"));
                }
                let end =
                    |index| ends.get(&TopicPartition::new(topic, index)).copied().unwrap_or(0);
                if !is_present {
                    if order.target == ErasureTarget::Offset {
                        return refuse(
                            "it names an offset, and this copy is from before a shrink. Delete and purge the copy",
                        );
                    }
                    let whole = |at: &TopicPartition| {
                        (at.partition, Bound { end: end(at.partition), epoch: 0 })
                    };
                    order.bounds = ends.keys().map(whole).collect_tree();
                }
                let is_copied = order.bounds.iter().all(|(index, bound)| bound.end <= end(*index));
                if !is_copied && since.elapsed() < FETCH_MAX {
                    return Ok(false);
                }
                // The target remembers each id for one topic.
                let order = Order {
                    id: order.id.wrapping_add((self.erased_copies as u64) << 32),
                    ..within(order, end)
                };
                self.report.insert(ErasureReport::new(topic, order))
            }
        };
        if !report.order.bounds.is_empty() {
            // Each time, because a user of the target can close the order.
            erase::place(target, topic, &report.order).await?;
            report.advance(target).await?;
            // The erasure in the source waits. One that takes longer must not delay every round.
            while !report.is_complete() && since.elapsed() < ROUND_MAX {
                report.advance(target).await?;
            }
            if !report.is_complete() {
                return Ok(false);
            }
            erase::close(target, topic, report.order.id).await?;
        }
        (self.erased_copies, self.report) = ((self.erased_copies + 1) % self.copies.len(), None);
        if self.erased_copies == 0 {
            self.sequence = self.due.remove(0).0.sequence;
        }
        Ok(true)
    }

    fn lateness(&self) -> Option<String> {
        self.due.first().filter(|(_, since)| since.elapsed() > LATE)?;
        Some(format!("it {}", self.report.as_ref()?.waits_for()))
    }
}

/// The order for the records that the target has. After a switch, producers of the target use the later offsets.
fn within(mut order: Order, end: impl Fn(i32) -> i64) -> Order {
    order.bounds.retain(|index, bound| {
        let is_there = order.target != ErasureTarget::Offset || bound.end <= end(*index);
        // The copies have leader epochs of their own.
        *bound = Bound { end: bound.end.min(end(*index)), epoch: i32::MAX };
        is_there && bound.end > 0
    });
    order
}

fn problem(topic: &TopicDescription, why: impl std::fmt::Display) -> Problem {
    Problem::of(&topic.name, format!("records that the source has erased are still here: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_never_reaches_beyond_the_copy() {
        let one_record = Order::parse("1:7:0::await:offset:0/9/3;1/5/3;2/1/3;").unwrap();
        let of_key = Order { target: ErasureTarget::key(b"a", [0; 16]), ..one_record.clone() };
        let ends = |order| {
            let bounds = within(order, |index| [8, 8, 0][index as usize]).bounds;
            Vec::from_iter(bounds.into_iter().map(|(index, bound)| (index, bound.end)))
        };
        assert_eq!(ends(of_key), [(0, 8), (1, 5)]);
        assert_eq!(ends(one_record), [(1, 5)]);
    }
}
