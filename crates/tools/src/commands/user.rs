//! `kalda user`: the tool `users`, with a question before a user is deleted.

use kalda_client::admin::{QuotaMatch, QuotaPart, Quotas};
use kalda_client::{Admin, ErrorCode};
use kalda_model::CollectTree as _;
use kalda_operations::access::SetPassword;
use kalda_security::Principal;
use serde_json::json;

use super::args::{dry_run, flag, json, operand, option, yes};
use super::users;
use super::{Command, Request};
use crate::failure::{Failure, Outcome};
use crate::options::Format;
use crate::table;

pub(super) fn command() -> Command {
    Command::noun("user", "Manages users.").verbs([
        Command::of_cluster(
            "create",
            "Creates a user with a password for SCRAM, and gives it a role.",
            users::add,
        )
        .notes("Roles need an authorizer, such as that of `kalda start --secure`.")
        .example("user create alice --role writer --prefix orders")
        .args(users::account())
        .args([operand("USER"), dry_run(), json()]),
        Command::of_cluster("list", "Lists the users that have a password or ACLs.", list)
            .needs("Describe on the cluster")
            .example("user list --json")
            .args([json()]),
        Command::of_cluster(
            "describe",
            "Shows how a user can log in, its quotas and its ACLs.",
            describe,
        )
        .needs("Describe on the cluster")
        .example("user describe alice")
        .args([operand("USER"), json()]),
        Command::of_cluster(
            "alter",
            "Changes the password for all mechanisms, or adds a role.",
            alter,
        )
        .needs("Alter on the cluster")
        .example("user alter alice --password-file new.txt")
        .args([operand("USER"), dry_run(), json()])
        .args([option("password-file", "FILE", "The file with the password.")])
        .args(users::role())
        .one_of(&["password-file", "role"]),
        Command::of_cluster(
            "delete",
            "Deletes the password, ACLs and quotas of a user, and closes its connections.",
            |request| users::remove(request, users::Asking::Person),
        )
        .example("user delete alice")
        .args([
            operand("USER"),
            flag("password-only", "Keep its ACLs and quotas."),
            dry_run(),
            yes(),
            json(),
        ]),
    ])
}

fn list(request: &Request) -> Outcome {
    request.connected(async |_| Ok(()))?;
    users::list(request)
}

fn describe(request: &Request) -> Outcome {
    const COLUMNS: [&str; 6] = ["PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"];
    let name = request.name();
    request.connected(async |client| {
        let acls = kalda_operations::users::acls(&client.admin()).await?.unwrap_or_default();
        let all = kalda_operations::users::list(&client.admin(), &acls).await?;
        let unknown = || super::request::unknown("user", name, all.iter().map(|it| &*it.name));
        let mechanisms = &all.iter().find(|it| it.name == name).ok_or_else(unknown)?.mechanisms;
        let own = acls.iter().filter(|it| it.principal == Principal::user(name));
        let rows = Vec::from_iter(own.map(|it| {
            let (permission, operation) = (it.permission.name(), it.operation.name());
            let (resource, pattern) = (it.resource.name(), it.pattern.name());
            table::cells![permission, operation, resource, &*it.name, pattern, it.host.text()]
        }));
        let quotas = quotas_of(&client.admin(), name).await?;
        let limits = Vec::from_iter(quotas.iter().flatten().map(|(key, to)| format!("{key}={to}")));
        let limits = match limits.is_empty() {
            true => String::new(),
            false => format!("Quotas:     {}\n", limits.join(", ")),
        };
        let text = format!(
            "User:       {name}\nMechanisms: {}\n{limits}\n{}",
            mechanisms.join(", "),
            table::render(&COLUMNS, &table::texts(&rows)).trim_end()
        );
        let acls = table::records(&COLUMNS, &rows);
        let data =
            json!({ "name": name, "mechanisms": mechanisms, "quotas": quotas, "acls": acls });
        crate::report::print(Format::of(&request.parsed)?, &text, &data)
    })
}

/// The quotas for all clients of a user, or `None` without the right to read them.
async fn quotas_of(admin: &Admin, name: &str) -> Outcome<Option<Quotas>> {
    let user = (QuotaPart::User, QuotaMatch::Name(name.to_owned()));
    match admin.describe_client_quotas(&[user]).await {
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Ok(None),
        found => Ok(Some(found?.into_iter().flat_map(|(_, quotas)| quotas).collect_tree())),
    }
}

fn alter(request: &Request) -> Outcome {
    let acls = users::acls_of_role(request.name(), &request.parsed)?;
    if !acls.is_empty() {
        return super::acl::add(request, &acls);
    }
    let (name, file) = (request.name(), request.parsed.value("password-file")?);
    let password = users::password_in(file.unwrap_or_default()).map_err(Failure::Message)?;
    request.operate(SetPassword { name: name.to_owned(), password, mechanisms: Vec::new() })
}
