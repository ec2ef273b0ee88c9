//! The settings of Kalda's own features, and what may happen to each.

/// The topic setting with the open erasures. Only brokers change it.
pub const ERASE_ORDERS: &str = "erase.orders";

/// The setting of all brokers with the ids that must not register again. No copy carries it to another cluster.
pub const DECOMMISSIONED: &str = "broker.decommissioned.list";

/// What a setting of a topic is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Class {
    /// What the user wants for the records, in any cluster.
    User,
    /// How the topic uses the object store of its cluster.
    Store,
    /// How the topic is written to a table. A table belongs to one life of a topic, so no copy or restore carries it.
    Table,
    /// Which replicas a reassignment throttles. The value names brokers.
    Throttle,
    /// What makes the topic a view.
    View,
    /// Work on one topic in one cluster. It survives a request that replaces all settings, and no copy, export or
    /// restore carries it to another topic.
    State,
}

/// The first prefix that matches counts.
const PREFIXES: &[(&str, Class)] = &[
    ("diskless.", Class::Store),
    ("erase.", Class::State),
    ("follower.replication.throttled.", Class::Throttle),
    (crate::tables::LOCATIONS, Class::State),
    ("iceberg.", Class::Table),
    ("leader.replication.throttled.", Class::Throttle),
    ("local.retention.", Class::Store),
    ("mirror.", Class::State),
    ("remote.", Class::Store),
    ("shrink.", Class::State),
    ("store.", Class::State),
    ("view.", Class::View),
];

impl Class {
    /// The class of the topic setting `name`.
    #[must_use]
    pub fn of(name: &str) -> Self {
        PREFIXES.iter().find(|(prefix, _)| name.starts_with(prefix)).map_or(Self::User, |it| it.1)
    }
}

/// Whether the setting `name` has the class [`Class::State`].
#[must_use]
pub fn is_topic_state(name: &str) -> bool {
    Class::of(name) == Class::State
}

/// Whether a view has its own value for the setting `name`. For all others, that of its source counts.
#[must_use]
pub fn applies_to_views(name: &str) -> bool {
    // A reassignment throttles the empty logs of a view like any others.
    matches!(Class::of(name), Class::View | Class::Throttle | Class::Table)
}

/// Whether a broker setting belongs to the scheduled backups or to the mirror. With these, brokers copy all
/// records to or from another place, so a change needs `Alter` on the cluster.
#[must_use]
pub fn is_of_backup_or_mirror(name: &str) -> bool {
    name.starts_with("backup.") || name.starts_with("mirror.")
}

/// The beginning of the broker settings with the rules for topics. The rest of the name is the prefix of the topics.
pub const TOPIC_RULE: &str = "topic.rule.";
