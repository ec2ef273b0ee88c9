//! The requests that Kafka's protocol lacks, and the right that each needs.
//!
//! A call is a text in a tagged field of DescribeCluster, and so is its result. A node returns an empty text for a
//! call that it does not know, and Apache Kafka for every call.

/// Gives a query its text: the `PREFIX` of its module, and then the query as JSON.
macro_rules! json_query {
    ($query:ty) => {
        impl $query {
            /// Reads what follows the [`PREFIX`].
            #[must_use]
            pub fn parse(text: &str) -> Option<Self> {
                serde_json::from_str(text).ok()
            }

            /// The text of the request.
            #[must_use]
            pub fn text(&self) -> String {
                format!("{PREFIX}{}", serde_json::json!(self))
            }
        }
    };
}

pub(crate) use json_query;

pub mod backup;
pub mod copies;
pub mod erase;
pub mod forecast;
pub mod groups;
pub mod losses;
pub mod node;
pub mod questions;
pub mod queue;
pub mod store;
pub mod usage;

use node::{CONTROLLERS_QUERY, NodeQuery};

use crate::events::recent;

/// A call has one name of Kafka's protocol at most, unless it is for the registry.
const BYTES_MAX: usize = 64 * 1024;
const FIND_PREFIX: &str = "keys ";
/// A broker whose indexes have no marks must not say that a mark is absent. It does not know this prefix.
const MARK_PREFIX: &str = "marks ";

/// The name of [`Call::Registry`]. The registry's HTTP port makes the same decisions.
pub const REGISTRY: &str = "SchemaRegistry";

/// A call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Call<'a> {
    /// A request for the schema registry. The text follows `registry `.
    Registry(&'a str),
    /// A query of a backup, a mirror or a shrink.
    Backup(backup::Query),
    /// A copier holds compaction, or asks what it may miss.
    Copies(copies::Query),
    /// Returns the offsets of a topic that do not have the key with this hash.
    Find(u32, &'a str),
    /// A step of an erasure in a topic.
    Erase(String, erase::Query),
    /// A query about the object store of tiered and diskless topics.
    Store(store::Query),
    /// Lists or accepts lost records.
    Losses(losses::Query),
    /// Returns the ids of the nodes with the controller role.
    Controllers,
    /// Returns the version of each node.
    Builds,
    /// Returns the open and the failed jobs.
    Jobs,
    /// Returns the job of a topic's table.
    Table(&'a str),
    /// Returns the current version of a topic's table.
    TableVersion(&'a str),
    /// Returns the history of changes.
    Changes,
    /// Returns the deleted topics that can be brought back.
    Deleted,
    /// Counts, lists, retries, drops or cancels the jobs of a share group.
    Queue(queue::Query),
    /// Returns the partitions in which the members of a group have not followed a seek yet.
    Seek(&'a str),
    /// Returns how many topics of a share group the client may not describe.
    HiddenTopics(&'a str),
    /// Returns the life of the cluster.
    Life,
    /// Returns the size and the use of one topic, or of all.
    Usage(Option<&'a str>),
    /// Returns recent events.
    Events(recent::Query),
    /// Returns when each log directory will be full.
    Forecast,
    /// Returns alerts or history.
    Node(NodeQuery),
}

/// What the sender of a call must be allowed to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Right<'a> {
    /// `Describe` on the cluster.
    DescribeCluster,
    /// `Alter` on the cluster.
    AlterCluster,
    /// `Alter` on the cluster, or `Describe` and `DescribeConfigs` on the cluster and on all topics and groups.
    DescribeAll,
    /// `ClusterAction`, which brokers have.
    ClusterAction,
    /// `Describe` on a topic.
    DescribeTopic(&'a str),
    /// `Read` on a topic.
    ReadTopic(&'a str),
    /// `Describe` on a group.
    DescribeGroup(&'a str),
    /// `Delete` on a topic and on its [`erase::acl_resource`].
    Erase(&'a str),
    /// The same, but the call changes no order.
    WatchErasure(&'a str),
    /// The handler checks each topic or subject, because only it knows them.
    OfEachItem,
}

impl<'a> Call<'a> {
    /// `None` if the text is too long, or a call of a later release.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        if let Some(rest) = text.strip_prefix("registry ") {
            Some(Self::Registry(rest))
        } else if text.len() > BYTES_MAX {
            None
        } else if let Some(rest) = text.strip_prefix(backup::PREFIX) {
            backup::Query::parse(rest).map(Self::Backup)
        } else if let Some(rest) = text.strip_prefix(copies::PREFIX) {
            copies::Query::parse(rest).map(Self::Copies)
        } else if let Some(rest) = text.strip_prefix(FIND_PREFIX).or(text.strip_prefix(MARK_PREFIX))
        {
            let (hash, topic) = rest.split_once(' ')?;
            Some(Self::Find(hash.parse().ok()?, topic))
        } else if let Some(rest) = text.strip_prefix(erase::PREFIX) {
            erase::Query::parse(rest).map(|(topic, query)| Self::Erase(topic, query))
        } else if let Some(rest) = text.strip_prefix(store::PREFIX) {
            store::Query::parse(rest).map(Self::Store)
        } else if let Some(rest) = text.strip_prefix(losses::PREFIX) {
            losses::Query::parse(rest).map(Self::Losses)
        } else if let Some(rest) = text.strip_prefix(queue::PREFIX) {
            queue::Query::parse(rest).map(Self::Queue)
        } else if let Some(rest) = text.strip_prefix(recent::PREFIX) {
            recent::Query::parse(rest).map(Self::Events)
        } else if text == forecast::QUERY {
            Some(Self::Forecast)
        } else if let Some(group) = text.strip_prefix(groups::SEEK_PREFIX) {
            Some(Self::Seek(group))
        } else if let Some(group) = text.strip_prefix(groups::HIDDEN_PREFIX) {
            Some(Self::HiddenTopics(group))
        } else if text == crate::jobs::QUERY {
            Some(Self::Jobs)
        } else if let Some(topic) = text.strip_prefix(crate::jobs::TABLE_QUERY) {
            Some(Self::Table(topic))
        } else if let Some(topic) = text.strip_prefix(crate::tables::VERSION_QUERY) {
            Some(Self::TableVersion(topic))
        } else if text == usage::ALL_QUERY {
            Some(Self::Usage(None))
        } else if let Some(topic) = text.strip_prefix(usage::TOPIC_QUERY) {
            Some(Self::Usage(Some(topic)))
        } else if text == crate::state::life::QUERY {
            Some(Self::Life)
        } else if text == crate::state::change::QUERY {
            Some(Self::Changes)
        } else if text == crate::state::deleted::QUERY {
            Some(Self::Deleted)
        } else if text == crate::builds::QUERY {
            Some(Self::Builds)
        } else if text == CONTROLLERS_QUERY {
            Some(Self::Controllers)
        } else {
            NodeQuery::parse(text).map(Self::Node)
        }
    }

    /// Its name in the audit log and in the metrics.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Registry(_) => REGISTRY,
            Self::Backup(_) => "Backup",
            Self::Copies(_) => "Copies",
            Self::Find(..) => "FindKey",
            Self::Erase(..) => "Erase",
            Self::Store(_) => "Store",
            Self::Losses(losses::Query::List) => "ListLosses",
            Self::Losses(losses::Query::Accept(_)) => "AcceptLosses",
            Self::Changes => "ListChanges",
            Self::Deleted => "ListDeletedTopics",
            Self::Queue(_) => "FailedRecords",
            Self::Seek(_) => "DescribeSeek",
            Self::HiddenTopics(_) => "CountHiddenTopics",
            Self::Life => "DescribeLife",
            Self::Controllers => "ListControllers",
            Self::Builds => "ListBuilds",
            Self::Jobs => "ListJobs",
            Self::Table(_) => "DescribeTable",
            Self::TableVersion(_) => "LoadTable",
            Self::Usage(_) => "DescribeUsage",
            Self::Events(_) => "ListEvents",
            Self::Forecast => "ForecastDisks",
            Self::Node(_) => "DescribeNode",
        }
    }

    /// No pattern here is a catch-all, so a new call does not compile without its right.
    #[must_use]
    pub fn right(&self) -> Right<'_> {
        use backup::Query as Backup;
        use erase::Query as Erase;
        use store::Query as Store;
        match self {
            Self::Registry(text) if text.starts_with("client ") => Right::OfEachItem,
            Self::Registry(_) => Right::ClusterAction,
            // A client with Alter can give itself any right, and set any user's password.
            Self::Backup(
                Backup::Credentials | Backup::Mirror | Backup::Paused | Backup::Reserve { .. },
            ) => Right::AlterCluster,
            Self::Backup(Backup::RetryBackup | Backup::RetryMirror) => Right::AlterCluster,
            // It names all topics, groups and users, with their settings and rights.
            Self::Changes => Right::DescribeAll,
            // The findings name all topics, and the work loads the store.
            Self::Store(Store::Claim | Store::Begin(_) | Store::Progress { .. }) => {
                Right::AlterCluster
            }
            Self::Backup(Backup::RefusedLocations) => Right::DescribeCluster,
            Self::Store(Store::Status) => Right::DescribeCluster,
            Self::Losses(losses::Query::List) => Right::DescribeCluster,
            Self::Losses(losses::Query::Accept(_)) => Right::AlterCluster,
            // The handler also checks `Read` on each topic.
            Self::Copies(copies::Query::Hold(_)) => Right::DescribeCluster,
            Self::Copies(copies::Query::Compacted(topic)) => Right::DescribeTopic(topic),
            Self::Copies(copies::Query::LosesDenial { original, .. }) => Right::ReadTopic(original),
            Self::Copies(copies::Query::Consumers(_) | copies::Query::Release(_)) => {
                Right::AlterCluster
            }
            Self::Copies(copies::Query::Erasures(_) | copies::Query::Followed(_)) => {
                Right::OfEachItem
            }
            // The handler returns nothing without `Read`.
            Self::Table(topic) => Right::DescribeTopic(topic),
            Self::Usage(Some(topic)) => Right::DescribeTopic(topic),
            Self::Usage(None) | Self::Deleted => Right::OfEachItem,
            Self::Events(recent::Query::Group(group)) => Right::DescribeGroup(group),
            Self::Events(recent::Query::Topic(topic)) => Right::DescribeTopic(topic),
            Self::Events(recent::Query::Since(_) | recent::Query::Trouble) => Right::OfEachItem,
            Self::Queue(queue::Query { step: queue::Step::Reload, .. }) => Right::ClusterAction,
            // The handler also checks the topic, and `Read` on both for a change.
            Self::Queue(query) => Right::DescribeGroup(&query.group),
            Self::Seek(group) | Self::HiddenTopics(group) => Right::DescribeGroup(group),
            Self::Find(_, topic) | Self::TableVersion(topic) => Right::ReadTopic(topic),
            Self::Erase(topic, Erase::Place(_) | Erase::Close(_) | Erase::Withdraw(_)) => {
                Right::Erase(topic)
            }
            Self::Erase(
                topic,
                Erase::List | Erase::Status { .. } | Erase::Mirrors | Erase::Letters,
            ) => Right::WatchErasure(topic),
            Self::Backup(Backup::Facts | Backup::Schedule | Backup::Creations)
            | Self::Controllers
            | Self::Builds
            | Self::Jobs
            | Self::Life
            | Self::Forecast
            | Self::Node(
                NodeQuery::Alerts
                | NodeQuery::ShortDisks
                | NodeQuery::FewInodes
                | NodeQuery::SlowDisks
                | NodeQuery::RefusingPartitions
                | NodeQuery::CoordinatorMemory
                | NodeQuery::RefusedConnection
                | NodeQuery::Clients
                | NodeQuery::Activity
                | NodeQuery::Node(_),
            ) => Right::DescribeCluster,
            Self::Node(NodeQuery::TopicBytes) => Right::OfEachItem,
            Self::Node(NodeQuery::Topic(topic, _)) => Right::DescribeTopic(topic),
            Self::Node(NodeQuery::Group(group, _)) => Right::DescribeGroup(group),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_texts_of_earlier_releases_keep_their_rights() {
        for (text, right) in [
            ("registry client GET /subjects ", Right::OfEachItem),
            ("registry leader POST /subjects/a {}", Right::ClusterAction),
            ("registry log 1 0", Right::ClusterAction),
            (r#"backup "Facts""#, Right::DescribeCluster),
            (r#"backup "Credentials""#, Right::AlterCluster),
            (r#"backup {"Reserve":{"first":null,"count":1}}"#, Right::AlterCluster),
            ("keys 7 t", Right::ReadTopic("t")),
            (r#"erase ["t","List"]"#, Right::WatchErasure("t")),
            (r#"erase ["t",{"Close":18446744073709551615}]"#, Right::Erase("t")),
            ("controllers", Right::DescribeCluster),
            (r#""alerts""#, Right::DescribeCluster),
            (r#"{"group":["g",6]}"#, Right::DescribeGroup("g")),
        ] {
            assert_eq!(Call::parse(text).unwrap().right(), right, "{text}");
        }
        assert_eq!(
            erase::Query::Close(u64::MAX).text("t"),
            r#"erase ["t",{"Close":18446744073709551615}]"#
        );
    }

    #[test]
    fn other_texts_are_no_calls() {
        for text in [
            "",
            "weather",
            "keys x t",
            r#"backup "Later""#,
            &questions::without_key(7, &"t".repeat(BYTES_MAX)).text,
        ] {
            assert_eq!(Call::parse(text), None);
        }
    }
}
