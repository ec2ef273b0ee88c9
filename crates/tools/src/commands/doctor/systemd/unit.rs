//! The unit `kalda.service`, with the changes of the administrator.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::{Finding, under};

/// Where systemd looks for units. The first one wins.
const FOLDERS: [&str; 5] = [
    "/etc/systemd/system",
    "/run/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];
const NAME: &str = "kalda.service";
/// The limit of open files below which the tool warns.
const LIMIT_MIN: u64 = 10_000;

/// The settings in its section `[Service]`. Repeated ones are joined with spaces.
pub(super) struct Unit {
    values: BTreeMap<String, String>,
}

impl Unit {
    /// Reads the unit and its drop-in files. `None` if there is no unit.
    pub(super) fn read(root: &Path) -> Option<Self> {
        let folders = FOLDERS.map(|folder| under(root, Path::new(folder)));
        let text = folders.iter().find_map(|it| fs::read_to_string(it.join(NAME)).ok())?;
        let mut unit = Self { values: BTreeMap::new() };
        unit.add(&text);
        // Files with the same name replace each other, in the same order as units.
        let mut drop_ins = BTreeMap::new();
        for folder in folders.iter().rev() {
            let entries = fs::read_dir(folder.join(format!("{NAME}.d"))).into_iter().flatten();
            let paths = entries.flatten().map(|entry| entry.path());
            let paths = paths.filter(|path| path.extension().is_some_and(|it| it == "conf"));
            drop_ins.extend(paths.filter_map(|path| Some((path.file_name()?.to_owned(), path))));
        }
        for path in drop_ins.values() {
            unit.add(&fs::read_to_string(path).unwrap_or_default());
        }
        Some(unit)
    }

    fn add(&mut self, text: &str) {
        let mut is_service = false;
        for line in text.lines().map(str::trim) {
            if line.starts_with('[') {
                is_service = line == "[Service]";
            }
            let Some((key, value)) = line.split_once('=').filter(|_| is_service) else { continue };
            let (key, value) = (key.trim(), value.trim());
            if key.starts_with(['#', ';']) {
                continue;
            }
            let known = self.values.entry(key.to_owned()).or_default();
            let is_list = ["ExecStart", "ReadWritePaths", "StateDirectory"].contains(&key);
            // An empty value removes the earlier ones.
            *known = match is_list && !value.is_empty() {
                true => format!("{known} {value}").trim().to_owned(),
                false => value.to_owned(),
            };
        }
    }

    pub(super) fn value(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn command(&self) -> impl Iterator<Item = &str> {
        self.value("ExecStart").unwrap_or_default().split_whitespace()
    }

    /// The program that it starts.
    pub(super) fn program(&self) -> &str {
        self.command().next().unwrap_or("nothing").trim_start_matches(['-', '@', ':', '+', '!'])
    }

    /// The file with the settings of the node, if the unit names one.
    pub(super) fn settings_file(&self) -> Option<PathBuf> {
        let mut words = self.command().skip(2);
        words.find(|word| word.ends_with(".properties") && word.starts_with('/')).map(PathBuf::from)
    }

    /// The finding if the node may open only few files.
    pub(super) fn limit(&self) -> Option<Finding> {
        let given = self.value("LimitNOFILE")?;
        let limit: u64 = given.rsplit(':').next()?.parse().ok()?;
        (limit < LIMIT_MIN).then(|| {
            Finding::new(
                format!("The service may open only {limit} files."),
                "sudo systemctl edit kalda, with the lines [Service] and LimitNOFILE=1048576",
            )
        })
    }

    /// Whether systemd creates this directory and gives it to the user.
    pub(super) fn creates(&self, dir: &Path) -> bool {
        let names = self.value("StateDirectory").unwrap_or_default().split_whitespace();
        names.map(|name| Path::new("/var/lib").join(name)).any(|own| dir.starts_with(own))
    }

    /// Whether the protection of the file system leaves this directory writable.
    pub(super) fn lets_write(&self, dir: &Path) -> bool {
        let own = self.value("ReadWritePaths").unwrap_or_default().split_whitespace();
        let mut own = own.map(|path| path.trim_start_matches(['-', '+']));
        if self.creates(dir) || own.any(|path| dir.starts_with(path)) {
            return true;
        }
        let is_home = ["/home", "/root", "/run/user"].iter().any(|home| dir.starts_with(home));
        let hides_home =
            !matches!(self.value("ProtectHome"), None | Some("no" | "false" | "off" | "0"));
        self.value("ProtectSystem") != Some("strict") && !(is_home && hides_home)
    }
}
