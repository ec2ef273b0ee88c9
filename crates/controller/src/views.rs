//! Views: topics that show another one. A view has as many partitions as its source, with empty logs.

use kalda_filter::Filter;
use kalda_metadata::config::ERASE_ORDERS;
use kalda_metadata::{ConfigMap, TopicImage, VIEW_FILTER, VIEW_SOURCE};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_topics::CreatableTopic;

use crate::tiered_topics::refuse;
use crate::{Controller, Refusal};

impl Controller<'_> {
    /// The source of a new topic, if its settings make it a view.
    pub(crate) fn source_of_new(
        &self,
        topic: &CreatableTopic,
        settings: &ConfigMap,
    ) -> Result<Option<&TopicImage>, Refusal> {
        check_filter(settings)?;
        let Some(name) = settings.get(VIEW_SOURCE) else { return Ok(None) };
        let invalid = |text: String| Err(Refusal::new(ErrorCode::InvalidConfig, text));
        let Some(source) = self.image.topics.by_name(name) else {
            return invalid(format!("The {VIEW_SOURCE} '{name}' does not exist."));
        };
        if let Some(view) = &source.view {
            return invalid(format!("'{name}' is a view. Name its source, '{}'.", view.source));
        }
        if name.starts_with("__") || topic.name.starts_with("__") {
            return invalid("An internal topic can neither be a view nor have one.".to_owned());
        }
        if let Some(broker) = self.image.brokers.values().find(|broker| !broker.knows_views()) {
            return invalid(format!(
                "Views need this release of Kalda, also on broker {}.",
                broker.id
            ));
        }
        let count = source.partitions.len();
        let is_same =
            topic.num_partitions == -1 || usize::try_from(topic.num_partitions) == Ok(count);
        if !is_same || !topic.assignments.is_empty() {
            let text =
                format!("A view has the {count} partition(s) of its source. Leave them out.");
            return Err(Refusal::new(ErrorCode::InvalidPartitions, text));
        }
        Ok(Some(source))
    }

    /// Refuses the deletion of a source, unless `is_deleted` accepts each of its views.
    pub(crate) fn check_has_no_views(
        &self,
        name: &str,
        is_deleted: impl Fn(&TopicImage) -> bool,
    ) -> Result<(), Refusal> {
        let left = self.image.views_of(name).filter(|view| !is_deleted(view));
        let left: Vec<_> = left.take(5).map(|view| &*view.name).collect();
        if left.is_empty() {
            return Ok(());
        }
        let text = format!(
            "The records of '{name}' are also those of its views. Delete these first: {}.",
            left.join(", ")
        );
        Err(Refusal::new(ErrorCode::PolicyViolation, text))
    }
}

/// Checks a change of settings. Groups and rights of a view belong to its source, and to whether producers
/// may write to it.
pub(crate) fn check_change(old: Option<&ConfigMap>, new: &ConfigMap) -> Result<(), Refusal> {
    let old = |name| old.and_then(|old| old.get(name));
    if old(VIEW_SOURCE) != new.get(VIEW_SOURCE) {
        return refuse(format!("{VIEW_SOURCE} is set when a topic is created, and cannot change."));
    }
    if old(VIEW_FILTER).is_some() != new.contains_key(VIEW_FILTER) {
        return refuse(format!("{VIEW_FILTER} cannot be added or removed. Create another view."));
    }
    if let Some(source) = new.get(VIEW_SOURCE).filter(|_| new.contains_key(ERASE_ORDERS)) {
        return refuse(format!("A view has no records of its own. Erase them from '{source}'."));
    }
    check_filter(new)
}

fn check_filter(settings: &ConfigMap) -> Result<(), Refusal> {
    match settings.get(VIEW_FILTER).map(|text| Filter::parse(text)) {
        Some(Err(why)) => refuse(format!("Invalid {VIEW_FILTER}: {why}.")),
        Some(Ok(_)) if !settings.contains_key(VIEW_SOURCE) => {
            refuse(format!("{VIEW_FILTER} needs {VIEW_SOURCE}."))
        }
        _ => Ok(()),
    }
}
