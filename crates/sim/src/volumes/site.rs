//! The machines of one case, with a supervisor that restarts every node that ends, and a host for clients.

use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use kalda_client::Client;
use kalda_metadata::{Image, PartitionRegistration};
use tokio::sync::mpsc;
use turmoil::Sim;

use super::Layout;
use crate::machine::Machine;
use crate::network::Cuts;
use crate::shape::Roles;
use crate::store::SimStore;
use crate::trace::Trace;
use crate::workload::{HOST, Workload};
use crate::{align_task_ids, panics};

/// Most of the time, nodes wait for timeouts. Long ticks make that cheap.
const TICK: Duration = Duration::from_millis(10);
const RESTART_EVERY_MS: u64 = 2_000;

type Job = Pin<Box<dyn Future<Output = ()>>>;

pub(super) struct Site {
    pub(super) sim: Sim<'static>,
    pub(super) machines: Vec<Machine>,
    /// The lines with which nodes have ended.
    pub(super) refusals: Vec<String>,
    pub(super) trace: Trace,
    workload: Rc<Workload>,
    jobs: mpsc::UnboundedSender<Job>,
}

impl Site {
    /// All machines are off.
    pub(super) fn new(layout: Layout, seed: u64, trace: Trace) -> Self {
        panics::watch();
        align_task_ids();
        let mut sim = turmoil::Builder::new()
            .rng_seed(seed)
            .tick_duration(TICK)
            .simulation_duration(Duration::from_secs(3_600))
            .max_message_latency(TICK)
            .tcp_capacity(65_536)
            .build();
        let (shape, cuts, store) = (layout.shape(), Cuts::default(), SimStore::new(seed, &trace));
        let machine = |place| Machine::new(&shape, place, seed, (&cuts, &store), &trace);
        let machines: Vec<_> = shape.places.iter().map(machine).collect();
        for machine in &machines {
            machine.join(&mut sim);
            machine.kill(&mut sim);
        }
        let (jobs, mut queue) = mpsc::unbounded_channel::<Job>();
        sim.client(HOST, async move {
            while let Some(job) = queue.recv().await {
                job.await;
            }
            Ok(())
        });
        let workload = Workload::new(seed, &shape, &cuts, &trace);
        Self { sim, machines, refusals: Vec::new(), trace, workload, jobs }
    }

    pub(super) fn start(&mut self, node: usize) {
        self.machines[node].start(&mut self.sim);
    }

    /// Stops a node as systemd does.
    pub(super) fn stop(&mut self, node: usize) {
        if self.machines[node].is_serving() {
            self.machines[node].terminate();
            self.run_until(15_000, |site| !site.machines[node].is_up());
        }
        self.machines[node].kill(&mut self.sim);
    }

    /// Returns whether `is_done` became true within `most_ms`.
    pub(super) fn run_until(&mut self, most_ms: u64, is_done: impl Fn(&Self) -> bool) -> bool {
        let end_ms = self.now_ms() + most_ms;
        while !is_done(self) {
            if self.now_ms() >= end_ms {
                return false;
            }
            self.step();
        }
        true
    }

    /// Runs a client. `None` if it takes longer than `most_ms`.
    pub(super) fn client<T: 'static>(
        &mut self,
        most_ms: u64,
        work: impl AsyncFnOnce(Client) -> T + 'static,
    ) -> Option<T> {
        let (outcome, workload) = (Rc::new(RefCell::new(None)), Rc::clone(&self.workload));
        let (slot, number) = (Rc::clone(&outcome), self.now_ms());
        let job = async move {
            let builder = workload.builder("operator", number).set("fetch.min.bytes", "1");
            // Another history gives out the same producer ids.
            let client = builder.set("enable.idempotence", "false").build().unwrap();
            let done = tokio::time::timeout(Duration::from_millis(most_ms), work(client)).await;
            *slot.borrow_mut() = Some(done.ok());
        };
        assert!(self.jobs.send(Box::pin(job)).is_ok(), "the host of the clients runs");
        self.run_until(2 * most_ms, |_| outcome.borrow().is_some());
        outcome.take().flatten()
    }

    /// Whether the nodes that were started have no majority of the controllers, or all serve under one.
    pub(super) fn waits_for_others(&self) -> bool {
        let is_started = |it: &&Machine| it.is_up() || it.ended().is_some();
        let voters = self.machines.iter().filter(|it| it.place.roles != Roles::Broker);
        2 * voters.clone().filter(is_started).count() <= voters.count()
            || self.are_united(self.machines.iter().filter(is_started))
    }

    /// Whether all nodes serve under one controller.
    pub(super) fn is_united(&self) -> bool {
        self.are_united(self.machines.iter())
    }

    fn are_united<'a>(&self, mut nodes: impl Iterator<Item = &'a Machine>) -> bool {
        let mut active = self.machines.iter().filter_map(|it| it.observer()?.active_controller());
        let Some(epoch) = active.next() else { return false };
        let follows = |it: &Machine| it.image().is_some_and(|image| image.epoch == epoch);
        nodes.all(|it| it.is_serving() && follows(it))
    }

    /// Whether, in addition, all replicas are in sync.
    pub(super) fn is_healthy(&self) -> bool {
        self.is_healthy_but_for(|_, _| false)
    }

    /// Whether it is healthy, except for partitions whose log directories are all gone.
    pub(super) fn lacks_only_lost_partitions(&self) -> bool {
        self.is_healthy_but_for(|image, it| {
            it.replicas.iter().all(|id| !image.brokers[id].has_online(it.directory_of(*id)))
        })
    }

    fn is_healthy_but_for(&self, is_left_out: fn(&Image, &PartitionRegistration) -> bool) -> bool {
        let is_complete = |image: &Image| {
            let mut partitions = image.topics.iter().flat_map(|topic| topic.partitions.values());
            image.brokers.values().all(|it| it.is_active())
                && partitions.all(|it| it.isr.len() == it.replicas.len() || is_left_out(image, it))
        };
        self.is_united()
            && self.machines.iter().filter_map(Machine::image).all(|it| is_complete(&it))
    }

    fn now_ms(&self) -> u64 {
        self.sim.elapsed().as_millis() as u64
    }

    fn step(&mut self) {
        let now_ms = self.now_ms();
        for machine in self.machines.iter().filter(|_| now_ms.is_multiple_of(RESTART_EVERY_MS)) {
            if let Some(line) = machine.ended() {
                self.refusals.push(line);
                machine.start(&mut self.sim);
            }
        }
        self.trace.at(now_ms);
        panics::on_tick();
        self.sim.step().unwrap();
        panics::assert_none();
        self.machines.iter().for_each(|machine| machine.clean_up(&mut self.sim));
    }
}
