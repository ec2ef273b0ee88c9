//! Gives a copy of a topic the protection of its original. ACLs follow the name, and a copy has another.

use std::collections::BTreeSet;

use kalda_client::admin::{Acl, Operation, PatternKind, Permission, ResourceKind};
use kalda_client::{Admin, ErrorCode};
use kalda_extensions::calls::questions;
use kalda_inspect::calls;
use kalda_model::Tree as _;

use crate::error::refuse;
use crate::{Error, Result, users};

/// The most ACLs in one request.
const ACLS_MAX: usize = 5000;

/// A topic and its copy.
#[derive(Clone, Copy, Debug)]
pub struct Names<'a> {
    /// The name that the ACLs of the source know.
    pub original: &'a str,
    /// The name in the target.
    pub copy: &'a str,
}

/// The ACLs that the copies lack.
#[derive(Clone, Debug, Default)]
pub struct Denials(Vec<Acl>);

/// The ACLs of a cluster. `None` if it has no authorizer, or hides them from this user.
///
/// # Errors
/// The cluster fails.
pub async fn visible_acls(admin: &Admin) -> Result<Option<Vec<Acl>>> {
    if hides_acls(admin).await? {
        return Ok(None);
    }
    match users::acls(admin).await {
        Err(error) if !error.is_retriable() => Ok(None),
        acls => Ok(acls?),
    }
}

/// A refused request would be a line in the audit log.
async fn hides_acls(admin: &Admin) -> Result<bool> {
    Ok(!admin.allowed_operations(ResourceKind::Cluster, "").await?.contains(&Operation::Describe))
}

/// The ACLs of the cluster from which a topic is copied. `copy` is `None` for a copy in another cluster.
///
/// # Errors
/// The cluster fails, or it hides a denial that the copy would lack.
pub async fn of_source(admin: &Admin, original: &str, copy: Option<&str>) -> Result<Vec<Acl>> {
    if !hides_acls(admin).await? {
        return Ok(visible_acls(admin).await?.unwrap_or_default());
    }
    let question = questions::loses_denial(original.to_owned(), copy.map(str::to_owned));
    match calls::ask_any(admin, &question).await {
        Ok(Some(true)) => refuse(format!(
            "nothing was copied, because ACLs protect {original}, and this user lacks Describe on the cluster to give them to the copy"
        )),
        // The user of an import or a restore need not be allowed to read the original.
        Err(error) if error.is_retriable() => Err(error.into()),
        _ => Ok(Vec::new()),
    }
}

/// Refuses a name under which the ACLs would give the records further readers.
///
/// # Errors
/// The text names these readers.
pub fn check_readers<'a>(acls: &'a [Acl], names: Names<'a>) -> Result<()> {
    let readers = |topic| {
        let reads = |acl: &&Acl| {
            acl.permission == Permission::Allow
                && matches!(acl.operation, Operation::Read | Operation::All)
        };
        BTreeSet::of(of_topic(acls, topic).filter(reads).map(|acl| acl.principal.to_string()))
    };
    let (old, mut new) = (readers(names.original), readers(names.copy));
    new.retain(|principal| !old.contains(principal) && !old.contains("User:*"));
    if new.is_empty() {
        return Ok(());
    }
    refuse(format!(
        "{} may read {}, and not {}. Choose another name.",
        Vec::from_iter(new).join(", "),
        names.copy,
        names.original
    ))
}

/// A principal that may write to the copy and not to the original, as far as the user may see the ACLs.
pub(crate) async fn further_writer(admin: &Admin, names: Names<'_>) -> Result<Option<String>> {
    let Some(acls) = visible_acls(admin).await? else { return Ok(None) };
    let facts = calls::ask_any(admin, &questions::default_access()).await?;
    let is_open = facts.is_some_and(|facts| facts.is_open_by_default);
    let may_write = |principal: &str, topic| {
        let own = of_topic(&acls, topic).filter(|acl| {
            matches!(acl.operation, Operation::Write | Operation::All)
                && [principal, "User:*"].contains(&&*acl.principal.to_string())
        });
        let permissions = Vec::from_iter(own.map(|acl| acl.permission));
        let is_allowed = permissions.contains(&Permission::Allow)
            || is_open && of_topic(&acls, topic).next().is_none();
        is_allowed && !permissions.contains(&Permission::Deny)
    };
    let named = of_topic(&acls, names.copy).chain(of_topic(&acls, names.original));
    let mut all = named.map(|acl| acl.principal.to_string()).chain(["User:*".to_owned()]);
    Ok(all.find(|principal| {
        may_write(principal, names.copy) && !may_write(principal, names.original)
    }))
}

impl Denials {
    /// Compares the ACLs of the `source` with those of the target. Changes nothing.
    ///
    /// # Errors
    /// The cluster fails.
    pub async fn plan(target: &Admin, source: &[Acl], names: &[Names<'_>]) -> Result<Self> {
        if names.iter().all(|names| of_topic(source, names.original).next().is_none()) {
            return Ok(Self::default());
        }
        let here = match visible_acls(target).await? {
            Some(here) => here,
            None if hides_acls(target).await? => Vec::new(),
            None => return Ok(Self::default()),
        };
        let facts = calls::ask_any(target, &questions::default_access()).await?;
        let is_open = facts.is_some_and(|facts| facts.is_open_by_default);
        Ok(Self(names.iter().flat_map(|names| lacking(source, &here, *names, is_open)).collect()))
    }

    /// Creates them, and returns a note if there are any. This comes before the first record.
    ///
    /// # Errors
    /// The user may not create ACLs, or the cluster fails.
    pub async fn create(&self, target: &Admin) -> Result<Option<String>> {
        let copies = BTreeSet::of(self.0.iter().map(|acl| &*acl.name));
        let copies = Vec::from_iter(copies).join(", ");
        for some in self.0.chunks(ACLS_MAX) {
            match target.create_acls(some).await {
                Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                    return refuse(format!(
                        "nothing was copied, because ACLs protect the original, and this user lacks Alter on the cluster to give them to {copies}"
                    ));
                }
                created => created.map_err(Error::about("ACLs"))?,
            }
        }
        Ok((!self.0.is_empty()).then(|| {
            format!("Added {} ACL(s) that protect the original to: {copies}.", self.0.len())
        }))
    }
}

fn of_topic<'a>(acls: &'a [Acl], topic: &'a str) -> impl Iterator<Item = &'a Acl> {
    acls.iter().filter(move |acl| acl.resource == ResourceKind::Topic && acl.matches_name(topic))
}

/// A copy gets the denials. If it would be open to all, it gets the grants too, because its first ACL closes it.
fn lacking(source: &[Acl], here: &[Acl], names: Names<'_>, is_open_by_default: bool) -> Vec<Acl> {
    let for_copy =
        |acl: &Acl| Acl { pattern: PatternKind::Literal, name: names.copy.into(), ..acl.clone() };
    let mut known = Vec::from_iter(of_topic(here, names.copy).map(for_copy));
    let (count, needs_grants) = (known.len(), is_open_by_default && known.is_empty());
    for acl in of_topic(source, names.original).map(for_copy) {
        let hides = matches!(acl.operation, Operation::Read | Operation::Describe | Operation::All);
        if (needs_grants || acl.permission == Permission::Deny && hides) && !known.contains(&acl) {
            known.push(acl);
        }
    }
    known.split_off(count)
}
