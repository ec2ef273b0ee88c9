//! Applies the table of the features that a topic can have together.

use kalda_extensions::conflicts::{Feature, Verdict, verdict};
use kalda_extensions::settings::ERASE_ORDERS;
use kalda_extensions::state::mirror;
use kalda_extensions::tables;
use kalda_metadata::config::topic_key;
use kalda_metadata::{ConfigMap, DISKLESS_ENABLE, VIEW_SOURCE, shrink};

use crate::tiered_topics::{ENABLE, is_true, refuse};
use crate::{Controller, Refusal};

impl Controller<'_> {
    /// Checks the features that the `new` settings give to the topic `name`, which has the settings `old`.
    pub(crate) fn check_conflicts(
        &self,
        name: &str,
        old: Option<&ConfigMap>,
        new: &ConfigMap,
    ) -> Result<(), Refusal> {
        let empty = ConfigMap::default();
        let had = |feature| self.has(name, old.unwrap_or(&empty), feature);
        // The requests that give the other three check them.
        let is_of_settings =
            |it: &Feature| !matches!(it, Feature::View | Feature::Source | Feature::Shrink);
        let of_settings = Feature::ALL.into_iter().filter(is_of_settings);
        for gets in of_settings.filter(|it| self.has(name, new, *it) && !had(*it)) {
            // Two features that come together need only one order that works.
            let is_first = |has| had(has) || matches!(verdict(gets, has), Verdict::Refused(_));
            let is_obstacle = |has| has != gets && self.has(name, new, has) && is_first(has);
            self.obstacle_among(name, new, gets, is_obstacle).map_or(Ok(()), refuse)?;
        }
        Ok(())
    }

    /// Why the topic `name` with these settings cannot get a feature.
    pub(crate) fn obstacle(
        &self,
        name: &str,
        settings: &ConfigMap,
        gets: Feature,
    ) -> Option<String> {
        self.obstacle_among(name, settings, gets, |has| self.has(name, settings, has))
    }

    fn obstacle_among(
        &self,
        name: &str,
        settings: &ConfigMap,
        gets: Feature,
        is_obstacle: impl Fn(Feature) -> bool,
    ) -> Option<String> {
        let text = Feature::ALL.into_iter().find_map(|has| match verdict(has, gets) {
            Verdict::Refused(text) if is_obstacle(has) => Some(text),
            _ => None,
        })?;
        let source = settings.get(VIEW_SOURCE).map_or("", String::as_str);
        let view = self.image.views_of(name).next().map_or("", |it| &*it.name);
        Some(text.replace("{topic}", name).replace("{source}", source).replace("{view}", view))
    }

    fn has(&self, name: &str, settings: &ConfigMap, feature: Feature) -> bool {
        let value = |setting| settings.get(setting).map_or("", |it| it.trim());
        match feature {
            Feature::Compaction => topic_key("cleanup.policy")
                .and_then(|key| self.sources().topic(key, Some(settings)).value)
                .is_some_and(|policy| policy.contains("compact")),
            Feature::Tier => is_true(value(ENABLE)),
            Feature::Diskless => is_true(value(DISKLESS_ENABLE)),
            Feature::View => settings.contains_key(VIEW_SOURCE),
            Feature::Source => self.image.views_of(name).next().is_some(),
            Feature::Erasure => !value(ERASE_ORDERS).is_empty(),
            Feature::Shrink => {
                self.image.topics.by_name(name).is_some_and(|it| shrink::is_copied(self.image, it))
            }
            Feature::Mirror => mirror::is_copy(value(mirror::STATE)),
            Feature::Table => tables::Mode::parse(value(tables::MODE)).is_some(),
        }
    }
}
