//! The settings that cannot change while the broker runs: read, checked and typed once.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;

use kalda_client::Properties;
use kalda_client::config::providers;
use kalda_controller::INITIAL_USER;
use kalda_metadata::config::{broker_key, effect, listener_key, topic_rule_key};
use kalda_model::{BrokerId, CollectTree as _};
use kalda_security::sasl::ALLOWED_URLS;
use kalda_security::sasl::scram::HashedUser;
use kalda_security::{JvmProperties, SecurityProtocol};

use super::environment::EnvironmentSettings;
use super::listeners::{
    Address, AdvertisedHost, Listener, parse_addresses, parse_protocol_map, protocol_of,
};
use super::misspelt::Misspelt;
use super::peers::{self, PeerSign};
use super::quorum::QuorumConfig;
use super::settings::{DynamicSettings, Settings, is_for_tier};
use super::{relations, retired};
use crate::config::connections::parse_overrides;
use crate::config::cordoned;

/// The default of `log.dirs`.
const DEFAULT_LOG_DIR: &str = "kalda-data";
/// The default of `node.id`.
const DEFAULT_NODE_ID: &str = "1";

/// The settings that belong to Kafka's authorizer, and not to the broker itself.
pub(super) const OF_AUTHORIZER: [&str; 2] = ["super.users", "allow.everyone.if.no.acl.found"];

/// With this variable at `true`, `CLUSTER_ID` is only the id of a new cluster: that of the disks or of the running
/// controllers wins. The Helm chart sets it, because its Secret with the id can be newer than the disks.
pub const KEEP_CLUSTER_ID: &str = "KALDA_KEEP_CLUSTER_ID";

/// An invalid setting. The text is one line that says what to do.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(pub String);

/// A message about a setting without effect, logged at the start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Warning(pub String);

/// The configuration of a broker.
#[derive(Clone, Debug)]
pub struct BrokerConfig {
    /// `node.id`.
    pub node_id: BrokerId,
    /// `log.dirs`, absolute or relative to the working directory.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`, the first of the log directories by default.
    pub metadata_log_dir: PathBuf,
    /// The roles of this node (`process.roles`).
    pub roles: Roles,
    /// The addresses for clients and other nodes.
    pub listeners: Vec<Listener>,
    /// The settings to find the controllers.
    pub quorum: QuorumConfig,
    /// The listener for requests of other brokers (`inter.broker.listener.name`).
    pub inter_broker_listener: String,
    /// `CLUSTER_ID`. Used only if the directories do not have a cluster id yet.
    pub cluster_id: Option<String>,
    /// [`KEEP_CLUSTER_ID`].
    pub(crate) keeps_cluster_id: bool,
    /// What suggests other nodes, although the settings form no quorum with them.
    pub peer_sign: Option<PeerSign>,
    /// All settings that were given. DescribeConfigs returns them as static.
    pub values: BTreeMap<String, String>,
    /// The settings for single listeners, without `listener.name.`.
    pub(crate) listener_values: BTreeMap<String, String>,
    /// The settings of the parts of the broker.
    pub(crate) settings: Settings,
    /// The options for Java in the environment, which can name accounts and a trust store.
    pub(crate) jvm: JvmProperties,
    /// In a container: the machine that publishes its ports. Clients that connect to a published port have this
    /// address, and reach the broker at `localhost`.
    pub container_host: Option<IpAddr>,
}

/// The roles of a node (`process.roles`); both by default.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Roles {
    /// It hosts partitions and serves clients.
    pub broker: bool,
    /// It has the metadata log, and can be the active controller.
    pub controller: bool,
}

impl BrokerConfig {
    /// Combines the properties file, the environment variables and the command line. Later sources
    /// win.
    ///
    /// # Errors
    /// A value is invalid, or a combination of settings is.
    pub fn load(
        file: Option<&[u8]>,
        environment: impl IntoIterator<Item = (String, String)>,
        overrides: &[(String, String)],
    ) -> Result<(Self, Vec<Warning>), ConfigError> {
        let file = Properties::from_bytes(file.unwrap_or_default());
        let environment: BTreeMap<String, String> = environment.into_iter().collect_tree();
        let mut values: BTreeMap<String, String> =
            file.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect_tree();
        let from_environment = EnvironmentSettings::read(&environment).map_err(ConfigError)?;
        values.extend(from_environment.values);
        let jvm = JvmProperties::of(|name| environment.get(name).cloned());
        let allowed = jvm.get(ALLOWED_URLS).map(str::to_owned);
        values.extend(allowed.map(|urls| (ALLOWED_URLS.to_owned(), urls)));
        values.extend(overrides.iter().cloned());
        Self::include(&mut values)?;
        let has_authorizer =
            values.get("authorizer.class.name").is_some_and(|class| !class.trim().is_empty());
        for (name, value) in &values {
            if let Some(reason) = retired::unprotected(name, value, has_authorizer) {
                return Err(ConfigError(format!("{name}: {reason}")));
            }
        }
        providers::resolve(&mut values, &environment).map_err(ConfigError)?;
        // As in Kafka, blanks around a value never belong to it, wherever it comes from.
        for value in values.values_mut() {
            *value = value.trim_matches(|char| char <= ' ').to_owned();
        }
        let mut warnings = Vec::new();
        let listener_values = values.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix("listener.name.")?.to_owned(), value.clone()))
        });
        let listener_values = listener_values.collect_tree();
        let given = values.clone();
        check(&mut values, &from_environment.variables, &mut warnings)?;
        let cluster_id = ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];
        let cluster_id = cluster_id.iter().find_map(|name| environment.get(*name).cloned());
        let config = Self::typed(values, listener_values, cluster_id).map_err(ConfigError)?;
        for (misspelt, value) in Misspelt::of_listeners(&config) {
            warnings.push(misspelt.judge(value)?);
        }
        let peer_sign = peers::sign(&config, &given);
        if peer_sign.is_none() && peers::relies_on_zookeeper(&config, &given) {
            let line = "this node is a cluster of its own: other brokers with the same zookeeper.connect do not share its topics";
            warnings.push(Warning(line.to_owned()));
        }
        let keeps_cluster_id = environment.get(KEEP_CLUSTER_ID).is_some_and(|it| it == "true");
        Ok((Self { keeps_cluster_id, peer_sign, jvm, ..config }, warnings))
    }

    fn typed(
        mut values: BTreeMap<String, String>,
        listener_values: BTreeMap<String, String>,
        cluster_id: Option<String>,
    ) -> Result<Self, String> {
        let node_id = node_id(&mut values)?;
        let dirs = values.get("log.dirs").or_else(|| values.get("log.dir"));
        let dirs = dirs.cloned().unwrap_or_else(|| DEFAULT_LOG_DIR.to_owned());
        values.entry("log.dirs".to_owned()).or_insert_with(|| dirs.clone());
        let mut log_dirs: Vec<PathBuf> = Vec::new();
        for dir in dirs.split(',').map(str::trim).filter(|dir| !dir.is_empty()) {
            if log_dirs.contains(&PathBuf::from(dir)) {
                return Err(format!("log.dirs: `{dir}` is named twice"));
            }
            log_dirs.push(dir.into());
        }
        cordoned::check(values.get(cordoned::KEY).map_or("", String::as_str), &log_dirs)?;
        let first = log_dirs.first().ok_or("log.dirs: name at least one directory")?;
        let metadata_log_dir = values.get("metadata.log.dir").map_or(first.clone(), PathBuf::from);
        let roles = roles(&values);
        let quorum = QuorumConfig::read(&values, node_id, roles)?;
        let listeners = listeners(&values, roles, &quorum)?;
        let inter_broker_listener = inter_broker_listener(&values, roles, &listeners)?;
        if let Some(fault) = relations::faults(&values).into_iter().next() {
            return Err(fault);
        }
        if let Some(text) = values.get(INITIAL_USER).filter(|text| !text.is_empty()) {
            text.parse::<HashedUser>().map_err(|invalid| format!("{INITIAL_USER}: {invalid}"))?;
        }
        DynamicSettings::read(&values).map_err(|invalid| invalid.to_string())?;
        let overrides = "max.connections.per.ip.overrides";
        let value = values.get(overrides).map_or("", String::as_str);
        parse_overrides(value).map_err(|problem| format!("{overrides}: {problem}"))?;
        Ok(Self {
            node_id,
            log_dirs,
            metadata_log_dir,
            roles,
            listeners,
            quorum,
            inter_broker_listener,
            cluster_id,
            keeps_cluster_id: false,
            peer_sign: None,
            settings: Settings::read(&values).map_err(|invalid| invalid.to_string())?,
            values,
            listener_values,
            jvm: JvmProperties::default(),
            container_host: None,
        })
    }

    /// The layers of a listener, which may exist only on other nodes.
    pub(crate) fn protocol_of(&self, listener: &str) -> Result<SecurityProtocol, String> {
        if let Some(own) = self.listeners.iter().find(|own| own.name == listener) {
            return Ok(own.protocol);
        }
        let map = self.values.get("listener.security.protocol.map");
        let map = map.map(|map| parse_protocol_map(map)).unwrap_or_default();
        let is_controllers = self.quorum.listener_names.iter().any(|name| name == listener);
        match protocol_of(listener, &map) {
            Err(_) if is_controllers && map.is_empty() => Ok(SecurityProtocol::Plaintext),
            protocol => protocol,
        }
    }

    /// `log.dirs`, and `metadata.log.dir` if it is a different directory.
    pub fn directories(&self) -> impl Iterator<Item = &PathBuf> {
        let own = Some(&self.metadata_log_dir).filter(|dir| !self.log_dirs.contains(dir));
        self.log_dirs.iter().chain(own)
    }

    /// Whether no setting names another node.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        let has_both_roles = self.roles.broker && self.roles.controller;
        has_both_roles && !self.quorum.names_others() && !self.bootstraps_elsewhere()
    }

    /// Whether the bootstrap addresses may belong to another node. A node that should have joined
    /// that quorum must not elect itself, because that would create a second cluster.
    fn bootstraps_elsewhere(&self) -> bool {
        let own: Vec<&Listener> = self.listeners.iter().filter(|it| it.is_controllers).collect();
        let is_own = |server: &kalda_client::HostPort| {
            let is_loopback = matches!(&*server.host, "localhost" | "127.0.0.1" | "::1");
            own.iter().any(|listener| {
                let advertised = match &listener.advertised {
                    AdvertisedHost::Fixed { host, .. } => host.as_str(),
                    AdvertisedHost::AsDialled { .. } => "",
                };
                let is_host = [listener.host.as_str(), advertised].contains(&server.host.as_str());
                server.port == listener.port && (is_loopback || is_host)
            })
        };
        // Without a controller listener, the address can only mean this node.
        !own.is_empty() && !self.quorum.bootstrap.iter().all(is_own)
    }
}

fn node_id(values: &mut BTreeMap<String, String>) -> Result<BrokerId, String> {
    let old = values.get("broker.id").cloned();
    let new = values.get("node.id").cloned();
    if let (Some(old), Some(new)) = (&old, &new)
        && old != new
    {
        return Err(format!(
            "You must set `node.id` to the same value as `broker.id`: {new} and {old} differ"
        ));
    }
    let id = new.or(old).unwrap_or_else(|| DEFAULT_NODE_ID.to_owned());
    values.insert("node.id".to_owned(), id.clone());
    match id.trim().parse() {
        Ok(id) if id >= 0 => Ok(BrokerId(id)),
        _ => Err(format!("node.id: `{id}` is not a number of 0 or more")),
    }
}

/// Validates all values, and warns about unknown settings. `variables` has the environment variables of settings.
fn check(
    values: &mut BTreeMap<String, String>,
    variables: &BTreeMap<String, String>,
    warnings: &mut Vec<Warning>,
) -> Result<(), ConfigError> {
    let mut of_tier = BTreeSet::new();
    for (name, value) in values.iter() {
        if OF_AUTHORIZER.contains(&name.as_str()) {
            // `AccessControl` checks them.
        } else if is_for_tier(name, values) {
            of_tier.insert(name.clone());
        } else if topic_rule_key(name).is_some() {
            return Err(ConfigError(format!(
                "{name}: the cluster keeps the rules for topics, not the file of a node; remove it, and set the rule with `kalda apply`"
            )));
        } else if let Some(now) = retired::replacement(name) {
            warnings.push(Warning(format!("`{name}` is ignored, Kafka removed it: {now}")));
        } else if let Some(key) = broker_key(name) {
            if name == "broker.id" {
                warnings.push(Warning("`broker.id` is the old name of `node.id`".to_owned()));
            }
            let is_unset = value.is_empty() && key.default.is_none_or(str::is_empty);
            if !is_unset {
                key.validate(value).map_err(|invalid| ConfigError(invalid.to_string()))?;
            }
        } else if let Some(of_listener) = name.strip_prefix("listener.name.") {
            let refusal = listener_key(name).and_then(|key| effect(key.name).refusal(value));
            if let Some(reason) = refusal {
                return Err(ConfigError(format!("{name}: {reason}")));
            }
            let setting = of_listener.split_once('.').map_or("", |(_, setting)| setting);
            if setting.starts_with("max.connections.per.ip") {
                return Err(ConfigError(format!(
                    "{name}: this limit exists only for all listeners together; set {setting}, and remove this setting"
                )));
            }
            if let Some(key) = broker_key(setting).filter(|_| setting.starts_with("max.connection"))
            {
                key.validate(value).map_err(|invalid| ConfigError(invalid.to_string()))?;
            }
        } else {
            let variable = variables.get(name).map(String::as_str);
            warnings.push(Misspelt::setting(name, variable).judge(value)?);
        }
    }
    values.retain(|name, _| {
        broker_key(name).is_some()
            || OF_AUTHORIZER.contains(&name.as_str())
            || of_tier.contains(name)
    });
    Ok(())
}

fn roles(values: &BTreeMap<String, String>) -> Roles {
    let named = values.get("process.roles").map(String::as_str).unwrap_or_default();
    let has = |role: &str| named.split(',').any(|named| named.trim() == role);
    match (has("broker"), has("controller")) {
        (false, false) => Roles { broker: true, controller: true },
        (broker, controller) => Roles { broker, controller },
    }
}

pub(super) fn listeners(
    values: &BTreeMap<String, String>,
    roles: Roles,
    quorum: &QuorumConfig,
) -> Result<Vec<Listener>, String> {
    let is_controllers = |name: &str| quorum.listener_names.iter().any(|other| other == name);
    let given = values.get("listeners");
    let bound = parse_addresses("listeners", given.map_or("PLAINTEXT://:9092", String::as_str))?;
    let advertised = values.get("advertised.listeners").map(String::as_str).unwrap_or_default();
    let advertised = parse_addresses("advertised.listeners", advertised)?;
    for address in &advertised {
        if address.host == "0.0.0.0" || address.host == "::" {
            return Err(format!(
                "advertised.listeners cannot use the nonroutable meta-address {}. Use a routable IP address.",
                address.host
            ));
        }
        if !bound.iter().any(|other| other.name == address.name) {
            return Err(format!(
                "advertised.listeners listener names must be equal to or a subset of the ones defined in listeners: {} is missing there",
                address.name
            ));
        }
    }
    let protocols = values.get("listener.security.protocol.map");
    let protocols = protocols.map(|map| parse_protocol_map(map)).unwrap_or_default();
    let names: Vec<String> = bound.iter().map(|address| address.name.clone()).collect();
    let mut listeners = Vec::new();
    for address in bound {
        let is_controllers = is_controllers(&address.name);
        let protocol = match protocol_of(&address.name, &protocols) {
            // Without a map, controllers are PLAINTEXT unless another listener is protected.
            Err(_) if is_controllers && !is_protected(&names, &protocols) => {
                SecurityProtocol::Plaintext
            }
            protocol => protocol?,
        };
        let fixed = advertised.iter().find(|other| other.name == address.name);
        let advertised = match fixed {
            Some(Address { host, port, .. }) if host.is_empty() => {
                AdvertisedHost::AsDialled { port: *port }
            }
            Some(fixed) => AdvertisedHost::Fixed { host: fixed.host.clone(), port: fixed.port },
            None if matches!(&*address.host, "" | "0.0.0.0" | "::") => {
                AdvertisedHost::AsDialled { port: 0 }
            }
            None => AdvertisedHost::Fixed { host: address.host.clone(), port: address.port },
        };
        let Address { name, host, port } = address;
        listeners.push(Listener { name, host, port, advertised, is_controllers, protocol });
    }
    let has = |wanted: bool| listeners.iter().any(|listener| listener.is_controllers == wanted);
    if roles.broker && !has(false) {
        return Err("listeners: name at least one listener for clients".to_owned());
    }
    if !roles.broker && has(false) {
        return Err("listeners: a node that is only a controller has no listener for clients; name all of them in controller.listener.names".to_owned());
    }
    if !roles.controller && has(true) {
        return Err("listeners: a node that is only a broker must not open the listeners of controller.listener.names".to_owned());
    }
    if roles.controller && !has(true) && (!roles.broker || quorum.names_others()) {
        return Err("listeners: a controller with other nodes needs a listener that is named in controller.listener.names, such as CONTROLLER://:9093".to_owned());
    }
    Ok(listeners)
}

/// Whether a listener of this node has TLS or SASL.
fn is_protected(names: &[String], protocols: &BTreeMap<String, String>) -> bool {
    let mut protocols = names.iter().filter_map(|name| protocol_of(name, protocols).ok());
    protocols.any(|protocol| protocol != SecurityProtocol::Plaintext)
}

/// The listener for requests of other brokers: `inter.broker.listener.name`, or the one with the
/// protocol of `security.inter.broker.protocol`.
fn inter_broker_listener(
    values: &BTreeMap<String, String>,
    roles: Roles,
    listeners: &[Listener],
) -> Result<String, String> {
    let named = values.get("inter.broker.listener.name").map(|name| name.to_ascii_uppercase());
    let protocol = values.get("security.inter.broker.protocol").map(String::as_str);
    if named.is_some() && protocol.is_some() {
        return Err("Only one of inter.broker.listener.name and security.inter.broker.protocol should be set.".to_owned());
    }
    let for_clients: Vec<_> =
        listeners.iter().filter(|listener| !listener.is_controllers).collect();
    let is_there = |name: &str| for_clients.iter().any(|listener| listener.name == name);
    let protected = protocol.map(str::trim).filter(|it| !it.eq_ignore_ascii_case("PLAINTEXT"));
    if let Some(protocol) = protected.filter(|_| roles.broker) {
        let with_it =
            for_clients.iter().filter(|it| it.protocol.name().eq_ignore_ascii_case(protocol));
        // Kafka takes only the listener that has the name of the protocol.
        let chosen = with_it.min_by_key(|it| it.name != it.protocol.name());
        return chosen.map(|it| it.name.clone()).ok_or_else(|| {
            format!(
                "security.inter.broker.protocol is {protocol}, but no listener has this protocol"
            )
        });
    }
    match (named, &for_clients[..]) {
        (Some(name), _) if roles.broker && !is_there(&name) => Err(format!(
            "inter.broker.listener.name must be a listener name defined in listeners: {name} is missing there"
        )),
        (Some(name), _) => Ok(name),
        (None, [first, ..]) if !is_there("PLAINTEXT") => Ok(first.name.clone()),
        (None, _) => Ok("PLAINTEXT".to_owned()),
    }
}

#[cfg(test)]
mod tests;
