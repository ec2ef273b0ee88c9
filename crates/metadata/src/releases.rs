//! What the registered brokers can read. Coordinators write records in a form that every one of them
//! understands, because each can become the next coordinator. The decision is in
//! `docs/decisions/0029-records-that-every-broker-can-read.md`.

use kalda_model::BrokerId;

use crate::{BrokerRegistration, Image, SupportedFeature};

/// A feature in the registration of a broker that knows views and placeholders. Kalda's own features are
/// never finalized, so Apache Kafka ignores them.
pub const KALDA_VERSION: &str = "kalda.version";
/// A feature in the registration of such a broker if it has an object store.
pub const KALDA_OBJECT_STORE: &str = "kalda.object.store";
/// A feature of a broker that takes part in the handover of a log when its leader changes on purpose.
pub const KALDA_HANDOVER: &str = "kalda.handover";
/// A feature of a broker that, as a leader, commits nothing while the partition has eligible leader replicas.
pub const KALDA_HEEDS_ELR: &str = "kalda.heeds.elr";
/// A feature of a broker that knows the producer ids of batches that were sent to an alias.
pub const KALDA_ALIAS_PRODUCERS: &str = "kalda.alias.producers";
/// A feature of a broker that uses only the files and addresses that its operator allows.
pub const KALDA_ALLOWED_LOCATIONS: &str = "kalda.allowed.locations";
/// A feature whose highest level says for how many replicas a broker has memory.
pub const KALDA_REPLICAS_MAX: &str = "kalda.replicas.max";
/// The unit of that level.
pub const REPLICAS_PER_LEVEL: usize = 1024;
/// A feature of a broker that can write Iceberg tables.
pub const KALDA_TABLES: &str = "kalda.tables";
/// A feature of every broker from 0.1.1 on. Nodes of 0.1.1 need it on all brokers for today's columns of tables.
pub const KALDA_TABLE_COLUMNS: &str = "kalda.table.columns";
/// A feature of a broker that reads shared delete files of tables, and removes old rows of deleted topics' tables.
pub const KALDA_LARGE_TABLES: &str = "kalda.large.tables";
/// A feature of a broker whose views decode keys and values, and show no record that they cannot test.
pub const KALDA_VIEW_SCHEMAS: &str = "kalda.view.schemas";
/// A feature of a broker or a controller that records changes for `kalda changes`.
pub const KALDA_CHANGES: &str = "kalda.changes";
/// A feature of a broker or a controller that enforces `deletion.protection`.
pub const KALDA_PROTECTION: &str = "kalda.protection";
/// A feature of a broker that keeps the logs of deleted topics.
pub const KALDA_UNDELETE: &str = "kalda.undelete";
/// A feature of a broker that stores the failed records and the pauses of share groups, and orders their records by key.
pub const KALDA_QUEUES: &str = "kalda.queues";
/// A feature of a controller that enforces the rules for topics.
/// Level 2 also enforces the rules for suffixes.
pub const KALDA_TOPIC_RULES: &str = "kalda.topic.rules";

/// The highest `metadata.version` of the first release of Kalda: that of Kafka 4.1.
const FIRST_METADATA_VERSION: i16 = 27;

/// Whether a broker with these features runs Kalda 0.1.0, which cannot share a cluster with this release.
#[must_use]
pub fn is_unsupported_release(features: &[SupportedFeature]) -> bool {
    let max = |name: &str| features.iter().find(|it| it.name == name).map(|it| it.max);
    // Its first build has no feature of its own. Unlike Kafka 4.1, it lacks `share.version`.
    let is_first =
        max("metadata.version") == Some(FIRST_METADATA_VERSION) && max("share.version").is_none();
    is_first || max(KALDA_VERSION).is_some() && max(KALDA_TABLE_COLUMNS).is_none()
}

impl Image {
    /// The unfenced brokers that have registered with Kalda 0.1.0.
    pub fn unsupported_brokers(&self) -> impl Iterator<Item = BrokerId> {
        let unfenced = self.brokers.values().filter(|it| !it.fenced);
        unfenced.filter(|it| is_unsupported_release(&it.features)).map(|it| it.id)
    }

    /// A registered broker, or a controller other than `own`, that lacks this feature.
    #[must_use]
    pub fn node_without(&self, feature: &str, own: BrokerId) -> Option<BrokerId> {
        let brokers = self.brokers.values().map(|node| (node.id, &node.features));
        let others = self.controllers.values().filter(|node| node.id != own);
        let mut nodes = brokers.chain(others.map(|node| (node.id, &node.features)));
        nodes.find(|(_, all)| all.iter().all(|one| one.name != feature)).map(|(id, _)| id)
    }

    /// Whether `node` and all running brokers are known to be Kalda's. A node of Apache Kafka may pause for
    /// seconds to collect garbage, and its operator has chosen the timeouts for that.
    #[must_use]
    pub fn is_kalda_among_kalda(&self, node: BrokerId) -> bool {
        let mut features = self.controllers.get(&node).into_iter().flat_map(|it| &it.features);
        let is_known = self.brokers.get(&node).is_some_and(|it| it.knows_views())
            || features.any(|it| it.name == KALDA_TOPIC_RULES);
        is_known && self.brokers.values().all(|it| it.fenced || it.knows_views())
    }
}

impl BrokerRegistration {
    /// Whether it has registered this feature.
    #[must_use]
    pub fn has_feature(&self, name: &str) -> bool {
        self.features.iter().any(|feature| feature.name == name)
    }

    /// For how many replicas it has memory. Apache Kafka does not say.
    #[must_use]
    pub fn replicas_max(&self) -> Option<usize> {
        let feature = self.features.iter().find(|feature| feature.name == KALDA_REPLICAS_MAX)?;
        Some(usize::try_from(feature.max).ok()? * REPLICAS_PER_LEVEL)
    }

    /// Whether it serves the source of a view.
    #[must_use]
    pub fn knows_views(&self) -> bool {
        self.has_feature(KALDA_VERSION)
    }

    /// Whether it can serve diskless topics.
    #[must_use]
    pub fn has_object_store(&self) -> bool {
        self.has_feature(KALDA_OBJECT_STORE)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kalda_protocol::stored::metadata::{BrokerFeature, RegisterBrokerRecord};

    use super::*;

    #[test]
    fn a_running_broker_of_kafka_counts_for_all_nodes() {
        let broker = |(broker_id, name, fenced): (i32, &str, bool)| {
            let features = vec![BrokerFeature { name: name.to_owned(), ..Default::default() }];
            let record = RegisterBrokerRecord { broker_id, features, fenced, ..Default::default() };
            (BrokerId(broker_id), Arc::new(BrokerRegistration::from(&record)))
        };
        for (is_fenced, expected) in [(false, [false; 3]), (true, [true, false, false])] {
            let brokers = [(1, KALDA_VERSION, false), (2, "share.version", is_fenced)].map(broker);
            let image = Image { brokers: Arc::new(brokers.into()), ..Image::default() };
            assert_eq!([1, 2, 3].map(|id| image.is_kalda_among_kalda(BrokerId(id))), expected);
        }
    }

    /// The features in the registrations of these releases.
    #[test]
    fn release_0_1_0_is_known_by_its_features() {
        let with = |features: &[(&str, i16)]| {
            let feature = |&(name, max): &(&str, i16)| SupportedFeature {
                name: name.to_owned(),
                min: 0,
                max,
            };
            is_unsupported_release(&Vec::from_iter(features.iter().map(feature)))
        };
        let newest = [
            ("metadata.version", 33),
            ("share.version", 2),
            (KALDA_VERSION, 1),
            (KALDA_TABLE_COLUMNS, 1),
        ];
        assert!(with(&[("metadata.version", 27)]), "the first build");
        assert!(with(&newest[..3]), "the last build");
        assert!(!with(&newest), "0.1.1");
        assert!(!with(&newest[..2]), "Kafka 4.4");
        assert!(!with(&[("metadata.version", 27), ("share.version", 1)]), "Kafka 4.1");
        assert!(!with(&[("metadata.version", 25)]), "Kafka 4.0");
    }
}
