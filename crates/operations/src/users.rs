//! Users and their roles, as the console and the tools manage them. A user is a SCRAM password, and the
//! ACLs and quotas with its name. A role is a set of ACLs; the cluster stores nothing else.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::str::FromStr;

use kalda_client::admin::{QuotaMatch, QuotaPart, ScramChange, ScramMechanism};
use kalda_client::{Admin, Error, ErrorCode};
use kalda_security::{
    Acl, AclFilter, CLUSTER_NAME, Host, Operation, PatternFilter, PatternKind, Permission,
    Principal, ResourceKind,
};
use serde::Serialize;

/// A new user gets both, because listeners may have either.
pub const MECHANISMS: [ScramMechanism; 2] = [ScramMechanism::Sha256, ScramMechanism::Sha512];
/// How often brokers let a password be hashed. The least is the default.
pub const ITERATIONS: RangeInclusive<i32> = 4096..=16384;

/// What a user does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Looks at everything but records, and changes nothing.
    Viewer,
    /// Consumes topics with a prefix.
    Reader,
    /// Creates topics with a prefix and produces to them, also in transactions.
    Writer,
    /// Does everything with the names that have a prefix.
    Admin,
    /// Does everything that a person does in a cluster.
    ClusterAdmin,
}

impl FromStr for Role {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "viewer" => Ok(Self::Viewer),
            "reader" => Ok(Self::Reader),
            "writer" => Ok(Self::Writer),
            "admin" => Ok(Self::Admin),
            "cluster-admin" => Ok(Self::ClusterAdmin),
            _ => {
                Err(format!("a role is viewer, reader, writer, admin or cluster-admin, not {name}"))
            }
        }
    }
}

impl Role {
    /// The ACLs of a user with this role. `group` takes the place of the groups with the prefix.
    ///
    /// # Errors
    /// The user or the prefix is missing, or the role has no prefix.
    pub fn acls(
        self,
        user: &str,
        prefix: Option<&str>,
        group: Option<&str>,
    ) -> Result<Vec<Acl>, String> {
        let prefix = match (self, prefix) {
            _ if user.is_empty() => return Err("the name of the user is empty".to_owned()),
            (Self::ClusterAdmin | Self::Viewer, None | Some("*")) => "*",
            (Self::Viewer, _) => return Err("viewer takes no prefix".to_owned()),
            (Self::ClusterAdmin, _) => return Err("cluster-admin takes no prefix".to_owned()),
            (_, None | Some("")) => {
                return Err("this role needs a prefix; * is every name".to_owned());
            }
            (_, Some(prefix)) => prefix,
        };
        let mut acls = Vec::new();
        for (resource, operations) in self.rights() {
            let (pattern, name) = match (resource, group) {
                (ResourceKind::Cluster, _) => (PatternKind::Literal, CLUSTER_NAME),
                (ResourceKind::Group, Some(group)) => (PatternKind::Literal, group),
                _ if prefix == "*" => (PatternKind::Literal, prefix),
                _ => (PatternKind::Prefixed, prefix.strip_suffix('*').unwrap_or(prefix)),
            };
            acls.extend(operations.iter().map(|operation| Acl {
                resource: *resource,
                pattern,
                name: name.into(),
                principal: principal(user),
                host: Host::new("*"),
                operation: *operation,
                permission: Permission::Allow,
            }));
        }
        acls.iter().find_map(why_useless).map_or(Ok(acls), Err)
    }

    fn rights(self) -> &'static [(ResourceKind, &'static [Operation])] {
        use Operation::{All, Alter, AlterConfigs, Create, Describe, DescribeConfigs, Read, Write};
        use ResourceKind::{Cluster, DelegationToken, Group, Topic, TransactionalId};
        // Describe follows from Read and Write, but operators look for it.
        match self {
            // Describe on a delegation token shows its password.
            Self::Viewer => &[
                (Cluster, &[Describe, DescribeConfigs]),
                (Topic, &[Describe, DescribeConfigs]),
                (Group, &[Describe, DescribeConfigs]),
                (TransactionalId, &[Describe]),
            ],
            Self::Reader => &[(Topic, &[Read, Describe]), (Group, &[Read, Describe])],
            Self::Writer => {
                &[(Topic, &[Write, Describe, Create]), (TransactionalId, &[Write, Describe])]
            }
            Self::Admin => &[(Topic, &[All]), (Group, &[All]), (TransactionalId, &[All])],
            // Without ClusterAction, with which a client acts as a broker.
            Self::ClusterAdmin => &[
                (Cluster, &[Create, Alter, Describe, AlterConfigs, DescribeConfigs]),
                (Topic, &[All]),
                (Group, &[All]),
                (TransactionalId, &[All]),
                (DelegationToken, &[Describe]),
            ],
        }
    }
}

/// `bob` or `User:bob`.
#[must_use]
pub fn principal(name: &str) -> Principal {
    name.parse().unwrap_or_else(|_| Principal::user(name))
}

/// Why an ACL would not match what its author means, with the right spelling.
#[must_use]
pub fn why_useless(acl: &Acl) -> Option<String> {
    let name = &*acl.name;
    // `@erase:` and subjects of the registry count as topics, so only the signs of a list or a pattern are wrong.
    let is_legal = |it: char| !it.is_whitespace() && !",;*?|^[]()\\".contains(it);
    let of_name = match (acl.pattern, name.strip_suffix('*')) {
        (PatternKind::Literal, Some("")) => None,
        (_, Some("")) => {
            Some("* is every name only as a literal name, not as a prefix.".to_owned())
        }
        (_, Some(prefix)) => Some(format!(
            "The star in {name} is no wildcard. Use the prefix {prefix} (--prefixed)."
        )),
        _ if acl.resource == ResourceKind::Topic && !name.chars().all(is_legal) => Some(format!(
            "No topic can have the name `{name}`. Name one topic, or a prefix (--prefixed)."
        )),
        _ => None,
    };
    let of_host =
        || (!acl.host.is_useful()).then(|| "The host is *, an address, or a range.".to_owned());
    of_name.or_else(|| why_nobody(&acl.principal)).or_else(of_host)
}

/// Why no client can have this principal.
#[must_use]
pub fn why_nobody(principal: &Principal) -> Option<String> {
    let known = |kind: &str| ["User", "Group"].into_iter().find(|it| it.eq_ignore_ascii_case(kind));
    // A misspelt kind may have become a part of a user's name.
    let inner = principal
        .name
        .split_once(':')
        .filter(|(kind, _)| &*principal.kind == "User" && known(kind).is_some());
    let (kind, name) = inner.unwrap_or((&principal.kind, &principal.name));
    let meant = format!("{}:{}", known(kind)?, name.trim());
    if meant != principal.to_string() {
        return Some(format!("Nobody is `{principal}`. Write {meant}."));
    }
    // The name from a certificate has commas too.
    if name.contains(',') && !name.contains('=') {
        return Some(format!(
            "`{principal}` is one name, not a list. Each principal needs its own ACL."
        ));
    }
    (name.ends_with('*') && meant != "User:*")
        .then(|| format!("The star in {principal} is no wildcard. Only User:* is, for everybody."))
}

/// The filter that finds this ACL and no other.
#[must_use]
pub fn filter_of(acl: &Acl) -> AclFilter {
    AclFilter {
        resource: Some(acl.resource),
        name: Some(acl.name.to_string()),
        pattern: PatternFilter::Exactly(acl.pattern),
        principal: Some(acl.principal.to_string()),
        host: Some(acl.host.text().to_owned()),
        operation: Some(acl.operation),
        permission: Some(acl.permission),
    }
}

/// A user in a list.
#[derive(Default, Debug, Serialize)]
pub struct User {
    /// Its name, without `User:`.
    pub name: String,
    /// The mechanisms for which the cluster has its password.
    pub mechanisms: Vec<&'static str>,
    /// The number of its ACLs.
    pub acls: usize,
}

/// All ACLs, or `None` if the cluster has no authorizer.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn acls(admin: &Admin) -> Result<Option<Vec<Acl>>, Error> {
    let all = match admin.describe_acls(&AclFilter::ANY).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => return Ok(None),
        described => described?,
    };
    if !all.iter().any(|it| it.principal.name.parse::<u64>().is_ok()) {
        return Ok(Some(all));
    }
    // Confluent Cloud names accounts by internal numbers, except with this filter. Elsewhere it matches nothing.
    // https://docs.confluent.io/cloud/current/security/access-control/acls/operations.html
    let filter = AclFilter { principal: Some("UserV2:*".to_owned()), ..AclFilter::ANY };
    match admin.describe_acls(&filter).await {
        Err(error) if error.is_retriable() => Err(error),
        named => Ok(Some(with_account_names(all, named.unwrap_or_default()))),
    }
}

/// `named` if it has more than the ACLs of a principal that is really called `UserV2:*`.
fn with_account_names(all: Vec<Acl>, mut named: Vec<Acl>) -> Vec<Acl> {
    if named.iter().all(|it| &*it.principal.name == "*") {
        return all;
    }
    for acl in named.iter_mut().filter(|it| &*it.principal.kind == "UserV2") {
        acl.principal.kind = "User".into();
    }
    named
}

/// The users that have a password or one of these ACLs.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn list(admin: &Admin, acls: &[Acl]) -> Result<Vec<User>, Error> {
    let mut all: BTreeMap<String, User> = BTreeMap::new();
    for user in admin.describe_scram_credentials(None).await? {
        let mechanisms = user.credentials.iter().map(|(mechanism, _)| mechanism.name()).collect();
        all.entry(user.name).or_default().mechanisms = mechanisms;
    }
    for acl in acls.iter().filter(|acl| &*acl.principal.kind == "User") {
        all.entry(acl.principal.name.to_string()).or_default().acls += 1;
    }
    Ok(all.into_iter().map(|(name, user)| User { name, ..user }).collect())
}

const NEEDS: &str = "a user needs a password, and a name that is not * and has no colon";

/// Checks the name of a new user.
///
/// # Errors
/// No user can have it, or one has it.
pub(crate) async fn check_new(admin: &Admin, name: &str, password: &str) -> Result<(), Error> {
    let name = bare(name);
    // In an ACL, a star means all users, and a colon ends the type.
    if password.is_empty() || name.is_empty() || name == "*" || name.contains(':') {
        return Err(invalid(NEEDS));
    }
    match credentials(admin, name).await?.is_empty() {
        true => Ok(()),
        false => Err(invalid(format!("the user {name} exists already"))),
    }
}

/// Checks that [`remove`] would find something of the user, and that this is not the `own` one. Returns its ACLs.
pub(crate) async fn check_removal(
    admin: &Admin,
    name: &str,
    own: Option<&str>,
) -> Result<Vec<Acl>, Error> {
    let name = bare(name);
    if own == Some(name) {
        return Err(invalid(format!(
            "{name} cannot remove itself: log in as another administrator"
        )));
    }
    let mut acls = acls(admin).await?.unwrap_or_default();
    acls.retain(|acl| acl.principal == Principal::user(name));
    let user = (QuotaPart::User, QuotaMatch::Name(name.to_owned()));
    if acls.is_empty()
        && credentials(admin, name).await?.is_empty()
        && admin.describe_client_quotas(&[user]).await?.is_empty()
    {
        return Err(absent(name));
    }
    Ok(acls)
}

fn absent(name: &str) -> Error {
    invalid(format!("{name} has no password, rights or quotas in this cluster"))
}

/// Sets the password for the mechanisms that a user has, or else for all.
///
/// # Errors
/// The password is empty, or the cluster refuses.
pub(crate) async fn set_password(admin: &Admin, name: &str, password: &str) -> Result<(), Error> {
    let name = bare(name);
    if password.is_empty() {
        return Err(invalid("the password is empty"));
    }
    let mut all = credentials(admin, name).await?;
    if all.is_empty() {
        all.extend(MECHANISMS.map(|mechanism| (mechanism, *ITERATIONS.start())));
    }
    // Apache Kafka takes one change of a user in a request.
    for (mechanism, iterations) in all {
        let change = ScramChange::Set { mechanism, iterations, password: password.to_owned() };
        admin.alter_scram_credentials(name, &[change]).await?;
    }
    Ok(())
}

/// Removes the password, the ACLs and the quotas of a user, and returns a report in sentences. Kalda's
/// nodes then close the connections that used the password.
///
/// # Errors
/// The user has none of these, or the cluster refuses. A second call removes the rest.
pub(crate) async fn remove(admin: &Admin, name: &str) -> Result<Vec<String>, Error> {
    let name = bare(name);
    let passwords = remove_passwords(admin, name).await?;
    let principal = Principal::user(name);
    let tokens = expire_tokens(admin, &principal).await;
    // A user that can still log in would gain rights without its denials.
    let permission = (passwords == 0 || tokens > 0).then_some(Permission::Allow);
    let filter = AclFilter { principal: Some(principal.to_string()), permission, ..AclFilter::ANY };
    let acls = unless_open(admin.delete_acls(&[filter]).await)?.unwrap_or_default().len();
    let quotas = remove_quotas(admin, name).await?;
    if passwords + acls + quotas == 0 {
        return Err(absent(name));
    }
    let mut report = vec![format!("Removed user {name} (ACLs: {acls}, quotas: {quotas}).")];
    if passwords == 0 {
        let text = "The cluster had no password for it: remove its account where it is defined.";
        report.push(format!("{text} ACLs that deny remain."));
    }
    if tokens > 0 {
        report.push(format!("{tokens} of its delegation tokens remain until they expire."));
    }
    Ok(report)
}

/// Returns how many the user had.
pub(crate) async fn remove_passwords(admin: &Admin, name: &str) -> Result<usize, Error> {
    let passwords = credentials(admin, bare(name)).await?;
    for (mechanism, _) in &passwords {
        admin.alter_scram_credentials(bare(name), &[ScramChange::Remove(*mechanism)]).await?;
    }
    Ok(passwords.len())
}

/// Returns how many tokens remain. Brokers let only owners and renewers expire one.
async fn expire_tokens(admin: &Admin, owner: &Principal) -> usize {
    // Most clusters have no tokens, and refuse the request.
    let tokens = admin.describe_delegation_tokens(std::slice::from_ref(owner)).await;
    let mut remaining = 0;
    for token in tokens.unwrap_or_default().iter().filter(|token| token.owner == *owner) {
        remaining += usize::from(admin.expire_delegation_token(&token.hmac, None).await.is_err());
    }
    remaining
}

async fn remove_quotas(admin: &Admin, name: &str) -> Result<usize, Error> {
    let user = (QuotaPart::User, QuotaMatch::Name(name.to_owned()));
    let parts = [user, (QuotaPart::ClientId, QuotaMatch::Any)];
    let mut removed = 0;
    for parts in [&parts[..1], &parts[..]] {
        for (entity, quotas) in admin.describe_client_quotas(parts).await? {
            let changes: Vec<_> = quotas.into_keys().map(|key| (key, None)).collect();
            admin.alter_client_quotas(&entity, &changes).await?;
            removed += changes.len();
        }
    }
    Ok(removed)
}

async fn credentials(admin: &Admin, name: &str) -> Result<Vec<(ScramMechanism, i32)>, Error> {
    let users = admin.describe_scram_credentials(Some(name)).await?;
    Ok(users.into_iter().flat_map(|user| user.credentials).collect())
}

fn bare(name: &str) -> &str {
    name.strip_prefix("User:").unwrap_or(name)
}

fn invalid(why: impl Into<String>) -> Error {
    Error::InvalidArgument(why.into())
}

fn unless_open<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Api { code: ErrorCode::SecurityDisabled, .. }) => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_accounts_of_confluent_cloud_get_their_names() {
        let of = |principal: &str| {
            vec![Acl {
                principal: principal.parse().unwrap(),
                ..Role::Reader.acls("a", Some("t"), None).unwrap().remove(0)
            }]
        };
        for (named, wanted) in [
            (of("User:sa-1"), "User:sa-1"),
            (of("UserV2:sa-1"), "User:sa-1"),
            (of("UserV2:*"), "User:7"),
            (Vec::new(), "User:7"),
        ] {
            assert_eq!(with_account_names(of("User:7"), named), of(wanted));
        }
    }
}
