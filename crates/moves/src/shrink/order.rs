//! Chooses the order of the copy. It merges the whole topic for a trial, and writes nothing.
//!
//! The first of these that keeps the order of every key is taken:
//!
//! 1. whole batches, in the cuts of the groups;
//! 2. single records, in these cuts;
//! 3. single records by their time alone. A group then continues at the first one that it has not read.

use super::copy::{Merge, Watch};
use super::keys::{Disorder, KEYS_MAX, Keys};
use super::route::{Positions, Prefix, Route};
use super::source::Grain;
use super::topic::Topic;
use crate::Result;

/// How the copy proceeds, and what comes of it.
#[derive(Default)]
pub(super) struct Order {
    pub(super) grain: Grain,
    /// Those of the groups, without the end of the topic.
    pub(super) cuts: Vec<Positions>,
    pub(super) disorder: Disorder,
    /// The size of each new partition.
    pub(super) bytes: Vec<u64>,
}

/// The records that are merged.
pub(super) struct Trial<'a> {
    pub(super) topic: &'a Topic,
    pub(super) route: Route,
    pub(super) starts: &'a Positions,
    pub(super) ends: &'a Positions,
    /// The positions of the groups without members.
    pub(super) stopped: Vec<&'a Positions>,
}

impl Trial<'_> {
    /// Without an order that keeps all keys, returns the one that breaks the fewest.
    pub(super) async fn choose(&self) -> Result<Order> {
        let cuts = self.route.cuts(&self.stopped);
        let (of_batches, _) = self.merge(Grain::Batches, cuts.clone()).await?;
        if of_batches.disorder.keys == 0 {
            return Ok(of_batches);
        }
        let (of_records, _) = self.merge(Grain::Records, cuts).await?;
        if of_records.disorder.keys == 0 || self.stopped.is_empty() {
            return Ok(of_records);
        }
        let (by_time, prefixes) = self.merge(Grain::Records, Vec::new()).await?;
        if by_time.disorder.keys >= of_records.disorder.keys {
            return Ok(of_records);
        }
        let cuts = self.route.cuts(&Vec::from_iter(prefixes.iter().map(Prefix::positions)));
        Ok(Order { cuts, ..by_time })
    }

    async fn merge(&self, grain: Grain, cuts: Vec<Positions>) -> Result<(Order, Vec<Prefix>)> {
        let mut order = Order { grain, cuts, ..Order::default() };
        let mut first = 0;
        loop {
            let mut merge = Merge::for_trial(self.route, self.topic.sources(self.starts, grain));
            merge.watch = Some(Watch {
                keys: Keys::new(self.route.old_count, first, KEYS_MAX),
                prefixes: self.stopped.iter().map(|it| Prefix::new(&self.route, it)).collect(),
            });
            for cut in order.cuts.iter().chain([self.ends]) {
                merge.advance(cut).await?;
            }
            let Watch { keys, prefixes } = merge.watch.take().expect("it was set");
            add_disorder(self.topic, &keys, &mut order.disorder);
            let Some(rest) = keys.rest() else {
                return Ok((Order { bytes: merge.bytes(), ..order }, prefixes));
            };
            first = rest;
        }
    }
}

pub(super) fn add_disorder(topic: &Topic, keys: &Keys, found: &mut Disorder) {
    keys.add_reversed(found);
    if topic.tombstone_life.is_some() {
        keys.add_tied(found);
    }
}

/// Why the shrink does not take place, if keys are out of order.
pub(super) fn obstacle(topic: &Topic, disorder: &Disorder) -> Option<String> {
    let (old, offset) = disorder.example?;
    Some(format!(
        "{} key(s) are in several partitions with equal or backward timestamps, so an old value could follow the new one, such as the key at offset {offset} of {}; remove the outdated records with `kalda topic erase --partition`, or use --allow-reordering",
        disorder.keys,
        topic.partition(old)
    ))
}
