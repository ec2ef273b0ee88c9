//! The settings to find the controllers: `controller.quorum.voters`,
//! `controller.quorum.bootstrap.servers` and `controller.listener.names`.

use std::collections::BTreeMap;

use kalda_client::HostPort;
use kalda_model::BrokerId;

use super::static_config::Roles;

/// The configured addresses of the quorum.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct QuorumConfig {
    /// `controller.quorum.voters`: a voter set that never changes (`kraft.version` 0). Empty if the
    /// voters are in the metadata log.
    pub voters: BTreeMap<BrokerId, HostPort>,
    /// `controller.quorum.bootstrap.servers`: addresses to find the quorum.
    pub bootstrap: Vec<HostPort>,
    /// `controller.listener.names`. Brokers connect to the first one.
    pub listener_names: Vec<String>,
}

impl QuorumConfig {
    pub(super) fn read(
        values: &BTreeMap<String, String>,
        node: BrokerId,
        roles: Roles,
    ) -> Result<Self, String> {
        let text = |key: &str| values.get(key).map(String::as_str).unwrap_or_default();
        let mut voters = BTreeMap::new();
        for entry in list(text("controller.quorum.voters")) {
            let voter = entry.split_once('@').and_then(|(id, address)| {
                Some((BrokerId(id.trim().parse().ok()?), HostPort::parse(address)?))
            });
            let (id, address) = voter.ok_or_else(|| {
                format!("controller.quorum.voters: `{entry}` is not of the form ID@HOST:PORT")
            })?;
            if voters.insert(id, address).is_some() {
                return Err(format!("controller.quorum.voters: node {id} is named twice"));
            }
        }
        let bootstrap = text("controller.quorum.bootstrap.servers");
        let bootstrap = list(bootstrap).map(|entry| {
            HostPort::parse(entry).ok_or_else(|| {
                format!(
                    "controller.quorum.bootstrap.servers: `{entry}` is not of the form HOST:PORT"
                )
            })
        });
        let bootstrap = bootstrap.collect::<Result<Vec<_>, _>>()?;
        let mut listener_names: Vec<_> =
            list(text("controller.listener.names")).map(str::to_ascii_uppercase).collect();
        if listener_names.is_empty() {
            listener_names.push("CONTROLLER".to_owned());
        }
        if !roles.controller && voters.is_empty() && bootstrap.is_empty() {
            return Err("controller.quorum.bootstrap.servers: a node that is only a broker needs the addresses of the controllers".to_owned());
        }
        if !roles.controller
            && text("controller.quorum.auto.join.enable").eq_ignore_ascii_case("true")
        {
            return Err("controller.quorum.auto.join.enable: a node that is only a broker cannot join the voters; remove the setting, or set process.roles=broker,controller".to_owned());
        }
        if !voters.is_empty() && roles.controller != voters.contains_key(&node) {
            return Err(match roles.controller {
                true => format!(
                    "controller.quorum.voters: node {node} has the controller role but is not among the voters; add {node}@HOST:PORT, or set process.roles=broker"
                ),
                false => format!(
                    "controller.quorum.voters: node {node} is among the voters but lacks the controller role; set process.roles=broker,controller"
                ),
            });
        }
        Ok(Self { voters, bootstrap, listener_names })
    }

    /// Whether the settings name other nodes.
    pub(crate) fn names_others(&self) -> bool {
        self.voters.len() > 1 || self.bootstrap.len() > 1
    }
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}
