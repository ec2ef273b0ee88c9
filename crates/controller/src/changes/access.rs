//! The entries for ACLs and passwords.

use std::collections::{BTreeMap, BTreeSet};

use kalda_extensions::state::change::{Change, Command, Kind, command};
use kalda_protocol::stored::metadata::MetadataRecord;
use kalda_security::sasl::ScramMechanism;
use kalda_security::{Acl, PatternKind, Permission, ResourceKind};

use crate::Controller;

/// What happened to an ACL.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Added,
    Removed,
}

impl Controller<'_> {
    pub(super) fn access_changes(&self, records: &[MetadataRecord]) -> Vec<Change> {
        let (mut added, mut removed) = (Vec::new(), BTreeSet::new());
        // The mechanisms for which a user gets and loses a password.
        let mut users = BTreeMap::<&str, [Vec<i8>; 2]>::new();
        for record in records {
            match record {
                MetadataRecord::AccessControlEntry(acl) => added.push((Event::Added, acl)),
                MetadataRecord::RemoveAccessControlEntry(acl) => drop(removed.insert(acl.id)),
                MetadataRecord::UserScramCredential(new) => {
                    users.entry(&new.name).or_default()[0].push(new.mechanism);
                }
                MetadataRecord::RemoveUserScramCredential(old) => {
                    users.entry(&old.name).or_default()[1].push(old.mechanism);
                }
                _ => {}
            }
        }
        if !removed.is_empty() {
            let gone = self.image.acls().filter(|acl| removed.contains(&acl.id));
            added.extend(gone.map(|acl| (Event::Removed, acl)));
        }
        // A role adds several operations for each resource.
        let mut by_subject = BTreeMap::<_, Vec<Acl>>::new();
        for (event, acl) in added {
            let codes = [acl.permission_type, acl.resource_type, acl.pattern_type];
            let subject = (event, &acl.principal, codes, &acl.resource_name, &acl.host);
            by_subject.entry(subject).or_default().extend(Acl::from_record(acl));
        }
        let of_acls = by_subject.iter().filter_map(|((event, ..), acls)| acl_change(*event, acls));
        users
            .into_iter()
            .map(|(name, mechanisms)| self.user_change(name, &mechanisms))
            .chain(of_acls)
            .collect()
    }

    fn user_change(&self, name: &str, [set, removed]: &[Vec<i8>; 2]) -> Change {
        let mechanisms = [ScramMechanism::Sha256, ScramMechanism::Sha512].into_iter();
        let had =
            mechanisms.filter_map(|one| self.image.scram_credential(name, one.code())).count();
        let part = |(verb, codes): (&str, &Vec<i8>)| {
            let names = codes.iter().filter_map(|code| ScramMechanism::from_code(*code));
            let names = Vec::from_iter(names.map(ScramMechanism::name)).join(" and ");
            (!codes.is_empty()).then(|| format!("{verb} the password for {names}"))
        };
        let (text, undo) = match had {
            0 => (
                "created the user".to_owned(),
                vec![command("user delete", &[name], ["--password-only".to_owned()])],
            ),
            _ if set.is_empty() && removed.len() == had => {
                // The history has no secret, so the user gets a new password.
                ("deleted the user".to_owned(), vec![command("user create", &[name], [])])
            }
            _ => {
                let parts = [("set", set), ("removed", removed)].into_iter().filter_map(part);
                (Vec::from_iter(parts).join(", and ") + " of the user", Vec::new())
            }
        };
        Change::new(Kind::Access, &format!("{text} {name}"), undo)
    }
}

/// `acls` differ only in their operations.
fn acl_change(event: Event, acls: &[Acl]) -> Option<Change> {
    let Acl { resource, pattern, name, principal, host, permission, .. } = acls.first()?;
    let operations = Vec::from_iter(acls.iter().map(|acl| format!("{:?}", acl.operation)));
    let verb = if *permission == Permission::Deny { "denies" } else { "allows" };
    let kind = resource.name().to_lowercase().replace('_', " ");
    let object = match (resource, pattern) {
        (ResourceKind::Cluster, _) => "the cluster".to_owned(),
        (_, PatternKind::Prefixed) => format!("each {kind} that begins with {name}"),
        (_, PatternKind::Literal) => format!("the {kind} {name}"),
    };
    let from = if host.text() == "*" { String::new() } else { format!(" from {}", host.text()) };
    let text = format!(
        "{} the ACL that {verb} {principal} {} on {object}{from}",
        if event == Event::Added { "added" } else { "removed" },
        operations.join(", ")
    );
    let undo = acl_undo(event, &acls[0], &operations);
    Some(Change::new(Kind::Access, &text, Vec::from_iter(undo)))
}

/// `None` if `kalda acl` has no words for the ACL.
fn acl_undo(event: Event, acl: &Acl, operations: &[String]) -> Option<Command> {
    let Acl { resource, pattern, name, principal, host, permission, .. } = acl;
    let resource = match resource {
        ResourceKind::Topic => format!("--topic={name}"),
        ResourceKind::Group => format!("--group={name}"),
        ResourceKind::TransactionalId => format!("--transactional-id={name}"),
        ResourceKind::Cluster => "--cluster".to_owned(),
        _ => return None,
    };
    let verb = match (event, *permission == Permission::Deny) {
        (Event::Added, false) => "acl delete",
        (Event::Added, true) => "acl delete --denied",
        (Event::Removed, false) => "acl allow",
        (Event::Removed, true) => "acl deny",
    };
    let prefixed = (*pattern == PatternKind::Prefixed).then(|| "--prefixed".to_owned());
    let host = (host.text() != "*").then(|| format!("--host={}", host.text()));
    let user = ["User", "Group"].contains(&&*principal.kind).then(|| principal.to_string())?;
    let operands = Vec::from_iter([&user].into_iter().chain(operations).map(String::as_str));
    Some(command(verb, &operands, [resource].into_iter().chain(prefixed).chain(host)))
}
