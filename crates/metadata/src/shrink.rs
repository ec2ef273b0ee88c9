//! Finds the state of shrinks in the metadata.

use std::sync::Arc;

pub use kalda_extensions::state::shrink::{LEASE, Lease, OFFSETS, PAUSED, STAGING_PREFIX, Shrunk};
use kalda_model::TopicId;

use crate::{ConfigResource, ConfigsImage, Image, ResourceType, TopicImage};

/// The lease of a staging topic.
#[must_use]
pub fn lease_of(image: &Image, staging: &str) -> Option<Lease> {
    let name = Some(staging).filter(|it| it.starts_with(STAGING_PREFIX))?;
    Lease::parse(image.configs.value(&ConfigResource::topic(name), LEASE)?)
}

/// All staging topics.
pub fn leases(image: &Image) -> impl Iterator<Item = (&TopicImage, Lease)> {
    image.topics_with(LEASE).filter_map(|(it, _)| Some((&**it, lease_of(image, &it.name)?)))
}

/// `None` unless the topic with this name and id is the result of a shrink.
pub(crate) fn parse_shrunk(configs: &ConfigsImage, name: &str, id: TopicId) -> Option<Arc<Shrunk>> {
    let shrunk = Shrunk::parse(configs.value(&ConfigResource::topic(name), OFFSETS)?)?;
    (shrunk.topic_id == id && shrunk.is_consistent()).then(|| Arc::new(shrunk))
}

/// Whether a shrink is copying the records of `topic`.
#[must_use]
pub fn is_copied(image: &Image, topic: &TopicImage) -> bool {
    leases(image).any(|(_, lease)| lease.original == topic.id)
}

/// The staging topic for which the producers of `topic` wait.
#[must_use]
pub fn paused_for<'a>(image: &'a Image, topic: &TopicImage) -> Option<&'a str> {
    setting(image, topic, PAUSED)
}

fn setting<'a>(image: &'a Image, topic: &TopicImage, name: &str) -> Option<&'a str> {
    let resource = ConfigResource { kind: ResourceType::Topic, name: Arc::clone(&topic.name) };
    image.configs.value(&resource, name)
}
