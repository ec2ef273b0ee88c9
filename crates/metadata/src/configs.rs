//! The dynamic settings of each resource.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_model::BrokerId;
use kalda_protocol::stored::metadata::ConfigRecord;

/// The type of a resource with settings, with its number in requests (`ConfigResource.Type`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(i8)]
pub enum ResourceType {
    /// A topic, by name.
    Topic = 2,
    /// A broker, by id. The empty name stands for the default of all brokers.
    Broker = 4,
    /// The log levels of a broker.
    BrokerLogger = 8,
    /// A client-metrics subscription, by name.
    ClientMetrics = 16,
    /// A group, by id.
    Group = 32,
}

impl ResourceType {
    /// The type with this number.
    #[must_use]
    pub fn from_wire(number: i8) -> Option<Self> {
        [Self::Topic, Self::Broker, Self::BrokerLogger, Self::ClientMetrics, Self::Group]
            .into_iter()
            .find(|kind| *kind as i8 == number)
    }
}

/// A resource with settings.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ConfigResource {
    /// The type.
    pub kind: ResourceType,
    /// The name or id.
    pub name: Arc<str>,
}

impl ConfigResource {
    /// A topic.
    #[must_use]
    pub fn topic(name: &str) -> Self {
        Self { kind: ResourceType::Topic, name: name.into() }
    }

    /// A broker.
    #[must_use]
    pub fn broker(id: BrokerId) -> Self {
        Self { kind: ResourceType::Broker, name: id.to_string().into() }
    }

    /// The default of all brokers.
    #[must_use]
    pub fn broker_default() -> Self {
        Self { kind: ResourceType::Broker, name: "".into() }
    }
}

/// The settings of one resource, by name.
pub type ConfigMap = BTreeMap<String, String>;

/// All dynamic settings.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConfigsImage {
    by_resource: BTreeMap<ConfigResource, Arc<ConfigMap>>,
}

impl ConfigsImage {
    /// The settings of `resource`.
    #[must_use]
    pub fn of(&self, resource: &ConfigResource) -> Option<&Arc<ConfigMap>> {
        self.by_resource.get(resource)
    }

    /// A setting of `resource`.
    #[must_use]
    pub fn value(&self, resource: &ConfigResource, name: &str) -> Option<&str> {
        self.by_resource.get(resource)?.get(name).map(String::as_str)
    }

    /// All resources with settings.
    pub fn iter(&self) -> impl Iterator<Item = (&ConfigResource, &Arc<ConfigMap>)> {
        self.by_resource.iter()
    }

    pub(crate) fn replay(&mut self, resource: &ConfigResource, record: &ConfigRecord) {
        self.set(resource, &record.name, record.value.as_deref());
    }

    /// Changes a setting, or removes it with `None`.
    pub fn set(&mut self, resource: &ConfigResource, name: &str, value: Option<&str>) {
        let map = Arc::make_mut(self.by_resource.entry(resource.clone()).or_default());
        match value {
            Some(value) => map.insert(name.to_owned(), value.to_owned()),
            None => map.remove(name),
        };
        if map.is_empty() {
            self.by_resource.remove(resource);
        }
    }

    pub(crate) fn remove_resource(&mut self, resource: &ConfigResource) {
        self.by_resource.remove(resource);
    }
}
