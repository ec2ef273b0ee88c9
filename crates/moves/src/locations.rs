//! The files, stores and servers that dynamic settings may name. No IO.
//!
//! Any client with the right to change settings could otherwise make a broker read its files, write into its
//! directories, or send a login to the client. So the operator of each node lists what is allowed. See
//! `docs/decisions/0048-operators-allow-locations.md`.

mod grant;

use std::fmt;
use std::path::{Component, Path, PathBuf};

use kalda_bucket::Location;

pub use grant::{Granting, ensure_allowed};

/// The static setting with the allowed locations.
pub const ALLOWED_LOCATIONS: &str = "allowed.locations";
/// A file in a log directory with more of them, one on each line.
pub const ALLOWED_FILE: &str = "kalda-allowed-locations";

/// The settings with the place and the files of the scheduled backups.
pub const OF_BACKUP: [&str; 3] = ["backup.url", "backup.store.config.file", "backup.key.file"];
/// The settings with the servers and the login of the mirror.
pub const OF_MIRROR: [&str; 3] =
    ["mirror.source.bootstrap.servers", "mirror.source.config.file", "mirror.source.registry.url"];

/// What a broker uses because of a setting. Its text is the entry that allows exactly this.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Use {
    /// It reads a file, and sends it nowhere.
    File(String),
    /// It writes to the store at a URL, with the options in the file `login`.
    Store {
        /// The URL, with its options.
        url: String,
        /// The file with the credentials.
        login: Option<String>,
    },
    /// It connects to a server, with the client settings in the file `login`.
    Server {
        /// `HOST:PORT`, or the URL of a schema registry.
        address: String,
        /// The file with the login.
        login: Option<String>,
    },
}

/// What the operator of a node allows.
#[derive(Clone, Debug, Default)]
pub struct Allowed {
    /// `PATH`, `URL`, `HOST:PORT`, `FILE@URL` or `FILE@HOST:PORT`.
    pub entries: Vec<String>,
    /// The node's log directories, as absolute paths. Clients decide what the files in them contain, so only
    /// an entry with the exact path allows something there.
    pub log_dirs: Vec<PathBuf>,
}

impl Use {
    /// What the scheduled backups use. `setting` returns a value that is not empty.
    pub fn of_backup(setting: impl Fn(&str) -> Option<String>) -> Vec<Self> {
        let [url, login, key] = OF_BACKUP.map(setting);
        let store = match url {
            Some(url) => Some(Self::Store { url, login }),
            None => login.map(Self::File),
        };
        store.into_iter().chain(key.map(Self::File)).collect()
    }

    /// What the mirror uses. `setting` returns a value that is not empty.
    pub fn of_mirror(setting: impl Fn(&str) -> Option<String>) -> Vec<Self> {
        let [servers, login, registry] = OF_MIRROR.map(setting);
        if servers.is_none() && registry.is_none() {
            return login.map(Self::File).into_iter().collect();
        }
        let servers = servers.iter().flat_map(|it| it.split(',')).map(str::trim);
        let addresses = servers.filter(|address| !address.is_empty()).chain(registry.as_deref());
        addresses.map(|it| Self::Server { address: it.to_owned(), login: login.clone() }).collect()
    }
}

impl fmt::Display for Use {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => out.write_str(path),
            // A bare path would only allow a broker to read files there.
            Self::Store { url, login: None } if url.starts_with('/') => write!(out, "file://{url}"),
            Self::Store { url: target, login } | Self::Server { address: target, login } => {
                login.iter().try_for_each(|file| write!(out, "{file}@"))?;
                out.write_str(target)
            }
        }
    }
}

impl Allowed {
    /// Whether a broker may do this.
    #[must_use]
    pub fn allows(&self, wanted: &Use) -> bool {
        let mut entries = self.entries.iter().map(String::as_str);
        match wanted {
            Use::File(path) => entries.any(|entry| {
                entry == path
                    || target_of(entry, Some(path)).is_some()
                    || self.contains(entry, path)
            }),
            Use::Store { url, login } => entries
                .filter_map(|entry| target_of(entry, login.as_deref()))
                .any(|allowed| allowed == url || self.is_below(allowed, url)),
            Use::Server { address, login } => {
                entries.any(|entry| target_of(entry, login.as_deref()) == Some(address))
            }
        }
    }

    /// The line for the static configuration that allows `missing` beside the entries of `setting`.
    #[must_use]
    pub fn line(setting: &str, missing: &[Use]) -> String {
        let present =
            setting.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned);
        let entries: Vec<_> = present.chain(missing.iter().map(Use::to_string)).collect();
        format!("{ALLOWED_LOCATIONS}={}", entries.join(","))
    }

    /// The lines that add `uses` to the [`ALLOWED_FILE`]. A line break in a value adds no entry.
    #[must_use]
    pub fn file_lines(uses: &[Use]) -> String {
        let entries = uses.iter().map(Use::to_string).filter(|it| !it.contains(char::is_control));
        entries.map(|entry| format!("{entry}\n")).collect()
    }

    /// Whether the directory `entry` contains the file `path`.
    fn contains(&self, entry: &str, path: &str) -> bool {
        let path = Path::new(path);
        let is_plain = !path.components().any(|part| part == Component::ParentDir);
        entry.starts_with('/') && is_plain && path.starts_with(entry) && !self.is_in_log_dir(path)
    }

    fn is_below(&self, allowed: &str, url: &str) -> bool {
        let (Ok(allowed), Ok(wanted)) = (Location::parse(allowed, []), Location::parse(url, []))
        else {
            return false;
        };
        wanted.is_within(&allowed) && !wanted.directory().is_some_and(|it| self.is_in_log_dir(it))
    }

    fn is_in_log_dir(&self, path: &Path) -> bool {
        self.log_dirs.iter().any(|directory| path.starts_with(directory))
    }
}

/// The store or server to which an entry lets a broker send `login`. What it may reach with some login, it
/// may also reach without one.
fn target_of<'a>(entry: &'a str, login: Option<&str>) -> Option<&'a str> {
    match login {
        Some(file) => entry.strip_prefix(file)?.strip_prefix('@'),
        None if entry.starts_with('/') => Some(entry.rsplit_once('@')?.1),
        None => Some(entry),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_suggested_entry_allows_a_store_that_is_named_by_its_path() {
        let wanted = Use::Store { url: "/mnt/backups".into(), login: None };
        assert!(Allowed { entries: vec![wanted.to_string()], log_dirs: vec![] }.allows(&wanted));
    }

    fn allowed() -> Allowed {
        let entries = [
            "/srv",
            "file:///var",
            "file:///var/data/saved",
            "/etc/store@file:///mnt/a",
            "open:9092",
            "/etc/login@old:9092",
        ];
        Allowed {
            entries: entries.map(Into::into).into(),
            log_dirs: vec!["/srv/data".into(), "/var/data".into()],
        }
    }

    #[test]
    fn a_directory_allows_its_files_but_not_those_that_clients_write() {
        let allows = |path: &str| allowed().allows(&Use::File(path.into()));
        assert!(allows("/srv/keys/a") && allows("/etc/login"));
        for path in [
            "/srv2/a",
            "/srv/../etc/shadow",
            "/srv/data/t-0/0.log",
            "/srv//./data/x",
            "srv/a",
            "/var/a",
        ] {
            assert!(!allows(path), "{path}");
        }
    }

    #[test]
    fn a_store_allows_the_places_below_it() {
        let allows = |url: &str, login: Option<&str>| {
            allowed().allows(&Use::Store { url: url.into(), login: login.map(Into::into) })
        };
        assert!(allows("file:///var/b/", None) && allows("file:///var/data/saved", None));
        assert!(allows("file:///mnt/a/1", Some("/etc/store")) && allows("file:///mnt/a", None));
        for url in [
            "file:///var2",
            "file:///var/%2E%2E/etc",
            "file:///var/data/t-0",
            "file:///srv",
            "s3://var",
        ] {
            assert!(!allows(url, None), "{url}");
        }
        assert!(
            !allows("file:///var/b", Some("/etc/store"))
                && !allows("file:///mnt/a", Some("/srv/a"))
        );
    }

    #[test]
    fn a_login_goes_only_to_its_own_servers() {
        let allows = |servers: &str, login: Option<&str>| {
            let setting = |name: &str| {
                let at = OF_MIRROR.iter().position(|it| *it == name)?;
                [Some(servers), login, None][at].map(Into::into)
            };
            Use::of_mirror(setting).iter().all(|it| allowed().allows(it))
        };
        assert!(allows("old:9092", Some("/etc/login")) && allows("open:9092, old:9092", None));
        assert!(!allows("old:9092,open:9092", Some("/etc/login")));
        assert!(!allows("old:9092", Some("/srv/a")) && !allows("old:9093", None));
    }

    #[test]
    fn a_value_adds_one_entry_at_most() {
        let uses = [
            Use::File("/a\n/".into()),
            Use::Server { address: "h:1".into(), login: Some("/l".into()) },
        ];
        assert_eq!(Allowed::file_lines(&uses), "/l@h:1\n");
        assert_eq!(Allowed::line(" /x ,", &uses[1..]), "allowed.locations=/x,/l@h:1");
    }
}
