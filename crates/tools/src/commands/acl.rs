//! `kalda acl`: the usual ACLs in a few words.

use kalda_operations::access::{AddAcls, DeleteAcls, Entry};
use kalda_security::{
    Acl, CLUSTER_NAME, Host, Operation, PatternKind, Permission, Principal, ResourceKind,
};

use super::args::{dry_run, flag, json, operand, operands, option, yes};
use super::{Command, Request};
use crate::failure::{Failure, Outcome};
use crate::kafka::acls;
use crate::kafka::acls::explain::{Change, Question, connection};
use crate::options::Format;
use crate::words::operation;
use crate::words::quoted;

/// The options that name a resource.
const RESOURCES: [(&str, ResourceKind); 3] = [
    ("topic", ResourceKind::Topic),
    ("group", ResourceKind::Group),
    ("transactional-id", ResourceKind::TransactionalId),
];

pub(super) fn command() -> Command {
    let resources = || {
        [
            option("topic", "TOPIC", "A topic; * is every topic. Can be repeated.").short('t'),
            option("group", "GROUP", "A group; * is every group. Can be repeated.").short('g'),
            option("transactional-id", "ID", "A transactional id. Can be repeated."),
            flag("cluster", "The cluster itself."),
            option("host", "ADDRESS", "The address of the client. (default: every address)"),
        ]
    };
    let prefixed = || flag("prefixed", "All names that begin with the given ones.");
    Command::noun("acl", "Allows and denies operations.").verbs([
        Command::of_cluster("allow", "Allows a user, or the members of Group:NAME, some operations.", allow)
            .notes("They are read, write, create, delete, alter, describe, DescribeConfigs, AlterConfigs and all.\nACLs need an authorizer, such as that of `kalda start --secure`.")
            .needs("Alter on the cluster")
            .example("acl allow alice read -t orders -g billing")
            .args(resources())
            .args([prefixed()])
            .args([operand("USER"), operands("OPERATION"), dry_run(), json()]),
        Command::of_cluster("deny", "Denies a user some operations, whatever other ACLs allow.", deny)
            .needs("Alter on the cluster")
            .example("acl deny alice write -t audit- --prefixed")
            .args(resources())
            .args([prefixed()])
            .args([operand("USER"), operands("OPERATION"), dry_run(), json()]),
        Command::of_cluster("list", "Lists the ACLs, or those of one user.", list)
            .needs("Describe on the cluster")
            .example("acl list alice")
            .args([operand("USER").required(false), json()]),
        Command::of_cluster("describe", "Shows the ACLs of a user, or of Group:NAME.", list)
            .needs("Describe on the cluster")
            .example("acl describe alice")
            .args([operand("USER"), json()]),
        Command::of_cluster("explain", "Names the ACL that decides whether a user may do something, and the command that changes the result.", explain)
            .needs("Describe on the cluster")
            .example("acl explain alice read -t orders")
            .args(resources())
            .args([operand("USER"), operand("OPERATION")]),
        Command::of_cluster("delete", "Deletes what `allow` has added with the same words.", delete)
            .needs("Alter on the cluster")
            .example("acl delete alice read -t orders")
            .args(resources())
            .args([prefixed()])
            .args([
                operand("USER"),
                operands("OPERATION"),
                flag("denied", "Delete what `deny` has added, instead of `allow`."),
                dry_run(),
                yes(),
                json(),
            ]),
    ])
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
    let pattern = if parsed.has("prefixed") { PatternKind::Prefixed } else { PatternKind::Literal };
    let resources = RESOURCES
        .iter()
        .flat_map(|(option, kind)| parsed.values(option).map(|name| (*kind, name, pattern)));
    let cluster = parsed.has("cluster").then_some((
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
    let (host, mut all) = (parsed.value("host")?.unwrap_or("*"), Vec::new());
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
                host: Host::new(host),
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

pub(super) fn add(request: &Request, all: &[Acl]) -> Outcome {
    request.operate(AddAcls { acls: all.iter().map(Entry::from).collect(), ..AddAcls::default() })
}

fn delete(request: &Request) -> Outcome {
    let all = named(
        request,
        if request.parsed.has("denied") { Permission::Deny } else { Permission::Allow },
    )?;
    request.operate(DeleteAcls { acls: all.iter().map(Entry::from).collect() })
}

fn explain(request: &Request) -> Outcome {
    let Ok([Acl { principal, operation, resource, name, .. }]) =
        <[_; 1]>::try_from(named(request, Permission::Allow)?)
    else {
        return Err(Failure::usage("Name only one resource."));
    };
    let (host, connection) = (request.parsed.number("host")?, connection(&request.parsed)?);
    let question = Question { principal, host, operation, resource, name: name.to_string() };
    request.require_authorizer()?;
    request.connected(async |client| {
        question.answer(&client.admin(), |it| line(it) + &connection).await
    })
}

/// The command for a change.
fn line(change: &Change) -> String {
    let (Change::Add(acl) | Change::Remove(acl)) = change;
    let verb = match (change, acl.permission == Permission::Allow) {
        (Change::Add(_), true) => "allow",
        (Change::Add(_), false) => "deny",
        (Change::Remove(_), true) => "delete",
        (Change::Remove(_), false) => "delete --denied",
    };
    let resource = match RESOURCES.iter().find(|(_, kind)| *kind == acl.resource) {
        Some((option, _)) => format!("{option} {}", quoted(&acl.name)),
        None => "cluster".to_owned(),
    };
    let prefixed = if acl.pattern == PatternKind::Prefixed { " --prefixed" } else { "" };
    let host = Some(acl.host.text()).filter(|it| *it != "*").map(|it| format!(" --host {it}"));
    let (who, what) = (quoted(&acl.principal.to_string()), operation(acl.operation));
    format!("kalda acl {verb} {who} {what} --{resource}{prefixed}{}", host.unwrap_or_default())
}

fn list(request: &Request) -> Outcome {
    request.require_authorizer()?;
    let principals =
        Vec::from_iter((!request.words.is_empty()).then(|| principal(request).to_string()));
    let format = Format::of(&request.parsed)?;
    request.connected(async |client| acls::list(&client.admin(), &[], &principals, format).await)
}
