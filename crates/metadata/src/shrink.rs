//! Finds the state of shrinks in the metadata.

use std::collections::BTreeMap;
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

/// Whether this is or was the name of a staging topic. A user can create an ordinary topic with the prefix.
#[must_use]
pub fn is_staging(image: &Image, name: &str) -> bool {
    original_of(name).is_some()
        && (image.topics.by_name(name).is_none() || lease_of(image, name).is_some())
}

/// The topic whose records a staging topic has or had, even if its shrink has failed. `None` if that topic was deleted, or
/// has been shrunk twice since.
#[must_use]
pub fn topic_of_staging<'a>(image: &'a Image, staging: &str) -> Option<&'a Arc<TopicImage>> {
    let original = original_of(staging)?;
    let has_replaced = |topic: &&Arc<TopicImage>| {
        topic.shrunk.as_ref().is_some_and(|it| original_of(&it.staging) == Some(original))
    };
    image.topics.by_id(original).or_else(|| image.topics.iter().find(has_replaced))
}

/// The name of the original for each staging topic.
#[must_use]
pub fn originals(image: &Image) -> BTreeMap<String, String> {
    let named = leases(image).filter_map(|(staging, lease)| {
        Some((staging.name.to_string(), image.topics.by_id(lease.original)?.name.to_string()))
    });
    named.collect()
}

/// The id in the name of a staging topic, which ends with the number of the attempt.
fn original_of(staging: &str) -> Option<TopicId> {
    staging.strip_prefix(STAGING_PREFIX)?.rsplit_once('-')?.0.parse().ok()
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
