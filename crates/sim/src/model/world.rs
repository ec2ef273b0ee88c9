//! The machines of a script: a cluster, and the target of its mirror. The player runs inside the simulation, so
//! it gives orders that are carried out between two ticks.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use turmoil::Sim;

use super::{Checked, Script, broken};
use crate::chance::Chance;
use crate::disk::Snapshot;
use crate::faults::FaultInjector;
use crate::machine::{Machine, NODE};
use crate::network::Cuts;
use crate::shape::{MachineConfig, Roles, SOURCE_NUMBERS, Shape};
use crate::store::SimStore;
use crate::trace::Trace;
use crate::workload::Workload;
use crate::{Options, TICK, panics};

/// Background work comes round within a second, and internal topics are small.
const SETTINGS: [(&str, &str); 17] = [
    ("auto.create.topics.enable", "false"),
    ("log.retention.ms", "-1"),
    ("log.cleaner.backoff.ms", "300"),
    ("log.cleaner.min.cleanable.ratio", "0.01"),
    ("broker.heartbeat.interval.ms", "500"),
    ("broker.session.timeout.ms", "3000"),
    ("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("group.share.min.heartbeat.interval.ms", "500"),
    ("group.share.heartbeat.interval.ms", "500"),
    ("group.share.min.session.timeout.ms", "6000"),
    ("group.share.session.timeout.ms", "6000"),
    ("group.share.record.lock.duration.ms", "15000"),
    ("balance.interval.ms", "60000"),
];

pub(super) struct Cluster {
    pub(super) shape: Shape,
    pub(super) machines: Vec<Machine>,
    /// Makes its clients.
    pub(super) workload: Rc<Workload>,
    pub(super) store_url: String,
    pub(super) backup_url: String,
    pub(super) tables_url: String,
}

/// Clusters and nodes are named by their index.
pub(super) enum Order {
    /// Adds the next cluster to the network.
    Join,
    /// Injects the faults of a seed into a cluster.
    Storm(usize, u64),
    /// Ends the faults, and starts each node that is down or ends from now on.
    Heal,
    /// From now on, no node may end by itself.
    Watch,
    Kill(usize, usize),
    /// Asks a node to stop. Nodes may end until the next `Watch`.
    Terminate(usize, usize),
    Start(usize, usize),
    CutPower(usize, usize),
    /// Replaces the disk of a node that is off.
    Replace(usize, usize, Rc<Snapshot>),
}

pub(super) struct World {
    pub(super) seed: u64,
    pub(super) trace: Trace,
    pub(super) store: SimStore,
    pub(super) clusters: [Cluster; 2],
    /// The number of clusters that run.
    pub(super) joined: Cell<usize>,
    /// Whether a clock has ever been wrong.
    pub(super) has_wrong_times: Cell<bool>,
    cuts: Cuts,
    orders: RefCell<Vec<Order>>,
    storm: RefCell<Option<(usize, FaultInjector)>>,
    is_healing: Cell<bool>,
    is_stopping: Cell<bool>,
}

impl World {
    pub(super) fn new(script: &Script, trace: &Trace) -> Self {
        let (seed, cuts) = (script.seed, Cuts::default());
        let store = SimStore::new(seed, trace);
        let places = |first| {
            (first..).take(script.nodes).map(|number| MachineConfig { number, roles: Roles::Both })
        };
        let source = Shape { places: places(SOURCE_NUMBERS).collect(), ..Shape::of_source() };
        let cluster = |first: i32| {
            let (store_url, backup_url) =
                (format!("file:///store-{first}"), format!("file:///backups-{first}"));
            let (replicas, in_sync) = (script.nodes.to_string(), script.nodes.min(2).to_string());
            let tables_url = format!("file:///tables-{first}");
            let own = [
                ("iceberg.store.url", tables_url.clone()),
                ("rsm.config.storage.url", store_url.clone()),
                ("allowed.locations", format!("{},{backup_url}", source.open_bootstrap())),
                ("broker.rack", format!("rack-{NODE}")),
                ("default.replication.factor", replicas.clone()),
                ("rlmm.config.remote.log.metadata.topic.replication.factor", replicas),
                ("min.insync.replicas", in_sync),
            ];
            let settings = SETTINGS
                .iter()
                .map(|(name, value)| (*name, (*value).to_owned()))
                .chain(own)
                .collect();
            let shape = Shape {
                places: places(first).collect(),
                is_tiered: true,
                settings,
                ..Shape::of(seed)
            };
            let machine = |place| Machine::new(&shape, place, seed, (&cuts, &store), trace);
            let machines = shape.places.iter().map(machine).collect();
            Cluster {
                workload: Workload::new(seed, &shape, &cuts, trace),
                shape,
                machines,
                store_url,
                backup_url,
                tables_url,
            }
        };
        let clusters = [cluster(SOURCE_NUMBERS), cluster(1)];
        let (joined, has_wrong_times, orders, storm, is_healing, is_stopping) = Default::default();
        Self {
            seed,
            trace: trace.clone(),
            store,
            clusters,
            joined,
            has_wrong_times,
            cuts,
            orders,
            storm,
            is_healing,
            is_stopping,
        }
    }

    /// Returns when the orders are carried out.
    pub(super) async fn order(&self, orders: impl IntoIterator<Item = Order>) {
        self.orders.borrow_mut().extend(orders);
        while !self.orders.borrow().is_empty() {
            tokio::time::sleep(TICK).await;
        }
    }

    /// The machines of the clusters that run.
    pub(super) fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.clusters[..self.joined.get()].iter().flat_map(|cluster| &cluster.machines)
    }

    pub(super) fn tick(&self, sim: &mut Sim<'_>) -> Checked {
        let now_ms = sim.elapsed().as_millis() as u64;
        self.trace.at(now_ms);
        panics::on_tick();
        let stepped = sim.step();
        if let Some(text) = panics::take_first().or(stepped.err().map(|it| it.to_string())) {
            return broken("a panic", text);
        }
        self.machines().for_each(|machine| machine.clean_up(sim));
        self.orders.take().into_iter().for_each(|order| self.carry_out(sim, order, now_ms));
        if let Some((cluster, faults)) = &mut *self.storm.borrow_mut() {
            faults.step(sim, &self.clusters[*cluster].machines, now_ms);
        } else if self.is_healing.get() {
            self.machines().filter(|it| !it.is_up()).for_each(|it| it.start(sim));
        } else if !self.is_stopping.get()
            && let Some((machine, why)) = self.machines().find_map(|it| Some((it, it.ended()?)))
        {
            return broken("a node has ended", format!("{}: {why}", machine.name));
        }
        Ok(())
    }

    fn carry_out(&self, sim: &mut Sim<'_>, order: Order, now_ms: u64) {
        let machine = |cluster: usize, node: usize| &self.clusters[cluster].machines[node];
        match order {
            Order::Join => {
                let cluster = &self.clusters[self.joined.replace(self.joined.get() + 1)];
                cluster.machines.iter().for_each(|machine| machine.join(sim));
            }
            Order::Storm(cluster, seed) => {
                let (options, shape) =
                    (Options { seed, ..Options::default() }, &self.clusters[cluster].shape);
                let faults = FaultInjector::new(options, shape, &self.cuts, &self.trace, now_ms);
                *self.storm.borrow_mut() = Some((cluster, faults.for_one_step(now_ms)));
                self.store.set_faults(true);
            }
            Order::Heal => {
                if let Some((cluster, mut faults)) = self.storm.take() {
                    faults.end(sim, &self.clusters[cluster].machines);
                    self.has_wrong_times
                        .set(self.has_wrong_times.get() || faults.counts.clock_jumps > 0);
                }
                self.store.set_faults(false);
                self.is_healing.set(true);
            }
            Order::Watch => {
                self.is_healing.set(false);
                self.is_stopping.set(false);
            }
            Order::Terminate(cluster, node) => {
                self.is_stopping.set(true);
                machine(cluster, node).terminate();
            }
            Order::Start(cluster, node) => machine(cluster, node).start(sim),
            Order::Kill(cluster, node) => machine(cluster, node).kill(sim),
            Order::CutPower(cluster, node) => {
                machine(cluster, node).cut_power(sim, &Chance::of(self.seed, now_ms));
            }
            Order::Replace(cluster, node, disk) => {
                machine(cluster, node).machine_disk.replace_with(&disk)
            }
        }
    }
}
