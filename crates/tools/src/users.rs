//! `users`: lists users, adds one with a password and a role, and removes one with all that it has.

use std::io::IsTerminal as _;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kalda_client::{Admin, Error, Properties};
use kalda_env::{OsRng, Rng as _};
use kalda_inspect::users::{self, Role};
use kalda_moves::dialects;
use kalda_security::jaas::JaasConfig;

use crate::call::Call;
use crate::connect::{admin_client, block_on, gather};
use crate::failure::{Failure, Outcome};
use crate::options::{
    Arg, BROKERS, Chosen, Commands, Format, Grammar, PROFILE, Parsed, SETTINGS, Show,
};
use crate::output::{complain, print_line};
use crate::table::print_table;
use crate::text_file;

const TOOL: Commands = Commands {
    grammar: Grammar {
        about: "usage: kalda users {list,add,remove} [NAME]\n\n  list    shows the users that have a password or ACLs\n  add     creates a user with a password for SCRAM, and gives it a role\n  remove  removes the password, ACLs and quotas of a user, and closes its connections\n\nExample: kalda users add alice --role reader --prefix orders",
        options: &[
            BROKERS,
            SETTINGS,
            PROFILE,
            Format::OPTION,
            Format::JSON,
            (
                "password-file",
                Arg::Text("file"),
                "add: the file with the password. (default: a random password is printed)",
                Show::Yes,
            ),
            (
                "role",
                Arg::Text("role"),
                "add: reader, writer or admin of --prefix, or cluster-admin.",
                Show::Yes,
            ),
            (
                "prefix",
                Arg::Text("prefix"),
                "add: the beginning of the names that the role is for.",
                Show::Yes,
            ),
        ],
    },
    names: &["list", "add", "remove"],
    shorts: &[("-b", "--bootstrap-server"), ("-F", "--command-config")],
};

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let Some(Chosen { command, operand, parsed }) = TOOL.parse(call)? else { return Ok(()) };
    TOOL.require(&call.name, &parsed, &["bootstrap-server"])?;
    // `remove bob --role reader` must not remove all of bob.
    if command != "add" && ["role", "prefix", "password-file"].iter().any(|it| parsed.has(it)) {
        return Err(TOOL.refuse(&call.name, "--role, --prefix and --password-file belong to add"));
    }
    let admin = admin_client(&parsed, "kalda-users")?.admin();
    let outcome = match (command, operand) {
        ("list", _) => block_on(list(&admin, Format::of(&parsed)?)),
        (_, None) => Err(TOOL.refuse(&call.name, &format!("name the user: {command} NAME"))),
        ("add", Some(name)) => block_on(add(&admin, &name, &parsed)),
        (_, Some(name)) => block_on(async {
            let report = users::remove(&admin, &name, own_user(&parsed)?.as_deref()).await?;
            let data = serde_json::json!({ "name": name, "report": report });
            crate::backup::print(Format::of(&parsed)?, &report.join("\n"), &data)
        }),
    };
    // Without the name of a Java exception, which only scripts for Kafka's tools need.
    outcome.map_err(|failure| match failure {
        Failure::Client(Error::InvalidArgument(why)) => Failure::Message(why),
        other => other,
    })
}

async fn list(admin: &Admin, format: Format) -> Outcome {
    let all = users::list(admin, &users::acls(admin).await?.unwrap_or_default()).await?;
    if let Format::Data(encoding) = format {
        return encoding.print(&serde_json::json!(all));
    }
    let rows =
        all.into_iter().map(|it| vec![it.name, it.mechanisms.join(","), it.acls.to_string()]);
    print_table(format, &["USER", "MECHANISMS", "ACLS"], &rows.collect::<Vec<_>>())
}

/// The ACLs and the password of a new user.
pub(crate) fn wanted(
    name: &str,
    parsed: &Parsed,
) -> Outcome<(Vec<kalda_client::admin::Acl>, String)> {
    let acls = match (parsed.value("role")?, parsed.value("prefix")?) {
        (Some(role), prefix) => role.parse().and_then(|role: Role| role.acls(name, prefix, None)),
        (None, Some(_)) => Err("--prefix needs --role".to_owned()),
        (None, None) => Ok(Vec::new()),
    };
    let acls = acls.map_err(Failure::usage)?;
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

async fn add(admin: &Admin, name: &str, parsed: &Parsed) -> Outcome {
    let ((acls, password), format) = (wanted(name, parsed)?, Format::of(parsed)?);
    users::add(admin, name, &password, &acls).await?;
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
        .value(BROKERS.0)?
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
    let mut settings = gather(parsed, &[SETTINGS.0], &[])?;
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
