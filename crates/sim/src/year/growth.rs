//! What the nodes hold in each week, and what of it grows.
//!
//! Much of it rises and falls, so the peak of the second half is compared with that of the first. The parts of a disk
//! are compared too, because the journal and the reserve are larger than all that a simulated year adds.

use std::collections::BTreeMap;
use std::fmt;

use kalda_metadata::ResourceType;
use kalda_protocol::stored::metadata::MetadataRecord;

use super::Ending;
use crate::machine::{DATA, Machine};

/// These weeks do not count, because the [past](super::past) of the cluster would hide later growth.
const FIRST_WEEKS: usize = 4;
/// This share is the rest of the real process, which has all nodes and clients.
const SHARE_OF_PROCESS: &str = "\"other\"";

/// The weekly values of all that is measured.
#[derive(Debug)]
pub struct Growth {
    weeks: usize,
    /// What is absent in a week has 0.
    series: BTreeMap<(String, Unit), Vec<u64>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Unit {
    Bytes,
    Files,
    Records,
}

impl Unit {
    /// How much a small part varies by chance: by a block of the disk, or by the files of two segments.
    fn noise(self) -> u64 {
        match self {
            Self::Bytes => 4096,
            Self::Files => 10,
            Self::Records => 0,
        }
    }
}

impl Growth {
    pub(super) fn new(weeks: usize) -> Self {
        assert!(weeks / 2 > FIRST_WEEKS, "no week of the first half would count");
        Self { weeks, series: BTreeMap::new() }
    }

    pub(super) fn measure(&mut self, week: usize, machine: &Machine) {
        let mut add = |what: &str, unit, value| {
            self.add(week, (format!("{}: {what}", machine.name), unit), value);
        };
        for (path, bytes) in machine.machine_disk.sizes_below(DATA) {
            for part in part_of(&path).into_iter().chain(["the disk"]) {
                add(part, Unit::Bytes, bytes);
                add(part, Unit::Files, 1);
            }
        }
        let node = machine.observer().expect("the node runs");
        for record in node.image().unwrap().to_records() {
            add(&format!("the metadata's {}", kind_of(&record)), Unit::Records, 1);
        }
        let page = node.memory_metrics().unwrap();
        let shares =
            Vec::from_iter(page.lines().filter(|it| it.starts_with("kalda_memory_used_bytes")));
        assert!(!shares.is_empty(), "there are no shares in {page}");
        for line in shares.iter().filter(|line| !line.contains(SHARE_OF_PROCESS)) {
            let (name, bytes) = line.rsplit_once(' ').unwrap();
            add(name, Unit::Bytes, bytes.parse().unwrap());
        }
    }

    pub(super) fn on_start(&mut self, week: usize, after: Ending, bytes_read: u64) {
        self.add(week, (format!("what a start reads after a {after:?}"), Unit::Bytes), bytes_read);
    }

    fn add(&mut self, week: usize, what: (String, Unit), value: u64) {
        self.series.entry(what).or_insert_with(|| vec![0; self.weeks])[week] += value;
    }

    /// A line for all that has grown by more than a tenth in the second half.
    #[must_use]
    pub fn excesses(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for ((what, unit), values) in &self.series {
            let (first, second) = values.split_at(self.weeks / 2);
            let [before, after] = [&first[FIRST_WEEKS..], second].map(|it| peak(what, it));
            if after > before + unit.noise().max(before / 10) {
                lines.push(format!("{what} ({unit:?}): from {before} to {after}"));
            }
        }
        lines
    }
}

/// The metadata log has one more file in single weeks, so its highest eighth of the weeks does not count.
fn peak(what: &str, values: &[u64]) -> u64 {
    let skipped = if what.ends_with("__cluster_metadata") { values.len() / 8 } else { 0 };
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    sorted[sorted.len() - 1 - skipped]
}

impl fmt::Display for Growth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut all = self.series.iter();
        all.try_for_each(|((what, unit), values)| writeln!(f, "{what} ({unit:?}): {values:?}"))
    }
}

/// The part of a log directory to which a file belongs. Topics that come and go count together.
fn part_of(path: &str) -> Option<&str> {
    // In a compacted log it is known to grow by a line for each leader, as in Kafka. It counts only for the disk.
    if path.ends_with("/leader-epoch-checkpoint") {
        return None;
    }
    let top = path.split('/').nth(1).unwrap_or_default();
    Some(match top.rsplit_once('-') {
        Some(("__cluster_metadata", _)) if path.contains(".checkpoint") => "the metadata snapshots",
        Some(("kalda-journal", _)) => "the journal",
        Some((_, "delete")) => "deleted topics",
        Some((topic, _)) if topic.starts_with("project-") => "the topics of projects",
        Some((topic, index)) if index.parse::<i32>().is_ok() => topic,
        _ if top == "kalda-reserve" => top,
        _ => "the checkpoints and other files",
    })
}

/// Kalda's notes are settings of brokers that do not exist.
fn kind_of(record: &MetadataRecord) -> String {
    let MetadataRecord::Config(config) = record else { return record.type_name().to_owned() };
    match ResourceType::from_wire(config.resource_type).unwrap() {
        ResourceType::Broker => format!("settings of broker {}", config.resource_name),
        kind => format!("{kind:?} settings"),
    }
}
