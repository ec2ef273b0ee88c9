//! The difference between a cluster and a file, and how people read it. Pure.

use std::collections::{BTreeMap, BTreeSet};

use kalda_extensions::settings::is_topic_state;
use kalda_operations::users::{ITERATIONS, MECHANISMS};
use serde_json::{Value, json};

use super::state::{HIDDEN, PARTITIONS, REPLICAS, Settings, State, Subject, Wanted, is_temporary};
use super::views;
use crate::columns::visible;

/// The words of `--delete`.
pub(super) const DELETABLE: [&str; 6] =
    ["topics", "configs", "users", "quotas", "acls", "topic-rules"];

/// What `apply` may do besides creating and changing.
#[derive(Default, Debug)]
pub(super) struct Consent {
    pub(super) deletes: BTreeSet<&'static str>,
    /// Whether secrets are set again. Brokers do not return them, so they cannot be compared.
    pub(super) sets_passwords: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    Create,
    Change,
    Delete,
}

/// The old and the new value of a setting.
#[derive(Clone, Debug)]
pub(super) struct Edit {
    pub(super) from: Option<String>,
    pub(super) to: Option<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) action: Action,
    pub(super) subject: Subject,
    pub(super) edits: BTreeMap<String, Edit>,
}

#[derive(Default, Debug)]
pub(super) struct Plan {
    /// Deletions come last.
    pub(super) changes: Vec<Change>,
    /// How much the cluster has beyond the file, by the word of `--delete`.
    kept: BTreeMap<&'static str, usize>,
}

impl Plan {
    pub(super) fn new(current: &State, wanted: &Wanted, consent: &Consent) -> Self {
        let (mut plan, none) = (Self::default(), Settings::new());
        let usual = MECHANISMS.map(|it| (it.name().to_owned(), ITERATIONS.start().to_string()));
        let usual = Settings::from(usual);
        for (subject, new) in &wanted.state {
            let old = current.get(subject);
            let is_user = matches!(subject, Subject::User(_));
            // Without mechanisms in the file, a user keeps those that it has.
            let new = if is_user && new.is_empty() { old.unwrap_or(&usual) } else { new };
            let mut edits = plan.edits(subject, (old.unwrap_or(&none), new), consent);
            if matches!(subject, Subject::Topic(_)) {
                // Earlier releases exported some of them.
                edits.retain(|key, _| !is_topic_state(key));
            }
            if views::inherits_partitions(subject, current, &wanted.state) {
                edits.remove(PARTITIONS);
            }
            let action = if old.is_some() { Action::Change } else { Action::Create };
            if !edits.is_empty() || (old.is_none() && exists_without_settings(subject)) {
                plan.changes.push(Change { action, subject: subject.clone(), edits });
            }
        }
        for (subject, old) in current.iter().filter(|(it, _)| !wanted.state.contains_key(*it)) {
            let is_whole = exists_without_settings(subject) || subject.resource().is_none();
            if wanted.is_paused(subject)
                || (is_whole && !plan.may_delete(subject.section(), consent))
            {
                continue;
            }
            let edits = match exists_without_settings(subject) {
                true => BTreeMap::new(),
                false => plan.edits(subject, (old, &none), consent),
            };
            if is_whole || !edits.is_empty() {
                let (action, subject) = (Action::Delete, subject.clone());
                plan.changes.push(Change { action, subject, edits });
            }
        }
        views::order(&mut plan.changes, current);
        plan
    }

    fn edits(
        &mut self,
        subject: &Subject,
        (old, new): (&Settings, &Settings),
        consent: &Consent,
    ) -> BTreeMap<String, Edit> {
        let mut edits = BTreeMap::new();
        let renews = consent.sets_passwords && matches!(subject, Subject::User(_));
        for (key, to) in new {
            let from = old.get(key);
            let differs = match from {
                Some(from) if from == HIDDEN => consent.sets_passwords,
                Some(from) => renews || !kalda_model::is_same_setting(from, to),
                None => true,
            };
            if differs {
                edits.insert(key.clone(), Edit { from: from.cloned(), to: Some(to.clone()) });
            }
        }
        // The file replaces a rule as a whole.
        let is_rule = matches!(subject, Subject::TopicRule(_));
        let word = if subject.resource().is_some() { "configs" } else { subject.section() };
        for (key, from) in old.iter().filter(|(key, _)| !new.contains_key(*key)) {
            // An export cannot contain secrets, so their absence means nothing.
            let stays = key == PARTITIONS || key == REPLICAS || is_temporary(key) || from == HIDDEN;
            if is_rule || (!stays && self.may_delete(word, consent)) {
                edits.insert(key.clone(), Edit { from: Some(from.clone()), to: None });
            }
        }
        edits
    }

    /// Counts the thing as kept if it may not be deleted.
    fn may_delete(&mut self, word: &'static str, consent: &Consent) -> bool {
        let may = consent.deletes.contains(word);
        if !may {
            *self.kept.entry(word).or_default() += 1;
        }
        may
    }

    pub(super) fn text(&self) -> String {
        let mut lines: Vec<String> = self.changes.iter().flat_map(Change::lines).collect();
        let count = |action| self.changes.iter().filter(|it| it.action == action).count();
        let [create, change, delete] = [Action::Create, Action::Change, Action::Delete].map(count);
        lines.push(match self.changes.is_empty() {
            true => "Nothing to change.".to_owned(),
            false => format!("{create} to create, {change} to change, {delete} to delete."),
        });
        for (word, count) in &self.kept {
            lines.push(format!("Not in the file, and kept without --delete {word}: {count}"));
        }
        lines.iter().map(|line| visible(line)).collect::<Vec<_>>().join("\n")
    }

    pub(super) fn data(&self, id: &str) -> Value {
        let changes = self.changes.iter().map(|change| {
            let edits = change.edits.iter().map(
                |(key, edit)| json!({ "name": key, "from": edit.from, "to": edit.shown(key) }),
            );
            json!({
                "action": format!("{:?}", change.action).to_lowercase(),
                "section": change.subject.section(),
                "subject": change.subject.to_string(),
                "settings": edits.collect::<Vec<_>>(),
            })
        });
        json!({ "id": id, "changes": changes.collect::<Vec<_>>(), "kept": self.kept })
    }
}

impl Change {
    /// The new value of a number, if it changes.
    pub(super) fn number<T: std::str::FromStr>(&self, key: &str) -> Option<T> {
        self.edits.get(key)?.to.as_ref()?.parse().ok()
    }

    fn lines(&self) -> Vec<String> {
        let subject = &self.subject;
        let title = match (self.action, subject) {
            (Action::Create, _) => format!("+ {subject}"),
            (Action::Change, _) => format!("~ {subject}"),
            (Action::Delete, Subject::Topic(_)) => format!("- {subject}, with all its records"),
            (Action::Delete, _) => format!("- {subject}"),
        };
        let edits = self.edits.iter().map(|(key, edit)| match (&edit.from, edit.shown(key)) {
            (_, Some(to)) if matches!(subject, Subject::User(_)) => {
                format!("    + {key}: new password, {to} iterations")
            }
            (Some(from), Some(to)) => format!("    ~ {key}: {from} -> {to}"),
            (None, Some(to)) => format!("    + {key}: {to}"),
            (from, None) => format!("    - {key}: {}", from.as_deref().unwrap_or_default()),
        });
        std::iter::once(title).chain(edits).collect()
    }
}

impl Edit {
    /// The new value, unless it is a secret. Plans end up in the logs of pipelines.
    fn shown(&self, key: &str) -> Option<&str> {
        let is_secret = self.from.as_deref() == Some(HIDDEN)
            || ["password", "secret", "jaas.config", "keystore.key"]
                .iter()
                .any(|it| key.contains(it));
        self.to.as_deref().map(|to| if is_secret { HIDDEN } else { to })
    }
}

fn exists_without_settings(subject: &Subject) -> bool {
    matches!(subject, Subject::Topic(_) | Subject::Acl(..))
}
