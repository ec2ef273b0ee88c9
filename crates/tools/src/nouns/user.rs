//! `kalda user`: the tool `users`, with a question before a user is deleted.

use kalda_client::Admin;
use kalda_client::admin::{Operation, ResourceKind};
use kalda_security::Principal;
use serde_json::json;

use super::{DRY_RUN, JSON, Request, Verb, YES};
use crate::call::Call;
use crate::failure::Outcome;
use crate::options::{Arg, Format, Opt, Show};
use crate::{table, users};

const ROLE: Opt = (
    "role",
    Arg::Text("role"),
    "reader, writer or admin of --prefix, or cluster-admin.",
    Show::Yes,
);
const PREFIX: Opt =
    ("prefix", Arg::Text("prefix"), "The beginning of the names that the role is for.", Show::Yes);
const PASSWORD: Opt = (
    "password-file",
    Arg::Text("file"),
    "The file with the password. (default: a random password is printed)",
    Show::Yes,
);

const VERBS: &[Verb] = &[
    cluster_verb!("user" "create" " USER", "Creates a user with a password for SCRAM, and gives it a role.\nRoles need an authorizer, such as that of `kalda start --secure`.",
        " alice --role writer --prefix orders", [ROLE, PREFIX, PASSWORD, DRY_RUN, JSON], create),
    cluster_verb!("user" "list" "", "Lists the users that have a password or ACLs.", " --json", [JSON], list),
    cluster_verb!("user" "describe" " USER", "Shows how a user can log in, and its ACLs.", " alice", [JSON], describe),
    cluster_verb!("user" "delete" " USER", "Deletes the password, ACLs and quotas of a user, and closes its connections.",
        " alice", [DRY_RUN, YES, JSON], delete),
];

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    super::run("user", VERBS, call)
}

fn create(request: &Request) -> Outcome {
    if request.parsed.has(ROLE.0) {
        request.require_authorizer()?;
    }
    change(request, "add", ["Created", "create"])
}

fn list(request: &Request) -> Outcome {
    request.connected(async |_| Ok(()))?;
    request.hand_over(users::run, &["list"], &[JSON.0])
}

fn describe(request: &Request) -> Outcome {
    const COLUMNS: [&str; 6] = ["PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"];
    let name = request.name();
    request.connected(async |client| {
let acls = kalda_inspect::users::acls(&client.admin()).await?.unwrap_or_default();
let all = kalda_inspect::users::list(&client.admin(), &acls).await?;
let unknown = || super::request::unknown("user", name, all.iter().map(|it| &*it.name));
let mechanisms = &all.iter().find(|it| it.name == name).ok_or_else(unknown)?.mechanisms;
let own = acls.iter().filter(|it| it.principal == Principal::user(name));
let rows = Vec::from_iter(own.map(|it| {
let host = it.host.text();
[it.permission.name(), it.operation.name(), it.resource.name(), &it.name, it.pattern.name(), host].map(str::to_owned).to_vec()
}));
let text = format!("User:       {name}\nMechanisms: {}\n\n{}", mechanisms.join(", "), table::render(&COLUMNS, &rows).trim_end());
let data = json!({ "name": name, "mechanisms": mechanisms, "acls": table::records(&COLUMNS, &rows) });
crate::backup::print(Format::of(&request.parsed)?, &text, &data)
})
}

fn delete(request: &Request) -> Outcome {
    request.confirm(&format!("Delete the user {} with its ACLs and quotas", request.name()))?;
    change(request, "remove", ["Deleted", "delete"])
}

fn change(request: &Request, command: &str, verbs: [&str; 2]) -> Outcome {
    let name = request.name();
    request.connected(async |_| Ok(()))?;
    if request.is_dry_run() {
        request.connected(async |client| check(request, command, &client.admin()).await)?;
        return request.report(verbs, &format!("user {name}"), json!({ "name": name }));
    }
    request.hand_over(users::run, &[command, name], &[ROLE.0, PREFIX.0, PASSWORD.0, JSON.0])
}

/// Finds what `users` would refuse.
async fn check(request: &Request, command: &str, admin: &Admin) -> Outcome {
    request.check_right(admin, Operation::Alter, (ResourceKind::Cluster, "")).await?;
    let name = request.name();
    let checked = match command {
        "add" => {
            users::wanted(name, &request.parsed)?;
            kalda_inspect::users::check_new(admin, name).await
        }
        _ => {
            kalda_inspect::users::check_removal(
                admin,
                name,
                users::own_user(&request.parsed)?.as_deref(),
            )
            .await
        }
    };
    Ok(checked?)
}
