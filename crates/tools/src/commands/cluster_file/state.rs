//! What a cluster has, or what a file wants it to have: subjects with their settings.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use kalda_client::admin::{ConfigResource, QuotaEntity, QuotaPart, ResourceType};
pub(super) use kalda_operations::settings::is_temporary;
use kalda_security::{Acl, Host, Operation, PatternKind, Permission, Principal, ResourceKind};

use super::document::SourceLine;
use crate::words::operation;

/// The number of partitions, as a setting of a topic.
pub(super) const PARTITIONS: &str = "partitions";
/// The replication factor, as a setting of a topic.
pub(super) const REPLICAS: &str = "replicas";
/// The name for all brokers, and for all clients without a quota of their own.
pub(super) const DEFAULT: &str = "<default>";
/// Stands for a value that brokers do not return.
pub(super) const HIDDEN: &str = "(hidden)";

/// The sections of a file, in the order of [`Subject`].
pub(super) const SECTIONS: [&str; 8] =
    ["brokers", "topics", "groups", "client-metrics", "users", "quotas", "acls", "topic-rules"];

/// The keys for the resource of an ACL.
pub(super) const RESOURCES: [(&str, ResourceKind); 6] = [
    ("topic", ResourceKind::Topic),
    ("group", ResourceKind::Group),
    ("cluster", ResourceKind::Cluster),
    ("transactional-id", ResourceKind::TransactionalId),
    ("delegation-token", ResourceKind::DelegationToken),
    ("user-principal", ResourceKind::User),
];

pub(super) type Settings = BTreeMap<String, String>;
pub(super) type State = BTreeMap<Subject, Settings>;

/// A thing that a file describes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Subject {
    Broker(String),
    Topic(String),
    Group(String),
    ClientMetrics(String),
    /// Its settings are the iterations of each SCRAM mechanism.
    User(String),
    Quota(QuotaEntity),
    /// It has no settings.
    Acl(Rule, Operation),
    /// The limits for the topics with a prefix. It comes last, so that the export of a cluster with older topics applies.
    TopicRule(String),
}

/// An ACL without its operation. Denials come first, so that no client gets a right before its limits.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Rule {
    pub(super) permission: Permission,
    pub(super) principal: Principal,
    pub(super) resource: ResourceKind,
    pub(super) name: String,
    pub(super) pattern: PatternKind,
    pub(super) host: String,
}

/// What files say.
#[derive(Default, Debug)]
pub(super) struct Wanted {
    pub(super) state: State,
    /// The sections that the files have. `apply` neither reads nor changes the others.
    pub(super) sections: BTreeSet<&'static str>,
    /// The prefixes of topics that belong to others.
    pub(super) ignored: BTreeSet<String>,
    /// The users that Strimzi would not change.
    pub(super) paused_users: BTreeSet<String>,
    pub(super) passwords: BTreeMap<String, Password>,
    /// What the files of another tool say beyond that, with its line.
    pub(super) left_out: Vec<String>,
    /// The line of each subject, and those of its settings.
    pub(super) places: BTreeMap<Subject, (SourceLine, BTreeMap<String, SourceLine>)>,
}

/// Where the password of a user is.
#[derive(Debug)]
pub(super) enum Password {
    Variable(String),
    File(String),
}

impl Wanted {
    /// Whether it belongs to a paused user, so that its absence from the files means nothing.
    pub(super) fn is_paused(&self, subject: &Subject) -> bool {
        self.paused_users.iter().any(|user| match subject {
            Subject::User(name) => name == user,
            Subject::Quota(entity) => {
                entity.get(&QuotaPart::User).and_then(Option::as_ref) == Some(user)
            }
            Subject::Acl(rule, _) => rule.principal == Principal::user(user),
            _ => false,
        })
    }

    /// Whether the files decide about a topic. Names with `_` belong to brokers and registries.
    pub(super) fn manages(&self, topic: &str) -> bool {
        let is_ignored = self.ignored.iter().any(|prefix| topic.starts_with(prefix.as_str()));
        !(is_ignored || topic.starts_with('_'))
            || self.state.contains_key(&Subject::Topic(topic.to_owned()))
    }

    /// A problem with the line of the setting that it names, or else with that of the subject.
    pub(super) fn locate(&self, subject: &Subject, problem: &str) -> String {
        let Some((place, settings)) = self.places.get(subject) else {
            return format!("{subject}: {problem}");
        };
        let named = settings.iter().filter_map(|(key, place)| {
            Some(((problem.find(key.as_str())?, std::cmp::Reverse(key.len())), place))
        });
        let place = named.min_by_key(|(rank, _)| *rank).map_or(place, |(_, place)| place);
        format!("{place}: {subject}: {problem}")
    }
}

impl Subject {
    pub(super) fn section(&self) -> &'static str {
        match self {
            Self::Broker(_) => "brokers",
            Self::Topic(_) => "topics",
            Self::Group(_) => "groups",
            Self::ClientMetrics(_) => "client-metrics",
            Self::User(_) => "users",
            Self::Quota(_) => "quotas",
            Self::Acl(..) => "acls",
            Self::TopicRule(_) => "topic-rules",
        }
    }

    /// The subject in requests about configs.
    pub(super) fn resource(&self) -> Option<ConfigResource> {
        let (kind, name) = match self {
            Self::Broker(name) if name == DEFAULT => (ResourceType::Broker, ""),
            Self::Broker(name) => (ResourceType::Broker, name.as_str()),
            Self::Topic(name) => (ResourceType::Topic, name.as_str()),
            Self::Group(name) => (ResourceType::Group, name.as_str()),
            Self::ClientMetrics(name) => (ResourceType::ClientMetrics, name.as_str()),
            Self::User(_) | Self::Quota(_) | Self::Acl(..) | Self::TopicRule(_) => return None,
        };
        Some(ConfigResource { kind, name: name.to_owned() })
    }

    pub(super) fn acl(&self) -> Option<Acl> {
        let Self::Acl(rule, operation) = self else { return None };
        let Rule { permission, principal, resource, name, pattern, host } = rule.clone();
        let (name, host, operation) = (name.into(), Host::new(&host), *operation);
        Some(Acl { resource, pattern, name, principal, host, operation, permission })
    }
}

impl From<Acl> for Subject {
    fn from(acl: Acl) -> Self {
        let Acl { resource, pattern, name, principal, host, operation, permission } = acl;
        let (name, host) = (name.to_string(), host.text().to_owned());
        Self::Acl(Rule { permission, principal, resource, name, pattern, host }, operation)
    }
}

impl Rule {
    pub(super) fn resource_key(&self) -> &'static str {
        RESOURCES.iter().find(|(_, kind)| *kind == self.resource).map_or("", |(key, _)| key)
    }

    pub(super) fn permission_key(&self) -> &'static str {
        if self.permission == Permission::Allow { "allow" } else { "deny" }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broker(name) => write!(f, "settings of broker {name}"),
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::Group(name) => write!(f, "settings of group {name}"),
            Self::ClientMetrics(name) => write!(f, "client metrics {name}"),
            Self::User(name) => write!(f, "user {name}"),
            Self::TopicRule(prefix) if prefix.is_empty() => f.write_str("rule for all topics"),
            Self::TopicRule(name) if name.starts_with('*') => {
                write!(f, "rule for the suffix {}", &name[1..])
            }
            Self::TopicRule(prefix) => write!(f, "rule for the prefix {prefix}"),
            Self::Quota(entity) => {
                f.write_str("quota of")?;
                entity.iter().try_for_each(|(part, name)| {
                    write!(f, " {} {}", part.name(), name.as_deref().unwrap_or(DEFAULT))
                })
            }
            Self::Acl(rule, what) => {
                let Rule { principal, name, host, .. } = rule;
                let (permission, kind) = (rule.permission_key(), rule.resource_key());
                let prefix = if rule.pattern == PatternKind::Prefixed { " prefix" } else { "" };
                write!(
                    f,
                    "acl {permission} {principal} {} on {kind}{prefix} {name}",
                    operation(*what)
                )?;
                if host == "*" { Ok(()) } else { write!(f, " from {host}") }
            }
        }
    }
}
