//! A request during its decision, and the steps that many paths share.

use std::cell::Cell;
use std::collections::BTreeSet;

use kalda_schemas::{Form, Schema};
use serde_json::{Value, json};

use crate::config::Mode;
use crate::content::{Content, Reference};
use crate::error::{Code, Error, Result};
use crate::state::{Key, Version};
use crate::{Action, Certainty, Decision, Registry, Request, Resource, Response, Rights, subject};

/// The maximum size of all schemas that one request parses or returns.
const HANDLED_BYTES_MAX: usize = 128 * 1024 * 1024;

pub(super) struct Call<'a> {
    pub(super) registry: &'a Registry,
    pub(super) request: &'a Request,
    rights: &'a dyn Rights,
    /// That of a path behind `/contexts/NAME`.
    context: Option<String>,
    handled_bytes: Cell<usize>,
    pub(super) certainty: Cell<Certainty>,
}

impl<'a> Call<'a> {
    pub(super) fn new(
        registry: &'a Registry,
        request: &'a Request,
        rights: &'a dyn Rights,
        context: Option<String>,
    ) -> Self {
        let certainty = Cell::new(Certainty::Exact);
        Self { registry, request, rights, context, handled_bytes: Cell::new(0), certainty }
    }

    pub(super) fn require(&self, action: Action, scope: &str) -> Result<()> {
        let on = match Resource::of(scope) {
            resource if self.rights.allows(action, resource) => return Ok(()),
            Resource::Cluster => "the cluster".to_owned(),
            Resource::Topic(name) => format!("the topic '{name}'"),
        };
        Err(Code::Forbidden.with(format!(
            "User is denied: this needs an ACL with the operation {action:?} on {on}."
        )))
    }

    pub(super) fn shows(&self, version: &Version) -> bool {
        self.rights.shows(Resource::of(&version.key.subject))
    }

    /// The first of the versions that the client needs to read a view: one of the source's subjects, or one that
    /// those refer to.
    pub(super) fn of_view(
        &self,
        mut all: impl Iterator<Item = &'a Version>,
    ) -> Option<&'a Version> {
        let (sources, mut seen) = (self.rights.view_sources(), BTreeSet::new());
        let is_source = |it: &Version| matches!(Resource::of(&it.key.subject), Resource::Topic(name) if sources.contains(name));
        all.find(|&version| {
            let mut open = vec![version];
            while let Some(user) = open.pop().filter(|_| !sources.is_empty()) {
                if is_source(user) {
                    return true;
                }
                open.extend(self.registry.referrers(&user.key).filter(|&it| seen.insert(&it.key)));
            }
            false
        })
    }

    pub(super) fn require_writable(&self, scope: &str) -> Result<()> {
        match self.registry.mode(scope) {
            Mode::ReadOnly | Mode::ReadOnlyOverride => {
                Err(wrong_mode(scope, "is in read-only mode"))
            }
            Mode::ReadWrite | Mode::Import | Mode::Forward => Ok(()),
        }
    }

    pub(super) fn qualified(&self, name: &str) -> String {
        subject::qualified(self.context.as_deref().unwrap_or_default(), name)
    }

    /// The subject that a path means, if the client may do this with it.
    pub(super) fn subject(&self, name: &str, action: Action) -> Result<String> {
        let name = self.aliased(self.qualified(name));
        self.require(action, &name).map(|()| name)
    }

    /// The target of an alias, or else the subject itself.
    pub(super) fn aliased(&self, name: String) -> String {
        let alias = self.registry.configs.get(&name).and_then(|it| it["alias"].as_str());
        let alias = alias.filter(|it| !it.is_empty());
        alias.map(|alias| subject::qualified(subject::context(&name), alias)).unwrap_or(name)
    }

    /// Whether the request leaves the context of this subject open.
    pub(super) fn is_open(&self, name: &str) -> bool {
        self.context.is_none() && !name.starts_with(":.")
    }

    /// What `find` returns for the subject that a path means. For one without a context, the other
    /// contexts follow the default one, as in `getUsingContexts` of Confluent's `AbstractSchemaRegistry`.
    pub(super) fn search<T>(&self, name: &str, find: impl Fn(&str) -> Result<T>) -> Result<T> {
        let own = self.aliased(self.qualified(name));
        let result = self.require(Action::Describe, &own).and_then(|()| find(&own));
        let is_missing = result.as_ref().is_err_and(|error| match error.code {
            // A client that may not read a subject must not get another one in its place.
            Code::Forbidden => self.registry.versions(&own).next().is_none(),
            Code::SubjectNotFound | Code::VersionNotFound | Code::SchemaNotFound => true,
            _ => false,
        });
        if !is_missing || !self.is_open(name) {
            return result;
        }
        for other in self.namesakes(name).filter(|it| self.rights.shows(Resource::of(it))) {
            if let Ok(found) = find(&other) {
                self.certainty.set(Certainty::OtherContext);
                return self.require(Action::Describe, &other).map(|()| found);
            }
        }
        result
    }

    /// The subjects with this name in the other contexts than the default one.
    fn namesakes(&self, name: &str) -> impl Iterator<Item = String> {
        let contexts = self.registry.highest_ids.keys().filter(|it| !it.is_empty());
        let all = contexts.map(move |context| self.aliased(format!("{context}{name}")));
        all.filter(|it| self.registry.versions(it).next().is_some())
    }

    /// Whether a reference of `owner` is shown with its context: on request, or because a search for
    /// its bare name could end at another schema.
    fn shows_context(&self, owner: &str, reference: &Reference) -> bool {
        let (name, meant) = (&reference.subject, reference.key(owner).subject);
        let is_ambiguous = || {
            let mut all = [self.aliased(name.clone())].into_iter().chain(self.namesakes(name));
            let has_version = |subject: &String| {
                let key = Key { subject: subject.as_str().into(), version: reference.version };
                self.registry.version(&key).is_some()
            };
            all.find(has_version).is_none_or(|first| first != *meant)
        };
        let is_requested =
            self.request.parameter("referenceFormat").is_some_and(|it| it == "qualified");
        !subject::context(owner).is_empty()
            && !name.starts_with(":.")
            && (is_requested
                || (self.request.method == "GET" && self.is_open(name) && is_ambiguous()))
    }

    /// The scope behind `/config` or `/mode`. Every client may read what all subjects inherit.
    pub(super) fn scope(&self, path: &[&str], action: Action) -> Result<String> {
        let scope = match path {
            [] => self.qualified(""),
            [name] => self.qualified(name),
            _ => return Err(Error::unknown_path()),
        };
        if action != Action::Describe || !subject::is_context(&scope) {
            self.require(action, &scope)?;
        }
        Ok(scope)
    }

    pub(super) fn body(&self) -> Result<Value> {
        match serde_json::from_str(self.request.body.trim_start_matches('\u{feff}')) {
            Ok(body @ Value::Object(_)) => Ok(body),
            Ok(_) => Err(Code::BadRequest.with("The body is no JSON object.")),
            Err(error) => Err(Code::BadRequest.with(format!("The body is no JSON: {error}"))),
        }
    }

    /// Applies `deleted`.
    pub(super) fn includes(&self, version: &Version) -> bool {
        !version.is_deleted || self.request.flag("deleted")
    }

    /// The versions that `subjectPrefix` selects and that the client may see.
    pub(super) fn with_prefix(&self, default: &str) -> Vec<&'a Version> {
        let prefix =
            self.request.parameters("subjectPrefix").next().unwrap_or_else(|| default.to_owned());
        let everywhere = prefix.strip_prefix(":*:");
        let is_everywhere = everywhere.is_some() && self.context.is_none();
        let prefix = self.qualified(everywhere.unwrap_or(&prefix));
        let (context, prefix) = subject::split(&prefix);
        let all = self.registry.all().filter(|it| is_everywhere || it.context() == context);
        all.filter(|it| subject::split(&it.key.subject).1.starts_with(prefix) && self.shows(it))
            .collect()
    }

    /// Applies `offset` and `limit`.
    pub(super) fn page<T: IntoIterator>(&self, all: T) -> impl Iterator<Item = T::Item> + use<T> {
        let number =
            |name| self.request.parameter(name).and_then(|it| it.parse().ok()).filter(|it| *it > 0);
        all.into_iter()
            .skip(number("offset").unwrap_or(0))
            .take(number("limit").unwrap_or(usize::MAX))
    }

    /// The version that a path names.
    pub(super) fn version(&self, subject: &str, at: &str) -> Result<&'a Version> {
        self.select(subject, at, &|it| self.includes(it))
    }

    pub(super) fn select(
        &self,
        subject: &str,
        at: &str,
        counts: &dyn Fn(&Version) -> bool,
    ) -> Result<&'a Version> {
        let number = version_number(at)?;
        let mut versions = self.registry.versions(subject).rev().filter(|it| counts(it)).peekable();
        let latest = *versions.peek().ok_or_else(|| Error::no_subject(subject))?;
        number.map_or(Ok(latest), |at| {
            versions.find(|it| it.key.version == at).ok_or_else(|| Error::no_version(at))
        })
    }

    pub(super) fn parse(&self, subject: &str, content: &Content) -> Result<Schema> {
        let imports = self.registry.imports(subject, content).map_err(Error::invalid_schema)?;
        self.count(content.text.len() + imports.iter().map(|it| it.text.len()).sum::<usize>())?;
        content.parse(&imports).map_err(Error::invalid_schema)
    }

    fn count(&self, bytes: usize) -> Result<()> {
        self.handled_bytes.set(self.handled_bytes.get() + bytes);
        if self.handled_bytes.get() > HANDLED_BYTES_MAX {
            return Err(Code::TooLarge.with(format!(
                "The limit of {HANDLED_BYTES_MAX} bytes of schemas for one request is exceeded."
            )));
        }
        Ok(())
    }

    /// The schema in the requested `format`.
    fn text(&self, Version { key, content, .. }: &Version) -> Result<String> {
        let form = match (self.request.parameter("format").as_deref(), content.kind.as_str()) {
            (Some("serialized"), "PROTOBUF") => Form::Serialized,
            (Some("resolved"), "AVRO") => Form::Resolved,
            _ => return self.count(content.text.len()).map(|()| content.text.clone()),
        };
        self.parse(&key.subject, content)?.print(form).map_err(Error::invalid_schema)
    }

    pub(super) fn bare(&self, version: &Version) -> Result<Decision> {
        Ok(Response { status: 200, body: self.text(version)? }.into())
    }

    pub(super) fn describe(&self, it: &Version) -> Result<Value> {
        let mut out = json!({
            "subject": *it.key.subject,
            "version": it.key.version,
            "id": it.id,
            "guid": it.guid.to_string(),
            "schemaType": it.content.kind,
        });
        it.content.write(&mut out);
        for (at, reference) in it.content.references.iter().enumerate() {
            if self.shows_context(&it.key.subject, reference) {
                out["references"][at]["subject"] = (*reference.key(&it.key.subject).subject).into();
            }
        }
        out["schema"] = self.text(it)?.into();
        if let Some(timestamp_ms) = it.timestamp_ms {
            out["ts"] = timestamp_ms.into();
        }
        out["deleted"] = it.is_deleted.into();
        Ok(out)
    }
}

/// `None` for the latest.
pub(super) fn version_number(text: &str) -> Result<Option<i32>> {
    match text.parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        Ok(-1) => Ok(None),
        _ if text.eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(Code::InvalidVersion.with(format!(
            "The specified version '{text}' is not a valid version id. Allowed values are between [1, 2^31-1] and the string \"latest\""
        ))),
    }
}

pub(super) fn wrong_mode(scope: &str, state: &str) -> Error {
    Code::NotPermitted.with(match scope {
        "" => format!("The registry {state}"),
        _ => format!("Subject {scope} {state}"),
    })
}
