//! `kalda acl`: the usual ACLs in a few words.

use kalda_inspect::users::{filter_of, why_useless};
use kalda_security::{
    Acl, CLUSTER_NAME, Host, Operation, PatternKind, Permission, Principal, ResourceKind,
};
use serde_json::json;

use super::{DRY_RUN, JSON, Request, Verb, YES};
use crate::acls;
use crate::call::Call;
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, Opt, Show};

const TOPIC: Opt =
    ("topic", Arg::Text("topic"), "-t: A topic; * is every topic. Can be repeated.", Show::Yes);
const GROUP: Opt =
    ("group", Arg::Text("group"), "-g: A group; * is every group. Can be repeated.", Show::Yes);
const TRANSACTIONS: Opt =
    ("transactional-id", Arg::Text("id"), "A transactional id. Can be repeated.", Show::Yes);
const CLUSTER: Opt = ("cluster", Arg::None, "The cluster itself.", Show::Yes);
const PREFIXED: Opt =
    ("prefixed", Arg::None, "All names that begin with the given ones.", Show::Yes);
const DENIED: Opt =
    ("denied", Arg::None, "Delete what `deny` has added, instead of `allow`.", Show::Yes);

const VERBS: &[Verb] = &[
    cluster_verb!("acl" "allow" " USER OPERATION...",
        "Allows a user, or the members of Group:NAME, some operations.\nThey are read, write, create, delete, alter, describe, DescribeConfigs, AlterConfigs and all.\nACLs need an authorizer, such as that of `kalda start --secure`.",
        " alice read -t orders -g billing", [TOPIC, GROUP, TRANSACTIONS, CLUSTER, PREFIXED, DRY_RUN, JSON], allow),
    cluster_verb!("acl" "deny" " USER OPERATION...", "Denies a user some operations, whatever other ACLs allow.",
        " alice write -t audit- --prefixed", [TOPIC, GROUP, TRANSACTIONS, CLUSTER, PREFIXED, DRY_RUN, JSON], deny),
    cluster_verb!("acl" "list" " [USER]", "Lists the ACLs, or those of one user.", " alice", [JSON], list),
    cluster_verb!("acl" "describe" " USER", "Shows the ACLs of a user, or of Group:NAME.", " alice", [JSON], list),
    cluster_verb!("acl" "delete" " USER OPERATION...", "Deletes what `allow` has added with the same words.",
        " alice read -t orders", [TOPIC, GROUP, TRANSACTIONS, CLUSTER, PREFIXED, DENIED, DRY_RUN, YES, JSON], delete),
];

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    super::run("acl", VERBS, call)
}

/// The subject of a certificate can contain a colon, so only two kinds are recognized.
fn principal(request: &Request) -> Principal {
    let name = request.name();
    let has_kind = name.starts_with("User:") || name.starts_with("Group:");
    name.parse().ok().filter(|_| has_kind).unwrap_or_else(|| Principal::user(name))
}

/// An ACL for each resource with each operation that it has.
fn named(request: &Request, permission: Permission) -> Outcome<Vec<Acl>> {
    let parsed = &request.parsed;
    let kinds = [
        (TOPIC.0, ResourceKind::Topic),
        (GROUP.0, ResourceKind::Group),
        (TRANSACTIONS.0, ResourceKind::TransactionalId),
    ];
    let pattern = if parsed.has(PREFIXED.0) { PatternKind::Prefixed } else { PatternKind::Literal };
    let resources = kinds
        .iter()
        .flat_map(|(option, kind)| parsed.values(option).map(|name| (*kind, name, pattern)));
    let cluster = parsed.has(CLUSTER.0).then_some((
        ResourceKind::Cluster,
        CLUSTER_NAME,
        PatternKind::Literal,
    ));
    let resources = Vec::from_iter(resources.chain(cluster));
    if resources.is_empty() || resources.iter().any(|it| it.1.is_empty()) {
        return Err(Failure::usage(
            "Name a resource with -t, -g, --transactional-id or --cluster.",
        ));
    }
    let mut all = Vec::new();
    for word in &request.words[1..] {
        let operation: Operation =
            word.parse().map_err(|error| Failure::usage(format!("{error}")))?;
        let has_it = |kind: ResourceKind| {
            operation == Operation::All || kind.operations().contains(&operation)
        };
        if !resources.iter().any(|it| has_it(it.0)) {
            return Err(Failure::usage(format!(
                "None of these resources has the operation {word}."
            )));
        }
        all.extend(resources.iter().filter(|it| has_it(it.0)).map(|(resource, name, pattern)| {
            Acl {
                resource: *resource,
                pattern: *pattern,
                name: (*name).into(),
                principal: principal(request),
                host: Host::new("*"),
                operation,
                permission,
            }
        }));
    }
    match resources.iter().find(|(kind, ..)| all.iter().all(|it| it.resource != *kind)) {
        Some((_, name, _)) => {
            Err(Failure::usage(format!("None of these operations applies to {name}.")))
        }
        None => Ok(all),
    }
}

fn allow(request: &Request) -> Outcome {
    add(request, &named(request, Permission::Allow)?)
}

fn deny(request: &Request) -> Outcome {
    add(request, &named(request, Permission::Deny)?)
}

fn add(request: &Request, all: &[Acl]) -> Outcome {
    if let Some(why) = all.iter().find_map(why_useless) {
        return Err(Failure::usage(why));
    }
    request.require_authorizer()?;
    request.connected(async |client| {
        let admin = client.admin();
        request.check_right(&admin, Operation::Alter, (ResourceKind::Cluster, "")).await?;
        if request.is_dry_run() { Ok(()) } else { Ok(admin.create_acls(all).await?) }
    })?;
    report(request, ["Added", "add"], all)
}

fn delete(request: &Request) -> Outcome {
    let all = named(
        request,
        if request.parsed.has(DENIED.0) { Permission::Deny } else { Permission::Allow },
    )?;
    request.require_authorizer()?;
    request.connected(async |client| {
        let admin = client.admin();
        request.check_right(&admin, Operation::Alter, (ResourceKind::Cluster, "")).await?;
        // A misspelt name must not look like a right that is taken away.
        for acl in &all {
            if admin.describe_acls(&filter_of(acl)).await?.is_empty() {
                return Err(Failure::Message(format!(
                    "There is no ACL to {}. `kalda acl list` shows them.",
                    text(acl)
                )));
            }
        }
        request.confirm(&format!("Delete {} ACL(s) of {}", all.len(), principal(request)))?;
        if !request.is_dry_run() {
            admin.delete_acls(&Vec::from_iter(all.iter().map(filter_of))).await?;
        }
        Ok(())
    })?;
    report(request, ["Deleted", "delete"], &all)
}

fn text(acl: &Acl) -> String {
    let Acl { principal, operation, name, .. } = acl;
    let [permission, kind] = [acl.permission.name(), acl.resource.name()].map(str::to_lowercase);
    let prefix = if acl.pattern == PatternKind::Prefixed { " prefix" } else { "" };
    format!("{permission} {principal} {operation:?} on {kind}{prefix} {name}")
}

fn report(request: &Request, verbs: [&str; 2], all: &[Acl]) -> Outcome {
    all.iter().try_for_each(|acl| {
        let data = json!({
            "principal": acl.principal.to_string(),
            "permission": acl.permission.name(),
            "operation": acl.operation.name(),
            "resourceType": acl.resource.name(),
            "name": &*acl.name,
            "patternType": acl.pattern.name(),
        });
        request.report(verbs, &format!("the ACL to {}", text(acl)), data)
    })
}

fn list(request: &Request) -> Outcome {
    request.require_authorizer()?;
    let user = format!("--principal={}", principal(request));
    request.hand_over(acls::run, &["--list", &user][..=request.words.len()], &[JSON.0])
}
