//! Assigns the replicas of new partitions to brokers (`StripedReplicaPlacer`).
//!
//! Replicas alternate between racks, from a random start. Within a rack they alternate between
//! brokers, unfenced ones first. Each partition starts one broker further, so that leaders are
//! spread evenly.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_env::Rng;
use kalda_metadata::{BrokerRegistration, Image};
use kalda_model::{BrokerId, DirectoryId, Uuid};

use crate::Refusal;
use kalda_protocol::ErrorCode;

struct Rack {
    unfenced: Vec<BrokerId>,
    fenced: Vec<BrokerId>,
}

impl Rack {
    /// The broker for replica `nth` in this rack, for a partition that starts at `turn`.
    fn nth(&self, nth: usize, turn: usize) -> Option<BrokerId> {
        let rotated = |brokers: &[BrokerId], nth: usize| brokers[(turn + nth) % brokers.len()];
        match nth.checked_sub(self.unfenced.len()) {
            None => Some(rotated(&self.unfenced, nth)),
            Some(nth) if nth < self.fenced.len() => Some(rotated(&self.fenced, nth)),
            Some(_) => None,
        }
    }
}

/// Places `partitions` partitions with `replication_factor` replicas each.
pub(crate) fn place(
    image: &Image,
    rng: &dyn Rng,
    partitions: usize,
    replication_factor: usize,
) -> Result<Vec<Vec<BrokerId>>, Refusal> {
    // A broker in controlled shutdown gets no new replicas. After its shutdown it is fenced, and
    // can get replicas like any other fenced broker, because it will return.
    let is_usable = |broker: &&Arc<BrokerRegistration>| {
        (broker.fenced || !broker.in_controlled_shutdown) && broker.has_uncordoned_dirs()
    };
    place_among(
        image.brokers.values().filter(is_usable).collect(),
        rng,
        partitions,
        replication_factor,
    )
}

/// Places partitions with [`Image::default_replicas`]. Their creator has named no number, so it must not be refused
/// while a broker shuts down. That broker gets replicas if there are too few others.
pub(crate) fn place_by_default(
    image: &Image,
    rng: &dyn Rng,
    partitions: usize,
) -> Result<Vec<Vec<BrokerId>>, Refusal> {
    let factor = image.default_replicas();
    place(image, rng, partitions, factor).or_else(|_| {
        let all = image.brokers.values().filter(|broker| broker.has_uncordoned_dirs());
        place_among(all.collect(), rng, partitions, factor)
    })
}

fn place_among(
    usable: Vec<&Arc<BrokerRegistration>>,
    rng: &dyn Rng,
    partitions: usize,
    replication_factor: usize,
) -> Result<Vec<Vec<BrokerId>>, Refusal> {
    let is_away = |broker: &BrokerRegistration| broker.fenced || broker.in_controlled_shutdown;
    if usable.iter().all(|broker| is_away(broker)) {
        return Err(Refusal::new(
            ErrorCode::InvalidReplicationFactor,
            format!(
                "Unable to replicate the partition {replication_factor} time(s): All brokers are currently fenced or have all their log directories cordoned."
            ),
        ));
    }
    if replication_factor > usable.len() {
        return Err(Refusal::new(
            ErrorCode::InvalidReplicationFactor,
            format!(
                "Unable to replicate the partition {replication_factor} time(s): The target replication factor of {replication_factor} cannot be reached because only {} broker(s) are registered or some brokers have all their log directories cordoned.",
                usable.len()
            ),
        ));
    }
    let mut racks: BTreeMap<Option<&str>, Rack> = BTreeMap::new();
    for broker in &usable {
        let new = || Rack { unfenced: Vec::new(), fenced: Vec::new() };
        let rack = racks.entry(broker.rack.as_deref()).or_insert_with(new);
        if is_away(broker) { &mut rack.fenced } else { &mut rack.unfenced }.push(broker.id);
    }
    let racks: Vec<Rack> = racks.into_values().collect();
    let below = |bound: usize| usize::try_from(rng.below(bound as u64)).unwrap_or(0);
    let first_rack = below(racks.len());
    let first_turn = below(usable.len());
    Ok((0..partitions)
        .map(|partition| {
            one_partition(
                &racks,
                first_rack + partition,
                first_turn + partition,
                replication_factor,
            )
        })
        .collect())
}

fn one_partition(
    racks: &[Rack],
    first_rack: usize,
    turn: usize,
    replication_factor: usize,
) -> Vec<BrokerId> {
    let count = racks.len();
    let mut taken = vec![0; count];
    let mut replicas = Vec::with_capacity(replication_factor);
    let mut rack = first_rack % count;
    // The preferred leader must be active: skip racks where all brokers are fenced.
    while racks[rack].unfenced.is_empty() {
        rack = (rack + 1) % count;
    }
    while replicas.len() < replication_factor {
        if let Some(broker) = racks[rack].nth(taken[rack], turn) {
            taken[rack] += 1;
            replicas.push(broker);
        }
        rack = (rack + 1) % count;
    }
    replicas
}

/// The log directories of new replicas.
pub(crate) fn directories(image: &Image, replicas: &[BrokerId]) -> Vec<DirectoryId> {
    replicas.iter().map(|id| directory_of_new_replica(image, *id)).collect()
}

/// The log directory of a new replica. If its broker has several, the broker chooses one when it
/// creates the log, and reports it.
pub(crate) fn directory_of_new_replica(image: &Image, id: BrokerId) -> DirectoryId {
    match image.brokers.get(&id).map(|broker| broker.log_dirs.as_slice()) {
        Some([only]) => *only,
        // DirectoryId.UNASSIGNED
        _ => Uuid::ONE,
    }
}
