//! Looks at a topic and its clients, and says what a shrink would do. It changes nothing.

use kalda_client::OffsetSpec::{Earliest, Latest};
use kalda_operations::Partitioner;

use super::lease::Lease;
use super::order::{self, Order, Trial};
use super::room::Room;
use super::route::{Checkpoint, Positions, Route};
use super::source::{Grain, Source};
use super::topic::{Group, Topic};
use super::{KeyOrder, QUIET, ShrinkOptions};
use crate::import::view;
use crate::restore::each_record;
use crate::{Error, Result};

/// The new offsets begin at a multiple of this, at least half of it above the old ones.
const OFFSET_STEP: i64 = 1_000_000_000;
/// Clients never move a record that they have queued to another partition.
pub(super) const PRODUCERS_RUN: &str = "producers are writing, and their records for removed partitions would fail; stop them, or use --allow-producers if they send failed records again";

/// What a shrink will do.
#[derive(Clone, Debug)]
pub struct ShrinkPlan {
    /// The number of partitions before it.
    pub partitions: usize,
    /// The number of offsets from the start to the end of all of them.
    pub offsets: i64,
    /// How records get their new partition.
    pub partitioner: Partitioner,
    /// The first offset of each new partition.
    pub first_offset: i64,
    /// Whether records arrived while the plan was made.
    pub has_producers: bool,
    /// The groups with offsets in the topic.
    pub groups: Vec<GroupPlan>,
    /// Why it cannot take place. Each sentence says what to do.
    pub obstacles: Vec<String>,
    /// What else the operator should know.
    pub notes: Vec<String>,
}

/// What a shrink means for a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupPlan {
    /// Its id.
    pub id: String,
    /// A group with members must read to the end while the producers wait.
    pub has_members: bool,
    /// The most records that it gets a second time.
    pub repeats: i64,
}

/// The plan with what the copy begins with.
pub(super) struct Prepared {
    pub(super) plan: ShrinkPlan,
    pub(super) route: Route,
    pub(super) key_order: KeyOrder,
    pub(super) order: Order,
    pub(super) starts: Positions,
    pub(super) ends: Positions,
}

pub(super) async fn prepare(
    topic: &Topic,
    lease: &Lease,
    options: &ShrinkOptions,
    key_order: KeyOrder,
) -> Result<Prepared> {
    for node in topic.admin().nodes().await? {
        match topic.pauses_at(node.id).await {
            // It has failed just now. The pause needs every broker that runs.
            Err(error) if error.is_retriable() => {}
            asked => drop(asked?),
        }
    }
    lease.check().await?;
    let (starts, earlier_ends) = (topic.offsets(Earliest).await?, topic.offsets(Latest).await?);
    let watched = tokio::time::sleep(QUIET);
    let (sources, mut obstacles) = (topic.sources(&starts, Grain::Batches), Vec::new());
    let (route, has_keys) = route(sources, &earlier_ends, options, &mut obstacles).await?;
    watched.await;
    let ends = topic.offsets(Latest).await?;
    let has_producers = ends != earlier_ends;
    if has_producers && has_keys {
        obstacles.push(misplaced_keys(&route));
    } else if has_producers && !options.allows_producers {
        obstacles.push(PRODUCERS_RUN.to_owned());
    }
    obstacles.extend(topic.producers().await?.open);
    let (mut groups, of_groups) = topic.groups(&ends).await?;
    obstacles.extend(of_groups);
    for group in &mut groups {
        group.positions.iter_mut().zip(&starts).for_each(|(it, start)| *it = (*it).max(*start));
    }
    let stopped = groups.iter().filter(|it| !it.has_members).map(|it| &it.positions).collect();
    let trial = Trial { topic, route, starts: &starts, ends: &ends, stopped };
    let (order, room) = try_out(&trial, key_order).await?;
    let room = room.in_time(topic, &starts, &groups).await?;
    obstacles.extend(room.obstacles);
    let groups = plan_groups(&route, &starts, &order.cuts, groups);
    obstacles.extend(groups.iter().filter_map(|it| it.obstacle(options)));
    let highest = ends.iter().max().copied().unwrap_or(0);
    let plan = ShrinkPlan {
        partitions: topic.count(),
        offsets: ends.iter().zip(&starts).map(|(end, start)| end - start).sum(),
        partitioner: route.partitioner,
        first_offset: ((highest + OFFSET_STEP / 2) / OFFSET_STEP + 1) * OFFSET_STEP,
        has_producers,
        groups,
        obstacles,
        notes: room.notes,
    };
    Ok(Prepared { plan, route, key_order, order, starts, ends })
}

/// Reads all records, and so learns what the copy would do to them.
async fn try_out(trial: &Trial<'_>, key_order: KeyOrder) -> Result<(Order, Room)> {
    let order = match trial.choose().await {
        Err(Error::Refused(obstacle)) => {
            let order = Order { cuts: trial.route.cuts(&trial.stopped), ..Order::default() };
            return Ok((order, Room { obstacles: vec![obstacle], ..Room::default() }));
        }
        chosen => chosen?,
    };
    let room = Room::in_partitions(trial.topic, &order.bytes).await?;
    let mut room = room.on_disks(trial.topic, &order.bytes).await?;
    match (key_order, order.disorder.keys) {
        (_, 0) => {}
        (KeyOrder::Kept, _) => room.obstacles.extend(order::obstacle(trial.topic, &order.disorder)),
        (KeyOrder::Any, keys) => {
            room.notes.push(format!("{keys} key(s) may get an old value after the new one"));
        }
    }
    Ok((order, room))
}

impl GroupPlan {
    pub(super) fn obstacle(&self, options: &ShrinkOptions) -> Option<String> {
        (self.repeats > 0 && !options.allows_repeats).then(|| {
            format!(
                "group {} has no exact offsets in fewer partitions, and would get up to {} record(s) again; let it read to the end, or use --allow-repeats",
                self.id, self.repeats
            )
        })
    }
}

/// A producer has chosen the partition of a record before it learns the new count.
pub(super) fn misplaced_keys(route: &Route) -> String {
    let divisors = (1..route.old_count).filter(|it| route.old_count.is_multiple_of(*it));
    format!(
        "producers write keys, and their last records would reach the wrong partitions; stop them, or choose a divisor of {} ({}) without --partitioner",
        route.old_count,
        Vec::from_iter(divisors.map(|it| it.to_string())).join(", ")
    )
}

/// Returns also whether keys decide about the partitions.
async fn route(
    mut sources: Vec<Source>,
    ends: &Positions,
    options: &ShrinkOptions,
    obstacles: &mut Vec<String>,
) -> Result<(Route, bool)> {
    let (old_count, new_count) = (sources.len(), options.partitions as usize);
    // For a divisor, every partitioner of the form `hash % count` agrees with merging whole partitions.
    let merges = old_count.is_multiple_of(new_count).then_some(Partitioner::None);
    let chosen = options.partitioner.or(merges);
    let (mut fitting, mut has_keys) = (Partitioner::HASHES.to_vec(), false);
    for (at, source) in sources.iter_mut().enumerate() {
        source.peek(ends[at]).await?;
        for batch in source.batches.iter().filter(|_| chosen != Some(Partitioner::None)) {
            each_record(&view(batch), |record| {
                has_keys |= record.key.is_some();
                fitting.retain(|it| it.place(record.key, old_count).is_none_or(|was| was == at));
                Ok(true)
            })
            .map_err(Error::Refused)?;
        }
    }
    let partitioner = chosen.or(fitting.first().copied()).unwrap_or_else(|| {
        obstacles.push(
            "no known partitioner has placed all keys; name the hash of the producers with --partitioner".to_owned(),
        );
        Partitioner::None
    });
    let route = Route { old_count, new_count, partitioner, is_guess: chosen.is_none() };
    Ok((route, has_keys && route.families() < new_count))
}

fn plan_groups(
    route: &Route,
    starts: &Positions,
    cuts: &[Positions],
    groups: Vec<Group>,
) -> Vec<GroupPlan> {
    let checkpoint = |cut: &Positions| Checkpoint {
        read_ends: cut.clone(),
        copied: cut.clone(),
        new_ends: vec![0; route.new_count],
    };
    let checkpoints: Vec<_> = [starts].into_iter().chain(cuts).map(checkpoint).collect();
    let planned = groups.into_iter().map(|Group { id, has_members, positions }| {
        let repeats =
            if has_members { 0 } else { route.continuation(&checkpoints, &positions).repeats };
        GroupPlan { id, has_members, repeats }
    });
    planned.collect()
}
