//! Faults: selected by the seed, applied and repaired. At most one of three nodes fails at a time,
//! except when all are killed together.

use std::time::Duration;

use kalda_client::Client;
use kalda_env::{Rng, SeededRng};
use rustix::process::Signal;

use crate::cluster::nodes::{Cluster, NODES, leader};
use crate::process::pause;
use crate::transactions::mover;

/// The affected node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AffectedNode {
    /// The leader of a partition of the movers' topic.
    Leader(usize),
    /// The active controller.
    Controller,
    Node(u8),
}

/// The faults. A duration is the length of the fault.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    Kill(AffectedNode, Duration),
    /// Killed, started, and killed again after this time.
    KillAgain(AffectedNode, Duration),
    KillAll(Duration),
    /// Each node in turn is stopped cleanly and started again.
    Rolling,
    /// Stopped with SIGSTOP.
    Pause(AffectedNode, Duration),
    /// Disconnected from all nodes and clients.
    CutOff(AffectedNode, Duration),
    /// Disconnected from the other nodes, but not from clients.
    CutFromPeers(AffectedNode, Duration),
    /// Disconnected from one other node.
    CutBetween(AffectedNode, Duration),
    /// No byte is free.
    FullDisk(Duration),
    /// Killed. Its disk is empty at the next start.
    Wipe(AffectedNode),
}

/// The names of the faults, in the order of the report.
pub(crate) const KINDS: [&str; 10] = [
    "kill",
    "kill again",
    "kill all",
    "rolling restart",
    "pause",
    "cut off",
    "cut from peers",
    "cut between two",
    "full disk",
    "wipe",
];

impl Fault {
    pub(crate) fn draw(numbers: &SeededRng, kinds: &[usize]) -> Self {
        let target = match numbers.below(4) {
            0 => AffectedNode::Controller,
            1 => AffectedNode::Node(NODES[numbers.below(3) as usize]),
            _ => AffectedNode::Leader(numbers.below(mover::PARTITIONS as u64) as usize),
        };
        let shortly = Duration::from_millis(numbers.below(2_000));
        // Some faults are shorter than the timeouts between nodes, and some longer.
        let lasting = Duration::from_millis(match numbers.below(4) {
            0 => 10_000 + numbers.below(5_000),
            _ => 500 + numbers.below(4_000),
        });
        match kinds[numbers.below(kinds.len() as u64) as usize] {
            0 => Self::Kill(target, shortly),
            1 => Self::KillAgain(target, shortly / 2),
            2 => Self::KillAll(shortly),
            3 => Self::Rolling,
            4 => Self::Pause(target, lasting),
            5 => Self::CutOff(target, lasting),
            6 => Self::CutFromPeers(target, lasting),
            7 => Self::CutBetween(target, lasting),
            8 => Self::FullDisk(lasting),
            _ => Self::Wipe(target),
        }
    }

    pub(crate) fn kind(self) -> usize {
        match self {
            Self::Kill(..) => 0,
            Self::KillAgain(..) => 1,
            Self::KillAll(..) => 2,
            Self::Rolling => 3,
            Self::Pause(..) => 4,
            Self::CutOff(..) => 5,
            Self::CutFromPeers(..) => 6,
            Self::CutBetween(..) => 7,
            Self::FullDisk(..) => 8,
            Self::Wipe(..) => 9,
        }
    }

    /// Applies the fault and repairs it.
    pub(crate) async fn perform(self, cluster: &mut Cluster, client: &Client) {
        match self {
            Self::Kill(target, time) => {
                let node = resolve(target, cluster, client).await;
                cluster.kill(node);
                pause(time);
                cluster.start(node);
            }
            Self::KillAgain(target, time) => {
                let node = resolve(target, cluster, client).await;
                cluster.kill(node);
                cluster.start(node);
                pause(time);
                cluster.kill(node);
                cluster.start(node);
            }
            Self::KillAll(time) => {
                cluster.kill_all();
                pause(time);
                cluster.start_all();
            }
            Self::Rolling => {
                for node in NODES {
                    // An operator also waits before the next node.
                    cluster.wait_until_whole().await;
                    cluster.stop(node);
                    cluster.start(node);
                }
            }
            Self::Pause(target, time) => {
                let node = resolve(target, cluster, client).await;
                cluster.signal(node, Signal::STOP);
                pause(time);
                cluster.signal(node, Signal::CONT);
            }
            Self::FullDisk(time) => {
                cluster.disk().fill_up();
                pause(time);
                cluster.disk().free();
            }
            Self::Wipe(target) => {
                // Another voter may lack records that only this node and one more have.
                cluster.wait_until_whole().await;
                let node = resolve(target, cluster, client).await;
                cluster.kill(node);
                cluster.wipe(node);
                cluster.start(node);
            }
            Self::CutOff(..) | Self::CutFromPeers(..) | Self::CutBetween(..) => {
                self.cut(cluster, client).await;
            }
        }
    }

    async fn cut(self, cluster: &mut Cluster, client: &Client) {
        let (Self::CutOff(target, time)
        | Self::CutFromPeers(target, time)
        | Self::CutBetween(target, time)) = self
        else {
            return;
        };
        let node = resolve(target, cluster, client).await;
        let network = cluster.network();
        let peers = NODES.into_iter().filter(|peer| *peer != node);
        let peers: Vec<u8> = match self {
            Self::CutFromPeers(..) => peers.collect(),
            Self::CutBetween(..) => peers.take(1).collect(),
            _ => Vec::new(),
        };
        if peers.is_empty() {
            network.cut_off(node);
        }
        for peer in &peers {
            network.cut_between(node, *peer);
        }
        pause(time);
        if peers.is_empty() {
            network.join(node);
        }
        for peer in &peers {
            network.join_both(node, *peer);
        }
    }
}

async fn resolve(target: AffectedNode, cluster: &Cluster, client: &Client) -> u8 {
    match target {
        AffectedNode::Node(node) => node,
        AffectedNode::Leader(index) => leader(client, mover::TOPIC, index).await,
        AffectedNode::Controller => u8::try_from(cluster.quorum().leader_id).unwrap(),
    }
}
