//! The groups of a cluster with their members and their lag, in one pass: a few requests to each coordinator, and
//! two to each leader.
//!
//! A broker that fails makes only its own part unknown. Each step waits as long as the timeout of the [`Admin`].

mod coordinator;
mod logs;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use kalda_client::ErrorCode;
use kalda_client::admin::{GroupListing, GroupMember, ResourceType};
use kalda_client::{Admin, Error, Result};
use kalda_model::{BrokerId, CollectTree as _, TopicPartition, Tree as _};
use tokio::task::JoinSet;

use crate::lag::{Next, SHARE_RESET, Total};
use coordinator::Coordinated;
pub use logs::{Log, Logs};

/// The topic whose leaders are the coordinators.
const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The topics to look at.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Topics<'a> {
    /// Those that the groups read.
    OfGroups,
    /// Also all others.
    All,
    /// Only this one. The lag of each group is that in this topic.
    One(&'a str),
}

/// The groups at one moment.
#[derive(Debug)]
pub struct Survey {
    /// The groups, by id.
    pub groups: Vec<Group>,
    /// Why groups may be missing, one clause for each cause.
    pub gaps: Vec<String>,
    /// The offsets of the topics.
    pub logs: Logs,
}

/// How a group reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// In the classic or the consumer protocol.
    Consumer,
    /// As a queue.
    Share,
    /// As an application of Kafka Streams.
    Streams,
    /// It does not: the members are workers of Kafka Connect, for example.
    Other,
}

/// A group.
#[derive(Clone, Debug)]
pub struct Group {
    /// Its id, type and state.
    pub listing: GroupListing,
    /// The broker that coordinates it.
    pub coordinator: BrokerId,
    /// Its assignor, or empty.
    pub assignor: String,
    /// Its members, if the coordinator has described them.
    pub members: Option<Vec<GroupMember>>,
    /// The partitions that it reads, sorted. Those of deleted topics are left out.
    pub positions: Vec<Position>,
    /// Why partitions may be missing.
    pub gap: Option<Error>,
}

/// A group in one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Position {
    /// The partition.
    pub partition: TopicPartition,
    /// The committed offset, or the start offset of a share group.
    pub offset: Option<i64>,
    /// What is left to read.
    pub unread: std::result::Result<Unread, Unknown>,
}

/// The records that a group has to read in a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unread {
    /// From the first of them to the end of the partition.
    pub offsets: Range<i64>,
    /// Their number.
    pub lag: i64,
}

/// A broker that runs responds to an empty call within this time.
const PROBE: std::time::Duration = std::time::Duration::from_millis(500);

/// Why the lag in a partition is unknown.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, thiserror::Error)]
pub enum Unknown {
    /// The partition has no leader, or its leader does not serve it yet.
    #[error("no leader")]
    NoLeader,
    /// The leader has not responded in time.
    #[error("the leader does not respond")]
    SilentLeader,
    /// The user may describe the group, but not this topic.
    #[error("no right to describe the topic")]
    Forbidden,
    /// The coordinator has not returned the offsets of the group.
    #[error("the offset of the group is unknown")]
    NoOffset,
    /// A share group has no start offset, and its settings do not tell where it will start.
    #[error("the group has not fetched yet")]
    NotStarted,
}

impl Kind {
    /// The kind of a listed group.
    #[must_use]
    pub fn of(group: &GroupListing) -> Self {
        match &*group.group_type.to_lowercase() {
            "share" => Self::Share,
            "streams" => Self::Streams,
            _ if group.is_of_consumers() => Self::Consumer,
            _ => Self::Other,
        }
    }
}

impl Position {
    /// The records to read.
    #[must_use]
    pub fn lag(&self) -> Option<i64> {
        self.unread.as_ref().ok().map(|unread| unread.lag)
    }

    /// The end of the partition.
    #[must_use]
    pub fn end(&self) -> Option<i64> {
        self.unread.as_ref().ok().map(|unread| unread.offsets.end)
    }
}

impl Group {
    /// Its id.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.listing.group_id
    }

    /// How it reads.
    #[must_use]
    pub fn kind(&self) -> Kind {
        Kind::of(&self.listing)
    }

    /// The lag in all its partitions.
    #[must_use]
    pub fn lag(&self) -> Total {
        let missing = self.gap.as_ref().map(|_| None);
        self.positions.iter().map(Position::lag).chain(missing).collect()
    }

    /// Why a part of its lag is unknown, as a clause.
    #[must_use]
    pub fn why_unknown(&self) -> Option<String> {
        let mut by_cause = BTreeMap::<Unknown, Vec<&TopicPartition>>::new();
        for position in &self.positions {
            // The gap of the group says why.
            if let Some(cause) =
                position.unread.as_ref().err().copied().filter(|cause| *cause != Unknown::NoOffset)
            {
                by_cause.entry(cause).or_default().push(&position.partition);
            }
        }
        let named =
            by_cause.iter().map(|(cause, all)| format!("{}: {cause}", crate::health::some_of(all)));
        let gap = self.gap.iter().map(|error| match error {
            // It has listed the group, so it may be waiting for another broker.
            Error::Timeout(_) => {
                format!("broker {} has not described the group in time", self.coordinator)
            }
            error => failure(self.coordinator, error),
        });
        Some(Vec::from_iter(gap.chain(named)).join("; ")).filter(|why| !why.is_empty())
    }

    /// The member that reads each partition. In a share group, it is one of several.
    #[must_use]
    pub fn owners(&self) -> BTreeMap<&TopicPartition, &GroupMember> {
        let members = self.members.iter().flatten();
        members
            .flat_map(|member| member.assignment.iter().map(move |at| (at, member)))
            .collect_tree()
    }
}

/// Looks at the groups that `is_wanted` accepts.
///
/// # Errors
/// No broker responds.
pub async fn survey(
    admin: &Admin,
    is_wanted: impl FnMut(&GroupListing) -> bool,
    topics: Topics<'_>,
) -> Result<Survey> {
    survey_listed(admin, None, is_wanted, topics).await
}

/// As [`survey`], for one group. Kalda's brokers do not list the others.
///
/// # Errors
/// As [`survey`].
pub async fn survey_one(admin: &Admin, group: &str) -> Result<Survey> {
    survey_listed(admin, Some(group), |_| true, Topics::OfGroups).await
}

async fn survey_listed(
    admin: &Admin,
    only: Option<&str>,
    mut is_wanted: impl FnMut(&GroupListing) -> bool,
    topics: Topics<'_>,
) -> Result<Survey> {
    let mut listing = JoinSet::new();
    for node in admin.nodes().await? {
        let admin = admin.clone();
        let only = only.map(str::to_owned);
        listing.spawn(async move {
            let listed = match only {
                Some(group) => admin.find_group_at(node.id, &group).await.map(Vec::from_iter),
                None => admin.list_groups_at(node.id).await,
            };
            // A broker can respond, and still wait for others before it lists its groups.
            let listed = match listed {
                Err(Error::Timeout(_))
                    if admin.with_timeout(PROBE).query_kalda(node.id, "").await.is_ok() =>
                {
                    Err(Error::Api {
                        code: ErrorCode::CoordinatorNotAvailable,
                        message: "it cannot list its groups without the other brokers".to_owned(),
                    })
                }
                listed => listed,
            };
            (listed, node)
        });
    }
    let (mut failed, mut asked) = (BTreeMap::new(), JoinSet::new());
    // A broker that does not respond must not delay the questions to the others.
    while let Some(listed) = listing.join_next().await {
        match listed.map_err(|_| Error::Closed)? {
            (Ok(mut groups), node) => {
                groups.retain(&mut is_wanted);
                asked.spawn(coordinator::ask(admin.clone(), node, groups));
            }
            (Err(error), node) => drop(failed.insert(node.id, error)),
        }
    }
    let mut gaps = Vec::from_iter(failed.iter().map(|(id, error)| failure(*id, error)));
    let silent = failed.iter().filter(|(_, error)| error.code().is_none());
    let silent = Vec::from_iter(silent.map(|(id, _)| *id));
    let mut found = Vec::from_iter(asked.join_all().await.into_iter().flatten());
    // A group whose coordinator has just moved may be listed twice.
    found.sort_by(|a, b| {
        (a.group.id(), a.group.gap.is_some()).cmp(&(b.group.id(), b.group.gap.is_some()))
    });
    found.dedup_by(|a, b| a.group.id() == b.group.id());

    let described = admin.describe_all_topics().await?;
    let offsets_topic = described.iter().filter(|topic| topic.name == OFFSETS_TOPIC);
    if offsets_topic.flat_map(|topic| &topic.partitions).any(|it| it.leader.is_none()) {
        gaps.push(format!("partitions of {OFFSETS_TOPIC} have no leader"));
    }
    let mut names = BTreeSet::of(found.iter().flat_map(|it| it.topics.keys()).map(|name| &**name));
    match topics {
        Topics::OfGroups => {}
        Topics::All => names.extend(described.iter().map(|topic| &*topic.name)),
        Topics::One(topic) => names.retain(|name| *name == topic),
    }
    let logs = Logs::fetch(admin, &described, &names, &silent).await?;
    let resets = share_resets(admin, &found).await;
    let groups = found.into_iter().map(|found| {
        let reset = resets.get(found.group.id()).copied();
        found.measure(&logs, reset)
    });
    Ok(Survey { groups: groups.collect(), gaps, logs })
}

/// Where the share groups will start that lack a start offset.
async fn share_resets(admin: &Admin, found: &[Coordinated]) -> BTreeMap<String, Next> {
    let waiting =
        found.iter().filter(|it| it.lacks_share_start()).map(|it| it.group.id().to_owned());
    let waiting = Vec::from_iter(waiting);
    let settings = admin.config_values(ResourceType::Group, &waiting, &[SHARE_RESET]).await;
    let settings = settings.unwrap_or_default().into_iter();
    settings
        .filter_map(|(id, values)| Some((id, Next::of_share_reset(values.get(SHARE_RESET)?)?)))
        .collect_tree()
}

/// A failed request to a broker, as a clause.
pub(crate) fn failure(broker: BrokerId, error: &Error) -> String {
    match error {
        Error::Timeout(_) | Error::Disconnected { .. } => {
            format!("broker {broker} does not respond")
        }
        error => format!("broker {broker} responds: {}", error.to_string().trim_end_matches('.')),
    }
}
