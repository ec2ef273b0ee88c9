//! The addresses of the quorum's nodes.

use std::collections::BTreeMap;

use kalda_client::HostPort;
use kalda_model::BrokerId;
use kalda_raft::quorum::{Voter, VoterSet};

use crate::config::QuorumConfig;

/// Finds addresses in the configuration, in responses of other nodes, and in the voter set.
#[derive(Debug)]
pub(super) struct Addresses {
    config: QuorumConfig,
    learned: BTreeMap<BrokerId, HostPort>,
}

impl Addresses {
    pub(super) fn new(config: QuorumConfig) -> Self {
        Self { config, learned: BTreeMap::new() }
    }

    /// Placeholder ids for the bootstrap servers, whose real ids are unknown: -2, -3 and so on.
    pub(super) fn bootstrap_ids(config: &QuorumConfig) -> Vec<BrokerId> {
        (2..).zip(&config.bootstrap).map(|(number, _)| BrokerId(-number)).collect()
    }

    pub(super) fn learn(&mut self, node: BrokerId, address: HostPort) {
        if node.0 >= 0 && address.port > 0 {
            self.learned.insert(node, address);
        }
    }

    /// Removes the learned address of an unreachable node.
    pub(super) fn on_unreachable(&mut self, node: BrokerId) {
        self.learned.remove(&node);
    }

    /// Returns the address of `node`. A configured address has priority, then the learned one until
    /// it is unreachable: a voter may have moved since its record was written.
    pub(super) fn of(&self, node: BrokerId, voters: &VoterSet) -> Option<HostPort> {
        if node.0 < -1 {
            let index = usize::try_from(-2 - node.0).ok()?;
            return self.config.bootstrap.get(index).cloned();
        }
        if let Some(configured) = self.config.voters.get(&node) {
            return Some(configured.clone());
        }
        let voter = voters.voter(node);
        // Other nodes name the address of the listener that they use, which may have another protocol.
        let is_new = |learned: &&HostPort| {
            let mut recorded = voter.iter().flat_map(|it| &it.endpoints);
            !recorded.any(|it| it.host == learned.host && it.port == learned.port)
        };
        self.learned.get(&node).filter(is_new).cloned().or_else(|| self.endpoint(voter?))
    }

    fn endpoint(&self, voter: &Voter) -> Option<HostPort> {
        let named = |name: &String| {
            voter.endpoints.iter().find(|endpoint| endpoint.listener.eq_ignore_ascii_case(name))
        };
        let found = self.config.listener_names.iter().find_map(named);
        let endpoint = found.or(voter.endpoints.first())?;
        Some(HostPort { host: endpoint.host.clone(), port: endpoint.port })
    }
}
