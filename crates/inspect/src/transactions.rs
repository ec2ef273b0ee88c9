//! Finds hanging transactions: open ones that no coordinator knows, so that they would never end.

use std::collections::BTreeMap;

use kalda_client::admin::{ProducerState, TopicDescription, TransactionFilter};
use kalda_client::{Admin, Error, ErrorCode, Result};
use kalda_extensions::events::{Actor, Kind, Subject};
use kalda_model::CollectTree as _;
use kalda_model::{BrokerId, TopicPartition};
use tokio::task::JoinSet;

use crate::events::{History, Query};
use crate::groups::{Unknown, failure};
use crate::health::some_of;
use crate::partitions::is_named_last;

/// The default of `transaction.max.timeout.ms`. A transaction that is open for longer is suspicious.
pub const OPEN_MS_MAX: i64 = 15 * 60 * 1000;
/// The partitions in one request.
const BATCH: usize = 2_000;

/// An open transaction in a partition.
#[derive(Clone, Debug)]
pub struct Open {
    /// The partition.
    pub partition: TopicPartition,
    /// Its producer.
    pub state: ProducerState,
}

/// The result of a search.
#[derive(Debug, Default)]
pub struct Search {
    /// The hanging transactions.
    pub hanging: Vec<Open>,
    /// The clients of the transactions that the leaders have seen hanging, by partition and first offset.
    clients: BTreeMap<(TopicPartition, i64), Option<Actor>>,
    /// The partitions that could not be searched, by the reason.
    pub unsearched: BTreeMap<String, Vec<TopicPartition>>,
}

impl Search {
    /// The client that has left a hanging transaction, if its leader knows it.
    #[must_use]
    pub fn client(&self, open: &Open) -> Option<&Actor> {
        let known =
            self.clients.get(&(open.partition.clone(), open.state.current_txn_start_offset))?;
        known.as_ref().filter(|actor| !actor.host.is_empty())
    }

    /// The partitions that could not be searched, one clause for each reason.
    #[must_use]
    pub fn gaps(&self) -> Vec<String> {
        self.unsearched.iter().map(|(why, all)| format!("{}: {why}", some_of(all))).collect()
    }

    fn skip(&mut self, why: String, partitions: impl IntoIterator<Item = TopicPartition>) {
        self.unsearched.entry(why).or_default().extend(partitions);
    }
}

/// The open transactions of a partition whose last record was written before `before_ms`.
pub fn older_than(
    before_ms: i64,
    partition: &TopicPartition,
    states: Vec<ProducerState>,
) -> Vec<Open> {
    let old = states
        .into_iter()
        .filter(|it| it.current_txn_start_offset >= 0 && it.last_timestamp < before_ms);
    old.map(|state| Open { partition: partition.clone(), state }).collect()
}

/// Whether a coordinator knows the transaction and will end it.
///
/// # Errors
/// A coordinator refuses, or does not respond.
pub async fn is_known(admin: &Admin, open: &Open) -> Result<bool> {
    let filter =
        TransactionFilter { producer_ids: vec![open.state.producer_id], ..Default::default() };
    let Some(listed) = admin.list_transactions(&filter).await?.into_iter().next() else {
        return Ok(false);
    };
    match admin.describe_transaction(&listed.transactional_id).await {
        // The user may list a transaction and not describe it.
        Err(error) if error.code() == Some(ErrorCode::TransactionalIdAuthorizationFailed) => {
            Ok(true)
        }
        described => Ok(described?.is_some_and(|it| it.partitions.contains(&open.partition))),
    }
}

/// Whether each transactional id has a coordinator, as far as the user may describe their topic.
#[must_use]
pub fn has_coordinators(topics: &[TopicDescription]) -> bool {
    let states = topics.iter().filter(|topic| topic.name == "__transaction_state");
    states.flat_map(|topic| &topic.partitions).all(|partition| partition.leader.is_some())
}

/// Searches all partitions of these topics, with a few requests to each leader.
pub async fn search(admin: &Admin, topics: &[TopicDescription], now_ms: i64) -> Search {
    let (mut search, mut by_leader) = (Search::default(), BTreeMap::<_, Vec<_>>::new());
    for topic in topics {
        for partition in &topic.partitions {
            let name = TopicPartition::new(&*topic.name, partition.index);
            by_leader.entry(partition.leader).or_default().push(name);
        }
    }
    let mut asked = JoinSet::new();
    for (leader, partitions) in by_leader {
        let Some(leader) = leader.map(BrokerId) else {
            search.skip(Unknown::NoLeader.to_string(), partitions);
            continue;
        };
        for batch in partitions.chunks(BATCH).map(<[_]>::to_vec) {
            let admin = admin.clone();
            asked.spawn(async move {
                (admin.describe_producers_at(leader, &batch).await, leader, batch)
            });
        }
    }
    let (mut old, mut may_retry) = (Vec::new(), true);
    search.clients = seen_hanging(admin).await;
    for (described, leader, batch) in asked.join_all().await {
        let described = described.inspect_err(|error| search.skip(failure(leader, error), batch));
        for (partition, mut states) in described.unwrap_or_default() {
            // The leader may have just moved. After one retry in vain, the others would wait as long.
            if may_retry && states.as_ref().is_err_and(Error::is_retriable) {
                states = admin.describe_producers(&partition, None).await;
                may_retry = states.is_ok();
            }
            match states {
                Ok(states) => old.extend(
                    older_than(i64::MAX, &partition, states).into_iter().filter(|open| {
                        let start = (partition.clone(), open.state.current_txn_start_offset);
                        open.state.last_timestamp < now_ms - OPEN_MS_MAX
                            || search.clients.contains_key(&start)
                    }),
                ),
                Err(error) => search.skip(failure(leader, &error), [partition]),
            }
        }
    }
    old.sort_by(|a, b| a.partition.cmp(&b.partition));
    // Without all coordinators, a transaction that one of them knows would look as if it hung.
    let mut can_tell = has_coordinators(topics);
    for open in old {
        let known = if can_tell { is_known(admin, &open).await.ok() } else { None };
        can_tell = known.is_some();
        match known {
            Some(true) => {}
            Some(false) => search.hanging.push(open),
            None => search
                .skip("a transaction coordinator does not respond".to_owned(), [open.partition]),
        }
    }
    for partitions in search.unsearched.values_mut() {
        partitions.sort_by_cached_key(|at| (is_named_last(&at.topic), at.clone()));
        partitions.dedup();
    }
    search
}

/// The leaders know the cluster's real limit, and do not depend on the timestamps of records.
async fn seen_hanging(admin: &Admin) -> BTreeMap<(TopicPartition, i64), Option<Actor>> {
    let history = History::take(admin, &Query::Trouble).await.unwrap_or_default();
    let events = history.events.into_iter().map(|seen| seen.row.event);
    let places = events.filter(|event| event.kind == Kind::TransactionHangs).filter_map(|event| {
        let (Subject::Topic(topic, _), (index, offset)) =
            (&event.subject, event.cause.split_once('@')?)
        else {
            return None;
        };
        Some((
            (TopicPartition::new(&**topic, index.parse().ok()?), offset.parse().ok()?),
            event.actor,
        ))
    });
    places.collect_tree()
}
