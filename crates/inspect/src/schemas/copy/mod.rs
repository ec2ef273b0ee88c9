//! Copies another registry into that of a cluster, for `kalda schema copy` and the mirror.
//!
//! All requests are first tried on a model of the target, so a conflict shows before anything changes. Each real
//! request is complete in itself, and a copy can end after any of them. Nothing is removed from the target.

mod other;
mod target;

use std::collections::BTreeSet;
use std::fmt;

use kalda_client::Admin;
use kalda_model::Tree as _;
use kalda_schemas::percent;
use serde_json::Value;

use super::SchemaError;
pub use other::{Listing, OtherRegistry};
use target::{Model, Target};

/// The name of the compatibility level in a response.
const LEVEL: &str = "compatibilityLevel";

/// What a copy would do.
#[derive(Debug, Default)]
pub struct Plan {
    /// The number of versions in the source, with the deleted ones.
    pub versions: usize,
    /// What the target lacks, in the order in which it is written.
    pub steps: Vec<Step>,
    /// What the target would refuse.
    pub conflicts: Vec<String>,
    /// What differs and does not prevent the copy.
    pub notes: Vec<String>,
    /// The compatibility levels that differ, or may differ, even after the copy.
    other_levels: Vec<String>,
}

/// One `PUT` to the target. Its text names what it copies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    /// A subject, a context, or nothing for the whole registry.
    scope: String,
    /// `None` for the settings of the scope.
    version: Option<i64>,
    body: Value,
}

impl Plan {
    /// Compares the source with the registry of a cluster.
    ///
    /// # Errors
    /// That registry is off, refuses, or cannot be reached.
    pub async fn new(source: &Listing, target: &Admin) -> Result<Self, SchemaError> {
        let target = Target::new(target);
        let present = target.versions().await?;
        let mut model = Model::with(&present)?;
        let (versions, notes) = (source.versions.len(), source.notes.clone());
        let mut plan = Self { versions, notes, ..Self::default() };
        plan.add_versions(&source.versions, &mut model);
        for step in &source.settings {
            let present = target.settings(&step.scope).await?;
            let step = plan.with_inherited(step, source, present.as_ref());
            plan.add_settings(&step, present, &mut model);
        }
        if let Some(first) = source.hidden.first() {
            let (first, more) = (name(first), source.hidden.len() - 1);
            let text = format!(
                "The source hides the settings of {first} and of {more} more from this login, so they are not copied"
            );
            plan.notes.push(text.clone());
            plan.other_levels.push(text);
        }
        let known = BTreeSet::of(source.versions.iter().map(|it| (&it.scope, it.version)));
        let subjects = BTreeSet::of(known.iter().map(|it| it.0));
        let is_extra = |it: &&Step| {
            let is_shared = subjects.contains(&it.scope) && it.body["deleted"] != true;
            is_shared && !known.contains(&(&it.scope, it.version))
        };
        let extra = present.iter().filter(is_extra);
        plan.notes.extend(extra.map(|it| format!("Only this cluster has {it}")));
        for scope in BTreeSet::of(plan.steps.iter().map(|it| &it.scope)) {
            if target.is_read_only(scope).await? {
                plan.conflicts.push(format!("{} is read-only here; change its mode", name(scope)));
            }
        }
        Ok(plan)
    }

    /// Fails if there are conflicts.
    ///
    /// # Errors
    /// The text names all of them, and the way out.
    pub fn check(&self) -> Result<(), SchemaError> {
        if self.conflicts.is_empty() {
            return Ok(());
        }
        Err(SchemaError::unfit(format!(
            "no schema was copied, because of this:\n  {}\nTo free an id or a version in this cluster, delete it, and then again with permanent=true. Records of this cluster that have the id lose their schema",
            self.conflicts.join("\n  ")
        )))
    }

    /// Writes the steps.
    ///
    /// # Errors
    /// There are conflicts, and nothing has changed. Or a request fails, and a new plan continues with it.
    pub async fn perform(&self, target: &Admin) -> Result<(), SchemaError> {
        self.check()?;
        let target = Target::new(target);
        for step in &self.steps {
            target.put(step).await?;
        }
        Ok(())
    }

    /// A sentence for each conflict and each step.
    #[must_use]
    pub fn differences(&self) -> Vec<String> {
        let missing = self.steps.iter().map(|step| format!("this cluster lacks {step}"));
        self.conflicts.iter().chain(&self.other_levels).cloned().chain(missing).collect()
    }

    fn add_versions(&mut self, versions: &[Step], model: &mut Model) {
        let mut open = Vec::from_iter(versions);
        // A reference nearly always has the lower id. Otherwise its user succeeds in a later pass.
        open.sort_by_key(|it| it.body["id"].as_i64());
        loop {
            let count = open.len();
            self.conflicts.clear();
            open.retain(|step| match model.put(step) {
                Ok(false) => false,
                Ok(true) => {
                    let note = |why| format!("Kalda serves {step}, but cannot use it. {why}");
                    self.notes.extend(model.flaw(step).map(note));
                    self.steps.push(Step::clone(step));
                    false
                }
                Err(error) => {
                    self.conflicts.push(format!("{step}: {error}"));
                    true
                }
            });
            if open.len() == count {
                break;
            }
        }
    }

    /// The step that gives the subjects of a context the level that they inherit in the source.
    fn with_inherited(&mut self, step: &Step, source: &Listing, present: Option<&Value>) -> Step {
        let (scope, top) = (step.scope.as_str(), source.inherited.get(""));
        let Some(inherited) = source.inherited.get(context_of(scope)) else { return step.clone() };
        let differs = |other: &Value| other[LEVEL] != inherited[LEVEL];
        if scope == context_of(scope) {
            let otherwise = Some(&step.body).filter(|it| !it.is_null()).or(present).or(top);
            if scope.is_empty() || otherwise.is_none_or(differs) {
                return Step::settings(scope, inherited.clone());
            }
        } else if let Some(present) = present.filter(|it| step.body.is_null() && differs(it)) {
            let [here, there] =
                [present, inherited].map(|it| it[LEVEL].as_str().unwrap_or_default());
            self.other_levels.push(format!(
                "{scope} has the compatibility {here} here, and {there} in the source"
            ));
        }
        step.clone()
    }

    /// Settings that only the target has stay.
    fn add_settings(&mut self, step: &Step, present: Option<Value>, model: &mut Model) {
        if step.body.is_null() {
            let scope = name(&step.scope);
            self.notes
                .extend(present.map(|_| format!("Only this cluster has settings for {scope}")));
            return;
        }
        match model.changes_settings(step, present) {
            Ok(is_change) => self.steps.extend(is_change.then(|| step.clone())),
            Err(error) => self.conflicts.push(format!("{step}: {error}")),
        }
    }
}

impl Step {
    fn settings(scope: &str, mut body: Value) -> Self {
        // GET and PUT have different names for the level.
        if let Some(level) = body.get(LEVEL).cloned() {
            body["compatibility"] = level;
        }
        Self { scope: scope.to_owned(), version: None, body }
    }

    fn path(&self) -> String {
        match self.version {
            Some(at) => format!("/subjects/{}/versions/{at}", percent::encode(&self.scope)),
            None => path_of("config", &self.scope),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { scope, version, body } = self;
        let Some(version) = version else {
            let level = body["compatibility"].as_str().map(|it| format!(" ({it})"));
            return write!(f, "the settings of {}{}", name(scope), level.unwrap_or_default());
        };
        let state = if body["deleted"] == true { "the deleted " } else { "" };
        write!(f, "{state}version {version} of {scope} (id {})", body["id"])
    }
}

fn name(scope: &str) -> &str {
    if scope.is_empty() { "the registry" } else { scope }
}

/// Such as `:.team:`. It is empty for the default context.
fn context_of(scope: &str) -> &str {
    scope.strip_prefix(":.").and_then(|it| it.find(':')).map_or("", |at| &scope[..at + 3])
}

fn path_of(kind: &str, scope: &str) -> String {
    format!("/{kind}/{}", percent::encode(scope)).trim_end_matches('/').to_owned()
}
