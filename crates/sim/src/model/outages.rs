//! All nodes go down, and one does not bring its disk back. While a majority of the voters and one whole replica
//! run, a partition must have a leader.

use std::rc::Rc;
use std::time::Duration;

use kalda_client::admin::ConfigResource;
use kalda_model::BrokerId;
use tokio::time::{Instant, sleep};

use super::commands::soon;
use super::player::{Ended, Player};
use super::script::{Step, Verb};
use super::world::Order;
use super::{Checked, broken};
use crate::chance::Chance;

/// How long a partition may be without a leader.
pub(super) const ELECTION: Duration = Duration::from_secs(30);

/// How the nodes go down.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Kill,
    PowerCut,
    StopAtOnce,
    StopInTurn,
}

impl Player {
    /// The topic of the step commits with one replica. No client writes to it meanwhile, so all replicas stay whole.
    pub(super) async fn outage(&self, step: &Step) -> Checked<Ended> {
        let (here, nodes) = (self.here.get(), self.cluster().machines.len());
        if nodes == 1 {
            return Ok(Ended::Skipped);
        }
        let way =
            [Way::Kill, Way::PowerCut, Way::StopAtOnce, Way::StopInTurn][step.number as usize % 4];
        let is_replaced = step.verb == Verb::OutageAndEmptyDisk;
        if is_replaced {
            self.mend_nodes().await?
        } else {
            self.heal().await?
        }
        let lost = self.spare_node(step.number as usize / 4).await?;
        let (topic, chance) = (ConfigResource::topic(&step.name), self.chance(step));
        self.set_surely(&topic, "min.insync.replicas", Some("1")).await?;
        // The followers learn the last high watermark.
        sleep(Duration::from_secs(1)).await;
        self.take_down(way, &shuffled(nodes, &chance)).await?;
        if is_replaced {
            self.world.order([Order::Replace(here, lost, Rc::default())]).await;
        }
        for node in shuffled(nodes, &chance).into_iter().filter(|node| is_replaced || *node != lost)
        {
            sleep(Duration::from_millis(chance.between(0, [20, 4000][chance.index(2)]))).await;
            self.world.order([Order::Start(here, node)]).await;
        }
        let deadline = Instant::now() + ELECTION;
        while let Err(why) = self.has_leaders(self.broker(lost)) {
            if Instant::now() >= deadline {
                return broken("a whole replica that does not lead", why);
            }
            sleep(Duration::from_millis(100)).await;
        }
        self.set_surely(&topic, "min.insync.replicas", None).await?;
        if is_replaced {
            self.mend_nodes().await?;
        }
        Ok(Ended::Done(()))
    }

    /// The index of a node that the quorum does not need: `wanted`, unless another one is no voter.
    async fn spare_node(&self, wanted: usize) -> Checked<usize> {
        let describe = async || self.admin().describe_quorum().await;
        let voters = self.insist("a quorum that cannot be described", describe).await?.voters;
        let observes = |node: &usize| voters.iter().all(|voter| voter.id != self.broker(*node));
        Ok((0..self.cluster().machines.len()).find(observes).unwrap_or(wanted))
    }

    async fn take_down(&self, way: Way, order: &[usize]) -> Checked {
        let (here, machines) = (self.here.get(), &self.cluster().machines);
        if matches!(way, Way::StopAtOnce | Way::StopInTurn) {
            for nodes in order.chunks(if way == Way::StopInTurn { 1 } else { order.len() }) {
                self.world.order(nodes.iter().map(|node| Order::Terminate(here, *node))).await;
                let running = || nodes.iter().find(|node| machines[**node].is_up());
                let are_down = async || running().map_or(Ok(()), |node| Err(&machines[*node].name));
                soon("a node that does not stop", are_down).await?;
            }
        }
        // A machine without a process refuses connections, and one without power is silent.
        let down = if way == Way::Kill { Order::Kill } else { Order::CutPower };
        self.world.order(order.iter().map(|node| down(here, *node)).chain([Order::Watch])).await;
        Ok(())
    }

    /// Whether each node that runs serves, and knows a leader of each partition among the nodes with their disks.
    fn has_leaders(&self, lost: BrokerId) -> Result<(), String> {
        let running = self.cluster().machines.iter().filter(|machine| machine.is_up());
        for machine in running {
            let image = machine.image().filter(|_| machine.is_steady());
            let image = image.ok_or_else(|| format!("{} does not serve", machine.name))?;
            // It may lead again when it has copied the records.
            let is_back = self.cluster().machines.iter().all(|machine| machine.is_steady());
            for topic in image.topics.iter() {
                let unled = topic.partitions.iter().find(|(_, partition)| {
                    partition.leader == BrokerId::NONE
                        || (partition.isr.contains(&lost) && !is_back)
                });
                if let Some((index, partition)) = unled {
                    return Err(format!("{}-{index}: {partition:?}", topic.name));
                }
            }
        }
        Ok(())
    }
}

/// The indexes of all nodes in any order.
fn shuffled(nodes: usize, chance: &Chance) -> Vec<usize> {
    let mut left = Vec::from_iter(0..nodes);
    Vec::from_iter((0..nodes).map(|_| left.remove(chance.index(left.len()))))
}
