//! Events that an operator asks about: who caused a rebalance, why a producer was refused, why a leader changed.
//!
//! The cores return them, each node keeps the [`recent`] ones and logs them, and tools find [`trouble`] in them. See
//! `docs/decisions/0068-the-cluster-says-why.md`.

pub mod lines;
pub mod recent;
pub mod trouble;

use std::fmt;

use kalda_model::TopicId;
use serde::{Deserialize, Serialize};

/// The most bytes of a text that a client has chosen.
const NAME_BYTES_MAX: usize = 150;
/// The most bytes of a sentence.
const TEXT_BYTES_MAX: usize = 1_000;
/// The most names in a list.
pub const NAMED_MAX: usize = 5;
/// The remedy for [`Kind::Overtaken`], which coordinators and leaders report.
pub const OVERTAKEN_REMEDY: &str = "Its auto.offset.reset decides where it goes on. Let it keep up, or raise the topic's retention.ms and retention.bytes.";

/// What has happened.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Kind {
    /// A group has completed a rebalance.
    Rebalance,
    /// A member has lost its place, because it was silent or slow.
    MemberRemoved,
    /// A group has refused or fenced a member.
    MemberRefused,
    /// The members of a group differ in their subscriptions or assignors.
    MembersDiffer,
    /// The coordinator has deleted old offsets.
    OffsetsExpired,
    /// Records were deleted before a consumer read them.
    Overtaken,
    /// Another producer has the transactional id.
    ProducerFenced,
    /// The coordinator has aborted a transaction.
    TransactionTimedOut,
    /// A transaction is open for longer than any timeout.
    TransactionHangs,
    /// A producer must change its records or its settings.
    ProducerRefused,
    /// A partition takes no records for the time being.
    WritesUnavailable,
    /// A quota delays a client.
    Throttled,
    /// A client lacks a right.
    Denied,
    /// A client cannot log in, or does not speak the listener's protocol.
    ConnectionRefused,
    /// Partitions have another leader.
    LeaderChanged,
    /// Partitions have other in-sync replicas.
    IsrChanged,
    /// A replica has dropped records.
    LogTruncated,
    /// A kind of a later release.
    #[serde(other)]
    Other,
}

/// What an event is about. A user needs `Describe` on the subject to see the event.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Subject {
    /// A group of any type.
    Group(String),
    /// A topic, with its name and its id. Another topic of the same name has other events.
    Topic(String, String),
    /// A transactional id.
    Transaction(String),
    /// The cluster.
    Cluster,
}

/// The client that has caused an event, or has suffered from it. What the broker does not know is empty.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Actor {
    /// The name of its principal.
    pub user: String,
    /// Its name for itself.
    pub client_id: String,
    /// Its address.
    pub host: String,
}

/// The figures of a completed rebalance.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rebalance {
    /// From its first cause until all members had their partitions.
    pub duration_ms: i64,
    /// The partitions or tasks that have a new owner. `None` if the coordinator cannot read the assignments.
    pub moved: Option<usize>,
    /// The members afterwards.
    pub members: usize,
    /// The new generation or group epoch.
    pub generation: i32,
}

/// One event. Its texts have no line breaks or control characters.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Event {
    /// What has happened.
    pub kind: Kind,
    /// To what.
    pub subject: Subject,
    /// A word for the cause, such as `poll-timeout` or the name of an error.
    pub cause: String,
    /// `None` if no client takes part.
    pub actor: Option<Actor>,
    /// The actor and the cause, as a sentence without its capital and its full stop.
    pub text: String,
    /// What to do about it, in whole sentences. Empty if nothing is wrong, or if the text says it.
    pub remedy: String,
    /// The topics that the text names besides the subject. A reader must be allowed to describe them.
    pub topics: Vec<String>,
    /// Only for [`Kind::Rebalance`].
    pub rebalance: Option<Rebalance>,
}

/// What the repetitions of an event have in common.
type Key = (Subject, Kind, String, Option<Actor>);

impl Event {
    /// An event without a client.
    #[must_use]
    pub fn new(kind: Kind, subject: Subject, cause: &str, text: &str) -> Self {
        Self {
            kind,
            subject,
            cause: one_line(cause, NAME_BYTES_MAX),
            actor: None,
            text: one_line(text, TEXT_BYTES_MAX),
            remedy: String::new(),
            topics: Vec::new(),
            rebalance: None,
        }
    }

    /// The same event, with `actor` at the beginning of its sentence.
    #[must_use]
    pub fn by(self, actor: Actor) -> Self {
        Self { text: format!("{actor} {}", self.text), actor: Some(actor), ..self }
    }

    /// The same event with a remedy.
    #[must_use]
    pub fn advising(self, remedy: &str) -> Self {
        Self { remedy: one_line(remedy, TEXT_BYTES_MAX), ..self }
    }

    fn key(&self) -> Key {
        (self.subject.clone(), self.kind, self.cause.clone(), self.actor.clone())
    }

    /// Who shares a limit. A client can change its id at will, but not its user or its host.
    fn owner(&self) -> Option<(&str, &str)> {
        self.actor.as_ref().map(|actor| (&*actor.user, &*actor.host))
    }

    /// Whether something has gone wrong.
    #[must_use]
    pub fn is_warning(&self) -> bool {
        !self.remedy.is_empty() || self.kind == Kind::ConnectionRefused
    }
}

impl Subject {
    /// The subject for a topic.
    #[must_use]
    pub fn topic(name: &str, id: TopicId) -> Self {
        Self::Topic(name.to_owned(), id.to_string())
    }
}

impl Actor {
    /// `host` may begin with Java's slash.
    #[must_use]
    pub fn new(user: &str, client_id: &str, host: &str) -> Self {
        let [user, client_id, host] = [user, client_id, host.trim_start_matches('/')].map(short);
        Self { user, client_id, host }
    }

    /// Whether it has the client id of a thread of Kafka Streams.
    #[must_use]
    pub fn is_of_streams(&self) -> bool {
        self.client_id.contains("-StreamThread-")
    }
}

/// The line in the log.
impl fmt::Display for Event {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.subject != Subject::Cluster {
            write!(to, "{}: ", self.subject)?;
        }
        if let Some(Rebalance { duration_ms, moved, members, generation }) = self.rebalance {
            let moved = moved.map(|count| format!(", {count} moved")).unwrap_or_default();
            let took = span(duration_ms);
            write!(
                to,
                "rebalanced in {took} (generation {generation}, {members} member(s){moved}), because "
            )?;
        }
        write!(to, "{}.", self.text)?;
        if self.remedy.is_empty() { Ok(()) } else { write!(to, " {}", self.remedy) }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Group(id) => write!(to, "group {}", short(id)),
            Self::Topic(name, _) => write!(to, "topic {name}"),
            Self::Transaction(id) => write!(to, "transactional id {}", short(id)),
            Self::Cluster => to.write_str("cluster"),
        }
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.client_id {
            "" => to.write_str("a client")?,
            id => write!(to, "client \"{id}\"")?,
        }
        if !self.user.is_empty() {
            write!(to, " of user {}", self.user)?;
        }
        if self.host.is_empty() { Ok(()) } else { write!(to, " at {}", self.host) }
    }
}

/// A text of a client, fit for a line in a log or a terminal.
#[must_use]
pub fn short(text: &str) -> String {
    one_line(text, NAME_BYTES_MAX)
}

fn one_line(text: &str, bytes_max: usize) -> String {
    let mut line = String::new();
    for letter in text.chars() {
        if line.len() >= bytes_max {
            return line + "…";
        }
        match letter {
            '"' | '\'' | '\\' => line.push(letter),
            _ => line.extend(letter.escape_debug()),
        }
    }
    line
}

/// The first few of these names.
pub fn some_of(names: impl IntoIterator<Item = impl fmt::Display>) -> String {
    let mut names = names.into_iter();
    let first = names.by_ref().take(NAMED_MAX).map(|name| name.to_string());
    let shown = Vec::from_iter(first).join(", ");
    match names.count() {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// A length of time in the unit that suits it.
#[must_use]
pub fn span(ms: i64) -> String {
    let rounded = |unit_ms: f64| (ms as f64 / unit_ms).round();
    match ms {
        ..1_000 => format!("{ms} ms"),
        1_000..120_000 => format!("{} s", rounded(100.0) / 10.0),
        120_000..7_200_000 => format!("{} min", rounded(60_000.0)),
        7_200_000..172_800_000 => format!("{} h", rounded(3_600_000.0)),
        _ => format!("{} days", rounded(86_400_000.0)),
    }
}

#[cfg(test)]
mod tests;
