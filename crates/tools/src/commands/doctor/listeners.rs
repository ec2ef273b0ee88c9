//! Open listeners beside protected ones. They are no finding, because a firewall may cover them.

use std::collections::BTreeSet;

use kalda_client::Admin;
use kalda_client::admin::{ConfigResource, ResourceType};
use kalda_inspect::calls::from_each;
use kalda_inspect::health::ClusterState;
use kalda_model::CollectTree as _;

use super::nodes::is_local;

/// Names these listeners, as far as the user may read the settings of the brokers.
pub(super) async fn note(admin: &Admin, state: &ClusterState) -> Option<String> {
    let found = from_each(&state.brokers, |id| {
        let admin = admin.clone();
        async move {
            let broker = ConfigResource { kind: ResourceType::Broker, name: id.to_string() };
            let all = admin.describe_configs(&broker).await.ok()?;
            let value = |name: &str| all.iter().find(|it| it.name == name)?.value.clone();
            Some(open(&value("listeners")?, &value("listener.security.protocol.map")?))
        }
    });
    let names: BTreeSet<_> = found.await.into_values().flatten().flatten().collect_tree();
    (!names.is_empty()).then(|| format!(
        "These listeners need neither a login nor TLS, unlike the others: {}. Protect them in listener.security.protocol.map, or keep clients away from their ports.",
        Vec::from_iter(names).join(", ")
    ))
}

fn open(listeners: &str, protocols: &str) -> Vec<String> {
    let is_protected = |name: &str| {
        let mut pairs = protocols.split(',').filter_map(|it| it.trim().split_once(':'));
        pairs.any(|(it, protocol)| {
            it.eq_ignore_ascii_case(name) && !protocol.trim().eq_ignore_ascii_case("PLAINTEXT")
        })
    };
    let all = listeners.split(',').filter_map(|it| it.trim().split_once("://"));
    let (protected, open): (Vec<_>, Vec<_>) = all.partition(|(name, _)| is_protected(name));
    let reached = open.into_iter().filter(|(_, at)| !protected.is_empty() && !is_local(at));
    reached.map(|(name, _)| name.to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_open_listener_counts_on_the_network_and_beside_a_protected_one() {
        let listeners = "A://:1, B://:2,C://localhost:3";
        assert_eq!(open(listeners, "A:SASL_SSL,B:PLAINTEXT,C:PLAINTEXT"), ["B"]);
        assert!(open(listeners, "A:PLAINTEXT,B:PLAINTEXT,SSL:SSL").is_empty());
    }
}
