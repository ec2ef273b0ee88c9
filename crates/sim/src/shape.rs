//! The machines of a run: their number and roles.

use crate::chance::Chance;
use crate::workload;

/// The machines of the source of a mirror have this number and higher ones.
pub(crate) const SOURCE_NUMBERS: i32 = 11;

/// The roles of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Roles {
    Both,
    Controller,
    Broker,
}

/// The configuration of a machine.
#[derive(Clone, Debug)]
pub(crate) struct MachineConfig {
    /// Its `node.id`.
    pub(crate) number: i32,
    pub(crate) roles: Roles,
}

impl MachineConfig {
    /// Its host name.
    pub(crate) fn host(&self) -> String {
        format!("n{}", self.number)
    }

    pub(crate) fn is_controller(&self) -> bool {
        self.roles != Roles::Broker
    }

    pub(crate) fn is_broker(&self) -> bool {
        self.roles != Roles::Controller
    }

    /// Whether it belongs to the source of a mirror, which also has a listener without a login.
    pub(crate) fn is_of_source(&self) -> bool {
        self.number >= SOURCE_NUMBERS
    }

    /// The settings for its roles and listeners.
    pub(crate) fn settings(&self) -> [(&'static str, String); 3] {
        let host = self.host();
        let (roles, listeners, advertised) = match self.roles {
            Roles::Both if self.is_of_source() => (
                "broker,controller",
                "SASL_PLAINTEXT://:9092,CONTROLLER://:9093,PLAINTEXT://:9094",
                format!(
                    "SASL_PLAINTEXT://{host}:9092,CONTROLLER://{host}:9093,PLAINTEXT://{host}:9094"
                ),
            ),
            Roles::Both => (
                "broker,controller",
                "SASL_PLAINTEXT://:9092,CONTROLLER://:9093",
                format!("SASL_PLAINTEXT://{host}:9092,CONTROLLER://{host}:9093"),
            ),
            Roles::Controller => {
                ("controller", "CONTROLLER://:9093", format!("CONTROLLER://{host}:9093"))
            }
            Roles::Broker => {
                ("broker", "SASL_PLAINTEXT://:9092", format!("SASL_PLAINTEXT://{host}:9092"))
            }
        };
        [
            ("process.roles", roles.to_owned()),
            ("listeners", listeners.to_owned()),
            ("advertised.listeners", advertised),
        ]
    }
}

/// The average time of a sync on a healthy disk, in milliseconds. If syncs took no time, there
/// would rarely be unsynced records, and errors in their handling would not be found.
const SYNC_MS: [u64; 5] = [0, 2, 5, 10, 30];

/// The machines of a run.
#[derive(Clone, Debug)]
pub(crate) struct Shape {
    pub(crate) places: Vec<MachineConfig>,
    /// The average time of a sync in milliseconds.
    pub(crate) sync_ms: u64,
    /// Whether the topics are tiered.
    pub(crate) is_tiered: bool,
    /// Whether a client erases records.
    pub(crate) erases: bool,
    /// Whether the nodes keep their default timeouts, sizes and counts.
    pub(crate) has_defaults: bool,
    /// Settings of all nodes that replace the usual ones.
    pub(crate) settings: Vec<(&'static str, String)>,
}

impl Shape {
    /// Usually three combined nodes; otherwise five, or three controllers and three brokers. The
    /// disks have different speeds.
    pub(crate) fn of(seed: u64) -> Self {
        let combined =
            |count| (1..=count).map(|number| MachineConfig { number, roles: Roles::Both });
        let separate = |number| MachineConfig {
            number,
            roles: if number <= 3 { Roles::Controller } else { Roles::Broker },
        };
        let chance = Chance::of(seed, 8_000_000);
        let places = match chance.index(5) {
            0..=2 => combined(3).collect(),
            3 => combined(5).collect(),
            _ => (1..=6).map(separate).collect(),
        };
        Self {
            places,
            sync_ms: SYNC_MS[chance.index(SYNC_MS.len())],
            is_tiered: false,
            erases: false,
            has_defaults: false,
            settings: Vec::new(),
        }
    }

    /// The source of a mirror.
    pub(crate) fn of_source() -> Self {
        let places =
            (SOURCE_NUMBERS..).take(3).map(|number| MachineConfig { number, roles: Roles::Both });
        Self { places: places.collect(), sync_ms: SYNC_MS[1], ..Self::of(0) }
    }

    /// `bootstrap.servers` of the brokers that mirror this cluster.
    pub(crate) fn open_bootstrap(&self) -> String {
        self.bootstrap().replace(":9092", ":9094")
    }

    /// All hosts of the network; the last one runs the clients.
    pub(crate) fn hosts(&self) -> Vec<String> {
        let machines = self.places.iter().map(MachineConfig::host);
        machines.chain([workload::HOST.to_owned()]).collect()
    }

    /// `controller.quorum.voters`.
    pub(crate) fn voters(&self) -> String {
        let controllers = self.places.iter().filter(|place| place.is_controller());
        let voter = |place: &MachineConfig| format!("{}@{}:9093", place.number, place.host());
        controllers.map(voter).collect::<Vec<_>>().join(",")
    }

    /// `bootstrap.servers` of the clients.
    pub(crate) fn bootstrap(&self) -> String {
        let brokers = self.places.iter().filter(|place| place.is_broker());
        brokers.map(|place| format!("{}:9092", place.host())).collect::<Vec<_>>().join(",")
    }

    /// The ids of the brokers.
    pub(crate) fn brokers(&self) -> Vec<i32> {
        let brokers = self.places.iter().filter(|place| place.is_broker());
        brokers.map(|place| place.number).collect()
    }

    /// A description for the printed events.
    pub(crate) fn description(&self) -> String {
        let of = |roles| self.places.iter().filter(|place| place.roles == roles).count();
        let (both, controllers) = (of(Roles::Both), of(Roles::Controller));
        let brokers = of(Roles::Broker);
        let sync_ms = self.sync_ms;
        format!(
            "{both} combined nodes, {controllers} controllers, {brokers} brokers; syncs of {sync_ms} ms"
        )
    }
}
