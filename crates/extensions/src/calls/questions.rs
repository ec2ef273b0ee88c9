//! The calls as a client sends them, each with the type of its reply.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use kalda_records::erase::KeyMark;
use serde_json::Value;

use super::node::{CONTROLLERS_QUERY, CoordinatorMemory, FewInodes, NodeQuery};
use super::node::{RefusedConnection, Series, SlowDisk};
use super::{FIND_PREFIX, MARK_PREFIX, backup, copies, erase, groups, losses, queue, store, usage};
use crate::builds::{self, Builds};
use crate::events::recent;
use crate::jobs::{self, JobStatus};
use crate::state::hold::Hold;
use crate::state::ledger::{Follower, Ledger};
use crate::state::{change, deleted, life};

/// A call whose reply is an `R` as JSON. A broker reads its text with [`Call::parse`](super::Call::parse).
#[derive(Debug)]
pub struct Question<R> {
    /// The text of the call.
    pub text: String,
    /// The part of the reply that the client needs. A broker may return more.
    pub selection: String,
    reply: PhantomData<fn() -> R>,
}

impl<R> Question<R> {
    /// For a reply whose type is defined in a higher crate.
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), selection: String::new(), reply: PhantomData }
    }
}

/// Defines a function for each call, from its arguments, its reply and its text.
#[macro_export]
macro_rules! questions {
    ($($name:ident($($argument:ident: $type:ty),*) -> $reply:ty = $text:expr;)*) => {$(
        #[doc = concat!("The call `", stringify!($text), "`.")]
        #[must_use]
        pub fn $name($($argument: $type),*) -> $crate::calls::questions::Question<$reply> {
            $crate::calls::questions::Question::new($text)
        }
    )*};
}

/// Ranges of offsets, by partition.
pub type Ranges = BTreeMap<i32, Vec<(i64, i64)>>;

questions! {
    builds() -> Builds = builds::QUERY;
    changes() -> change::History = change::QUERY;
    controllers() -> Vec<i32> = CONTROLLERS_QUERY;
    events(query: &recent::Query) -> recent::Report = query.text();
    forecast() -> Vec<super::forecast::Forecast> = super::forecast::QUERY;
    life() -> Option<life::Life> = life::QUERY;
    jobs() -> Vec<JobStatus> = jobs::QUERY;
    table(topic: &str) -> Vec<JobStatus> = format!("{}{topic}", jobs::TABLE_QUERY);
    usage_of_all() -> usage::Report = usage::ALL_QUERY;
    usage(topic: &str) -> usage::Report = format!("{}{topic}", usage::TOPIC_QUERY);
    without_key(hash: u32, topic: &str) -> Ranges = format!("{FIND_PREFIX}{hash} {topic}");
    without_mark(mark: KeyMark, topic: &str) -> Ranges = format!("{MARK_PREFIX}{} {topic}", mark.hash());

    seek(group: &str) -> Vec<groups::Unfollowed> = format!("{}{group}", groups::SEEK_PREFIX);
    hidden_topics(group: &str) -> usize = format!("{}{group}", groups::HIDDEN_PREFIX);
    erase(topic: &str, query: &erase::Query) -> erase::Reply = query.text(topic);
    losses(query: &losses::Query) -> losses::Reply = query.text();
    store(query: &store::Query) -> store::Reply = query.text();

    hold(hold: Hold) -> bool = copies::Query::Hold(hold).text();
    release(copier: &str) -> Option<usize> = copies::Query::Release(copier.into()).text();
    compacted(topic: &str) -> BTreeMap<i32, i64> = copies::Query::Compacted(topic.into()).text();
    erasures_after(sequence: i64) -> Ledger = copies::Query::Erasures(sequence).text();
    followed(copier: String) -> Vec<Follower> = copies::Query::Followed(copier).text();
    loses_denial(original: String, copy: Option<String>) -> bool = copies::Query::LosesDenial { original, copy }.text();
    default_access() -> backup::DefaultAccess = backup::Query::Facts.text();
    refused_locations() -> Option<String> = backup::Query::RefusedLocations.text();

    rows(query: &NodeQuery) -> Vec<Value> = query.to_string();
    history(query: &NodeQuery) -> Series = query.to_string();
    clients() -> Value = NodeQuery::Clients.to_string();
    short_disks() -> Vec<String> = NodeQuery::ShortDisks.to_string();
    few_inodes() -> Vec<FewInodes> = NodeQuery::FewInodes.to_string();
    slow_disks() -> Vec<SlowDisk> = NodeQuery::SlowDisks.to_string();
    refusing_partitions() -> usize = NodeQuery::RefusingPartitions.to_string();
    refused_connection() -> Option<RefusedConnection> = NodeQuery::RefusedConnection.to_string();
    coordinator_memory() -> Option<CoordinatorMemory> = NodeQuery::CoordinatorMemory.to_string();
}

/// The deleted topics that a broker knows.
#[must_use]
pub fn deleted(selection: &deleted::Selection) -> Question<deleted::Report> {
    Question { selection: deleted::text(selection), ..Question::new(deleted::QUERY) }
}

/// A step of a share partition. The step decides the type of the result.
#[must_use]
pub fn queue<T>(query: &queue::Query) -> Question<queue::Reply<T>> {
    Question::new(query.text())
}
