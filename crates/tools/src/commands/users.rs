//! `users`: lists users, adds one with a password and a role, and removes one with all that it has.

use std::io::IsTerminal as _;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Arg;
use kalda_client::{Admin, Error, Properties};
use kalda_env::{OsRng, Rng as _};
use kalda_operations::access::{AddUser, DeleteUser, Grant};
use kalda_operations::dialects;
use kalda_operations::users::{self, Role};
use kalda_security::jaas::JaasConfig;

use super::args::{formats, operand, option};
use super::{Command, Request};
use crate::connect::{admin_client, block_on, gather};
use crate::failure::{Failure, Outcome};
use crate::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, Format, Parsed};
use crate::output::{complain, print_line};
use crate::table::{cells, print_table};
use crate::text_file;

pub(super) fn command() -> Command {
    Command::noun(
        "users",
        "The earlier spelling of `kalda user`. It does not ask before it removes a user.",
    )
    .verbs([
        Command::of_cluster("list", "Lists the users that have a password or ACLs.", list)
            .args(formats()),
        Command::of_cluster("add", "Creates a user, and gives it a role.", add)
            .args([operand("USER")])
            .args(account())
            .args(formats()),
        Command::of_cluster(
            "remove",
            "Removes the password, ACLs and quotas of a user.",
            |request| remove(request, Asking::Nobody),
        )
        .args([operand("USER")])
        .args(formats()),
    ])
}

/// The options for a new user.
pub(super) fn account() -> [Arg; 3] {
    let [role, prefix] = role();
    [
        option(
            "password-file",
            "FILE",
            "The file with the password. (default: a random password is printed)",
        ),
        role,
        prefix,
    ]
}

pub(super) fn role() -> [Arg; 2] {
    [
        option(
            "role",
            "ROLE",
            "reader, writer or admin of --prefix; cluster-admin; or viewer, who sees all but records.",
        ),
        option("prefix", "PREFIX", "The beginning of the names that the role is for."),
    ]
}

/// Whether the command asks on the terminal before it removes a user.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Asking {
    Person,
    Nobody,
}

pub(super) fn remove(request: &Request, asking: Asking) -> Outcome {
    let (name, is_password_only) = (request.name(), request.parsed.has("password-only"));
    request.connected(async |client| {
        let actor = request.actor(client)?;
        let plan =
            actor.plan(DeleteUser { name: name.to_owned(), is_password_only }.into()).await?;
        if request.is_dry_run() || is_password_only {
            return request.carry_out(&actor, plan).await;
        }
        let done = if asking == Asking::Person {
            request.apply(&actor, plan).await?
        } else {
            actor.apply_at_once(plan).await?
        };
        done.failure.map_or(Ok(()), Err)?;
        let data = serde_json::json!({ "name": name, "report": done.notes });
        crate::report::print(Format::of(&request.parsed)?, &done.notes.join("\n"), &data)
    })
}

fn with_admin<T>(
    request: &Request,
    work: impl AsyncFnOnce(&Admin) -> Result<T, Error>,
) -> Outcome<T> {
    let admin = admin_client(&request.parsed, "kalda-users")?.admin();
    block_on(async { Ok(work(&admin).await?) })
}

pub(super) fn list(request: &Request) -> Outcome {
    let format = Format::of(&request.parsed)?;
    let all = with_admin(request, async |admin| {
        users::list(admin, &users::acls(admin).await?.unwrap_or_default()).await
    })?;
    if let Format::Data(encoding) = format {
        return encoding.print(&serde_json::json!(all));
    }
    let rows = all.into_iter().map(|it| cells![it.name, it.mechanisms, it.acls]);
    print_table(format, &["USER", "MECHANISMS", "ACLS"], &rows.collect::<Vec<_>>())
}

pub(super) fn acls_of_role(name: &str, parsed: &Parsed) -> Outcome<Vec<kalda_client::admin::Acl>> {
    let acls = match (parsed.value("role")?, parsed.value("prefix")?) {
        (Some(role), prefix) => role.parse().and_then(|role: Role| role.acls(name, prefix, None)),
        (None, Some(_)) => Err("--prefix needs --role".to_owned()),
        (None, None) => Ok(Vec::new()),
    };
    acls.map_err(Failure::usage)
}

/// The ACLs and the password of a new user.
pub(crate) fn wanted(
    name: &str,
    parsed: &Parsed,
) -> Outcome<(Vec<kalda_client::admin::Acl>, String)> {
    let acls = acls_of_role(name, parsed)?;
    let password = match parsed.value("password-file")? {
        Some(path) => password_in(path).map_err(Failure::Message)?,
        None => {
            let mut random = [0; 18];
            OsRng.fill(&mut random);
            URL_SAFE_NO_PAD.encode(random)
        }
    };
    Ok((acls, password))
}

pub(super) fn add(request: &Request) -> Outcome {
    let (name, parsed) = (request.name(), &request.parsed);
    let ((acls, password), format) = (wanted(name, parsed)?, Format::of(parsed)?);
    let prefix = parsed.value("prefix")?.map(str::to_owned);
    let grant = parsed.value("role")?.map(|role| Grant {
        user: name.to_owned(),
        role: role.to_owned(),
        prefix,
        ..Grant::default()
    });
    let operation = AddUser { name: name.to_owned(), password: password.clone(), grant };
    if request.is_dry_run() {
        return request.operate(operation);
    }
    request.connected(async |client| Ok(request.actor(client)?.run(operation).await?))?;
    let shown = (!parsed.has("password-file")).then_some(password);
    if let Format::Data(encoding) = format {
        return encoding.print(&serde_json::json!({ "name": name, "password": shown }));
    }
    print_line(&format!("Created user {name} with {} ACLs.", acls.len()))?;
    if let Some(password) = &shown {
        print_line(&format!("Password: {password}"))?;
    }
    // Scripts read the password from the last line of the output, and their errors go to logs.
    let password = shown.filter(|_| std::io::stderr().is_terminal());
    complain!("\n{}", client_settings(parsed, [name, password.as_deref().unwrap_or("PASSWORD")])?);
    Ok(())
}

/// The settings with which a user logs in at the listener that the tool uses.
fn client_settings(parsed: &Parsed, login @ [user, password]: [&str; 2]) -> Outcome<String> {
    let own = own_settings(parsed)?;
    let protocol = own.get("security.protocol").unwrap_or_default().trim().to_ascii_uppercase();
    let servers = parsed
        .value(BOOTSTRAP_SERVER.0)?
        .filter(|_| protocol.starts_with("SASL"))
        .unwrap_or("LISTENER_WITH_SASL:PORT");
    let protocol = if protocol.ends_with("SSL") { "SASL_SSL" } else { "SASL_PLAINTEXT" };
    let mechanism =
        own.get("sasl.mechanism").filter(|it| it.starts_with("SCRAM")).unwrap_or("SCRAM-SHA-512");
    let common = format!(
        "bootstrap.servers={servers}\nsecurity.protocol={protocol}\nsasl.mechanism={mechanism}"
    );
    let mut java =
        format!("sasl.jaas.config={}", dialects::account(mechanism, login).replace('\\', "\\\\"));
    let mut others = format!("sasl.username={user}\nsasl.password={password}");
    if let Some(path) = own.get("ssl.truststore.location") {
        let kind = own.get("ssl.truststore.type").unwrap_or("JKS");
        java += &format!("\nssl.truststore.type={kind}\nssl.truststore.location={path}");
        others +=
            &format!("\nssl.ca.location={}", if kind == "PEM" { path } else { "AUTHORITY.pem" });
    }
    Ok(format!(
        "# Java and Kafka's tools\n{common}\n{java}\n\n# kalda -F, kcat -F, and clients on librdkafka\n{common}\n{others}"
    ))
}

fn own_settings(parsed: &Parsed) -> Outcome<Properties> {
    let mut settings = gather(parsed, &[COMMAND_CONFIG.0], &[])?;
    dialects::translate(&mut settings).map_err(Failure::Message)?;
    Ok(settings)
}

/// The password in a file, without the end of its line.
pub(crate) fn password_in(path: &str) -> Result<String, String> {
    match text_file::read(path).as_ref().map(|text| text.trim_end_matches('\n')) {
        Ok(line) if !line.is_empty() && !line.contains('\n') => Ok(line.to_owned()),
        Err(Failure::Message(why)) => Err(why.clone()),
        _ => Err(format!("{path} must have one line with the password")),
    }
}

/// The user of the tool, if `--command-config` names it.
pub(crate) fn own_user(parsed: &Parsed) -> Outcome<Option<String>> {
    let properties = own_settings(parsed)?;
    let account = properties.get("sasl.jaas.config").and_then(|it| it.parse::<JaasConfig>().ok());
    Ok(account.and_then(|account| account.option("username").map(str::to_owned)))
}
