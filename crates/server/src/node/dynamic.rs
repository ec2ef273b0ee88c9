//! Follows the dynamic settings of this node in the metadata.

use kalda_metadata::config::{OnlyAtStart, only_at_start};
use kalda_metadata::{ConfigMap, ConfigResource, Image};

use super::Node;
use crate::config::settings::DynamicSettings;

impl Node {
    /// The current values.
    pub(crate) fn dynamic(&self) -> DynamicSettings {
        *self.dynamic.read()
    }

    /// What is set at run time for this broker alone.
    pub(crate) fn own_settings(&self) -> ConfigMap {
        let own = self.image().configs.of(&ConfigResource::broker(self.id)).cloned();
        ConfigMap::clone(&own.unwrap_or_default())
    }

    /// Called before `image` is published.
    pub(super) fn follow_settings(&self, image: &Image) {
        let before = self.image();
        let resources = [ConfigResource::broker_default(), ConfigResource::broker(self.id)];
        if resources.iter().all(|it| before.configs.of(it) == image.configs.of(it)) {
            return;
        }
        let mut values = self.config.values.clone();
        for resource in &resources {
            for (name, value) in image.configs.of(resource).into_iter().flat_map(|it| it.iter()) {
                if only_at_start(name) == Some(OnlyAtStart::Refused)
                    && before.configs.value(resource, name) != Some(value)
                    && self.config.values.get(name) != Some(value)
                {
                    tracing::warn!(
                        "the dynamic value of {name} has no effect: set it in the file of this node, and restart"
                    );
                }
                values.insert(name.clone(), value.clone());
            }
        }
        match DynamicSettings::read(&values) {
            Ok(settings) => *self.dynamic.write() = settings,
            Err(invalid) => tracing::error!("the dynamic settings are not applied: {invalid}"),
        }
    }
}
