//! The files, stores and servers that this node may use because of dynamic settings.
//!
//! A broker checks a setting when a client sets it, and again each time before it uses the value: the value
//! may have come through another node.

use std::path::{Path, PathBuf};

use kalda_metadata::config::listener_store_key;
use kalda_metadata::{ConfigMap, ConfigResource, ResourceType};
use kalda_model::CollectTree as _;
use kalda_moves::locations::{ALLOWED_FILE, ALLOWED_LOCATIONS, Allowed, OF_BACKUP, OF_MIRROR, Use};

use super::Node;

/// The endings of the settings with the file of a key store or a trust store.
const STORE_FILES: [&str; 2] = ["ssl.keystore.location", "ssl.truststore.location"];

/// Checks that the operator of this node allows all `uses`.
///
/// # Errors
/// The text has the line that allows them.
pub(crate) fn check(node: &Node, uses: &[Use]) -> Result<(), String> {
    let missing = missing(node, uses);
    if missing.is_empty() {
        return Ok(());
    }
    let names: Vec<_> = missing.iter().map(Use::to_string).collect();
    Err(format!(
        "node {} may not use {}. Its operator can allow that with this line in server.properties, and a restart: {}",
        node.id,
        names.join(" and "),
        line(node, &missing)
    ))
}

/// Why this node cannot do its part of the scheduled backups and the mirror. It reads files.
pub(crate) fn refused_in_use(node: &Node) -> Option<String> {
    let dynamic = Dynamic::of(node, node.id.to_string());
    check(node, &[dynamic.of_backup(node), dynamic.of_mirror()].concat()).err()
}

/// Checks a request that sets or deletes settings of the broker `name`, or of all brokers.
///
/// # Errors
/// As [`check`].
pub(crate) fn check_change<'a>(
    node: &Node,
    name: &str,
    changes: impl Iterator<Item = (&'a str, Option<&'a str>)> + Clone,
) -> Result<(), String> {
    let is_for_mirror =
        |(setting, value): &(&str, Option<&str>)| setting.starts_with("mirror.") && value.is_some();
    if let Some((setting, _)) = changes.clone().find(is_for_mirror).filter(|_| !name.is_empty()) {
        return Err(format!("{setting} has no effect on one broker. Use kalda mirror start."));
    }
    let mut dynamic =
        Dynamic::of(node, if name.is_empty() { node.id.to_string() } else { name.to_owned() });
    let changed = if name.is_empty() { &mut dynamic.of_all } else { &mut dynamic.own };
    for (setting, value) in changes.clone() {
        match value {
            Some(value) => changed.insert(setting.to_owned(), value.to_owned()),
            None => changed.remove(setting),
        };
    }
    let touches = |names: &[&str]| changes.clone().any(|(setting, _)| names.contains(&setting));
    let set = changes
        .clone()
        .filter_map(|(setting, value)| Some((setting.to_owned(), value?.to_owned())));
    let mut uses = key_stores(
        &set.filter(|(setting, _)| listener_store_key(setting).is_some()).collect_tree(),
    );
    if touches(&OF_BACKUP) {
        uses.extend(dynamic.of_backup(node));
    }
    if touches(&OF_MIRROR) {
        uses.extend(dynamic.of_mirror());
    }
    check(node, &uses)
}

/// The files of key stores and trust stores among `settings`.
pub(crate) fn key_stores(settings: &ConfigMap) -> Vec<Use> {
    let files = settings.iter().filter(|(name, _)| STORE_FILES.iter().any(|it| name.ends_with(it)));
    files.filter_map(|(_, path)| filled(path)).map(Use::File).collect()
}

/// Allows what the settings name now. For the first start after a release that allowed everything, so that
/// its backups, mirror and certificates go on.
pub(crate) fn keep_those_in_use(node: &Node) {
    let dynamic = Dynamic::of(node, node.id.to_string());
    let kept = missing(
        node,
        &[dynamic.of_backup(node), dynamic.of_mirror(), key_stores(&dynamic.own)].concat(),
    );
    let online = node.directories.iter().find(|directory| !directory.storage.is_offline());
    let Some(directory) = online.filter(|_| !kept.is_empty()) else { return };
    let path = directory.path().join(ALLOWED_FILE);
    let present = String::from_utf8_lossy(&node.disk.read(&path).unwrap_or_default()).into_owned();
    let content = Allowed::file_lines(&kept) + &present;
    match node.disk.replace(&path, content.as_bytes()) {
        Ok(()) => tracing::warn!(
            "dynamic settings from before the upgrade stay allowed through {}. Check that you have chosen them: {}",
            path.display(),
            line(node, &kept)
        ),
        Err(error) => tracing::error!(
            "{} cannot be written: {error}. Dynamic settings from before the upgrade need this line in server.properties: {}",
            path.display(),
            line(node, &kept)
        ),
    }
}

/// The dynamic settings of one broker, and those of all brokers.
struct Dynamic {
    own: ConfigMap,
    of_all: ConfigMap,
}

impl Dynamic {
    fn of(node: &Node, broker: String) -> Self {
        let image = node.image();
        let settings = |resource| {
            image.configs.of(&resource).map(|it| ConfigMap::clone(it)).unwrap_or_default()
        };
        let own = ConfigResource { kind: ResourceType::Broker, name: broker.into() };
        Self { own: settings(own), of_all: settings(ConfigResource::broker_default()) }
    }

    fn of_backup(&self, node: &Node) -> Vec<Use> {
        Use::of_backup(|name| {
            let mut sources = [&self.own, &self.of_all, &node.config.values].into_iter();
            filled(sources.find_map(|it| it.get(name))?)
        })
    }

    fn of_mirror(&self) -> Vec<Use> {
        Use::of_mirror(|name| filled(self.of_all.get(name)?))
    }
}

fn missing(node: &Node, uses: &[Use]) -> Vec<Use> {
    if uses.is_empty() {
        return Vec::new();
    }
    let allowed = allowed(node);
    uses.iter()
        .filter(|it| !allowed.allows(it) && !is_beside_key_store(node, it))
        .cloned()
        .collect()
}

/// The files are read each time, so that a change needs no restart.
fn allowed(node: &Node) -> Allowed {
    let config = &node.config;
    let mut entries: Vec<_> = listed(node).split(',').filter_map(filled).collect();
    let of_static_backup = Use::of_backup(|name| filled(config.values.get(name)?));
    entries.extend(of_static_backup.iter().map(Use::to_string));
    for directory in &config.log_dirs {
        let content = node.disk.read(&directory.join(ALLOWED_FILE)).unwrap_or_default();
        let content = String::from_utf8_lossy(&content);
        entries
            .extend(content.trim_start_matches('\u{feff}').split(['\r', '\n']).filter_map(filled));
    }
    // A setting can name a directory with or without its symbolic links.
    let spellings = |path: &PathBuf| [std::path::absolute(path), std::fs::canonicalize(path)];
    let log_dirs = config.log_dirs.iter().chain([&config.metadata_log_dir]).flat_map(spellings);
    Allowed { entries, log_dirs: log_dirs.flatten().collect() }
}

/// A new certificate usually lies beside the one in the static configuration.
fn is_beside_key_store(node: &Node, wanted: &Use) -> bool {
    let Use::File(path) = wanted else { return false };
    let directory =
        |path: &str| Some(std::path::absolute(Path::new(path)).ok()?.parent()?.to_owned());
    let is_beside =
        |store: &Use| directory(&store.to_string()).is_some_and(|it| Some(it) == directory(path));
    key_stores(&node.config.values).iter().any(is_beside)
}

fn listed(node: &Node) -> &str {
    node.config.values.get(ALLOWED_LOCATIONS).map_or("", String::as_str)
}

fn line(node: &Node, missing: &[Use]) -> String {
    Allowed::line(listed(node), missing)
}

fn filled(value: &str) -> Option<String> {
    Some(value.trim().to_owned()).filter(|value| !value.is_empty())
}
