//! Invariants of the partitions: one leader per epoch, high watermarks that do not go back, and
//! committed records that are durable on all members of ISR and ELR.

use std::collections::BTreeMap;

use kalda_metadata::Image;
use kalda_model::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TopicId};
use kalda_records::BatchIter;
use kalda_server::ObservedPartition;

use super::committed::{Committed, Held};
use crate::disk::View;
use crate::journal::Journaled;
use crate::machine::{DATA, Machine};
use crate::secrets::SECRETS;

/// A topic and a partition index.
type At = (String, i32);

/// The state of the checks.
#[derive(Debug, Default)]
pub(crate) struct PartitionWatch {
    logs: BTreeMap<At, Committed>,
    leaders: BTreeMap<(At, LeaderEpoch), Leader>,
    /// The position up to which a log was compared, by partition, machine, process number and view.
    compared: BTreeMap<(At, String, u64, View), usize>,
    /// How often each machine's disk was replaced, and the partitions for which the metadata still
    /// trusts its lost records. The broker epoch is that of the replacement: with it the broker may
    /// also join another ISR.
    wipes: BTreeMap<String, u64>,
    exempt: BTreeMap<(At, BrokerId), Option<BrokerEpoch>>,
    /// The journals that the current check has read, by machine, and the ids by which they know the topics.
    journals: BTreeMap<String, Journaled>,
    topic_ids: BTreeMap<String, TopicId>,
    pub(crate) checks: u64,
}

/// The leader of an epoch, and its last reported offsets.
#[derive(Debug)]
struct Leader {
    node: i32,
    high_watermark: Offset,
    last_stable_offset: Offset,
}

impl PartitionWatch {
    /// Checks the partition states of all nodes against each other.
    pub(crate) fn check(&mut self, machines: &[Machine]) {
        for machine in machines.iter().filter(|machine| machine.place.is_broker()) {
            let Some(observer) = machine.observer() else { continue };
            for seen in observer.partitions() {
                self.checks += 1;
                let at: At = (seen.topic.to_string(), seen.index);
                if seen.is_leader {
                    self.on_leader(machine, &at, &seen);
                }
                // A follower outside the ISR can know that records are committed before it has written them.
                if at.0 != SECRETS.name && (seen.is_leader || !seen.has_backlog) {
                    self.on_high_watermark(machine, &at, seen.high_watermark.0);
                }
            }
        }
    }

    /// Checks that all members of ISR and ELR have all committed records on disk.
    pub(crate) fn check_trusted(&mut self, machines: &[Machine], image: &Image) {
        self.exempt_wiped(machines, image);
        self.begin_check(image);
        for topic in image.topics.iter() {
            for (index, partition) in &topic.partitions {
                let at: At = (topic.name.to_string(), *index);
                let trusted: Vec<BrokerId> =
                    partition.isr.iter().chain(&partition.elr).copied().collect();
                self.exempt.retain(|(of, broker), epoch| {
                    *of != at || trusted.contains(broker) || *epoch == epoch_of(image, *broker)
                });
                for broker in trusted {
                    let is_exempt = self.exempt.contains_key(&(at.clone(), broker));
                    let machine = machines.iter().find(|machine| machine.place.number == broker.0);
                    if let Some(machine) = machine.filter(|_| !is_exempt) {
                        let end = self.logs.get(&at).map_or(0, Committed::end);
                        self.compare(machine, &at, View::Durable, end);
                        self.check_journal(machine, &at);
                    }
                }
            }
        }
    }

    /// Checks that the journal of a trusted replica has no batch that it had to truncate.
    fn check_journal(&mut self, machine: &Machine, at: &At) {
        let Some(log) = self.logs.get(at) else { return };
        let journal = self.journals.entry(machine.name.clone());
        let journal = journal.or_insert_with(|| Journaled::of(&machine.machine_disk));
        for batch in BatchIter::new(&journal.batches((self.topic_ids[&at.0], at.1), 0)).flatten() {
            let (base, name) = (batch.base_offset().0, &machine.name);
            let is_right =
                base >= log.end() || log.from(log.position(base)).starts_with(batch.bytes());
            assert!(
                is_right,
                "{at:?}: the journal of {name} would replay a truncated batch at {base}"
            );
        }
    }

    /// Makes the next check compare all logs from their beginning.
    pub(crate) fn reset_compared(&mut self) {
        self.compared.clear();
    }

    /// Whether all records are committed and no transaction is open.
    pub(crate) fn check_idle(&self, machines: &[Machine]) -> Result<(), String> {
        for machine in machines.iter().filter(|machine| machine.place.is_broker()) {
            let observer =
                machine.observer().ok_or_else(|| format!("{} is not running", machine.name))?;
            for seen in observer.partitions().iter().filter(|seen| seen.is_leader) {
                let ends = [seen.high_watermark, seen.last_stable_offset];
                if ends != [seen.log_end_offset; 2] {
                    return Err(format!("{}: {seen:?}", machine.name));
                }
            }
        }
        Ok(())
    }

    /// Checks that all replicas have exactly the committed records on disk.
    pub(crate) fn check_end(&mut self, machines: &[Machine], image: &Image) {
        self.compared.clear();
        self.begin_check(image);
        for topic in image.topics.iter().filter(|topic| *topic.name != *SECRETS.name) {
            for (index, partition) in &topic.partitions {
                let at: At = (topic.name.to_string(), *index);
                let end = self.logs.get(&at).map_or(0, Committed::end);
                for replica in &partition.replicas {
                    let of = machines.iter().find(|machine| machine.place.number == replica.0);
                    let machine = of.expect("brokers are machines");
                    self.compare(machine, &at, View::Durable, end);
                    let dir = directory(&at);
                    let position =
                        |offset| self.logs.get(&at).map_or(0, |log| log.position(offset));
                    // A tiered log begins later on the disk.
                    let with_tier = |base, bytes: &[u8]| position(base) + bytes.len();
                    let len = machine.machine_disk.with_log(&dir, View::Now, with_tier);
                    let committed = position(end);
                    let name = &machine.name;
                    assert_eq!(len.unwrap_or(0), committed, "bytes of {dir} of {name}");
                }
            }
        }
        assert!(self.checks > 1000, "there were only {} checks of partitions", self.checks);
    }

    fn begin_check(&mut self, image: &Image) {
        self.journals.clear();
        self.topic_ids = image.topics.iter().map(|it| (it.name.to_string(), it.id)).collect();
    }

    /// Exempts the partitions of a replaced disk from [`Self::check_trusted`] until the controller
    /// knows of the loss.
    fn exempt_wiped(&mut self, machines: &[Machine], image: &Image) {
        for machine in machines {
            let wipes = machine.machine_disk.wipes();
            let known = self.wipes.insert(machine.name.clone(), wipes);
            if known.unwrap_or_default() != wipes {
                let broker = BrokerId(machine.place.number);
                let epoch = epoch_of(image, broker);
                self.exempt.extend(self.logs.keys().map(|at| ((at.clone(), broker), epoch)));
            }
        }
    }

    fn on_leader(&mut self, machine: &Machine, at: &At, seen: &ObservedPartition) {
        let node = machine.place.number;
        let leader = self.leaders.entry((at.clone(), seen.leader_epoch)).or_insert(Leader {
            node,
            high_watermark: Offset::ZERO,
            last_stable_offset: Offset::ZERO,
        });
        assert_eq!(leader.node, node, "two leaders in one epoch: {seen:?}");
        let is_on = seen.high_watermark >= leader.high_watermark
            && seen.last_stable_offset >= leader.last_stable_offset;
        assert!(is_on, "n{node}: {leader:?} went back: {seen:?}");
        leader.high_watermark = seen.high_watermark;
        leader.last_stable_offset = seen.last_stable_offset;
    }

    /// A node reports its high watermark: it must have all records below it, and they must equal
    /// those of the other nodes.
    fn on_high_watermark(&mut self, machine: &Machine, at: &At, end: i64) {
        let log = self.logs.entry(at.clone()).or_default();
        if end > log.end() {
            let grown = machine.machine_disk.with_log(&directory(at), View::Now, |base, bytes| {
                log.grow(end, Held { base, bytes })
            });
            if let Some(Err(why)) = grown {
                panic!("{at:?} at {}: {why}", machine.name);
            }
        }
        self.compare(machine, at, View::Now, end);
    }

    fn compare(&mut self, machine: &Machine, at: &At, view: View, end: i64) {
        let Some(log) = self.logs.get(at) else { return };
        let to = log.position(end);
        let key = (at.clone(), machine.name.clone(), machine.lives(), view);
        let from = self.compared.get(&key).copied().unwrap_or(0);
        if to == 0 {
            return;
        }
        // Compared bytes can disappear again, so always check the last one.
        let from = if to <= from { to - 1 } else { from };
        let compared = machine.machine_disk.with_log(&directory(at), view, |base, bytes| {
            let held = Held { base, bytes };
            if view == View::Now {
                return log.check(held, from, to);
            }
            // What the segments lack must be in the journal.
            let (offset, position) = log.shared_end(held, from);
            log.check(held, from, position.min(to))?;
            if position >= to {
                return Ok(());
            }
            let journal = self.journals.entry(machine.name.clone());
            let journal = journal.or_insert_with(|| Journaled::of(&machine.machine_disk));
            let bytes = journal.batches((self.topic_ids[&at.0], at.1), offset);
            log.check(Held { base: offset, bytes: &bytes }, position, to)
        });
        if let Err(why) = compared.unwrap_or_else(|| Err("there is no log".to_owned())) {
            let name = &machine.name;
            panic!(
                "{at:?} is committed up to {end}, but {name} lacks committed records ({view:?}): {why}"
            );
        }
        self.compared.insert(key, to);
    }
}

fn epoch_of(image: &Image, broker: BrokerId) -> Option<BrokerEpoch> {
    image.brokers.get(&broker).map(|known| known.epoch)
}

fn directory((topic, index): &At) -> String {
    format!("{DATA}/{topic}-{index}")
}
