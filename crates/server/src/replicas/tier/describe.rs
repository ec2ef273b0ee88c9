//! Keeps a description of each tiered or diskless topic in the store, for a recovery without the disks.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_extensions::settings::Purpose;
use kalda_metadata::config::topic_key;
use kalda_metadata::{ConfigResource, DISKLESS_ENABLE, Image, TopicImage};
use kalda_model::{CollectTree as _, TopicId};
use kalda_tier::{Access, Aim, Description, Layout};
use parking_lot::Mutex;

use super::work::Job;
use super::{Tier, diskless, topics_in_store};

/// The descriptions that this process has written, each with the tenure. A claimed store may have lost them.
pub(super) type Written = Mutex<BTreeMap<TopicId, (Description, Access)>>;

/// One broker writes what has changed.
pub(super) fn start(tier: &Arc<Tier>) {
    let image = tier.node.image();
    if !tier.is_first(&image) {
        tier.purged.lock().clear();
        return tier.described.lock().clear();
    }
    let is_used = !tier.purged.lock().is_empty()
        || !tier.described.lock().is_empty()
        || !topics_in_store(&image).is_empty();
    if !is_used || tier.ownership.refusal().is_some() || tier.settings.layout == Layout::Files {
        return;
    }
    let what = || "the description of topics in the object store".to_owned();
    tier.spawn(Job::Describe, what, async |tier| {
        if !tier.ownership.is_own() {
            tier.confirm(Aim::Write).await?;
        }
        // The records of a topic that is being converted are still in the store.
        let in_use = diskless::topics_in_use(&tier).await?;
        let (image, layout) = (tier.node.image(), &tier.settings.layout);
        let (mut outdated, mut topics) = (tier.described.lock().clone(), topics_in_store(&image));
        let was_described = |topic: &&Arc<TopicImage>| outdated.contains_key(&topic.id);
        topics.extend(
            in_use
                .iter()
                .filter_map(|name| image.topics.by_name(name))
                .filter(was_described)
                .map(|it| (it.id, &**it)),
        );
        let access = tier.ownership.access();
        for topic in topics.into_values() {
            let (before, mut description) = (outdated.remove(&topic.id), of(&tier, &image, topic));
            if in_use.contains(&*topic.name) && before.as_ref().is_none_or(|it| it.0.is_diskless())
            {
                description.settings.insert(DISKLESS_ENABLE.to_owned(), "true".to_owned());
            }
            if before.as_ref().is_none_or(|it| (&it.0, &it.1) != (&description, &access)) {
                tier.may_write().await?;
                tier.store.put_json(&layout.description(topic.id), &description).await?;
                tier.described.lock().insert(topic.id, (description, access.clone()));
                // Another topic may have come while this task ran.
                tier.due.notify_one();
            }
        }
        for (id, (description, _)) in outdated {
            tier.confirm(Aim::Write).await?;
            tier.store.delete_key(&layout.description(id)).await?;
            tier.described.lock().remove(&id);
            if description.is_diskless() && !image.is_kept(id) {
                diskless::index::forget(&tier, id).await?;
            }
        }
        let purged = tier.purged.lock().clone();
        for id in purged {
            tier.confirm(Aim::Write).await?;
            diskless::index::forget(&tier, id).await?;
            tier.purged.lock().remove(&id);
        }
        Ok(())
    });
}

/// The retention of a topic that has none of its own.
pub(super) fn default_retention(tier: &Tier, image: &Image) -> BTreeMap<String, String> {
    let value = |name| tier.node.config_sources(image).topic(topic_key(name)?, None).value;
    ["retention.bytes", "retention.ms"]
        .into_iter()
        .filter_map(|name| Some((name.to_owned(), value(name)?)))
        .collect_tree()
}

fn of(tier: &Tier, image: &Image, topic: &TopicImage) -> Description {
    let own = image.configs.of(&ConfigResource::topic(&topic.name));
    let mut settings = own.map(|it| (**it).clone()).unwrap_or_default();
    settings.retain(|name, _| Purpose::Recovery.includes(name));
    let mut inherited = default_retention(tier, image);
    inherited.retain(|name, _| !settings.contains_key(name));
    Description {
        name: topic.name.to_string(),
        cluster_id: tier.node.cluster_id.to_string(),
        partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        replicas: topic.partitions.values().next().map_or(0, |first| first.replication_factor()),
        settings,
        inherited,
    }
}
