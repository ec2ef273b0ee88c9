//! The settings of the topics that hold the records of coordinators, whichever request creates them
//! (`DefaultAutoTopicCreationManager.creatableTopic`).

pub(crate) use kalda_metadata::config::DEFAULT_REPLICAS;
use kalda_metadata::config::InvalidConfig;
use kalda_metadata::{ConfigResource, Image, TopicImage};
use kalda_model::BrokerId;
use kalda_protocol::messages::broker_heartbeat::WantedReplicas;
use kalda_protocol::messages::create_topics::{CreatableTopic, CreatableTopicConfig};

use super::{Reader, Settings};

/// The topic with groups and their offsets.
pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// From this number of replicas on, one can be offline while the others accept records.
const REPLICAS_TO_SPARE_ONE: i16 = 3;

const CLEANUP_POLICY: &str = "cleanup.policy";

static INTERNAL_TOPICS: [InternalTopic; 3] =
    [InternalTopic::OFFSETS, InternalTopic::TRANSACTIONS, InternalTopic::SHARE_GROUPS];

/// An internal topic and the keys of the broker's settings for it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InternalTopic {
    pub(crate) name: &'static str,
    pub(crate) partitions: &'static str,
    replication_factor: &'static str,
    segment_bytes: &'static str,
    min_insync_replicas: Option<&'static str>,
    /// Settings of the topic that no setting of the broker changes.
    fixed: &'static [(&'static str, &'static str)],
    settings: fn(&Settings) -> &InternalTopicSettings,
}

/// The broker's settings for an internal topic.
#[derive(Clone, Debug)]
pub(crate) struct InternalTopicSettings {
    partitions: i32,
    replication_factor: i16,
    /// Whether the replication factor is the default, which is lowered in a small cluster.
    is_default_factor: bool,
    segment_bytes: i32,
    /// Only a given value; the default depends on the number of replicas.
    min_insync_replicas: Option<i16>,
}

impl InternalTopicSettings {
    pub(crate) fn read(topic: &InternalTopic, from: &Reader<'_>) -> Result<Self, InvalidConfig> {
        let min_isr = topic.min_insync_replicas.filter(|key| from.given(key));
        Ok(Self {
            partitions: from.number(topic.partitions)?,
            replication_factor: from.number(topic.replication_factor)?,
            is_default_factor: !from.given(topic.replication_factor),
            segment_bytes: from.number(topic.segment_bytes)?,
            min_insync_replicas: min_isr.map(|key| from.number(key)).transpose()?,
        })
    }
}

impl InternalTopic {
    /// The groups and their offsets.
    pub(crate) const OFFSETS: Self = Self {
        name: OFFSETS_TOPIC,
        partitions: "offsets.topic.num.partitions",
        replication_factor: "offsets.topic.replication.factor",
        segment_bytes: "offsets.topic.segment.bytes",
        min_insync_replicas: None,
        fixed: &[(CLEANUP_POLICY, "compact"), ("compression.type", "producer")],
        settings: |settings| &settings.offsets_topic,
    };

    /// The state of transactions.
    pub(crate) const TRANSACTIONS: Self = Self {
        name: "__transaction_state",
        partitions: "transaction.state.log.num.partitions",
        replication_factor: "transaction.state.log.replication.factor",
        segment_bytes: "transaction.state.log.segment.bytes",
        min_insync_replicas: Some("transaction.state.log.min.isr"),
        fixed: &[
            (CLEANUP_POLICY, "compact"),
            ("compression.type", "uncompressed"),
            ("unclean.leader.election.enable", "false"),
        ],
        settings: |settings| &settings.transaction_topic,
    };

    /// The delivery states of share groups.
    pub(crate) const SHARE_GROUPS: Self = Self {
        name: "__share_group_state",
        partitions: "share.coordinator.state.topic.num.partitions",
        replication_factor: "share.coordinator.state.topic.replication.factor",
        segment_bytes: "share.coordinator.state.topic.segment.bytes",
        min_insync_replicas: Some("share.coordinator.state.topic.min.isr"),
        fixed: &[
            (CLEANUP_POLICY, "delete"),
            ("compression.type", "producer"),
            ("retention.ms", "-1"),
        ],
        settings: |settings| &settings.share_topic,
    };

    /// The internal topic with that name, if it is one.
    pub(crate) fn named(name: &str) -> Option<&'static Self> {
        // Called for each partition of a Produce request, so this check must be fast.
        if !name.starts_with("__") {
            return None;
        }
        INTERNAL_TOPICS.iter().find(|topic| topic.name == name)
    }

    /// The request to create the topic with the broker's settings.
    pub(crate) fn creatable(&self, settings: &Settings, registered: usize) -> CreatableTopic {
        let mut topic = CreatableTopic {
            name: self.name.to_owned(),
            num_partitions: -1,
            replication_factor: -1,
            ..CreatableTopic::default()
        };
        self.complete(&mut topic, settings, registered);
        topic
    }

    /// Adds the defaults to a request that creates this topic. Explicit values are kept, as in
    /// Kafka.
    pub(crate) fn complete(
        &self,
        requested: &mut CreatableTopic,
        settings: &Settings,
        registered: usize,
    ) {
        if requested.assignments.is_empty() {
            if requested.num_partitions == -1 {
                requested.num_partitions = (self.settings)(settings).partitions;
            }
            if requested.replication_factor == -1 {
                requested.replication_factor = self.replicas(settings, registered);
                requested.kalda_may_grow = true;
            }
        }
        let replicas = match requested.assignments.first() {
            Some(first) => i16::try_from(first.broker_ids.len()).unwrap_or(i16::MAX),
            None => requested.replication_factor,
        };
        for (name, value) in self.topic_settings(settings, replicas) {
            if !requested.configs.iter().any(|config| config.name == name) {
                let name = name.to_owned();
                requested.configs.push(CreatableTopicConfig { name, value: Some(value) });
            }
        }
    }

    /// The number of partitions in the setting of the broker.
    pub(crate) fn configured_partitions(&self, settings: &Settings) -> i32 {
        (self.settings)(settings).partitions
    }

    fn topic_settings(&self, settings: &Settings, replicas: i16) -> Vec<(&'static str, String)> {
        let fixed = self.fixed.iter().map(|(name, value)| (*name, (*value).to_owned()));
        let segment_bytes = (self.settings)(settings).segment_bytes.to_string();
        let min_isr = self.min_isr(settings, replicas).to_string();
        let own = [("segment.bytes", segment_bytes), ("min.insync.replicas", min_isr)];
        fixed.chain(own).collect()
    }

    /// How many replicas the topic gets. The default is lowered to the number of registered brokers, so that
    /// groups work in a cluster of one. Fenced brokers count: a topic that is created while a broker is away
    /// gets as many replicas as at any other time.
    fn replicas(&self, settings: &Settings, registered: usize) -> i16 {
        let own = (self.settings)(settings);
        if !own.is_default_factor {
            return own.replication_factor;
        }
        own.replication_factor.min(i16::try_from(registered).unwrap_or(i16::MAX)).max(1)
    }

    /// The `min.insync.replicas` for a topic with `replicas` replicas.
    fn min_isr(&self, settings: &Settings, replicas: i16) -> i16 {
        (self.settings)(settings).min_insync_replicas.unwrap_or(default_min_isr(replicas))
    }

    /// The settings that an existing topic needs so that it loses no state. Empty if its cleanup
    /// policy is correct. An operator may extend the policy, and choose all other settings.
    pub(crate) fn repairs(
        &self,
        settings: &Settings,
        image: &Image,
        topic: &TopicImage,
    ) -> Vec<(&'static str, String)> {
        let own = image.configs.of(&ConfigResource::topic(&topic.name));
        let own = |name: &str| own.and_then(|settings| settings.get(name));
        let replicas = topic.partitions.values().next().map_or(1, |it| it.replicas.len());
        let replicas = i16::try_from(replicas).unwrap_or(i16::MAX);
        let mut settings = self.topic_settings(settings, replicas);
        let is_kept = |name: &str, value: &str| match own(name) {
            Some(set) if name == CLEANUP_POLICY => set.split(',').any(|it| it.trim() == value),
            set => set.is_some(),
        };
        if settings.iter().any(|(name, value)| *name == CLEANUP_POLICY && is_kept(name, value)) {
            return Vec::new();
        }
        settings.retain(|(name, value)| !is_kept(name, value));
        settings
    }
}

/// The `min.insync.replicas` of an internal topic, unless a setting names it.
pub(crate) fn default_min_isr(replicas: i16) -> i16 {
    if replicas >= REPLICAS_TO_SPARE_ONE { 2 } else { 1 }
}

/// The internal topics that could have more of the replicas that the settings ask for. Brokers may have different
/// settings, so only the leader of a topic's first partition asks for it.
pub(crate) fn wanted_replicas(
    settings: &Settings,
    image: &Image,
    own: BrokerId,
) -> Vec<WantedReplicas> {
    let of_coordinators = INTERNAL_TOPICS.iter().map(|topic| {
        let given = (topic.settings)(settings);
        (topic.name, given.replication_factor, given.min_insync_replicas)
    });
    let of_tier = settings.tier.as_ref().map(|tier| {
        let replicas = tier.topic.replication_factor.unwrap_or(DEFAULT_REPLICAS);
        (kalda_tier::METADATA_TOPIC, replicas, tier.topic.min_isr)
    });
    let all =
        of_coordinators.chain(of_tier).chain([(&*settings.schemas_topic, DEFAULT_REPLICAS, None)]);
    let wanted = all.filter_map(|(name, replication_factor, min_isr)| {
        let partitions = &image.topics.by_name(name)?.partitions;
        let possible = image.brokers.len().min(usize::try_from(replication_factor).ok()?);
        let is_short = partitions.values().any(|partition| partition.replicas.len() < possible);
        (is_short && partitions.get(&0)?.leader == own).then(|| WantedReplicas {
            topic: name.to_owned(),
            replication_factor,
            min_insync_replicas: min_isr.unwrap_or(default_min_isr(replication_factor)),
        })
    });
    wanted.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::BrokerConfig;

    fn config(settings: &[(&str, &str)]) -> Settings {
        let settings: Vec<_> =
            settings.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        BrokerConfig::load(None, [], &settings).unwrap().0.settings
    }

    fn setting<'a>(topic: &'a CreatableTopic, name: &str) -> Option<&'a str> {
        let found = topic.configs.iter().find(|config| config.name == name)?;
        found.value.as_deref()
    }

    #[test]
    fn configured_replication_factors_are_kept_and_the_default_is_capped() {
        let replication = |registered, settings: &[(&str, &str)]| {
            let config = config(settings);
            let of = |topic: InternalTopic| {
                let replicas = topic.replicas(&config, registered);
                (replicas, topic.min_isr(&config, replicas))
            };
            (of(InternalTopic::OFFSETS), of(InternalTopic::TRANSACTIONS))
        };
        assert_eq!(replication(1, &[]), ((1, 1), (1, 1)));
        assert_eq!(replication(2, &[]), ((2, 1), (2, 1)));
        assert_eq!(replication(3, &[]), ((3, 2), (3, 2)));
        assert_eq!(replication(9, &[]), ((3, 2), (3, 2)));
        let requested = [
            ("offsets.topic.replication.factor", "5"),
            ("transaction.state.log.replication.factor", "1"),
            ("transaction.state.log.min.isr", "2"),
        ];
        // The controller rejects impossible values, as Kafka does.
        assert_eq!(replication(1, &requested), ((5, 2), (1, 2)));
    }

    #[test]
    fn defaults_are_added_to_a_request_and_explicit_values_are_kept() {
        let config = config(&[("offsets.topic.num.partitions", "7")]);
        let topic = InternalTopic::named("__consumer_offsets").unwrap();
        let open = topic.creatable(&config, 3);
        assert_eq!((open.num_partitions, open.replication_factor), (7, 3));
        assert_eq!(setting(&open, "cleanup.policy"), Some("compact"));
        assert_eq!(setting(&open, "segment.bytes"), Some("104857600"));
        let mut requested = CreatableTopic {
            num_partitions: 2,
            replication_factor: 1,
            configs: vec![CreatableTopicConfig {
                name: "segment.bytes".to_owned(),
                value: Some("1000000".to_owned()),
            }],
            ..open
        };
        topic.complete(&mut requested, &config, 3);
        assert_eq!((requested.num_partitions, requested.replication_factor), (2, 1));
        assert_eq!(setting(&requested, "segment.bytes"), Some("1000000"));
        assert_eq!(setting(&requested, "min.insync.replicas"), Some("1"));
        let shares = InternalTopic::named("__share_group_state").unwrap().creatable(&config, 1);
        assert_eq!(setting(&shares, "cleanup.policy"), Some("delete"));
        assert_eq!(setting(&shares, "retention.ms"), Some("-1"));
        assert!(InternalTopic::named("__consumer_offset").is_none());
    }
}
