//! The state after the records of `_schemas`. The replay parses no schema, so a start is quick, and no
//! schema of another registry can stop it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_schemas::{Guid, SchemaId};
use serde_json::Value;

use crate::config::Mode;
use crate::content::Content;
use crate::record::{Change, Update};
use crate::subject;

/// All subjects with their versions and settings.
#[derive(Clone, Debug, Default)]
pub struct Registry {
    versions: BTreeMap<Key, Version>,
    /// Each version is here with its number and with its GUID.
    by_id: BTreeSet<(SchemaId, Key)>,
    /// A version, and one that refers to it.
    referrers: BTreeSet<(Key, Key)>,
    /// By context, with the ids of removed versions.
    pub(crate) highest_ids: BTreeMap<String, i32>,
    /// The ids of the removed versions, by subject, outside of the default context.
    pub(crate) removed_ids: BTreeMap<String, BTreeSet<i32>>,
    /// By scope.
    pub(crate) configs: BTreeMap<String, Arc<Value>>,
    pub(crate) modes: BTreeMap<String, Mode>,
    pub(crate) contexts: BTreeSet<String>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Key {
    pub(crate) subject: Arc<str>,
    pub(crate) version: i32,
}

/// A schema within a subject.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) key: Key,
    pub(crate) id: i32,
    pub(crate) guid: Guid,
    /// Whether its record has `md5`. Registries that write none can print schemas in another way.
    pub(crate) has_hash: bool,
    /// Whether its record has `exactNumbers`. Without it, the numbers of its schema may be rounded.
    pub(crate) has_exact_numbers: bool,
    pub(crate) content: Arc<Content>,
    /// Whether it is soft-deleted: hidden in its subject, but still found by its id.
    pub(crate) is_deleted: bool,
    /// That of its record, once there is one.
    pub(crate) timestamp_ms: Option<i64>,
    /// A hash of its printed schema, from the first search in its subject on. With it, later searches need not parse it.
    pub(crate) fingerprint: std::sync::OnceLock<u64>,
}

impl Registry {
    /// Applies the next record.
    pub fn replay(&mut self, update: Update) {
        match update.0 {
            Change::Version(version) => self.insert(version),
            Change::RemoveVersion(key) => self.remove(&key),
            Change::DeleteSubject(last) => {
                let first = Key { version: i32::MIN, ..last.clone() };
                self.versions.range_mut(first..=last).for_each(|(_, it)| it.is_deleted = true);
            }
            Change::Clear(scope) => {
                let deleted: Vec<_> = self
                    .within(&scope)
                    .filter(|it| it.is_deleted)
                    .map(|it| it.key.clone())
                    .collect();
                deleted.iter().for_each(|key| self.remove(key));
            }
            Change::Config(scope, Some(config)) => _ = self.configs.insert(scope, config.into()),
            Change::Config(scope, None) => _ = self.configs.remove(&scope),
            Change::Mode(scope, Some(mode)) => _ = self.modes.insert(scope, mode),
            Change::Mode(scope, None) => _ = self.modes.remove(&scope),
            Change::AddContext(context) => _ = self.contexts.insert(context),
            Change::RemoveContext(context) => _ = self.contexts.remove(&context),
            Change::HighestIds(all) => {
                all.iter().for_each(|(context, id)| self.note_id(context, *id))
            }
            Change::RemovedIds(subject, ids) => _ = self.removed_ids.insert(subject, ids),
            Change::Nothing => {}
        }
    }

    fn insert(&mut self, mut version: Version) {
        let key = version.key.clone();
        self.remove(&key);
        self.note_id(subject::context(&key.subject), version.id);
        if let Some(same) = self
            .with_id(SchemaId::Guid(version.guid))
            .next()
            .filter(|it| it.content == version.content)
        {
            version.content = Arc::clone(&same.content);
        }
        self.by_id.extend(version.ids().map(|id| (id, key.clone())));
        self.referrers.extend(
            version.content.references.iter().map(|it| (it.key(&key.subject), key.clone())),
        );
        self.versions.insert(key, version);
    }

    fn remove(&mut self, key: &Key) {
        let Some(version) = self.versions.remove(key) else { return };
        for id in version.ids() {
            self.by_id.remove(&(id, key.clone()));
        }
        for reference in &version.content.references {
            self.referrers.remove(&(reference.key(&key.subject), key.clone()));
        }
    }

    fn note_id(&mut self, context: &str, id: i32) {
        let highest = self.highest_ids.entry(context.to_owned()).or_default();
        *highest = id.max(*highest);
    }

    pub(crate) fn version(&self, key: &Key) -> Option<&Version> {
        self.versions.get(key)
    }

    /// The versions of a subject with the deleted ones, the oldest first.
    pub(crate) fn versions<'a>(
        &'a self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = &'a Version> + use<'a> {
        let key = |version| Key { subject: subject.into(), version };
        self.versions.range(key(i32::MIN)..=key(i32::MAX)).map(|(_, version)| version)
    }

    pub(crate) fn live<'a>(
        &'a self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = &'a Version> + use<'a> {
        self.versions(subject).filter(|it| !it.is_deleted)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Version> {
        self.versions.values()
    }

    /// The versions of a subject or a context.
    pub(crate) fn within<'a>(&'a self, scope: &'a str) -> impl Iterator<Item = &'a Version> {
        let from =
            self.versions.range(Key { subject: scope.into(), version: i32::MIN }..).map(|it| it.1);
        let near = from.take_while(move |it| it.key.subject.starts_with(scope));
        near.filter(move |it| *it.key.subject == *scope || it.context() == scope)
    }

    /// The versions with an id, in all contexts.
    pub(crate) fn with_id(&self, id: SchemaId) -> impl Iterator<Item = &Version> + Clone {
        let keys = self.by_id.range((id, Key::default())..).take_while(move |it| it.0 == id);
        keys.filter_map(|(_, key)| self.versions.get(key))
    }

    pub(crate) fn referrers<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = &'a Version> {
        let keys = self
            .referrers
            .range((key.clone(), Key::default())..)
            .take_while(move |it| it.0 == *key);
        keys.filter_map(|(_, key)| self.versions.get(key))
    }
}

impl Version {
    pub(crate) fn ids(&self) -> [SchemaId; 2] {
        [SchemaId::Number(self.id), SchemaId::Guid(self.guid)]
    }

    pub(crate) fn context(&self) -> &str {
        subject::context(&self.key.subject)
    }
}
