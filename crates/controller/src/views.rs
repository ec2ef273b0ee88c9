//! Views: topics that show another one. A view has as many partitions as its source, with empty logs.

use kalda_extensions::conflicts::{Feature, VIEW_IS_FIXED};
use kalda_extensions::settings::applies_to_views;
use kalda_filter::Filter;
use kalda_metadata::config::topic_key;
use kalda_metadata::{ConfigMap, ConfigResource, Level, TopicImage, VIEW_FILTER, VIEW_SOURCE};
use kalda_model::{AliasTag, TopicId};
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
        if let Some(why) = self.obstacle(name, &self.settings_of(name), Feature::Source) {
            return invalid(why);
        }
        if name.starts_with("__") || topic.name.starts_with("__") {
            return invalid("An internal topic can neither be a view nor have one.".to_owned());
        }
        if let Some(id) = self.image.broker_below(Level::RELEASE_0_2) {
            return invalid(format!("Views need Kalda on all brokers, also on broker {id}."));
        }
        let count = source.partitions.len();
        let is_same =
            topic.num_partitions == -1 || usize::try_from(topic.num_partitions) == Ok(count);
        if !is_same || !topic.assignments.is_empty() {
            let text =
                format!("A view has the {count} partition(s) of its source. Leave them out.");
            return Err(Refusal::new(ErrorCode::InvalidPartitions, text));
        }
        self.check_have_effect(source, settings.iter())?;
        Ok(Some(source))
    }

    /// The id of a new topic. The views of one source need different tags for their producers.
    pub(crate) fn id_of_new(&self, settings: &ConfigMap) -> TopicId {
        loop {
            let id = self.random_id();
            let Some(source) = settings.get(VIEW_SOURCE) else { return id };
            if self.image.views_of(source).all(|view| AliasTag::of(view.id) != AliasTag::of(id)) {
                return id;
            }
        }
    }

    /// Refuses new settings of a view that would promise something else than its source does.
    pub(crate) fn check_have_effect<'a>(
        &self,
        source: &TopicImage,
        settings: impl Iterator<Item = (&'a String, &'a String)>,
    ) -> Result<(), Refusal> {
        let own = self.image.configs.of(&ConfigResource::topic(&source.name)).map(|it| &**it);
        let factor = source.partitions.values().next().map_or(1, |it| it.replication_factor());
        for (name, value) in settings.filter(|(name, _)| !applies_to_views(name)) {
            let of_source =
                topic_key(name).and_then(|key| self.sources().topic_with(key, own, factor).value);
            if of_source.as_deref() != Some(value.trim()) {
                return refuse(format!(
                    "A view has the {name} of its source. Set it on '{}'.",
                    source.name
                ));
            }
        }
        Ok(())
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

    /// Checks a change of settings. Groups and rights of a view belong to its source, and to whether producers
    /// may write to it.
    pub(crate) fn check_view_change(
        &self,
        old: Option<&ConfigMap>,
        new: &ConfigMap,
    ) -> Result<(), Refusal> {
        let old = |name| old.and_then(|old| old.get(name));
        if old(VIEW_SOURCE) != new.get(VIEW_SOURCE) {
            return refuse(VIEW_IS_FIXED);
        }
        if old(VIEW_FILTER).is_some() != new.contains_key(VIEW_FILTER) {
            return refuse(format!(
                "{VIEW_FILTER} cannot be added or removed. Create another view."
            ));
        }
        if old(VIEW_FILTER) == new.get(VIEW_FILTER) { Ok(()) } else { check_filter(new) }
    }
}

fn check_filter(settings: &ConfigMap) -> Result<(), Refusal> {
    let Some(text) = settings.get(VIEW_FILTER) else { return Ok(()) };
    if let Err(why) = Filter::parse_new(text) {
        return refuse(format!("Invalid {VIEW_FILTER}: {why}."));
    }
    if !settings.contains_key(VIEW_SOURCE) {
        return refuse(format!("{VIEW_FILTER} needs {VIEW_SOURCE}."));
    }
    Ok(())
}
