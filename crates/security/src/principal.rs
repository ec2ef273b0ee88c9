//! The identity of an authenticated client (`KafkaPrincipal`).

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// The kind of all principals that Kafka itself creates.
const USER: &str = "User";

/// An identity such as `User:alice`. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    /// The part before the colon, usually `User`.
    pub kind: Arc<str>,
    /// The part after the colon. It may contain colons.
    pub name: Arc<str>,
}

impl Principal {
    /// The principal `User:name`.
    #[must_use]
    pub fn user(name: &str) -> Self {
        Self { kind: USER.into(), name: name.into() }
    }

    /// The principal of clients that did not authenticate: `User:ANONYMOUS`.
    #[must_use]
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// `Node:itself`, as which a single node does its own work within its process. No login yields it.
    #[must_use]
    pub fn node_itself() -> Self {
        Self { kind: "Node".into(), name: "itself".into() }
    }

    /// Whether this is the principal of clients that did not authenticate.
    #[must_use]
    pub fn is_anonymous(&self) -> bool {
        &*self.kind == USER && &*self.name == "ANONYMOUS"
    }

    /// `User:*`, which in an ACL stands for all principals.
    pub(crate) fn is_wildcard(&self) -> bool {
        &*self.kind == USER && &*self.name == "*"
    }
}

/// The principals `Group:NAME` that a signed token gives its user. Sorted, and cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Groups(Option<Arc<[Principal]>>);

impl Groups {
    /// The groups with these names. Blanks around a name do not count, and neither does an empty one.
    pub fn named<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let names =
            BTreeSet::from_iter(names.into_iter().map(str::trim).filter(|name| !name.is_empty()));
        let kind: Arc<str> = "Group".into();
        let group = |name: &&str| Principal { kind: Arc::clone(&kind), name: (*name).into() };
        Self((!names.is_empty()).then(|| names.iter().map(group).collect()))
    }

    /// All of them.
    #[must_use]
    pub fn principals(&self) -> &[Principal] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Their names, without `Group:`.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.principals().iter().map(|group| group.name.to_string()).collect()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }
}

/// All principals that an ACL can name to mean one client.
#[derive(Clone, Copy, Debug)]
pub struct Identity<'a> {
    /// The client itself.
    pub principal: &'a Principal,
    /// Its groups.
    pub groups: &'a [Principal],
}

impl<'a> Identity<'a> {
    pub(crate) fn principals(self) -> impl Iterator<Item = &'a Principal> {
        std::iter::once(self.principal).chain(self.groups)
    }
}

impl<'a> From<&'a Principal> for Identity<'a> {
    fn from(principal: &'a Principal) -> Self {
        Self { principal, groups: &[] }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

impl fmt::Debug for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The text has no colon.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("expected a string in format principalType:principalName but got {0}")]
pub struct InvalidPrincipal(pub String);

impl FromStr for Principal {
    type Err = InvalidPrincipal;

    fn from_str(text: &str) -> Result<Self, InvalidPrincipal> {
        let (kind, name) = text.split_once(':').ok_or_else(|| InvalidPrincipal(text.to_owned()))?;
        Ok(Self { kind: kind.into(), name: name.into() })
    }
}

/// Parses `super.users`. Semicolons separate the principals, because the subject of a certificate
/// contains commas.
///
/// # Errors
/// An entry without a colon. Kafka ignores it, and the user has no rights.
pub fn parse_super_users(text: &str) -> Result<Vec<Principal>, InvalidPrincipal> {
    text.split(';').map(str::trim).filter(|entry| !entry.is_empty()).map(str::parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_is_kind_and_name() {
        let principal: Principal = "User:CN=a:b,O=x".parse().unwrap();
        assert_eq!((&*principal.kind, &*principal.name), ("User", "CN=a:b,O=x"));
        assert_eq!(principal.to_string(), "User:CN=a:b,O=x");
        assert_eq!(Principal::anonymous().to_string(), "User:ANONYMOUS");
        assert!(Principal::anonymous().is_anonymous() && !principal.is_anonymous());
        assert_eq!("alice".parse::<Principal>(), Err(InvalidPrincipal("alice".to_owned())));
    }

    #[test]
    fn super_users_are_separated_by_semicolons() {
        let users = parse_super_users("User:CN=node1,O=Example; User:admin;").unwrap();
        assert_eq!(users, [Principal::user("CN=node1,O=Example"), Principal::user("admin")]);
        assert_eq!(parse_super_users("").unwrap(), []);
        assert_eq!(parse_super_users("User:a;admin"), Err(InvalidPrincipal("admin".to_owned())));
    }
}
