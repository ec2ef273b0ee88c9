//! `kalda profile`: saves the address and the login of a cluster under a name.

use kalda_client::Properties;
use kalda_operations::dialects::usual_name;

use super::args::{brokers, json, operand, setting, settings_file};
use super::{Command, Request};
use crate::connect::{block_on, client_of, contact, gather, properties_file};
use crate::failure::{Failure, Outcome};
use crate::options::Format;
use crate::output::{complain, print_line};
use crate::profile::{self, SERVERS};
use crate::table::{cells, print_table};

pub(super) fn command() -> Command {
    Command::noun("profile", "Saves the address and the login of a cluster.").verbs([
        Command::local("create", "Saves an address and client settings in a file that only you can read, and tries them.", create)
            .example("profile create prod -b kafka1:9093 -F admin.properties")
            .args([operand("PROFILE"), brokers(), settings_file(), setting()]),
        Command::local("use", "Makes a profile the default of Kalda's own commands. Without a name, they use localhost again.", choose)
            .example("profile use prod")
            .args([operand("PROFILE").required(false)]),
        Command::local("list", "Lists the profiles.", list)
            .example("profile list --json")
            .args([json()]),
        Command::local("describe", "Shows the settings of a profile, without its secrets.", describe)
            .example("profile describe prod")
            .args([operand("PROFILE"), json()]),
        Command::local("delete", "Deletes a profile.", delete)
            .example("profile delete prod")
            .args([operand("PROFILE")]),
    ])
}

fn create(request: &Request) -> Outcome {
    let (name, path) = (request.name(), profile::path(request.name())?);
    if path.exists() {
        return Err(Failure::Message(format!(
            "The profile {name} exists. Delete it, or edit {}.",
            path.display()
        )));
    }
    let mut settings = gather(&request.parsed, &["command-config"], &[])?;
    let servers = request
        .parsed
        .value("bootstrap-server")?
        .map(str::to_owned)
        .or_else(|| profile::servers_of(&settings));
    let none = || Failure::usage("Name the brokers with -b.");
    settings.set(SERVERS, servers.filter(|it| !it.is_empty()).ok_or_else(none)?);
    make_paths_absolute(&mut settings);
    profile::save(name, &settings)?;
    // Scripts save a profile before its cluster or its files exist.
    if let Err(failure) = block_on(check(request, &settings)) {
        complain!(
            "Warning: the profile does not work at the moment. You can edit {}.",
            path.display()
        );
        let _the_profile_is_saved = failure.in_plain_words().report(false);
    }
    Ok(print_line(&format!(
        "Created profile {name}. `kalda profile use {name}` makes it the default."
    ))?)
}

/// The profile is used from other directories too.
fn make_paths_absolute(settings: &mut Properties) {
    for (name, value) in
        settings.clone().iter().filter(|it| usual_name(it.0).ends_with(".location"))
    {
        if let Some(path) = std::path::absolute(value).ok().filter(|it| it.exists()) {
            settings.set(name, path.display().to_string());
        }
    }
}

async fn check(request: &Request, settings: &Properties) -> Outcome {
    // This warns of unknown settings.
    client_of(settings.clone(), "kalda")?;
    Ok(contact(&request.parsed, settings, "kalda").await??)
}

fn describe(request: &Request) -> Outcome {
    /// Any other setting may be a secret.
    const SHOWN: [&str; 9] = [
        ".servers",
        ".protocol",
        ".mechanism",
        ".username",
        ".location",
        ".type",
        ".enabled",
        ".id",
        ".ms",
    ];
    let settings = properties_file(&profile::checked_path(request.name())?)?;
    let rows = settings.iter().map(|(name, value)| {
        let is_shown = SHOWN.iter().any(|end| usual_name(name).ends_with(end));
        cells![name, if is_shown { value } else { "(hidden)" }]
    });
    print_table(Format::of(&request.parsed)?, &["SETTING", "VALUE"], &Vec::from_iter(rows))
}

fn choose(request: &Request) -> Outcome {
    let name = request.words.first().map(String::as_str);
    name.map(profile::checked_path).transpose()?;
    profile::set_current(name)?;
    Ok(print_line(&format!("Kalda's own commands now use {}.", name.unwrap_or("localhost")))?)
}

fn list(request: &Request) -> Outcome {
    let (current, mut rows) = (profile::current()?, Vec::new());
    for name in profile::names() {
        let servers = profile::servers_in(&profile::path(&name)?.display().to_string());
        let mark = if current.as_ref() == Some(&name) { "yes" } else { "no" };
        rows.push(cells![name, servers.ok().flatten().unwrap_or_default(), mark]);
    }
    print_table(Format::of(&request.parsed)?, &["PROFILE", "BROKERS", "IN-USE"], &rows)
}

fn delete(request: &Request) -> Outcome {
    let name = request.name();
    // Otherwise the next command would go to another cluster without a word.
    if profile::current()?.as_deref() == Some(name) {
        return Err(Failure::Message(format!(
            "The profile {name} is in use. Run `kalda profile use` first."
        )));
    }
    let removed = std::fs::remove_file(profile::path(name)?);
    removed.map_err(|error| {
        Failure::Message(format!("The profile {name} cannot be deleted: {error}"))
    })?;
    Ok(print_line(&format!("Deleted profile {name}."))?)
}
