//! `kalda profile`: saves the address and the login of a cluster under a name.

use super::{JSON, Request, Verb};
use crate::call::Call;
use crate::connect::gather;
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, Format, Opt, SETTINGS, Show};
use crate::output::print_line;
use crate::profile::{self, SERVERS};
use crate::table::print_table;

const ADDRESS: Opt =
    ("bootstrap-server", Arg::Text("HOST:PORT,..."), "-b: The brokers.", Show::Yes);
const PROPERTY: Opt =
    ("property", Arg::Text("key=value"), "-X: A client setting. Can be repeated.", Show::Yes);

const VERBS: &[Verb] = &[
    verb!("profile" "create" " PROFILE", "Saves an address and client settings in a file that only you can read.",
        " prod -b kafka1:9093 -F admin.properties", [ADDRESS, SETTINGS, PROPERTY], create),
    verb!("profile" "use" " [PROFILE]", "Makes a profile the default of Kalda's own commands. Without a name, they use localhost again.", " prod", [], choose),
    verb!("profile" "list" "", "Lists the profiles.", " --json", [JSON], list),
    verb!("profile" "delete" " PROFILE", "Deletes a profile.", " prod", [], delete),
];

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    super::run("profile", VERBS, call)
}

fn create(request: &Request) -> Outcome {
    let (name, path) = (request.name(), profile::path(request.name())?);
    if path.exists() {
        return Err(Failure::Message(format!(
            "The profile {name} exists. Delete it, or edit {}.",
            path.display()
        )));
    }
    let mut settings = gather(&request.parsed, &[SETTINGS.0], &[PROPERTY.0])?;
    if let Some(servers) = request.parsed.value(ADDRESS.0)? {
        settings.set(SERVERS, servers);
    }
    if settings.get(SERVERS).is_none_or(str::is_empty) {
        return Err(Failure::usage("Name the brokers with -b."));
    }
    profile::save(name, &settings)?;
    Ok(print_line(&format!(
        "Created profile {name}. `kalda profile use {name}` makes it the default."
    ))?)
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
        rows.push(vec![name, servers.ok().flatten().unwrap_or_default(), mark.to_owned()]);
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
