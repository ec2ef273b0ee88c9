//! `acls`: lists, adds and removes access control lists, as `kafka-acls` does.
//!
//! In addition to Kafka's options there are two commands: `acls explain` names the rule that decides,
//! and `acls grant` adds all ACLs of a role.

pub(crate) mod explain;
mod grant;
mod request;
pub(crate) mod text;

use std::io::BufRead as _;

use kalda_client::Admin;
use kalda_security::{Acl, AclFilter, Host, PatternFilter};
use serde_json::json;

use crate::call::Call;
use crate::connect::{admin_client, block_on};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::{
    Arg, BOOTSTRAP_CONTROLLER, BOOTSTRAP_SERVER, COMMAND_CONFIG, CommandLine, Format, Grammar,
    Parsed, Show,
};
use crate::output::{complain, print_line};

use request::{Request, Resource};

const GRAMMAR: Grammar = Grammar {
    about: "This tool helps to manage acls on kafka.\nkalda acls explain --help: which rule decides whether a user may do something\nkalda acls grant --help: all ACLs of a role at once",
    options: &[
        ("add", Arg::None, "Add ACLs.", Show::Yes),
        (
            "allow-host",
            Arg::Text("address"),
            "An address or a range from which the allowed principals may connect. (default: *)",
            Show::Yes,
        ),
        (
            "allow-principal",
            Arg::Text("principal"),
            "A principal to allow, such as User:alice. User:* is everyone.",
            Show::Yes,
        ),
        BOOTSTRAP_CONTROLLER,
        BOOTSTRAP_SERVER,
        ("cluster", Arg::None, "ACLs of the cluster.", Show::Yes),
        COMMAND_CONFIG,
        (
            "consumer",
            Arg::None,
            "The ACLs of a consumer: Read and Describe on topics, Read on groups.",
            Show::Yes,
        ),
        ("delegation-token", Arg::Text("token"), "ACLs of this delegation token.", Show::Yes),
        (
            "deny-host",
            Arg::Text("address"),
            "An address or a range to deny the denied principals. (default: *)",
            Show::Yes,
        ),
        (
            "deny-principal",
            Arg::Text("principal"),
            "A principal to deny, whatever other ACLs allow.",
            Show::Yes,
        ),
        ("force", Arg::None, "Do not ask before ACLs are removed.", Show::Yes),
        Format::OPTION,
        ("group", Arg::Text("group"), "ACLs of this group; * is every group.", Show::Yes),
        (
            "idempotent",
            Arg::None,
            "With --producer: also allow idempotent writes for old brokers.",
            Show::Yes,
        ),
        Format::JSON,
        ("list", Arg::None, "List the ACLs of the given resources, or all.", Show::Yes),
        (
            "operation",
            Arg::Text("operation"),
            "Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite, CreateTokens, DescribeTokens, TwoPhaseCommit or All. (default: All)",
            Show::Yes,
        ),
        ("principal", Arg::Text("principal"), "With --list: only ACLs of it.", Show::Yes),
        (
            "producer",
            Arg::None,
            "The ACLs of a producer: Write, Describe and Create on topics.",
            Show::Yes,
        ),
        ("remove", Arg::None, "Remove ACLs.", Show::Yes),
        (
            "resource-pattern-type",
            Arg::Text("type"),
            "literal or prefixed; to list and remove also any (the exact name) and match (all ACLs that apply to the name). (default: literal)",
            Show::Yes,
        ),
        ("topic", Arg::Text("topic"), "ACLs of this topic; * is every topic.", Show::Yes),
        (
            "transactional-id",
            Arg::Text("id"),
            "ACLs of this transactional id; * is every id.",
            Show::Yes,
        ),
        ("user-principal", Arg::Text("principal"), "ACLs of this user as a resource.", Show::Yes),
    ],
};

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let outcome = match call.args.split_first() {
        Some((command, args)) if ["explain", "grant"].contains(&&**command) => {
            let call = Call { name: format!("{} {command}", call.name), args: args.to_vec() };
            if command == "grant" { grant::run(&call) } else { explain::run(&call) }
        }
        _ => manage(call),
    };
    match outcome {
        Err(Failure::Client(error)) => {
            let name = error.exception_name();
            complain!("Error while executing ACL command: {name}: {error}");
            Err(Failure::Reported(Blame::of(&error)))
        }
        outcome => outcome,
    }
}

fn manage(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    let request = Request::of(&parsed).map_err(|error| GRAMMAR.usage(error))?;
    let format = Format::of(&parsed)?;
    let admin = connect(&parsed)?;
    block_on(async {
        match request {
            Request::List { resources, principals } => {
                list(&admin, &resources, &principals, format).await
            }
            Request::Add(acls) => add(&admin, &acls).await,
            Request::Remove(entries) => {
                for (resource, acls) in entries {
                    remove(&admin, &resource, &acls, parsed.has("force")).await?;
                }
                Ok(())
            }
        }
    })
}

/// The connection, from options that all commands have.
fn connect(parsed: &Parsed) -> Outcome<Admin> {
    let message = match (parsed.has("bootstrap-server"), parsed.has("bootstrap-controller")) {
        (true, true) => {
            "Only one of --bootstrap-server or --bootstrap-controller must be specified"
        }
        (false, false) => "One of --bootstrap-server or --bootstrap-controller must be specified",
        _ => return Ok(admin_client(parsed, "adminclient-1")?.admin()),
    };
    Err(Failure::usage(message))
}

pub(crate) async fn list(
    admin: &Admin,
    resources: &[Resource],
    principals: &[String],
    format: Format,
) -> Outcome {
    let mut acls: Vec<Acl> = Vec::new();
    if resources.is_empty() {
        acls = admin.describe_acls(&AclFilter::ANY).await?;
    }
    for resource in resources {
        for acl in admin.describe_acls(&resource.filter()).await? {
            // Two filters can find the same entry.
            if !acls.contains(&acl) {
                acls.push(acl);
            }
        }
    }
    let of = |principal: &String| {
        let acls = acls.iter().filter(|acl| acl.principal.to_string() == *principal);
        acls.cloned().collect::<Vec<_>>()
    };
    if let Format::Data(encoding) = format {
        let shown =
            if principals.is_empty() { acls } else { principals.iter().flat_map(of).collect() };
        let entries: Vec<_> = shown.iter().map(json).collect();
        return encoding.print(&json!(entries));
    }
    let mut text = String::new();
    if principals.is_empty() {
        text = text::listed(&acls);
    }
    for principal in principals {
        text.push_str(&format!(
            "ACLs for principal `{principal}`\n{}",
            text::listed(&of(principal))
        ));
    }
    match text.strip_suffix('\n') {
        Some(text) => Ok(print_line(text)?),
        None => Ok(()),
    }
}

fn json(acl: &Acl) -> serde_json::Value {
    json!({
        "resourceType": acl.resource.name(),
        "resourceName": &*acl.name,
        "patternType": acl.pattern.name(),
        "principal": acl.principal.to_string(),
        "host": acl.host.text(),
        "operation": acl.operation.name(),
        "permissionType": acl.permission.name(),
    })
}

/// Adds entries, grouped by resource. Names the entries that exist already.
async fn add(admin: &Admin, acls: &[Acl]) -> Outcome {
    for group in text::by_resource(acls) {
        let first = group[0];
        let same_resource = AclFilter {
            resource: Some(first.resource),
            name: Some(first.name.to_string()),
            pattern: PatternFilter::Exactly(first.pattern),
            ..AclFilter::ANY
        };
        let existing = admin.describe_acls(&same_resource).await?;
        let (old, new): (Vec<&Acl>, Vec<&Acl>) =
            group.into_iter().partition(|acl| existing.contains(acl));
        for acl in old {
            let (pattern, entry) = (text::pattern(acl), text::entry(acl));
            print_line(&format!("Acl (pattern={pattern}, entry={entry}) already exists."))?;
        }
        if new.is_empty() {
            continue;
        }
        if let Some(warning) = text::misleading_name(new[0]) {
            complain!("{warning}");
        }
        if let Some(why) =
            new.iter().find_map(|it| kalda_operations::users::why_nobody(&it.principal))
        {
            complain!("WARNING: {why}");
        }
        let (pattern, entries) = (text::pattern(new[0]), text::entries(new.iter().copied()));
        print_line(&format!("Adding ACLs for resource `{pattern}`: \n {entries}\n"))?;
        let new: Vec<Acl> = new.into_iter().cloned().collect();
        admin.create_acls(&new).await?;
    }
    Ok(())
}

async fn remove(admin: &Admin, resource: &Resource, acls: &[Acl], is_forced: bool) -> Outcome {
    let filters = if acls.is_empty() {
        vec![resource.filter()]
    } else {
        let exactly = |acl: &Acl| AclFilter {
            principal: Some(acl.principal.to_string()),
            host: Some(acl.host.text().to_owned()),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
            ..resource.filter()
        };
        acls.iter().map(exactly).collect()
    };
    if !is_forced {
        let question = if acls.is_empty() {
            format!(
                "Are you sure you want to delete all ACLs for resource filter `{resource}`? (y/n)"
            )
        } else {
            let entries = text::entries(acls);
            format!(
                "Are you sure you want to remove ACLs: \n {entries}\n from resource filter `{resource}`? (y/n)"
            )
        };
        print_line(&question)?;
        let mut input = String::new();
        std::io::stdin().lock().read_line(&mut input)?;
        if input.is_empty() {
            return Err(Failure::usage("Nothing was removed: type y, or use --force"));
        }
        if !input.trim().eq_ignore_ascii_case("y") {
            return Ok(());
        }
    }
    admin.delete_acls(&filters).await?;
    Ok(())
}

/// The host of an ACL that is about every address.
fn every_host() -> Host {
    Host::new("*")
}

#[cfg(test)]
fn parse(grammar: &Grammar, line: &str) -> Parsed {
    let args = line.split_whitespace().map(str::to_owned).collect();
    let Ok(CommandLine::Run(parsed)) = grammar.parse(&Call { name: String::new(), args }) else {
        panic!("{line} parses")
    };
    parsed
}
