//! What the registered nodes can do. Coordinators write records in a form that every broker understands, because each
//! can become the next coordinator. The decision is in `docs/decisions/0029-records-that-every-broker-can-read.md`.

use kalda_model::BrokerId;

use crate::{BrokerRegistration, ControllerRegistration, Image, SupportedFeature};

/// The feature whose highest level is a node's [`Level`]. Kalda's own features are never finalized, so Apache Kafka
/// ignores them.
const KALDA_VERSION: &str = "kalda.version";
/// A feature of a broker that has an object store.
pub const KALDA_OBJECT_STORE: &str = "kalda.object.store";
/// A feature of a broker that has a store for Iceberg tables.
pub const KALDA_TABLES: &str = "kalda.tables";
/// A feature whose highest level says for how many replicas a broker has memory.
pub const KALDA_REPLICAS_MAX: &str = "kalda.replicas.max";
/// The unit of that level.
pub const REPLICAS_PER_LEVEL: usize = 1024;

/// Brokers of 0.1.0 lack this feature.
const ALLOWED_LOCATIONS: &str = "kalda.allowed.locations";
/// Brokers and controllers of 0.1 lack this feature.
const PROTECTION: &str = "kalda.protection";
/// The highest `metadata.version` of the first release of Kalda: that of Kafka 4.1.
const FIRST_METADATA_VERSION: i16 = 27;

/// The name of a feature, with its lowest and its highest level.
pub type FeatureRange = (&'static str, i16, i16);

/// What a broker registers about its release. Nodes of 0.2 do not read the level, and look for each of the others.
pub const BROKER_RELEASE: [FeatureRange; 12] = [
    (KALDA_VERSION, 0, Level::CURRENT.0),
    (ALLOWED_LOCATIONS, 0, 1),
    (PROTECTION, 0, 1),
    ("kalda.alias.producers", 0, 1),
    ("kalda.changes", 0, 1),
    ("kalda.handover", 0, 1),
    ("kalda.heeds.elr", 0, 1),
    ("kalda.large.tables", 0, 1),
    ("kalda.queues", 0, 1),
    ("kalda.table.columns", 0, 1),
    ("kalda.undelete", 0, 1),
    ("kalda.view.schemas", 0, 1),
];

/// The same for a controller.
pub const CONTROLLER_RELEASE: [FeatureRange; 4] = [
    (KALDA_VERSION, 0, Level::CURRENT.0),
    (PROTECTION, 0, 1),
    ("kalda.changes", 0, 1),
    ("kalda.topic.rules", 0, 2),
];

/// What a node can do beyond Apache Kafka. Each level includes the lower ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Level(i16);

impl Level {
    /// Apache Kafka.
    pub const KAFKA: Self = Self(0);
    /// Release 0.2. A stopped broker of 0.1 has this level too, because it can return only after an upgrade.
    pub const RELEASE_0_2: Self = Self(1);
    /// Release 0.3.
    pub const RELEASE_0_3: Self = Self(2);
    /// The level of this build.
    pub const CURRENT: Self = Self::RELEASE_0_3;

    /// The level of a node that has registered these features.
    #[must_use]
    pub fn of(features: &[SupportedFeature]) -> Self {
        match highest(features, KALDA_VERSION) {
            Some(level) => Self(level),
            // A controller of 0.2 registers no level.
            None if highest(features, PROTECTION).is_some() => Self::RELEASE_0_2,
            None => Self::KAFKA,
        }
    }

    /// Whether the node runs any release of Kalda.
    #[must_use]
    pub fn is_kalda(self) -> bool {
        self > Self::KAFKA
    }
}

/// Whether a broker with these features runs Kalda 0.1, which cannot share a cluster with this release.
#[must_use]
pub fn is_unsupported_release(features: &[SupportedFeature]) -> bool {
    let max = |name| highest(features, name);
    // Its first build has no feature of its own. Unlike Kafka 4.1, it lacks `share.version`.
    let is_first_build =
        max("metadata.version") == Some(FIRST_METADATA_VERSION) && max("share.version").is_none();
    is_first_build || Level::of(features) == Level::RELEASE_0_2 && max(PROTECTION).is_none()
}

impl Image {
    /// The unfenced brokers that have registered with Kalda 0.1.
    pub fn unsupported_brokers(&self) -> impl Iterator<Item = BrokerId> {
        let unfenced = self.brokers.values().filter(|it| !it.fenced);
        unfenced.filter(|it| is_unsupported_release(&it.features)).map(|it| it.id)
    }

    /// A registered broker with a lower level. A broker that is down counts, because it may return.
    #[must_use]
    pub fn broker_below(&self, level: Level) -> Option<BrokerId> {
        self.brokers.values().find(|broker| broker.level() < level).map(|broker| broker.id)
    }

    /// A registered controller other than `own` with a lower level.
    #[must_use]
    pub fn controller_below(&self, level: Level, own: BrokerId) -> Option<BrokerId> {
        let mut others = self.controllers.values().filter(|controller| controller.id != own);
        others.find(|controller| controller.level() < level).map(|controller| controller.id)
    }

    /// A registered broker, or a controller other than `own`, with a lower level.
    #[must_use]
    pub fn node_below(&self, level: Level, own: BrokerId) -> Option<BrokerId> {
        self.broker_below(level).or_else(|| self.controller_below(level, own))
    }

    /// Whether `node` and all running brokers are known to be Kalda's. A node of Apache Kafka may pause for
    /// seconds to collect garbage, and its operator has chosen the timeouts for that.
    #[must_use]
    pub fn is_kalda_among_kalda(&self, node: BrokerId) -> bool {
        let is_known = self.brokers.get(&node).is_some_and(|it| it.level().is_kalda())
            || self.controllers.get(&node).is_some_and(|it| it.level().is_kalda());
        is_known && self.brokers.values().all(|it| it.fenced || it.level().is_kalda())
    }
}

impl ControllerRegistration {
    /// What its release can do.
    #[must_use]
    pub fn level(&self) -> Level {
        Level::of(&self.features)
    }
}

impl BrokerRegistration {
    /// What its release can do.
    #[must_use]
    pub fn level(&self) -> Level {
        let level = Level::of(&self.features);
        // An operator may upgrade the controllers while brokers of 0.1 still run. The controllers must not rely on them.
        if level == Level::RELEASE_0_2 && !self.fenced && is_unsupported_release(&self.features) {
            return Level::KAFKA;
        }
        level
    }

    /// For how many replicas it has memory. Apache Kafka does not say.
    #[must_use]
    pub fn replicas_max(&self) -> Option<usize> {
        let levels = highest(&self.features, KALDA_REPLICAS_MAX)?;
        Some(usize::try_from(levels).ok()? * REPLICAS_PER_LEVEL)
    }

    /// Whether it can serve diskless topics.
    #[must_use]
    pub fn has_object_store(&self) -> bool {
        highest(&self.features, KALDA_OBJECT_STORE).is_some()
    }

    /// Whether it can write Iceberg tables.
    #[must_use]
    pub fn can_write_tables(&self) -> bool {
        highest(&self.features, KALDA_TABLES).is_some()
    }

    /// Whether it used only the files and addresses that its operator allows. Apache Kafka and Kalda 0.1.0 use any.
    #[must_use]
    pub fn checks_locations(&self) -> bool {
        self.level() > Level::RELEASE_0_2 || highest(&self.features, ALLOWED_LOCATIONS).is_some()
    }
}

fn highest(features: &[SupportedFeature], name: &str) -> Option<i16> {
    features.iter().find(|feature| feature.name == name).map(|feature| feature.max)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kalda_protocol::stored::metadata::RegisterBrokerRecord;

    use super::*;

    const KAFKA_4_4: [FeatureRange; 2] = [("metadata.version", 7, 33), ("share.version", 0, 2)];

    fn features(parts: &[&[FeatureRange]]) -> Vec<SupportedFeature> {
        let feature =
            |(name, min, max): FeatureRange| SupportedFeature { name: name.to_owned(), min, max };
        parts.concat().into_iter().map(feature).collect()
    }

    fn broker(id: i32, own: &[FeatureRange], fenced: bool) -> (BrokerId, Arc<BrokerRegistration>) {
        let record = RegisterBrokerRecord { broker_id: id, fenced, ..Default::default() };
        let features = features(&[&KAFKA_4_4, own]);
        (
            BrokerId(id),
            Arc::new(BrokerRegistration { features, ..BrokerRegistration::from(&record) }),
        )
    }

    #[test]
    fn a_running_broker_of_kafka_counts_for_all_nodes() {
        for (is_fenced, expected) in [(false, [false; 3]), (true, [true, false, false])] {
            let brokers = [broker(1, &BROKER_RELEASE, false), broker(2, &[], is_fenced)];
            let image = Image { brokers: Arc::new(brokers.into()), ..Image::default() };
            assert_eq!([1, 2, 3].map(|id| image.is_kalda_among_kalda(BrokerId(id))), expected);
            assert_eq!(image.broker_below(Level::RELEASE_0_2), Some(BrokerId(2)));
        }
    }

    #[test]
    fn a_broker_of_0_1_has_a_level_only_while_it_is_fenced() {
        let level = |is_fenced| broker(1, &[(KALDA_VERSION, 0, 1)], is_fenced).1.level();
        assert_eq!([level(false), level(true)], [Level::KAFKA, Level::RELEASE_0_2]);
    }

    #[test]
    fn each_release_is_known_by_its_features() {
        let known = |parts: &[&[FeatureRange]]| {
            let features = features(parts);
            (!is_unsupported_release(&features)).then(|| Level::of(&features))
        };
        let version = [(KALDA_VERSION, 0, 1)];
        assert_eq!(known(&[&[("metadata.version", 7, 27)]]), None, "the first build");
        assert_eq!(known(&[&KAFKA_4_4, &version]), None, "0.1.0");
        assert_eq!(known(&[&KAFKA_4_4, &version, &[(ALLOWED_LOCATIONS, 0, 1)]]), None, "0.1.1");
        assert_eq!(known(&[&KAFKA_4_4, &version, &BROKER_RELEASE[1..]]), Some(Level::RELEASE_0_2));
        assert_eq!(known(&[&KAFKA_4_4, &BROKER_RELEASE]), Some(Level::CURRENT));
        assert_eq!(known(&[&KAFKA_4_4, &[(KALDA_VERSION, 0, 9)]]), Some(Level(9)), "a later one");
        for kafka in [
            &KAFKA_4_4[..],
            &[("metadata.version", 7, 27), ("share.version", 0, 1)],
            &[("metadata.version", 7, 25)],
        ] {
            assert_eq!(known(&[kafka]), Some(Level::KAFKA), "{kafka:?}");
        }
    }

    #[test]
    fn a_controller_of_0_2_has_a_level_without_registering_one() {
        let level = |own: &[FeatureRange]| Level::of(&features(&[&KAFKA_4_4, own]));
        assert_eq!(level(&[("kalda.topic.rules", 0, 2)]), Level::KAFKA, "0.1.1");
        assert_eq!(level(&CONTROLLER_RELEASE[1..]), Level::RELEASE_0_2);
        assert_eq!(level(&CONTROLLER_RELEASE), Level::CURRENT);
    }
}
