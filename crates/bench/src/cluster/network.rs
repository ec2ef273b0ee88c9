//! A network namespace for each node, on one bridge, so that all packets of a node can be dropped. Needs root,
//! `ip` and `nft`.

use std::net::IpAddr;
use std::process::Command;

use super::nodes::NODES;
use crate::Outcome;

const BRIDGE: &str = "kalda-bench";

/// The namespaces and the bridge. Dropping it removes them.
pub(super) struct Network(());

impl Network {
    /// Replaces what an interrupted run has left.
    pub(super) fn create() -> Outcome<Self> {
        remove();
        let network = Self(());
        ip(&format!("link add {BRIDGE} up type bridge"))?;
        ip(&format!("address add {}/24 dev {BRIDGE}", Self::address(254)))?;
        for id in NODES {
            let name = Self::namespace(id);
            ip(&format!("netns add {name}"))?;
            ip(&format!("link add {name} up master {BRIDGE} type veth peer eth0 netns {name}"))?;
            ip(&format!("-n {name} address add {}/24 dev eth0", Self::address(id)))?;
            ip(&format!("-n {name} link set eth0 up"))?;
            ip(&format!("-n {name} link set lo up"))?;
        }
        Ok(network)
    }

    /// The address of a node, in the range that RFC 2544 reserves for benchmarks.
    pub(super) fn address(id: i32) -> IpAddr {
        IpAddr::from([198, 18, 0, id as u8])
    }

    pub(super) fn namespace(id: i32) -> String {
        format!("{BRIDGE}-{id}")
    }

    /// Drops all packets to and from a node, without any error message.
    pub(super) fn cut(&self, id: i32) -> Outcome<()> {
        let chain = |hook, side| {
            format!("chain {hook} {{ type filter hook {hook} priority 0; {side} eth0 drop; }};")
        };
        let chains = [chain("input", "iifname"), chain("output", "oifname")].concat();
        ip(&format!("netns exec {} nft table inet cut {{ {chains} }}", Self::namespace(id)))
    }

    pub(super) fn mend(&self, id: i32) -> Outcome<()> {
        ip(&format!("netns exec {} nft delete table inet cut", Self::namespace(id)))
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        remove();
    }
}

fn remove() {
    // Each fails only if there is nothing to remove.
    for name in NODES.map(Network::namespace) {
        let _absent = (ip(&format!("link delete {name}")), ip(&format!("netns delete {name}")));
    }
    let _absent = ip(&format!("link delete {BRIDGE}"));
}

fn ip(line: &str) -> Outcome<()> {
    let done =
        Command::new("ip").args(line.split(' ')).output().map_err(|it| format!("ip: {it}"))?;
    match done.status.success() {
        true => Ok(()),
        false => Err(format!("ip {line}: {}", String::from_utf8_lossy(&done.stderr).trim()).into()),
    }
}
