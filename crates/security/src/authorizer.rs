//! Decides what a principal may do (`StandardAuthorizer`, KIP-801).
//!
//! The order of the rules: super users may do everything; a matching DENY refuses; a matching ALLOW
//! allows; a resource without any entry follows `allow.everyone.if.no.acl.found`; everything else is
//! refused. An entry for one of the groups of a client counts like one for the client.

#[cfg(test)]
mod tests;

use std::fmt;
use std::net::IpAddr;
use std::ops::ControlFlow;
use std::sync::Arc;

use crate::acl::{
    Acl, Acls, Client, Operation, OperationSet, PatternKind, Permission, ResourceKind,
};
use crate::{Identity, Principal};

/// The entries of a cluster and the settings of a node. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Authorizer {
    /// The entries, from the metadata log.
    pub acls: Acls,
    /// `super.users`.
    pub super_users: Arc<[Principal]>,
    /// `allow.everyone.if.no.acl.found`.
    pub allow_everyone_if_no_acl_found: bool,
}

/// A decision and its reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Verdict<'a> {
    /// Whether the operation is allowed.
    pub is_allowed: bool,
    /// The rule that decided.
    pub rule: Rule<'a>,
}

/// The rule that decided. Its text is Kafka's, for the audit log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule<'a> {
    /// The principal is in `super.users`.
    SuperUser,
    /// This entry matched.
    Acl(&'a Acl),
    /// No entry exists for the resource, and `allow.everyone.if.no.acl.found` is set.
    DefaultAllow,
    /// No entry allows the operation.
    DefaultDeny,
}

impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => f.write_str("SuperUser"),
            Self::Acl(acl) => write!(f, "MatchingAcl(acl={acl})"),
            Self::DefaultAllow => f.write_str("DefaultAllow"),
            Self::DefaultDeny => f.write_str("DefaultDeny"),
        }
    }
}

impl<'a> From<Rule<'a>> for Verdict<'a> {
    fn from(rule: Rule<'a>) -> Self {
        let is_allowed = match rule {
            Rule::SuperUser | Rule::DefaultAllow => true,
            Rule::Acl(acl) => acl.permission == Permission::Allow,
            Rule::DefaultDeny => false,
        };
        Self { is_allowed, rule }
    }
}

impl Authorizer {
    /// Whether a principal may do something with one resource. `host` is the client's address.
    #[must_use]
    pub fn authorize<'a>(
        &self,
        who: impl Into<Identity<'a>>,
        host: IpAddr,
        operation: Operation,
        resource: ResourceKind,
        name: &str,
    ) -> Verdict<'_> {
        let who = who.into();
        if self.is_super_user(who) {
            return Rule::SuperUser.into();
        }
        let client = Client { who, host: host.to_canonical() };
        let mut has_acls = false;
        let mut allowed_by = None;
        let mut denied_by = None;
        let _ = self.acls.visit_matching(resource, name, |acls| {
            has_acls = true;
            for acl in acls.of(client) {
                if !acl.operations().contains(operation) {
                    continue;
                }
                if acl.permission == Permission::Deny {
                    denied_by = Some(acl);
                    return ControlFlow::Break(());
                }
                allowed_by = allowed_by.or(Some(acl));
            }
            ControlFlow::Continue(())
        });
        denied_by.or(allowed_by).map_or_else(|| self.default_rule(has_acls), Rule::Acl).into()
    }

    /// Whether a principal may do something with at least one resource of a kind (KIP-679): an
    /// entry allows it, and no other entry denies all that the first one allows.
    #[must_use]
    pub fn authorize_any_resource<'a>(
        &self,
        who: impl Into<Identity<'a>>,
        host: IpAddr,
        operation: Operation,
        resource: ResourceKind,
    ) -> Verdict<'_> {
        let who = who.into();
        if self.is_super_user(who) {
            return Rule::SuperUser.into();
        }
        let client = Client { who, host: host.to_canonical() };
        let decides = |acl: &&Acl| acl.operations().contains(operation);
        let for_every_name = self.acls.for_every_name(resource);
        if let Some(acls) = for_every_name {
            let mut acls = acls.of(client);
            if let Some(acl) = acls.find(|acl| acl.permission == Permission::Deny && decides(acl)) {
                return Rule::Acl(acl).into();
            }
        } else if self.allow_everyone_if_no_acl_found {
            // A name without an entry can always be found.
            return Rule::DefaultAllow.into();
        }
        self.acls
            .of(client)
            .filter(|acl| acl.resource == resource && acl.permission == Permission::Allow)
            .filter(decides)
            .find(|acl| !self.is_denied_completely(client, operation, acl))
            .map_or(Rule::DefaultDeny, Rule::Acl)
            .into()
    }

    /// The operations that a principal may execute on a resource, as the bit set of
    /// `authorized_operations` in responses (KIP-430).
    #[must_use]
    pub fn authorized_operations<'a>(
        &self,
        who: impl Into<Identity<'a>>,
        host: IpAddr,
        resource: ResourceKind,
        name: &str,
    ) -> i32 {
        let supported = OperationSet::of(resource.operations()).0;
        let mut allowed = 0;
        let mut denied = 0;
        let mut has_acls = false;
        let who = who.into();
        if self.is_super_user(who) {
            allowed = supported;
        } else {
            let client = Client { who, host: host.to_canonical() };
            let _ = self.acls.visit_matching(resource, name, |acls| {
                has_acls = true;
                for acl in acls.of(client) {
                    match acl.permission {
                        Permission::Allow => allowed |= acl.operations().0,
                        Permission::Deny => denied |= acl.operations().0,
                    }
                }
                ControlFlow::Continue(())
            });
            if self.default_rule(has_acls) == Rule::DefaultAllow {
                allowed = supported;
            }
        }
        (supported & allowed & !denied).cast_signed()
    }

    fn is_super_user(&self, who: Identity<'_>) -> bool {
        who.principals().any(|principal| self.super_users.contains(principal))
    }

    /// The rule when no entry decides.
    fn default_rule(&self, has_acls: bool) -> Rule<'static> {
        if !has_acls && self.allow_everyone_if_no_acl_found {
            Rule::DefaultAllow
        } else {
            Rule::DefaultDeny
        }
    }

    /// Whether other entries deny every name that `allowed` is about.
    fn is_denied_completely(
        &self,
        client: Client<'_>,
        operation: Operation,
        allowed: &Acl,
    ) -> bool {
        if allowed.is_for_every_name() {
            // Denied prefixes leave other names.
            return false;
        }
        let visited = self.acls.visit_matching(allowed.resource, &allowed.name, |acls| {
            // A literal entry denies only one of the names with a prefix.
            if allowed.pattern == PatternKind::Prefixed && acls.pattern == PatternKind::Literal {
                return ControlFlow::Continue(());
            }
            let mut acls = acls.of(client);
            let denies = |acl: &Acl| {
                acl.permission == Permission::Deny && acl.operations().contains(operation)
            };
            if acls.any(denies) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        visited.is_break()
    }
}
