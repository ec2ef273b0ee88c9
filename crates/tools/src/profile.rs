//! Finds the cluster of a command that names none.
//!
//! A profile is a file of client settings with `bootstrap.servers`. Its login goes to another address only if the
//! command line names both the address and the profile.

use std::fmt::Write as _;
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::PathBuf;

use kalda_client::Properties;
use kalda_operations::dialects::usual_name;

use crate::connect::{gather, properties_file};
use crate::failure::{Failure, Outcome};
use crate::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, PROFILE, Parsed, SETTING};
use crate::whole_file::{Readers, WholeFile};

pub(crate) const SERVERS: &str = "bootstrap.servers";
const LOCALHOST: &str = "localhost:9092";
const ENDING: &str = ".properties";
/// The file with the name of the profile in use.
const CURRENT: &str = "current";

/// Adds the brokers and the client settings that the command line leaves open.
pub fn apply(parsed: &mut Parsed) -> Outcome {
    if let Some(servers) = servers_of(&gather(parsed, &[], &[SETTING.0])?) {
        parsed.set_default(BOOTSTRAP_SERVER.0, &servers);
    }
    let mut name = parsed.value(PROFILE.0)?.map(str::to_owned);
    if name.is_none() {
        if parsed.has(BOOTSTRAP_SERVER.0) {
            return Ok(());
        }
        let file = parsed.value(COMMAND_CONFIG.0)?.map(servers_in).transpose()?.flatten();
        name = variable("KALDA_PROFILE").filter(|_| file.is_none());
        if let Some(servers) = file.or(variable("KALDA_BROKERS").filter(|_| name.is_none())) {
            parsed.set_default(BOOTSTRAP_SERVER.0, &servers);
            return Ok(());
        }
    }
    if let Some(name) = name.map_or_else(current, |name| Ok(Some(name)))? {
        let path = checked_path(&name)?;
        let none = || Failure::Message(format!("{path} lacks {SERVERS}."));
        parsed.set_default(BOOTSTRAP_SERVER.0, &servers_in(&path)?.ok_or_else(none)?);
        parsed.set_default(COMMAND_CONFIG.0, &path);
    }
    parsed.set_default(BOOTSTRAP_SERVER.0, LOCALHOST);
    Ok(())
}

pub(crate) fn servers_in(path: &str) -> Outcome<Option<String>> {
    let mut properties = properties_file(path)?;
    properties.resolve()?;
    Ok(servers_of(&properties))
}

pub(crate) fn servers_of(settings: &Properties) -> Option<String> {
    let found =
        settings.iter().find(|(name, value)| usual_name(name) == SERVERS && !value.is_empty());
    found.map(|(_, servers)| servers.to_owned())
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|it| !it.is_empty())
}

/// <https://specifications.freedesktop.org/basedir-spec/latest/>
fn directory() -> Option<PathBuf> {
    let home = || Some(PathBuf::from(variable("HOME")?).join(".config"));
    Some(variable("XDG_CONFIG_HOME").map(PathBuf::from).or_else(home)?.join("kalda/profiles"))
}

fn file(name: &str) -> Outcome<PathBuf> {
    let none =
        || Failure::Message("Profiles need the variable HOME or XDG_CONFIG_HOME.".to_owned());
    Ok(directory().ok_or_else(none)?.join(name))
}

pub(crate) fn path(name: &str) -> Outcome<PathBuf> {
    let is_allowed = |it: char| it.is_alphanumeric() || "-_.".contains(it);
    if name.is_empty() || !name.chars().all(is_allowed) {
        return Err(Failure::usage("The name of a profile has letters, digits, and - _ or ."));
    }
    file(&format!("{name}{ENDING}"))
}

/// The file of a profile that exists, and that only its owner can read and change.
pub(crate) fn checked_path(name: &str) -> Outcome<String> {
    let path = path(name)?.display().to_string();
    Err(Failure::Message(match fs::metadata(&path) {
        Ok(found) if found.permissions().mode() & 0o077 == 0 => return Ok(path),
        Ok(_) => format!("Other users have access to the profile {name}. Run: chmod 600 {path}"),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            format!("There is no profile {name}. `kalda profile list` shows the profiles.")
        }
        Err(error) => format!("{path}: {error}"),
    }))
}

/// The profiles of this user, sorted.
pub fn names() -> Vec<String> {
    let entries = directory().and_then(|it| fs::read_dir(it).ok()).into_iter().flatten().flatten();
    let names =
        entries.filter_map(|it| Some(it.file_name().to_str()?.strip_suffix(ENDING)?.to_owned()));
    let mut names = Vec::from_iter(names);
    names.sort();
    names
}

/// The profile in use.
pub(crate) fn current() -> Outcome<Option<String>> {
    let Some(path) = directory().map(|it| it.join(CURRENT)).filter(|it| it.exists()) else {
        return Ok(None);
    };
    let name = crate::text_file::read(&path.display().to_string())?;
    Ok(Some(name.trim().to_owned()).filter(|it| !it.is_empty()))
}

pub(crate) fn set_current(name: Option<&str>) -> Outcome {
    write(&file(CURRENT)?, name.unwrap_or_default())
}

pub(crate) fn save(name: &str, settings: &Properties) -> Outcome {
    write(&path(name)?, &text(settings))
}

fn write(path: &std::path::Path, text: &str) -> Outcome {
    let written = || {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(path))?;
        let mut file = WholeFile::begin(path, Readers::Owner)?;
        file.write_all(text.as_bytes())?;
        file.finish()
    };
    written().map_err(|error| Failure::Message(format!("{}: {error}", path.display())))
}

/// As `java.util.Properties` reads it, so that Kafka's tools can use the file too.
fn text(settings: &Properties) -> String {
    let mut text = String::new();
    for (key, value) in settings.iter() {
        for (part, special, end) in [(key, " =:#!", '='), (value, "", '\n')] {
            for (at, unit) in part.encode_utf16().enumerate() {
                let letter = char::from_u32(unit.into())
                    .filter(|it| it.is_ascii_graphic() || at > 0 && *it == ' ');
                match letter.filter(|it| *it != '\\' && !special.contains(*it)) {
                    Some(letter) => text.push(letter),
                    None => _ = write!(text, "\\u{unit:04x}"),
                }
            }
            text.push(end);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_password_is_read_as_it_was_saved() {
        let mut settings = Properties::default();
        settings.set("#a b=", " \\ \"ü😀\"\n=x ");
        settings.set(SERVERS, "a:1,b:2");
        let read = Properties::from_bytes(text(&settings).as_bytes());
        assert!(read.iter().eq(settings.iter()), "{}", text(&settings));
        assert!(text(&settings).contains("bootstrap.servers=a:1,b:2\n"));
    }
}
