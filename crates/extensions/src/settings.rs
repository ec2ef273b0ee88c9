//! The settings of Kalda's own features, and what may happen to each.

/// The topic setting with the open erasures. Only brokers change it.
pub const ERASE_ORDERS: &str = "erase.orders";

/// The topic setting that refuses the deletion of the topic and of its records to everybody.
pub const DELETION_PROTECTION: &str = "deletion.protection";

/// The topic setting with the name under which the object store knows a topic that was undeleted under another.
pub const STORED_NAME: &str = "store.name";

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
    /// What keeps the topic from being deleted. A mirror or a restore could not trim or remove a copy that had it.
    Protection,
    /// Which replicas a reassignment throttles. The value names brokers.
    Throttle,
    /// What makes the topic a view.
    View,
    /// Work on one topic in one cluster. It survives a request that replaces all settings, and no copy, export or
    /// restore carries it to another topic.
    State,
}

/// What the settings of a topic are selected for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// `kalda topic copy`.
    Copy,
    /// A restore from a backup.
    Restore,
    /// The description in the object store, from which a topic is recovered.
    Recovery,
    /// A mirror. Its target has its own store.
    Mirror,
    /// The limits of a rule for topics.
    Rule,
    /// What a user can set on a topic that is no view.
    Topic,
    /// What a view has its own value for. A reassignment throttles its empty logs like any others.
    View,
}

/// The first prefix that matches counts.
const PREFIXES: &[(&str, Class)] = &[
    (DELETION_PROTECTION, Class::Protection),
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

impl Purpose {
    /// Whether it includes the topic setting `name`. A new class or purpose does not compile without its cells.
    #[must_use]
    #[rustfmt::skip]
    pub fn includes(self, name: &str) -> bool {
        let [user, store, table, throttle, view, state, protection] = match self {
            //                 user   store  table  throttle view   state  protection
            Self::Copy     => [true,  true,  false, false,   false, false, false],
            Self::Restore  => [true,  true,  false, false,   true,  false, false],
            Self::Recovery => [true,  true,  false, false,   false, false, false],
            Self::Mirror   => [true,  false, false, false,   true,  false, false],
            Self::Rule     => [true,  true,  true,  false,   false, false, true],
            Self::Topic    => [true,  true,  true,  true,    false, false, true],
            Self::View     => [false, false, true,  true,    true,  false, true],
        };
        match Class::of(name) {
            Class::User => user,
            Class::Store => store,
            Class::Table => table,
            Class::Throttle => throttle,
            Class::View => view,
            Class::State => state || self == Self::Recovery && name == STORED_NAME,
            Class::Protection => protection,
        }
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
    Purpose::View.includes(name)
}

/// Whether a broker setting belongs to the scheduled backups or to the mirror. With these, brokers copy all
/// records to or from another place, so a change needs `Alter` on the cluster.
#[must_use]
pub fn is_of_backup_or_mirror(name: &str) -> bool {
    name.starts_with("backup.") || name.starts_with("mirror.")
}

/// The beginning of the broker settings with the rules for topics. The rest of the name is the prefix of the topics.
pub const TOPIC_RULE: &str = "topic.rule.";
