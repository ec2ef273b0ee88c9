//! Views in a plan: they need their source before they are created, and until they are deleted.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::Result;

use super::current::{BATCH, Current};
use super::plan::{Action, Change, Plan};
use super::state::{PARTITIONS, State, Subject};
use crate::commands::topic::VIEW_SOURCE;

/// Whether a view in a file names partitions that it gets from its source anyway.
pub(super) fn inherits_partitions(view: &Subject, current: &State, wanted: &State) -> bool {
    let Some(source) = setting(wanted, view, VIEW_SOURCE).or(setting(current, view, VIEW_SOURCE))
    else {
        return false;
    };
    let count = |state, subject: &Subject| setting(state, subject, PARTITIONS)?.parse::<u32>().ok();
    let source = Subject::Topic(source.to_owned());
    match count(wanted, view).zip(count(wanted, &source).or(count(current, &source))) {
        // An existing view grows with its source, also if the file has the earlier number.
        Some((own, of_source)) => {
            own == of_source || (own < of_source && current.contains_key(view))
        }
        None => false,
    }
}

/// Moves new views behind the other topics, and deleted views before them.
pub(super) fn order(changes: &mut [Change], current: &State) {
    let kind = |it: &Change| (it.subject.section(), it.action == Action::Delete);
    for run in changes.chunk_by_mut(|a, b| kind(a) == kind(b)) {
        run.sort_by_key(|change| match change.action {
            Action::Delete => setting(current, &change.subject, VIEW_SOURCE).is_none(),
            Action::Create | Action::Change => source_of_new(change).is_some(),
        });
    }
}

/// The source of the view that a change creates.
pub(super) fn source_of_new(change: &Change) -> Option<&str> {
    let edit = change.edits.get(VIEW_SOURCE).filter(|_| change.action == Action::Create)?;
    edit.to.as_deref()
}

/// The views after a plan by their source, if it deletes a topic. That includes views that the file does not manage.
pub(super) async fn remaining(
    plan: &Plan,
    current: &Current,
) -> Result<BTreeMap<String, Vec<String>>> {
    let (mut deleted, mut views) = (BTreeSet::new(), Vec::new());
    for change in &plan.changes {
        let Subject::Topic(name) = &change.subject else { continue };
        views.extend(source_of_new(change).map(|source| (name.clone(), source.to_owned())));
        deleted.extend((change.action == Action::Delete).then_some(name));
    }
    if deleted.is_empty() {
        return Ok(BTreeMap::new());
    }
    let mut unknown = Vec::new();
    for topic in current.admin.list_topics().await? {
        match current.state.get(&Subject::Topic(topic.name.clone())) {
            Some(settings) => {
                views.extend(settings.get(VIEW_SOURCE).map(|it| (topic.name, it.clone())))
            }
            None => unknown.push(topic.name),
        }
    }
    for batch in unknown.chunks(BATCH) {
        for (name, settings) in current.admin.topic_overrides(batch).await? {
            let source = settings.into_iter().find(|(key, _)| key == VIEW_SOURCE);
            views.extend(source.map(|(_, source)| (name, source)));
        }
    }
    let mut by_source = BTreeMap::<_, Vec<_>>::new();
    for (view, source) in views.into_iter().filter(|(view, _)| !deleted.contains(view)) {
        by_source.entry(source).or_default().push(view);
    }
    Ok(by_source)
}

fn setting<'a>(state: &'a State, subject: &Subject, key: &str) -> Option<&'a str> {
    state.get(subject)?.get(key).map(String::as_str)
}
