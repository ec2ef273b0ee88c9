//! `kalda acl`: writes the command line of Kafka's tool for the usual ACLs.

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
const RESOURCES: [&str; 4] = [TOPIC.0, GROUP.0, TRANSACTIONS.0, CLUSTER.0];

const VERBS: &[Verb] = &[
    cluster_verb!("acl" "allow" " USER OPERATION...",
        "Allows a user some operations.\nThey are read, write, create, delete, alter, describe, DescribeConfigs, AlterConfigs and all.",
        " alice read -t orders -g billing", [TOPIC, GROUP, TRANSACTIONS, CLUSTER, PREFIXED, DRY_RUN], allow),
    cluster_verb!("acl" "deny" " USER OPERATION...", "Denies a user some operations, whatever other ACLs allow.",
        " alice write -t audit- --prefixed", [TOPIC, GROUP, TRANSACTIONS, CLUSTER, PREFIXED, DRY_RUN], deny),
    cluster_verb!("acl" "list" " [USER]", "Lists the ACLs, or those of one user.", " alice", [JSON], list),
    cluster_verb!("acl" "delete" " USER OPERATION...", "Deletes what `allow` has added with the same words.",
        " alice read -t orders", [TOPIC, GROUP, TRANSACTIONS, CLUSTER, PREFIXED, DENIED, DRY_RUN, YES], delete),
];

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    super::run("acl", VERBS, call)
}

fn principal(request: &Request) -> String {
    let name = request.name();
    if name.starts_with("User:") { name.to_owned() } else { format!("User:{name}") }
}

fn allow(request: &Request) -> Outcome {
    change(request, "add", "allow")
}

fn deny(request: &Request) -> Outcome {
    change(request, "add", "deny")
}

fn delete(request: &Request) -> Outcome {
    change(request, "remove", if request.parsed.has(DENIED.0) { "deny" } else { "allow" })
}

fn change(request: &Request, action: &str, permission: &str) -> Outcome {
    if !RESOURCES.iter().any(|it| request.parsed.has(it)) {
        return Err(Failure::usage(
            "Name a resource with -t, -g, --transactional-id or --cluster.",
        ));
    }
    request.require_authorizer()?;
    let (user, operations) = (principal(request), &request.words[1..]);
    let what = format!("the ACLs that {permission} {user} to {}", operations.join(", "));
    if request.is_dry_run() {
        return request.report(["", action], &what, json!({}));
    }
    let mut args = vec![format!("--{action}"), format!("--{permission}-principal={user}")];
    args.extend(operations.iter().map(|it| format!("--operation={it}")));
    args.extend(
        request.parsed.has(PREFIXED.0).then(|| "--resource-pattern-type=prefixed".to_owned()),
    );
    if action == "remove" {
        request.confirm(&format!("Delete {what}"))?;
        args.push("--force".to_owned());
    }
    request.hand_over(acls::run, &Vec::from_iter(args.iter().map(String::as_str)), &RESOURCES)
}

fn list(request: &Request) -> Outcome {
    request.require_authorizer()?;
    let user = format!("--principal={}", principal(request));
    request.hand_over(acls::run, &["--list", &user][..=request.words.len()], &[JSON.0])
}
