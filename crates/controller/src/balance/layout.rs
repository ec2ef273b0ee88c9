//! A cluster as the planner sees it: numbers without names. Brokers and partitions are indexes.

use std::collections::BTreeMap;

/// What the balancer wants, the most important first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Goal {
    /// The replicas of a partition are in as many racks as possible.
    Racks,
    /// All disks are filled to the same part.
    Disk,
    /// All brokers receive and send as many bytes.
    Traffic,
    /// All brokers lead as many partitions.
    Leaders,
}

/// The goals that share something out, in the order of [`Amounts`].
pub(super) const SHARED: [Goal; 3] = [Goal::Disk, Goal::Traffic, Goal::Leaders];
pub(super) const DISK: usize = 0;

/// Bytes on disk, bytes per second, and led partitions.
pub type Amounts = [f64; 3];

/// What an empty replica counts. So replicas are shared out by their number while there is little data.
pub(super) const REPLICA_BYTES: f64 = 1_048_576.0;

/// The brokers and their partitions.
#[derive(Clone, Debug, Default)]
pub struct Layout {
    /// All brokers with replicas, and all that could get some.
    pub brokers: Vec<Host>,
    /// All partitions.
    pub partitions: Vec<Placed>,
}

/// A broker.
#[derive(Clone, Copy, Debug)]
pub struct Host {
    /// Brokers without a rack have the same one.
    pub rack: usize,
    /// The size of its disks.
    pub capacity_bytes: f64,
    /// How much one plan may add.
    pub room_bytes: f64,
    /// A broker that does not take part neither gets nor gives anything.
    pub takes_part: bool,
}

/// A partition.
#[derive(Clone, Debug)]
pub struct Placed {
    /// Its brokers, the preferred leader first.
    pub replicas: Vec<usize>,
    /// What it costs them.
    pub load: Load,
    /// What a plan may change.
    pub freedom: Freedom,
}

/// What a plan may change about a partition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Freedom {
    /// It stays as it is.
    None,
    /// Another one of its replicas may lead.
    Leader,
    /// It may also get other brokers.
    Replicas,
}

/// The size and the traffic of a partition.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Load {
    /// The size of one replica.
    pub bytes: f64,
    /// The bytes per second from producers.
    pub rate_in: f64,
    /// The bytes per second to consumers.
    pub rate_out: f64,
}

impl Placed {
    /// What a leader has on top of its replica: it serves the consumers and the followers.
    pub(super) fn of_leading(&self) -> Amounts {
        let followers = self.replicas.len() as f64 - 1.0;
        [0.0, self.load.rate_out + followers * self.load.rate_in, 1.0]
    }

    /// What the broker at this position of the replicas has.
    pub(super) fn of_replica(&self, position: usize) -> Amounts {
        let [_, traffic, leaders] = if position == 0 { self.of_leading() } else { [0.0; 3] };
        [self.load.bytes + REPLICA_BYTES, self.load.rate_in + traffic, leaders]
    }
}

/// What a broker has, for people.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Usage {
    /// The number of its replicas.
    pub replicas: usize,
    /// Its bytes on disk, its bytes per second, and the partitions of which it is the preferred leader.
    pub amounts: Amounts,
}

impl Layout {
    /// What each broker should have, if they have these amounts together.
    pub(super) fn shares(&self, amounts: &[Amounts]) -> Vec<Amounts> {
        let members = || self.brokers.iter().zip(amounts).filter(|(host, _)| host.takes_part);
        let [disk, traffic, leaders]: Amounts =
            std::array::from_fn(|goal| members().map(|(_, has)| has[goal]).sum());
        let mut racks = BTreeMap::<usize, f64>::new();
        members().for_each(|(host, _)| *racks.entry(host.rack).or_default() += host.capacity_bytes);
        // Each rack holds a replica of a partition that has enough of them, however small its disks are.
        let in_each =
            |it: &Placed| (it.replicas.len() / racks.len().max(1)) as f64 * it.of_replica(1)[DISK];
        let bound = self.partitions.iter().map(in_each).sum::<f64>().min(disk / racks.len() as f64);
        let (free, capacity) = (disk - bound * racks.len() as f64, racks.values().sum::<f64>());
        let count = members().count() as f64;
        let share = |host: &Host| {
            let part = bound / racks.get(&host.rack).unwrap_or(&capacity) + free / capacity;
            [part * host.capacity_bytes, traffic / count, leaders / count].map(|it| it.max(1e-3))
        };
        self.brokers.iter().map(share).collect()
    }

    /// What each broker has.
    #[must_use]
    pub fn usage(&self) -> Vec<Usage> {
        let mut usage = vec![Usage::default(); self.brokers.len()];
        for partition in &self.partitions {
            for (position, broker) in partition.replicas.iter().enumerate() {
                let [_, traffic, leaders] = partition.of_replica(position);
                let Usage { replicas, amounts } = &mut usage[*broker];
                *replicas += 1;
                amounts
                    .iter_mut()
                    .zip([partition.load.bytes, traffic, leaders])
                    .for_each(|(sum, more)| *sum += more);
            }
        }
        usage
    }
}
