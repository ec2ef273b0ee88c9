//! The schema in the body of a request, and the search for it in a subject.

use std::cell::LazyCell;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use kalda_json::{Spelling, respell};
use kalda_schemas::{Form, Format, Schema, SchemaId};
use serde_json::{Value, json};

use super::Call;
use crate::content::{Content, Reference};
use crate::contract::{self, METADATA, RULE_SET, VERSION};
use crate::error::{Code, Error, Result};
use crate::state::Version;
use crate::{Action, subject};

pub(super) struct Candidate<'a> {
    call: &'a Call<'a>,
    pub(super) subject: &'a str,
    /// The configuration in force.
    pub(super) config: Value,
    /// With the printed text.
    pub(super) content: Content,
    pub(super) schema: Schema,
}

impl<'a> Candidate<'a> {
    pub(super) fn read(call: &'a Call<'a>, subject: &'a str, body: &Value) -> Result<Self> {
        Self::read_as(call, subject, body, false)
    }

    /// An import is never normalized: its id belongs to the schema as the other registry has it.
    pub(super) fn read_as(
        call: &'a Call<'a>,
        subject: &'a str,
        body: &Value,
        is_import: bool,
    ) -> Result<Self> {
        let mut content = Content::read(body).map_err(Error::invalid_schema)?;
        contract::check_rules(&content.rule_set)?;
        for reference in &mut content.references {
            let used = reference.key(subject).subject;
            // The resolved form would show the schema.
            call.require(Action::Describe, &used)?;
            if reference.version == -1 {
                reference.version =
                    call.registry.live(&used).next_back().map_or(-1, |it| it.key.version);
            }
        }
        if content.text.trim().is_empty() {
            // A client can send only new metadata or rules.
            let has_contract = !(content.metadata.is_null() && content.rule_set.is_null());
            let latest = call.registry.live(subject).next_back().filter(|_| has_contract);
            let is_bare = body["schema"].is_null() && !body["type"].is_null();
            let hint = if is_bare {
                ". Send the schema as a string in the attribute `schema`."
            } else {
                ""
            };
            let latest =
                latest.ok_or_else(|| Code::InvalidSchema.with(format!("Empty schema{hint}")))?;
            content = Content {
                metadata: content.metadata,
                rule_set: content.rule_set,
                ..Content::clone(&latest.content)
            };
        }
        let (config, schema) = (call.registry.config(subject), call.parse(subject, &content)?);
        let normalizes =
            !is_import && (call.request.flag("normalize") || config["normalize"] == true);
        content.text = schema
            .print(if normalizes { Form::Normal } else { Form::Canonical })
            .map_err(Error::invalid_schema)?;
        if normalizes {
            content.references.sort_unstable();
            content.references.dedup();
        }
        Ok(Self { call, subject, config, content, schema })
    }

    /// Applies the rules for a new schema.
    pub(super) fn check(&self) -> Result<()> {
        if self.config["validateNewSchemas"] != false {
            self.schema.check().map_err(Error::invalid_schema)?;
        }
        for key in self.content.references.iter().map(|it| it.key(self.subject)) {
            if self.call.registry.version(&key).is_some_and(|it| it.is_deleted) {
                return Err(Error::invalid_schema(format!(
                    "version {} of the subject '{}' is deleted",
                    key.version, key.subject
                )));
            }
        }
        // A stored schema that does not parse would block its subject.
        self.call.parse(self.subject, &self.content).map(drop)
    }

    /// Whether the configuration adds metadata or rules.
    pub(super) fn is_amended(&self) -> bool {
        ["defaultMetadata", "overrideMetadata", "defaultRuleSet", "overrideRuleSet"]
            .iter()
            .any(|it| !self.config[it].is_null())
    }

    /// Takes the metadata and the rules of the latest version unless it has its own, and applies those
    /// of the configuration. Returns whether there is a change.
    pub(super) fn inherit(&mut self) -> bool {
        let latest = self.call.registry.live(self.subject).next_back().map(|it| &it.content);
        let mut is_changed = false;
        for (name, shape, own, before) in [
            ("Metadata", METADATA, &mut self.content.metadata, latest.map(|it| &it.metadata)),
            ("RuleSet", RULE_SET, &mut self.content.rule_set, latest.map(|it| &it.rule_set)),
        ] {
            let merged = shape.merge(
                &self.config[format!("default{name}")],
                before.filter(|_| own.is_null()).unwrap_or(own),
            );
            let merged = shape.merge(&merged, &self.config[format!("override{name}")]);
            is_changed |= merged != *own;
            *own = merged;
        }
        is_changed
    }

    /// The last of the versions that has this schema.
    pub(super) fn find<'v>(&self, versions: &[&'v Version]) -> Option<&'v Version> {
        let (newest_first, own) = (|| versions.iter().rev().copied(), &self.content);
        let exact = newest_first().find(|it| {
            it.content.text == own.text
                && self.has_references_of(&it.content)
                && self.has_contract_of(&it.content)
        });
        let canonical = LazyCell::new(|| (own.text.clone(), self.fingerprint(&own.text)));
        let normal = LazyCell::new(|| {
            let text = self.schema.print(Form::Normal).ok()?;
            let hash = self.fingerprint(&text);
            Some((text, hash))
        });
        let is_alike = |version: &&Version| {
            let stored = &version.content;
            let print = |form| self.call.parse(self.subject, stored).ok()?.print(form).ok();
            // Java's serializer sends Avro with the types of its references.
            if own.references.is_empty()
                && !stored.references.is_empty()
                && self.schema.format() == Format::Avro
            {
                return self.has_contract_of(stored)
                    && print(Form::Resolved)
                        .is_some_and(|printed| self.is_same(&own.text, &printed, version));
            }
            if own.kind != stored.kind || !self.has_references_of(stored) {
                return false;
            }
            // Karapace sorts attributes.
            let (form, (text, hash)) = match (!version.has_hash).then(|| normal.as_ref()) {
                None => (Form::Canonical, &*canonical),
                Some(Some(normal)) => (Form::Normal, normal),
                Some(None) => return false,
            };
            if version.fingerprint.get().is_some_and(|known| known != hash) {
                return false;
            }
            let Some(printed) = print(form) else { return false };
            version.fingerprint.get_or_init(|| self.fingerprint(&printed)) == hash
                && self.has_contract_of(stored)
                && self.is_same(text, &printed, version)
        };
        exact.or_else(|| newest_first().find(is_alike))
    }

    /// Equal for all printed schemas that [`Candidate::is_same`] accepts.
    fn fingerprint(&self, printed: &str) -> u64 {
        let mut hasher = DefaultHasher::new();
        match self.schema.format() {
            Format::Protobuf => printed.hash(&mut hasher),
            Format::Avro | Format::Json => respell(printed, Spelling::Rounded).hash(&mut hasher),
        }
        hasher.finish()
    }

    /// Compares two printed schemas. `10.50` is `10.5`.
    fn is_same(&self, own: &str, stored: &str, version: &Version) -> bool {
        if own == stored || self.schema.format() == Format::Protobuf {
            return own == stored;
        }
        let exact = respell(own, Spelling::Exact);
        exact == respell(stored, Spelling::Exact)
            || (!version.has_exact_numbers && respell(own, Spelling::Rounded) == stored)
            // Java's library rounds the numbers of a schema before it looks for it.
            || (self.schema.format() == Format::Avro && exact == respell(stored, Spelling::Rounded))
    }

    /// Takes the text under which its context has the schema already, so that the subjects share one
    /// id. Only an import of that id accepts rounded numbers.
    pub(super) fn adopt_spelling(&mut self, imported: Option<i32>) {
        if !self.content.has_doubles() {
            return;
        }
        let spelling = if imported.is_some() { Spelling::Rounded } else { Spelling::Exact };
        let other = Content { text: respell(&self.content.text, spelling), ..self.content.clone() };
        let is_known = self.call.registry.with_id(SchemaId::Guid(other.guid())).any(|it| {
            let is_meant = it.context() == subject::context(self.subject)
                && imported.is_none_or(|id| id == it.id);
            is_meant && !it.has_exact_numbers && *it.content == other
        });
        if is_known {
            self.content = other;
        }
    }

    /// A client can send a reference back with the context that a response has added.
    fn has_references_of(&self, stored: &Content) -> bool {
        let meaning = |it: &Reference| (it.name.clone(), it.key(self.subject));
        self.content.references.iter().map(meaning).eq(stored.references.iter().map(meaning))
    }

    /// The property with the version counts only if the client has sent it.
    fn has_contract_of(&self, stored: &Content) -> bool {
        let own = &self.content;
        let version = json!({ "properties": { VERSION: stored.metadata["properties"][VERSION] } });
        own.kind == stored.kind
            && own.rule_set == stored.rule_set
            && (own.metadata == stored.metadata
                || METADATA.merge(&version, &own.metadata) == stored.metadata)
    }
}
