//! Who may do what. Kafka's ACLs have no subjects, so a subject counts as its topic.

use std::collections::BTreeSet;

use crate::subject;

/// An operation of Kafka's ACLs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// Read schemas and settings. Producers and consumers have this right.
    Describe,
    /// Register a schema.
    Write,
    /// Delete schemas.
    Delete,
    /// Change or override settings.
    AlterConfigs,
}

/// A resource of Kafka's ACLs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Resource<'a> {
    /// For what concerns many subjects.
    Cluster,
    /// A subject without `-key` or `-value`. The topic need not exist.
    Topic(&'a str),
}

impl<'a> Resource<'a> {
    pub(crate) fn of(scope: &'a str) -> Self {
        if subject::is_context(scope) {
            return Self::Cluster;
        }
        Self::Topic(scope.strip_suffix("-value").or(scope.strip_suffix("-key")).unwrap_or(scope))
    }
}

/// The rights of the client of a request.
pub trait Rights {
    /// Whether it may do what it has requested.
    fn allows(&self, action: Action, resource: Resource<'_>) -> bool;

    /// Whether a list may contain the resource. A refusal is nothing for an audit log.
    fn shows(&self, resource: Resource<'_>) -> bool {
        self.allows(Action::Describe, resource)
    }

    /// The sources of the views that it may describe.
    fn view_sources(&self) -> BTreeSet<String> {
        BTreeSet::new()
    }
}

/// For a request whose rights were checked before.
#[derive(Clone, Copy, Debug)]
pub struct AllRights;

impl Rights for AllRights {
    fn allows(&self, _: Action, _: Resource<'_>) -> bool {
        true
    }
}
