//! Invariants of the metadata: the same log and images on all nodes, one quorum leader per epoch,
//! and valid changes of partitions.

use std::collections::BTreeMap;

use bytes::Bytes;
use kalda_metadata::{Image, MetadataLoader, PartitionRegistration, TopicChange};
use kalda_model::{BrokerEpoch, CLUSTER_METADATA_TOPIC, LeaderEpoch, Uuid};
use kalda_protocol::stored::metadata::MetadataRecord;
use kalda_protocol::stored::raft::ControlRecord;
use kalda_records::{BatchIter, BatchView};

use super::committed::{Committed, Held};
use crate::disk::View;
use crate::machine::{DATA, Machine};

/// The number of images that are kept, so that lagging nodes can be compared.
const IMAGES_MAX: usize = 300;

/// The state of the checks.
#[derive(Debug, Default)]
pub(crate) struct MetadataWatch {
    log: Committed,
    loader: MetadataLoader,
    /// The newest images by end offset.
    images: BTreeMap<i64, Image>,
    /// By node name, how far each node has applied the log and how much of its log was compared.
    seen: BTreeMap<String, Seen>,
    /// The quorum leader by epoch.
    leaders: BTreeMap<LeaderEpoch, i32>,
    /// The broker and its incarnation by broker epoch.
    lives: BTreeMap<BrokerEpoch, (i32, Uuid)>,
    pub(crate) batches: u64,
    pub(crate) compared_images: u64,
}

#[derive(Debug, Default, Clone)]
struct Seen {
    life: u64,
    end: i64,
    compared: usize,
}

impl MetadataWatch {
    /// The newest committed image.
    pub(crate) fn image(&self) -> &Image {
        self.loader.image()
    }

    /// Checks that each node only applies committed metadata, which is the same on all nodes and
    /// durable on a majority of the voters. Returns whether there are new committed records.
    pub(crate) fn check(&mut self, machines: &[Machine]) -> bool {
        let before = self.log.end();
        for machine in machines {
            let epoch = machine.observer().and_then(|observer| observer.active_controller());
            if let Some(epoch) = epoch {
                self.on_leader(epoch, machine.place.number, "reports that it leads");
            }
            let Some(image) = machine.image() else { continue };
            let end = image.end_offset.0;
            let mut seen = self.seen.get(&machine.name).cloned().unwrap_or_default();
            if seen.life != machine.lives() {
                seen = Seen { life: machine.lives(), ..Seen::default() };
            }
            if end == seen.end {
                continue;
            }
            let name = &machine.name;
            assert!(end > seen.end, "{name}: its metadata went back from {} to {end}", seen.end);
            if end > self.log.end() {
                // A majority can commit a batch that this node still has in memory only.
                let source =
                    [machine].into_iter().chain(machines).find(|it| has_written(it, &image));
                self.grow(source.unwrap_or(machine), end);
                assert_is_on_majority(machines, &self.log);
            }
            let to = self.log.position(end);
            let to = match self.compare_log(machine, View::Now, (seen.compared, to)) {
                Ok(()) => to,
                // A later check covers these batches.
                Err(_) if !has_written(machine, &image) => seen.compared,
                Err(why) => panic!("{why}"),
            };
            if let Some(known) = self.images.get(&end) {
                assert!(
                    *known == *image,
                    "{name}: the metadata at {end} is {image:?}, but {known:?} on another node"
                );
                self.compared_images += 1;
            }
            let seen = Seen { life: machine.lives(), end, compared: to };
            self.seen.insert(machine.name.clone(), seen);
        }
        self.log.end() > before
    }

    /// Compares each log from its beginning with all committed metadata that the node has applied.
    pub(crate) fn check_all(&self, machines: &[Machine]) {
        for machine in machines {
            let Some(seen) = self.seen.get(&machine.name) else { continue };
            if seen.life == machine.lives() && machine.observer().is_some() {
                self.compare(machine, View::Now, (0, seen.compared));
            }
        }
    }

    /// Whether all nodes have applied the metadata, except for the newest records.
    pub(crate) fn check_idle(&self, machines: &[Machine]) -> Result<(), String> {
        for machine in machines {
            let image = machine.observer().and_then(|observer| observer.image());
            let end = image.ok_or_else(|| format!("{} is not running", machine.name))?.end_offset.0;
            let newest = self.image().end_offset.0;
            if end + 10 < newest {
                return Err(format!("{} has {end} of {newest}", machine.name));
            }
        }
        // A leader may commit records that the followers have synced but it has not.
        machines.iter().try_for_each(|machine| self.is_durable(machine))
    }

    fn is_durable(&self, machine: &Machine) -> Result<(), String> {
        let end = self.seen.get(&machine.name).map_or(0, |seen| seen.end);
        self.compare_log(machine, View::Durable, (0, self.log.position(end)))
    }

    /// Checks that the metadata logs on all disks are equal.
    pub(crate) fn check_end(&self, machines: &[Machine]) {
        for machine in machines {
            self.is_durable(machine).unwrap_or_else(|why| panic!("{why}"));
        }
        assert!(self.compared_images > 100, "only {} images were compared", self.compared_images);
    }

    fn compare(&self, machine: &Machine, view: View, range: (usize, usize)) {
        self.compare_log(machine, view, range).unwrap_or_else(|why| panic!("{why}"));
    }

    fn compare_log(
        &self,
        machine: &Machine,
        view: View,
        range: (usize, usize),
    ) -> Result<(), String> {
        let (from, to) = range;
        let checked = machine.machine_disk.with_log(&directory(), view, |base, bytes| {
            self.log.check(Held { base, bytes }, from, to)
        });
        let named = |why| format!("the metadata log of {}: {why}", machine.name);
        checked.unwrap_or(Ok(())).map_err(named)
    }

    fn grow(&mut self, machine: &Machine, end: i64) {
        let known = self.log.position(self.log.end());
        let grown = machine.machine_disk.with_log(&directory(), View::Now, |base, bytes| {
            self.log.grow(end, Held { base, bytes })
        });
        if let Err(why) = grown.unwrap_or_else(|| Err("there is no log".to_owned())) {
            panic!("the metadata log of {}: {why}", machine.name);
        }
        let new = self.log.from(known).to_vec();
        for batch in BatchIter::new(&new) {
            let batch = batch.expect("it was decoded before");
            assert!(batch.is_intact(), "the metadata before {} is corrupt", batch.next_offset());
            self.replay(&batch);
        }
    }

    fn replay(&mut self, batch: &BatchView<'_>) {
        self.batches += 1;
        let (end, epoch) = (batch.next_offset(), batch.leader_epoch());
        let before = self.image().clone();
        assert!(epoch >= before.epoch, "epoch {epoch} follows {} in the log", before.epoch);
        let mut records = Vec::new();
        for record in batch.records() {
            let record = record.expect("the batch is intact");
            let part = |bytes: Option<&[u8]>| Bytes::copy_from_slice(bytes.unwrap_or_default());
            if batch.is_control() {
                let control = ControlRecord::decode(part(record.key), part(record.value));
                if let Ok(ControlRecord::LeaderChange(change)) = control {
                    self.on_leader(epoch, change.leader_id, "leads according to the log");
                }
            } else {
                let decoded = MetadataRecord::decode_value(part(record.value));
                records.push(decoded.expect("it is a record of the metadata"));
            }
        }
        for record in &records {
            if let MetadataRecord::RegisterBroker(broker) = record {
                let (epoch, life) =
                    (BrokerEpoch(broker.broker_epoch), (broker.broker_id, broker.incarnation_id));
                let newest = self.lives.last_key_value().map(|(epoch, _)| *epoch);
                // A process may register again and keeps its epoch.
                let is_right = match self.lives.insert(epoch, life) {
                    Some(known) => known == life,
                    None => newest < Some(epoch),
                };
                assert!(is_right, "{life:?} is registered as {epoch:?} after {newest:?}");
            }
        }
        let changes = self.loader.replay(&records, end, epoch).expect("it follows what was before");
        for (id, change) in changes.unwrap_or_default().topics {
            let TopicChange::Changed(indexes) = change else { continue };
            let after = self.image().topics.by_id(id).expect("it has changed");
            let of_before = before.topics.by_id(id);
            for index in indexes {
                let before = of_before.and_then(|topic| topic.partitions.get(&index));
                let at = format!("{}-{index} at {end}", after.name);
                check_change(&at, before.map(|before| &**before), &after.partitions[&index]);
            }
        }
        self.images.insert(end.0, self.image().clone());
        if self.images.len() > IMAGES_MAX {
            self.images.pop_first();
        }
    }

    fn on_leader(&mut self, epoch: LeaderEpoch, node: i32, how: &str) {
        let known = *self.leaders.entry(epoch).or_insert(node);
        assert_eq!(known, node, "{known} leads the quorum in epoch {epoch}, but {node} {how}");
    }
}

fn directory() -> String {
    format!("{DATA}/{CLUSTER_METADATA_TOPIC}-0")
}

/// Committed metadata must be durable on more than half of the voters. A voter whose disk was
/// replaced may still count with the contents of the old disk, until the new one has caught up.
fn assert_is_on_majority(machines: &[Machine], log: &Committed) {
    let voters: Vec<_> = machines.iter().filter(|machine| machine.place.is_controller()).collect();
    let (end, to) = (log.end(), log.position(log.end()));
    let from = to.saturating_sub(4096);
    let check =
        |base, bytes: &[u8]| base > end || log.check(Held { base, bytes }, from, to).is_ok();
    let has_it = |machine: &&&Machine| {
        let machine_disk = &machine.machine_disk;
        if machine_disk.with_log(&directory(), View::Durable, check).unwrap_or(false) {
            machine_disk.forget_lost();
            return true;
        }
        machine_disk.with_lost_log(&directory(), check).unwrap_or(false)
    };
    let have = voters.iter().filter(has_it).count();
    let of = voters.len();
    assert!(
        have > of / 2,
        "metadata up to {end} is committed, but durable only on {have} of {of} voters"
    );
}

/// Checks one change of a partition. Unclean elections are disabled, so a leader must not lack
/// records.
fn check_change(at: &str, before: Option<&PartitionRegistration>, after: &PartitionRegistration) {
    let change = || format!("{at}: {before:?} became {after:?}");
    let has_leader = after.leader.0 >= 0;
    assert!(!has_leader || after.isr.contains(&after.leader), "{}", change());
    assert!(after.isr.iter().all(|member| after.replicas.contains(member)), "{}", change());
    assert!(after.elr.iter().all(|member| !after.isr.contains(member)), "{}", change());
    let Some(before) = before else { return };
    assert!(after.leader_epoch >= before.leader_epoch, "{}", change());
    assert!(after.partition_epoch > before.partition_epoch, "{}", change());
    if after.leader != before.leader {
        assert!(after.leader_epoch > before.leader_epoch, "{}", change());
        // The old leader may lose its replica when a reassignment completes.
        let is_settled = before.leader.0 >= 0 && before.is_reassigning() && !after.is_reassigning();
        let may_lead = before.isr.contains(&after.leader) || before.elr.contains(&after.leader);
        assert!(!has_leader || may_lead || is_settled, "{}", change());
    }
    // Without a leader, only replicas that were in the ISR or the ELR may be in the new ISR.
    let is_known = |member| before.isr.contains(member) || before.elr.contains(member);
    let is_led = before.leader.0 >= 0;
    assert!(is_led || after.isr.iter().all(is_known), "{}", change());
}

/// Whether the metadata log in the files of `machine` has the last batch of `image`.
fn has_written(machine: &Machine, image: &Image) -> bool {
    let is_last = |it: BatchView<'_>| {
        it.next_offset() == image.end_offset && it.leader_epoch() == image.epoch
    };
    let has_it = |_, bytes: &[u8]| BatchIter::new(bytes).map_while(Result::ok).any(is_last);
    machine.machine_disk.with_log(&directory(), View::Now, has_it) == Some(true)
}
