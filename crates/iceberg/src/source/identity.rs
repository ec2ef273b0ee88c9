//! Notices that the keys of a topic no longer name the rows that they have named. Debezium sends no event for that.

use std::collections::{BTreeMap, BTreeSet};

use kalda_json::Json;
use kalda_model::CollectTree as _;
use kalda_schemas::ConnectSchema;
use serde::{Deserialize, Serialize};

/// The property with the [`Identity`].
pub(crate) const IDENTITY: &str = "kalda.source-identity";
/// With this field in the keys, Debezium keeps the rows of several tables apart.
const TABLE_IN_KEY: &str = "__dbz__physicalTableIdentifier";
/// A topic that has been allowed so many tables may have any.
const TABLES_MAX: usize = 100;

/// What the events so far have had in common.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Identity {
    key: Key,
    tables: BTreeSet<String>,
}

/// The columns of a key, by name.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Key(BTreeMap<String, KeyColumn>);

/// A part is `None` while it is unknown. An `int` and a `bigint` do not differ, because their keys are equal.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct KeyColumn {
    /// The type of its JSON.
    kind: Option<String>,
    /// See [`ConnectSchema::meanings`].
    meaning: Option<String>,
}

impl Key {
    /// `None` for a key without named columns.
    pub(crate) fn of(json: &str, schema: Option<&ConnectSchema>) -> Option<Self> {
        let tape = kalda_json::borrow(json).ok()?;
        let column = |(name, value): (&str, Json<'_>)| {
            let kind = match value {
                Json::Null => None,
                Json::Bool(_) => Some("a boolean"),
                Json::Number(_) => Some("a number"),
                Json::String(_) => Some("a text"),
                Json::Array(_) | Json::Object(_) => Some("a struct"),
            };
            let meaning = schema.and_then(|schema| schema.meanings().find(|(own, _)| *own == name));
            (
                name.to_owned(),
                KeyColumn { kind: kind.map(str::to_owned), meaning: meaning.map(|it| it.1) },
            )
        };
        Some(Self(tape.root().as_object()?.properties().map(column).collect_tree()))
    }

    fn names(&self) -> String {
        Vec::from_iter(self.0.keys().map(String::as_str)).join(", ")
    }
}

impl KeyColumn {
    fn differs(&self, other: &Self) -> bool {
        let differ = |own: &Option<String>, other: &Option<String>| {
            own.is_some() && other.is_some() && own != other
        };
        differ(&self.kind, &other.kind) || differ(&self.meaning, &other.meaning)
    }

    fn name(&self) -> &str {
        let meaning = self.meaning.as_deref().filter(|meaning| !meaning.is_empty());
        meaning.or(self.kind.as_deref()).unwrap_or("null")
    }
}

impl Identity {
    pub(crate) fn has_key(&self) -> bool {
        !self.key.0.is_empty()
    }

    /// Why a record with this key would miss its earlier row.
    pub(super) fn key_doubt(&self, new: &Key) -> Option<String> {
        let old = self.has_key().then_some(&self.key)?;
        if !old.0.keys().eq(new.0.keys()) {
            return Some(format!(
                "the key has the columns ({:.300}), and earlier keys have ({:.300})",
                new.names(),
                old.names()
            ));
        }
        let ((name, old), new) =
            old.0.iter().zip(new.0.values()).find(|((_, old), new)| old.differs(new))?;
        Some(format!(
            "the key's column {name:.300} is {:.100}, and in earlier keys {:.100}",
            new.name(),
            old.name()
        ))
    }

    pub(crate) fn on_key(&mut self, mut new: Key) {
        for (name, column) in &mut new.0 {
            if let Some(old) = self.key.0.remove(name).filter(|old| !old.differs(column)) {
                *column = KeyColumn {
                    kind: old.kind.or(column.kind.take()),
                    meaning: old.meaning.or(column.meaning.take()),
                };
            }
        }
        self.key = new;
    }

    /// Why an event of this table could replace the row of another.
    pub(super) fn table_doubt(&self, table: &str) -> Option<String> {
        let first = self.tables.first().filter(|_| self.is_new(table))?;
        Some(format!("the event is from {table:.300}, and earlier ones are from {first:.300}"))
    }

    pub(super) fn on_table(&mut self, table: String) {
        if self.is_new(&table) {
            self.tables.insert(table);
        }
    }

    fn is_new(&self, table: &str) -> bool {
        !self.tables.contains(table)
            && self.tables.len() < TABLES_MAX
            && !self.key.0.contains_key(TABLE_IN_KEY)
    }
}
