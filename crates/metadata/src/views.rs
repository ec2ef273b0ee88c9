//! Views: topics whose settings name another topic. Apache Kafka takes them for empty topics.

use std::sync::Arc;

use crate::{ConfigMap, Image, TopicImage};

/// The setting that makes a topic a view.
pub const VIEW_SOURCE: &str = "view.source";
/// The setting that selects the records of a view.
pub const VIEW_FILTER: &str = "view.filter";

/// What a view shows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct View {
    /// The name of the topic that has the records.
    pub source: String,
    /// The terms that a record must match. `None` in an alias.
    pub filter: Option<String>,
}

impl View {
    pub(crate) fn of(settings: Option<&Arc<ConfigMap>>) -> Option<Arc<Self>> {
        let source = settings?.get(VIEW_SOURCE)?.clone();
        Some(Arc::new(Self { source, filter: settings?.get(VIEW_FILTER).cloned() }))
    }
}

impl TopicImage {
    /// The filter of a view.
    #[must_use]
    pub fn filter(&self) -> Option<&str> {
        self.view.as_ref()?.filter.as_deref()
    }
}

impl Image {
    /// The topic whose logs clients of `topic` use. That is `topic` itself, unless it is a view. A view
    /// whose source Apache Kafka has deleted is an empty topic.
    #[inline]
    #[must_use]
    pub fn source_of<'a>(&'a self, topic: &'a Arc<TopicImage>) -> &'a Arc<TopicImage> {
        match &topic.view {
            None => topic,
            Some(view) => self.topics.by_name(&view.source).unwrap_or(topic),
        }
    }

    /// [`Image::source_of`] the topic with this name.
    #[must_use]
    pub fn source_by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        Some(self.source_of(self.topics.by_name(name)?))
    }

    /// The views of the topic with this name.
    pub fn views_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Arc<TopicImage>> {
        self.topics_with(VIEW_SOURCE).filter(move |it| it.1 == name).map(|(view, _)| view)
    }
}
