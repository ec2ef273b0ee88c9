//! The nodes of one revision of a release, from their settings, and which revision can follow which.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::Properties;
use kalda_model::BrokerId;
use serde_json::Value;

use super::pods::Pod;

/// For each role, the setting that begins with the listener at which other nodes reach it.
const PEER_LISTENERS: [(&str, &str); 2] =
    [("broker", "inter.broker.listener.name"), ("controller", "controller.listener.names")];

pub(super) struct Release {
    /// By the names of their pods.
    pub(super) nodes: BTreeMap<String, Node>,
}

#[derive(Clone)]
pub(super) struct Node {
    pub(super) id: BrokerId,
    settings: Properties,
}

/// A SCRAM credential that the values ask for.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Account<'a> {
    pub(super) user: &'a str,
    pub(super) mechanism: &'a str,
}

impl Release {
    /// Reads the data of a ConfigMap, which has `POD.properties` for each node.
    pub(super) fn read(data: &Value) -> Result<Self, String> {
        let mut nodes = BTreeMap::new();
        for (file, text) in data.as_object().into_iter().flatten() {
            let Some(pod) = file.strip_suffix(".properties").filter(|it| *it != "client") else {
                continue;
            };
            let settings = Properties::parse(text.as_str().unwrap_or_default());
            let id = settings.get("node.id").and_then(|it| it.parse().ok());
            let id = BrokerId(id.ok_or_else(|| format!("{file} has no node.id"))?);
            nodes.insert(pod.to_owned(), Node { id, settings });
        }
        Ok(Self { nodes })
    }

    pub(super) fn ids(&self, role: &str) -> BTreeSet<BrokerId> {
        self.nodes.values().filter(|it| it.is(role)).map(|it| it.id).collect()
    }

    pub(super) fn all_ids(&self) -> BTreeSet<BrokerId> {
        self.nodes.values().map(|it| it.id).collect()
    }

    pub(super) fn inter_broker_listener(&self) -> &str {
        let named =
            self.nodes.values().find_map(|it| it.settings.get("inter.broker.listener.name"));
        named.unwrap_or_default()
    }

    /// The addresses of the brokers at this listener.
    pub(super) fn addresses(&self, listener: &str) -> Vec<&str> {
        self.nodes
            .values()
            .filter_map(|it| it.entry("advertised.listeners", listener))
            .map(|it| it.trim_start_matches('/'))
            .collect()
    }

    /// The accounts with the files of their passwords. The chart lists all users as accounts of PLAIN.
    pub(super) fn accounts(&self) -> BTreeMap<Account<'_>, String> {
        let mut all = BTreeMap::new();
        let Some(node) = self.nodes.values().find(|it| it.is("broker")) else { return all };
        for (key, jaas) in node.settings.iter() {
            let Some(listener) = key.strip_suffix(".plain.sasl.jaas.config") else { continue };
            let mechanisms = node.list(&format!("{listener}.sasl.enabled.mechanisms"));
            let users = jaas
                .split(" user_")
                .filter_map(|it| it.split_once("=\"${directory:"))
                .filter(|(user, _)| !user.contains(' '));
            for (user, rest) in users {
                let file = rest.trim_end_matches(['}', '"', ';']).replace(':', "/");
                let scram = mechanisms.iter().copied().filter(|it| it.starts_with("SCRAM-"));
                all.extend(scram.map(|mechanism| (Account { user, mechanism }, file.clone())));
            }
        }
        all
    }

    /// Refuses changes that would separate a node from its data.
    pub(super) fn check_nodes(&self, planned: &Self) -> Result<(), String> {
        for (pod, old) in &self.nodes {
            let Some(new) = planned.nodes.get(pod) else { continue };
            if old.id != new.id {
                return Err(format!("{pod} has the data of node {}: minId cannot change", old.id));
            }
            if old.is("broker") && !new.is("broker") {
                return Err(format!(
                    "{pod} is a broker, and would abandon its replicas: controllerOnly needs a new installation"
                ));
            }
        }
        Ok(())
    }

    /// Refuses to remove controllers while a node that stays is down. The rest might be no majority.
    pub(super) fn check_remaining(&self, planned: &Self, pods: &[Pod]) -> Result<(), String> {
        if self.ids("controller").is_subset(&planned.ids("controller")) {
            return Ok(());
        }
        let is_ready = |name: &str| pods.iter().any(|it| it.name == name && it.is_ready);
        match self.nodes.keys().find(|it| planned.nodes.contains_key(*it) && !is_ready(it)) {
            Some(down) => Err(format!(
                "{down} is not ready. Repair it first, with the present number of nodes"
            )),
            None => Ok(()),
        }
    }

    /// Refuses listeners with which a new pod and a ready one would not reach each other.
    pub(super) fn check_listeners(&self, planned: &Self, pods: &[Pod]) -> Result<(), String> {
        for pod in pods.iter().filter(|it| it.is_ready) {
            let Some(mut old) = self.nodes.get(&pod.name).cloned() else { continue };
            // After an incomplete upgrade, a pod is older than the ConfigMap.
            old.settings.extend(Properties::parse(&pod.listeners));
            for (_, new) in planned.nodes.iter().filter(|(name, _)| **name != pod.name) {
                if let Some(listener) = old.misses(new).or_else(|| new.misses(&old)) {
                    return Err(format!(
                        "{} and the new pods would not reach each other at the listener {listener}. Keep the name, port and protocol of listeners.controller and listeners.interbroker, or change them in three upgrades with listeners.previous.state: used, open, closed",
                        pod.name
                    ));
                }
            }
        }
        Ok(())
    }
}

impl Node {
    fn is(&self, role: &str) -> bool {
        self.list("process.roles").contains(&role)
    }

    fn list(&self, key: &str) -> Vec<&str> {
        self.settings.get(key).unwrap_or_default().split(',').map(str::trim).collect()
    }

    /// What follows `LISTENER:` in a list.
    fn entry(&self, key: &str, listener: &str) -> Option<&str> {
        self.list(key).into_iter().find_map(|it| it.strip_prefix(listener)?.strip_prefix(':'))
    }

    /// A listener that this node uses, and that `other` does not have in the same form.
    fn misses(&self, other: &Self) -> Option<&str> {
        let used = PEER_LISTENERS.iter().filter(|(role, _)| other.is(role));
        used.map(|(_, key)| self.list(key)[0]).find(|name| {
            ["listeners", "listener.security.protocol.map"].iter().any(|key| {
                let (own, theirs) = (self.entry(key, name), other.entry(key, name));
                theirs.is_none() || (own.is_some() && own != theirs)
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPEN: &str = "process.roles=broker\ninter.broker.listener.name=A\nlisteners=A://:1\nlistener.security.protocol.map=A:PLAINTEXT,B:SSL";

    fn release(changes: &str) -> Release {
        let file = |id: i32| format!("node.id={id}\n{OPEN}\n{changes}");
        let data = serde_json::json!({ "a.properties": file(0), "b.properties": file(1), "client.properties": "" });
        Release::read(&data).unwrap()
    }

    #[test]
    fn listeners_change_one_step_at_a_time() {
        let steps = [
            "",
            "listeners=A://:1,B://:2",
            "listeners=A://:1,B://:2\ninter.broker.listener.name=B",
            "listeners=B://:2\ninter.broker.listener.name=B",
        ]
        .map(release);
        let mut pods = [Pod { name: "a".to_owned(), is_ready: true, ..Pod::default() }];
        for (from, running) in steps.iter().enumerate() {
            for (to, planned) in steps.iter().enumerate() {
                assert_eq!(running.check_listeners(planned, &pods).is_ok(), from.abs_diff(to) <= 1);
            }
        }
        let in_place = release("listener.security.protocol.map=A:SSL");
        assert!(steps[0].check_listeners(&in_place, &pods).is_err());
        pods[0].listeners = OPEN.to_owned();
        assert!(steps[1].check_listeners(&steps[2], &pods).is_err());
    }

    #[test]
    fn a_node_keeps_its_id_and_its_replicas() {
        let check = |changes| release("").check_nodes(&release(changes));
        assert_eq!(check("num.partitions=2"), Ok(()));
        assert!(check("node.id=7").unwrap_err().contains("minId"));
        assert!(check("process.roles=controller").unwrap_err().contains("controllerOnly"));
    }

    #[test]
    fn no_controller_leaves_while_another_is_down() {
        let [running, mut planned] = ["process.roles=controller"; 2].map(release);
        assert_eq!(running.check_remaining(&planned, &[]), Ok(()));
        planned.nodes.remove("b");
        assert_eq!(release("").check_remaining(&planned, &[]), Ok(()), "a broker may leave");
        for is_ready in [false, true] {
            let pods = [Pod { name: "a".to_owned(), is_ready, ..Pod::default() }];
            assert_eq!(running.check_remaining(&planned, &pods).is_ok(), is_ready);
        }
    }

    #[test]
    fn users_get_the_scram_mechanisms_of_their_listener() {
        let release = release(
            "l.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512\nl.plain.sasl.jaas.config=M required password=\"${directory:/p:k}\" user_bob=\"${directory:/p:k}\";",
        );
        let bob = Account { user: "bob", mechanism: "SCRAM-SHA-512" };
        assert_eq!(release.accounts(), BTreeMap::from([(bob, "/p/k".to_owned())]));
    }
}
