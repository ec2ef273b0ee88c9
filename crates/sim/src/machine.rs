//! A machine of the cluster: a disk, a clock, a network link, and a process that can stop and
//! start.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use kalda_env::{Disk as _, OpenMode};
use kalda_metadata::Image;
use kalda_server::{BrokerConfig, Environment, LocalServer, Observer};
use tokio::sync::{Notify, watch};
use turmoil::Sim;

use crate::chance::Chance;
use crate::clock::SimClock;
use crate::disk::MachineDisk;
use crate::lookups::NamedNet;
use crate::network::{Cuts, SimNet};
use crate::shape::{MachineConfig, Shape};
use crate::store::{self, SimStore};
use crate::threads::SimThreads;
use crate::trace::Trace;

/// The data directory on every machine.
pub(crate) const DATA: &str = "/data";
/// Stands for the id of the node in [`Shape::settings`].
pub(crate) const NODE: &str = "{node}";
const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";
const SOURCE_CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qg";

/// The settings of every node.
const SETTINGS: [(&str, &str); 8] = [
    ("controller.listener.names", "CONTROLLER"),
    ("security.inter.broker.protocol", "SASL_PLAINTEXT"),
    (
        "listener.security.protocol.map",
        "CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT",
    ),
    ("sasl.enabled.mechanisms", "PLAIN"),
    ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    // Controllers do not log in.
    ("super.users", "User:admin;User:ANONYMOUS"),
    ("log.dirs", DATA),
];

/// Replaces the defaults. The timeouts are short because turmoil does not retransmit lost packets.
const TUNING: [(&str, &str); 16] = [
    ("balance.interval.ms", "3000"),
    ("default.replication.factor", "3"),
    ("min.insync.replicas", "2"),
    ("offsets.topic.num.partitions", "2"),
    ("transaction.state.log.num.partitions", "2"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.consumer.min.session.timeout.ms", "6000"),
    ("group.consumer.session.timeout.ms", "6000"),
    ("group.consumer.min.heartbeat.interval.ms", "1000"),
    ("group.consumer.heartbeat.interval.ms", "1000"),
    ("request.timeout.ms", "3000"),
    ("replica.socket.timeout.ms", "3000"),
    ("controller.socket.timeout.ms", "3000"),
    ("socket.connection.setup.timeout.ms", "2000"),
    ("replica.lag.time.max.ms", "5000"),
    ("metadata.log.max.record.bytes.between.snapshots", "20000"),
];

/// `sasl.jaas.config` of a user, whose password is its name.
pub(crate) fn login(user: &str) -> String {
    format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"{user}\" password=\"{user}\";"
    )
}

/// Whether a machine should run a process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Process {
    /// The process runs or is starting.
    Up,
    /// There is no process; the machine refuses connections.
    Down,
}

/// A machine. Its process is the turmoil host with the same name.
pub(crate) struct Machine {
    pub(crate) name: String,
    pub(crate) place: MachineConfig,
    pub(crate) machine_disk: MachineDisk,
    /// All other hosts of the network.
    others: Vec<String>,
    shared: Rc<Shared>,
}

struct Shared {
    name: String,
    place: MachineConfig,
    voters: String,
    seed: u64,
    machine_disk: MachineDisk,
    cuts: Cuts,
    store: SimStore,
    is_tiered: bool,
    settings: Vec<(&'static str, String)>,
    has_defaults: bool,
    journal_bytes: u64,
    trace: Trace,
    skew_ms: Arc<AtomicI64>,
    skipped_ms: Arc<AtomicI64>,
    /// The time that the timers of the process skip in the next tick.
    skip: watch::Sender<Duration>,
    lookup_ms: Arc<AtomicU64>,
    desired: Cell<Process>,
    lives: Cell<u64>,
    /// Set when the current process ends.
    has_ended: RefCell<Arc<AtomicBool>>,
    terminate: Notify,
    /// Why the last process ended, if it ended by itself.
    ended: RefCell<Option<String>>,
    is_serving: Cell<bool>,
    /// Whether the process has been asked to stop.
    is_leaving: Cell<bool>,
    /// Reads the state of the current process.
    observer: RefCell<Option<Observer>>,
    /// The last metadata image of a process that ended by itself.
    last_image: RefCell<Option<Arc<Image>>>,
}

impl Machine {
    pub(crate) fn new(
        shape: &Shape,
        place: &MachineConfig,
        seed: u64,
        (cuts, store): (&Cuts, &SimStore),
        trace: &Trace,
    ) -> Self {
        let name = place.host();
        let others = shape.hosts().into_iter().filter(|host| *host != name).collect();
        let machine_disk = MachineDisk::new(&name, shape.sync_ms, trace.clone());
        let shared = Rc::new(Shared {
            name: name.clone(),
            place: place.clone(),
            voters: shape.voters(),
            seed,
            machine_disk: machine_disk.clone(),
            cuts: Arc::clone(cuts),
            store: store.clone(),
            is_tiered: shape.is_tiered,
            settings: shape.settings.clone(),
            has_defaults: shape.has_defaults,
            // The smallest journal changes its file after one or two groups, and has frequent checkpoints. It
            // would overwrite a record before its erasure.
            journal_bytes: if shape.erases { 4 << 20 } else { 128 << 10 },
            trace: trace.clone(),
            skew_ms: Arc::default(),
            skipped_ms: Arc::default(),
            skip: watch::Sender::default(),
            lookup_ms: Arc::default(),
            desired: Cell::new(Process::Up),
            lives: Cell::new(0),
            has_ended: RefCell::default(),
            terminate: Notify::new(),
            ended: RefCell::default(),
            is_serving: Cell::new(false),
            is_leaving: Cell::new(false),
            observer: RefCell::default(),
            last_image: RefCell::default(),
        });
        Self { name, place: place.clone(), machine_disk, others, shared }
    }

    /// Adds the machine to the network and starts it.
    pub(crate) fn join(&self, sim: &mut Sim<'_>) {
        let shared = Rc::clone(&self.shared);
        sim.host(&*self.name, move || Rc::clone(&shared).run());
    }

    /// Whether a process is running or starting.
    pub(crate) fn is_up(&self) -> bool {
        self.shared.desired.get() == Process::Up && self.shared.ended.borrow().is_none()
    }

    /// Whether the node serves clients.
    pub(crate) fn is_serving(&self) -> bool {
        self.is_up() && self.shared.is_serving.get()
    }

    /// Whether the node serves clients, and is not about to stop.
    pub(crate) fn is_steady(&self) -> bool {
        self.is_serving() && !self.shared.is_leaving.get()
    }

    /// The observer of the process, if there is one.
    pub(crate) fn observer(&self) -> Option<Observer> {
        self.shared.observer.borrow().clone()
    }

    /// The committed metadata that the process uses, or used last before it ended by itself.
    /// Between two checks it may have applied new metadata and ended.
    pub(crate) fn image(&self) -> Option<Arc<Image>> {
        let image = self.observer().and_then(|observer| observer.image());
        image.or_else(|| self.shared.last_image.borrow().clone())
    }

    /// The number of processes so far.
    pub(crate) fn lives(&self) -> u64 {
        self.shared.lives.get()
    }

    /// `kill -9`: written data stays, and the machine refuses connections.
    pub(crate) fn kill(&self, sim: &mut Sim<'_>) {
        self.end_life();
        self.machine_disk.end_life();
        sim.bounce(&*self.name);
    }

    /// Cuts the power: no connection is closed, and unsynced data is lost.
    pub(crate) fn cut_power(&self, sim: &mut Sim<'_>, chance: &Chance) {
        self.end_life();
        // Disconnect first, so that dropped connections send nothing.
        for other in &self.others {
            sim.partition(&*self.name, &**other);
        }
        self.machine_disk.end_life();
        sim.crash(&*self.name);
        for other in &self.others {
            sim.repair(&*self.name, &**other);
        }
        self.machine_disk.cut_power(chance);
    }

    /// Asks the process to stop, like SIGTERM.
    pub(crate) fn terminate(&self) {
        self.shared.terminate.notify_one();
    }

    /// Starts a new process.
    pub(crate) fn start(&self, sim: &mut Sim<'_>) {
        self.end_life();
        self.shared.desired.set(Process::Up);
        sim.bounce(&*self.name);
    }

    /// Removes the remaining tasks of a process that ended by itself.
    pub(crate) fn clean_up(&self, sim: &mut Sim<'_>) {
        let Some(line) = self.ended().filter(|_| self.shared.desired.get() == Process::Up) else {
            return;
        };
        let last_image = self.image();
        self.kill(sim);
        *self.shared.ended.borrow_mut() = Some(line);
        *self.shared.last_image.borrow_mut() = last_image;
    }

    /// The configuration of its node, for tools that run on the machine.
    pub(crate) fn config(&self) -> BrokerConfig {
        self.shared.config()
    }

    /// Sets the error of the wall clock.
    pub(crate) fn set_skew_ms(&self, skew_ms: i64) {
        self.shared.skew_ms.store(skew_ms, Ordering::Relaxed);
    }

    /// Lets `time` pass within one tick, for both clocks and all timers of the machines. All must be serving.
    pub(crate) fn skip_time(machines: &[Self], time: Duration, tick: impl FnOnce()) {
        for machine in machines {
            assert!(machine.is_steady(), "{} does not serve", machine.name);
            machine.shared.skip.send_replace(time);
        }
        tick();
        // Until the end of that tick, turmoil's clock has followed the timers.
        for machine in machines {
            machine.shared.skipped_ms.fetch_add(time.as_millis() as i64, Ordering::Relaxed);
        }
    }

    /// Sets how long the lookup of a host name takes.
    pub(crate) fn set_lookup_ms(&self, lookup_ms: u64) {
        self.shared.lookup_ms.store(lookup_ms, Ordering::Relaxed);
    }

    fn end_life(&self) {
        self.shared.has_ended.borrow().store(true, Ordering::Relaxed);
        self.shared.desired.set(Process::Down);
        self.shared.is_serving.set(false);
        self.shared.is_leaving.set(false);
        self.shared.observer.take();
        self.shared.last_image.take();
        self.shared.ended.take();
    }

    /// Why the last process ended, if it ended by itself.
    pub(crate) fn ended(&self) -> Option<String> {
        self.shared.ended.borrow().clone()
    }
}

impl Drop for Machine {
    /// A killed process never takes its parts apart. They refer to each other, and would keep the files in memory.
    fn drop(&mut self) {
        self.machine_disk.free();
    }
}

impl Shared {
    fn run(self: Rc<Self>) -> Pin<Box<dyn Future<Output = turmoil::Result>>> {
        Box::pin(async move {
            if self.desired.get() == Process::Down {
                std::future::pending::<()>().await;
            }
            let mut life = pin!(self.live());
            let ended = poll_fn(|context| {
                // After its last step the node cannot be observed any more.
                self.keep_image();
                life.as_mut().poll(context)
            })
            .await;
            self.is_serving.set(false);
            self.observer.take();
            // The process counts as ended now, whatever its tasks do until they are dropped.
            self.has_ended.borrow().store(true, Ordering::Relaxed);
            self.machine_disk.end_life();
            self.trace.log(&format!("{} ended: {ended}", self.name));
            *self.ended.borrow_mut() = Some(ended);
            // The machine stays on and refuses connections.
            std::future::pending::<()>().await;
            Ok(())
        })
    }

    fn keep_image(&self) {
        let observer = self.observer.borrow();
        if let Some(image) = observer.as_ref().and_then(Observer::image) {
            *self.last_image.borrow_mut() = Some(image);
        }
    }

    /// Runs one process. Returns the reason of its end.
    async fn live(&self) -> String {
        let life = self.lives.get() + 1;
        self.lives.set(life);
        self.trace.log(&format!("{} starts process {life}", self.name));
        let has_ended = Arc::new(AtomicBool::new(false));
        *self.has_ended.borrow_mut() = Arc::clone(&has_ended);
        let disk = self.machine_disk.of_life(life);
        let chance =
            Chance::of(self.seed, u64::from(self.place.number.unsigned_abs()) * 1000 + life);
        if let Err(error) = format(&disk) {
            return format!("the disk cannot be formatted: {error}");
        }
        let clock = SimClock::new(Arc::clone(&self.skew_ms));
        let world = Environment {
            clock: Arc::new(clock.with_skipped_ms(Arc::clone(&self.skipped_ms))),
            rng: Arc::clone(&chance) as Arc<_>,
            disk: Arc::new(disk),
            net: Arc::new(NamedNet::new(
                SimNet { here: self.name.clone(), cuts: Arc::clone(&self.cuts) },
                &self.lookup_ms,
            )),
            threads: Arc::new(SimThreads {
                machine_disk: self.machine_disk.clone(),
                chance,
                has_ended,
            }),
            loops: Arc::new(crate::threads::SimLoops),
            buckets: Arc::new(self.store.clone()),
        };
        let begun = |observer| *self.observer.borrow_mut() = Some(observer);
        let node = match LocalServer::start(self.config(), world, begun).await {
            Ok(node) => node,
            Err(error) => return error.to_string(),
        };
        self.is_serving.set(true);
        self.trace.log(&format!("{} serves", self.name));
        tokio::select! {
            biased;
            () = node.stopping() => self.is_leaving.set(true),
            () = self.terminate.notified() => {
                self.is_leaving.set(true);
                node.stop().await;
            }
            never = self.follow_skips() => match never {},
        }
        match node.wait().await {
            Ok(()) => "clean shutdown".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    async fn follow_skips(&self) -> Infallible {
        let mut skips = self.skip.subscribe();
        loop {
            skips.changed().await.expect("the machine has the sender");
            let time = *skips.borrow();
            tokio::time::advance(time).await;
        }
    }

    fn config(&self) -> BrokerConfig {
        let users = format!(
            "{} user_admin=\"admin\" user_guest=\"guest\";",
            login("admin").trim_end_matches(';')
        );
        let tuned = [
            ("log.journal.bytes", self.journal_bytes.to_string()),
            // So that even short logs are far behind on one broker, and change between its fetchers.
            (
                "replica.fetch.max.bytes",
                if self.place.number == 3 { "4096" } else { "1048576" }.to_owned(),
            ),
        ];
        let own = [
            ("listener.name.sasl_plaintext.plain.sasl.jaas.config", users),
            ("node.id", self.place.number.to_string()),
            ("controller.quorum.voters", self.voters.clone()),
            ("allowed.locations", crate::shape::Shape::of_source().open_bootstrap()),
        ];
        let own = own.into_iter().chain(self.place.settings());
        let mut settings: Vec<(String, String)> = Vec::new();
        settings.extend(SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned())));
        if !self.has_defaults {
            settings.extend(TUNING.map(|(key, value)| (key.to_owned(), value.to_owned())));
            settings.extend(tuned.map(|(key, value)| (key.to_owned(), value)));
        }
        let of_tier = store::BROKER_SETTINGS.iter().filter(|_| self.is_tiered);
        settings.extend(of_tier.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        settings.extend(own.map(|(key, value)| (key.to_owned(), value)));
        let number = self.place.number.to_string();
        let replaced =
            |(key, value): &(&str, String)| ((*key).into(), value.replace(NODE, &number));
        settings.extend(self.settings.iter().map(replaced));
        let id = if self.place.is_of_source() { SOURCE_CLUSTER_ID } else { CLUSTER_ID };
        let environment = [("CLUSTER_ID".to_owned(), id.to_owned())];
        let (config, _) =
            BrokerConfig::load(None, environment, &settings).expect("the settings hold");
        config
    }
}

/// Creates the data directory if it is missing.
fn format(disk: &crate::disk::SimDisk) -> std::io::Result<()> {
    let _operator = kalda_env::blocking::Context::Worker.enter();
    if disk
        .open(DATA.as_ref(), OpenMode::Read)
        .is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
    {
        disk.create_dir_all(DATA.as_ref())?;
        disk.sync_dir("/".as_ref())?;
    }
    Ok(())
}
