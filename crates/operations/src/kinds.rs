//! What kind each topic is, and which changes make sense for that kind. The brokers still decide.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_client::Connection;
use kalda_client::admin::Operation;
use kalda_client::{Admin, Error, Result};
use kalda_extensions::conflicts::{Feature, Verdict, verdict};
use kalda_extensions::settings::{
    DELETION_PROTECTION, ERASE_ORDERS, Purpose, applies_to_views, is_topic_state,
};
use kalda_extensions::state::{mirror, shrink};
use kalda_extensions::tables;
use kalda_model::{CollectTree as _, Uuid};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use kalda_protocol::messages::metadata::MetadataRequest;

const POLICY: &str = "cleanup.policy";
const TIER: &str = "remote.storage.enable";
const DISKLESS: &str = "diskless.enable";
/// The setting that makes a topic a view.
pub const SOURCE: &str = "view.source";
const FILTER: &str = "view.filter";
/// The settings that decide the kind.
const SETTINGS: [&str; 10] = [
    DELETION_PROTECTION,
    POLICY,
    TIER,
    DISKLESS,
    SOURCE,
    FILTER,
    ERASE_ORDERS,
    mirror::STATE,
    shrink::LEASE,
    tables::MODE,
];
/// The type of resource in DescribeConfigs.
const TOPIC: i8 = 2;
const TOPICS_PER_REQUEST: usize = 1_000;

/// What a topic is.
#[derive(Debug, Default)]
pub struct Kind {
    /// Its id.
    pub id: Uuid,
    is_internal: bool,
    /// `None` if the user may not see them.
    settings: Option<BTreeMap<String, String>>,
    /// The views whose settings the user may see.
    pub views: Vec<String>,
    /// What a view is because its source is.
    of_source: Vec<Feature>,
    is_shrinking: bool,
}

/// A change of a topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    /// New records.
    Produce,
    /// More partitions.
    Grow,
    /// The deletion of all records.
    Empty,
    /// The deletion of the topic.
    Delete,
}

/// The kind of one topic. Only the settings of the others name its views and its shrink.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn of(admin: &Admin, topic: &str) -> Result<Kind> {
    let found = all(admin).await?.remove(topic);
    found.ok_or_else(|| Error::Api {
        code: ErrorCode::UnknownTopicOrPartition,
        message: format!("there is no topic {topic}"),
    })
}

/// The kinds of all topics that the user may describe.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn all(admin: &Admin) -> Result<BTreeMap<String, Kind>> {
    let mut kinds = all_from(admin.random_connection().await).await;
    // The cluster may still list a broker that has just died.
    if matches!(kinds, Err(Error::Disconnected { .. })) {
        for node in admin.nodes().await? {
            kinds = all_from(admin.connection(node.id).await).await;
            if !matches!(kinds, Err(Error::Disconnected { .. })) {
                break;
            }
        }
    }
    kinds
}

async fn all_from(broker: Result<Arc<Connection>>) -> Result<BTreeMap<String, Kind>> {
    let broker = broker?;
    let request = MetadataRequest {
        topics: None,
        include_topic_authorized_operations: true,
        ..MetadataRequest::default()
    };
    let (mut all, mut resources) = (BTreeMap::new(), Vec::new());
    for topic in broker.call(&request).await?.topics {
        let Some(name) = topic.name else { continue };
        // Each refused topic would be a line in the audit log.
        if topic.topic_authorized_operations & (1 << Operation::DescribeConfigs.code()) != 0 {
            resources.push(DescribeConfigsResource {
                resource_type: TOPIC,
                resource_name: name.clone(),
                configuration_keys: Some(SETTINGS.map(str::to_owned).into()),
            });
        }
        let is_internal = topic.is_internal || is_internal(&name);
        all.insert(name, Kind { id: topic.topic_id, is_internal, ..Kind::default() });
    }
    for some in resources.chunks(TOPICS_PER_REQUEST) {
        let request = DescribeConfigsRequest { resources: some.to_vec(), ..Default::default() };
        let results = broker.call(&request).await?.results.into_iter();
        for result in results.filter(|it| it.error_code == ErrorCode::None.code()) {
            let Some(kind) = all.get_mut(&result.resource_name) else { continue };
            let values = result.configs.into_iter().filter_map(|it| Some((it.name, it.value?)));
            kind.settings = Some(values.collect_tree());
        }
    }
    link(&mut all);
    Ok(all)
}

/// The topics whose names begin with one of the prefixes. It leaves out internal topics, and the views of the others.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn with_prefixes(admin: &Admin, prefixes: &[String]) -> Result<Vec<String>> {
    let mut all = all(admin).await?;
    all.retain(|name, _| !is_internal(name) && prefixes.iter().any(|it| name.starts_with(it)));
    let shows_one = |kind: &Kind| kind.view().0.is_some_and(|source| all.contains_key(source));
    Ok(all.iter().filter(|(_, kind)| !shows_one(kind)).map(|(name, _)| name.clone()).collect())
}

/// Whether a topic holds state of the cluster. The brokers say so only of their coordinators' topics.
#[must_use]
pub fn is_internal(name: &str) -> bool {
    name.starts_with("__") || name == "_schemas"
}

/// Tells each topic of its views, of the features of its source, and of its shrink.
fn link(all: &mut BTreeMap<String, Kind>) {
    let views =
        all.iter().filter_map(|(name, it)| Some((name.clone(), it.setting(SOURCE)?.to_owned())));
    for (view, source) in Vec::from_iter(views) {
        let Some(source) = all.get_mut(&source) else { continue };
        source.views.push(view.clone());
        let shared =
            source.features().filter(|it| verdict(Feature::View, *it) == Verdict::OfSource);
        let shared = shared.collect();
        all.entry(view).and_modify(|it| it.of_source = shared);
    }
    let leases = all.values().filter_map(|it| shrink::Lease::parse(it.setting(shrink::LEASE)?));
    let originals = Vec::from_iter(leases.map(|it| it.original));
    all.values_mut().for_each(|it| it.is_shrinking = originals.contains(&it.id));
}

impl Kind {
    /// A kind without what other topics say about it.
    #[must_use]
    pub fn with(settings: BTreeMap<String, String>) -> Self {
        Self { settings: Some(settings), ..Self::default() }
    }

    /// A word for each of its features.
    #[must_use]
    pub fn labels(&self) -> Vec<&'static str> {
        let is_alias = self.setting(FILTER).is_none();
        let label = |feature| match feature {
            Feature::Compaction => "compacted",
            Feature::Tier => "tiered",
            Feature::Diskless => "diskless",
            Feature::View if is_alias => "alias",
            Feature::View => "view",
            Feature::Source => "has views",
            Feature::Erasure => "erasing",
            Feature::Shrink => "shrinking",
            Feature::Mirror => "mirrored",
            Feature::Table => "iceberg",
        };
        self.features().map(label).chain(self.is_internal.then_some("internal")).collect()
    }

    /// Whether the user may see its settings.
    #[must_use]
    pub fn is_known(&self) -> bool {
        self.settings.is_some()
    }

    /// The source of a view, and its filter.
    #[must_use]
    pub fn view(&self) -> (Option<&str>, Option<&str>) {
        (self.setting(SOURCE), self.setting(FILTER))
    }

    /// Whether it has a feature, also through its source.
    #[must_use]
    pub fn has(&self, feature: Feature) -> bool {
        let is_on = |name| self.setting(name).is_some_and(|it| it.eq_ignore_ascii_case("true"));
        match feature {
            _ if self.of_source.contains(&feature) => true,
            Feature::Compaction => self.setting(POLICY).is_some_and(|it| it.contains("compact")),
            Feature::Tier => is_on(TIER),
            Feature::Diskless => is_on(DISKLESS),
            Feature::View => self.setting(SOURCE).is_some(),
            Feature::Source => !self.views.is_empty(),
            Feature::Erasure => self.setting(ERASE_ORDERS).is_some(),
            Feature::Shrink => self.is_shrinking,
            Feature::Mirror => self.setting(mirror::STATE).is_some_and(mirror::is_copy),
            Feature::Table => self.setting(tables::MODE).and_then(tables::Mode::parse).is_some(),
        }
    }

    /// Whether a user can change the setting `name`.
    #[must_use]
    pub fn takes(&self, name: &str) -> bool {
        let can_get = |gets| {
            self.has(gets)
                || self.features().all(|has| !matches!(verdict(has, gets), Verdict::Refused(_)))
        };
        match name {
            _ if is_topic_state(name) => false,
            SOURCE => false,
            FILTER => self.setting(FILTER).is_some(),
            _ if self.has(Feature::View) => applies_to_views(name),
            TIER => can_get(Feature::Tier),
            DISKLESS => can_get(Feature::Diskless),
            _ => Purpose::Topic.includes(name),
        }
    }

    /// Why the change would be refused, or would do harm.
    #[must_use]
    pub fn obstacle(&self, change: Change) -> Option<&'static str> {
        if self.is_internal {
            return Some("it holds state of the cluster");
        }
        if self.settings.is_none() && change == Change::Empty {
            return Some(
                "you need the right DescribeConfigs, because a mirror must keep its records",
            );
        }
        if matches!(change, Change::Empty | Change::Delete) && self.is_protected() {
            return Some("it is protected; remove its setting deletion.protection first");
        }
        // What a view has from its source matters less than that it is a view.
        let features = self.has(Feature::View).then_some(Feature::View).into_iter();
        features.chain(self.features()).find_map(|has| self.obstacle_of(has, change))
    }

    /// Whether nobody may delete the topic or its records.
    #[must_use]
    pub fn is_protected(&self) -> bool {
        self.setting(DELETION_PROTECTION).is_some_and(|on| on.eq_ignore_ascii_case("true"))
    }

    /// The table of conflicts has only features, so the changes have theirs here. A new feature does not compile
    /// until it is decided, and a test holds the results against a broker.
    fn obstacle_of(&self, has: Feature, change: Change) -> Option<&'static str> {
        let (applies, why) = match has {
            Feature::Compaction => (
                change == Change::Empty
                    && self.setting(POLICY).is_some_and(|it| !it.contains("delete")),
                "it is only compacted; set cleanup.policy=compact,delete first",
            ),
            Feature::View => (
                change != Change::Delete
                    && (change != Change::Produce || self.setting(FILTER).is_some()),
                "it has the records and the partitions of its source",
            ),
            Feature::Source => (change == Change::Delete, "it has views; delete these first"),
            Feature::Shrink => (
                matches!(change, Change::Grow | Change::Empty),
                "it is being shrunk; wait until that has ended",
            ),
            // The brokers accept more partitions and a later start, but then the mirror cannot be switched.
            Feature::Mirror => (
                change != Change::Delete,
                "it is the copy of a mirror; run `kalda mirror switch` first",
            ),
            Feature::Tier | Feature::Diskless | Feature::Erasure | Feature::Table => return None,
        };
        applies.then_some(why)
    }

    fn features(&self) -> impl Iterator<Item = Feature> {
        Feature::ALL.into_iter().filter(|it| self.has(*it))
    }

    fn setting(&self, name: &str) -> Option<&str> {
        Some(self.settings.as_ref()?.get(name)?.trim()).filter(|it| !it.is_empty())
    }
}
