//! Slow name servers. The nodes reach them through the cache that they use in production.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kalda_model::BrokerId;
use kalda_net::{Listener, Names, Net, OnResolved, Pending, Resolver, Stream};
use turmoil::Sim;

use crate::chance::Chance;
use crate::machine::Machine;
use crate::network::{Cuts, SimNet};
use crate::shape::Shape;
use crate::store::SimStore;
use crate::trace::Trace;
use crate::{BEGIN_MAX_MS, ONE_AT_A_TIME, align_task_ids, network_of, panics};

/// The network of one process of a node.
#[derive(Debug)]
pub(crate) struct NamedNet {
    net: SimNet,
    names: Names,
}

#[derive(Debug)]
struct NameServer {
    here: String,
    lookup_ms: Arc<AtomicU64>,
}

impl NamedNet {
    pub(crate) fn new(net: SimNet, lookup_ms: &Arc<AtomicU64>) -> Self {
        let server = NameServer { here: net.here.clone(), lookup_ms: Arc::clone(lookup_ms) };
        Self { net, names: Names::new(server) }
    }
}

impl Net for NamedNet {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> Pending<'a, Stream> {
        Box::pin(self.names.connect(self, host, port))
    }

    fn connect_to(&self, address: SocketAddr) -> Pending<'_, Stream> {
        let host =
            turmoil::reverse_lookup(address.ip()).unwrap_or_else(|| address.ip().to_string());
        Box::pin(async move { self.net.connect(&host, address.port()).await })
    }

    fn names(&self) -> Option<&Names> {
        Some(&self.names)
    }

    fn bind(&self, host: &str, port: u16, backlog: i32) -> io::Result<Box<dyn Listener>> {
        self.net.bind(host, port, backlog)
    }
}

impl Resolver for NameServer {
    fn start(&self, host: &str, on_resolved: OnResolved) -> io::Result<()> {
        let host = if host == "localhost" { &self.here } else { host };
        let found = Ok(vec![SocketAddr::new(turmoil::lookup(host), 0)]);
        match self.lookup_ms.load(Ordering::Relaxed) {
            0 => on_resolved(found),
            ms => drop(tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(ms)).await;
                on_resolved(found);
            })),
        }
        Ok(())
    }
}

/// Makes the lookups slow in every fourth seed.
pub(crate) fn slow_down(seed: u64, machines: &[Machine], trace: &Trace) {
    let chance = Chance::of(seed, 4_700_000);
    for machine in machines.iter().filter(|_| seed.is_multiple_of(4)) {
        let lookup_ms = [30, 300, 2_500, 5_000][chance.index(4)];
        trace.log(&format!("{}: a lookup takes {lookup_ms} ms", machine.name));
        machine.set_lookup_ms(lookup_ms);
    }
}

/// Starts the cluster of a seed with slow lookups, and kills its active controller. Returns the time until
/// another one is active, and has fenced the broker of that node.
///
/// # Panics
/// The cluster does not start or does not fail over, or a live broker is fenced.
#[must_use]
pub fn failover_ms(seed: u64, lookup_ms: u64) -> u64 {
    let _one_at_a_time = ONE_AT_A_TIME.lock();
    panics::watch();
    align_task_ids();
    let (trace, cuts, shape) = (Trace::new(false), Cuts::default(), Shape::of(seed));
    let (mut sim, store) = (network_of(seed), SimStore::new(seed, &trace));
    let machine = |place| Machine::new(&shape, place, seed, (&cuts, &store), &trace);
    let machines: Vec<Machine> = shape.places.iter().map(machine).collect();
    for machine in &machines {
        machine.set_lookup_ms(lookup_ms);
        machine.join(&mut sim);
    }
    run_until(&mut sim, |_| machines.iter().all(Machine::is_serving));
    run_until(&mut sim, |ms| ms > 2_000 + 3 * lookup_ms);
    let is_active = |it: &&Machine| it.observer().and_then(|it| it.active_controller()).is_some();
    let killed = machines.iter().find(is_active).expect("a controller is active");
    killed.kill(&mut sim);
    let id = BrokerId(killed.place.number);
    run_until(&mut sim, |_| {
        let Some(image) = machines.iter().find(is_active).and_then(Machine::image) else {
            return false;
        };
        assert!(
            image.brokers.values().all(|it| it.id == id || !it.fenced),
            "a live broker is fenced"
        );
        image.brokers.get(&id).is_none_or(|it| it.fenced)
    })
}

/// `is_done` gets the milliseconds so far, which are also the result.
fn run_until(sim: &mut Sim<'_>, is_done: impl Fn(u64) -> bool) -> u64 {
    let begun = sim.elapsed();
    loop {
        let ms = (sim.elapsed() - begun).as_millis() as u64;
        if is_done(ms) {
            return ms;
        }
        assert!(ms < BEGIN_MAX_MS, "the cluster makes no progress");
        panics::on_tick();
        sim.step().unwrap();
        panics::assert_none();
    }
}
