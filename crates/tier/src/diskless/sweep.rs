//! Decides which objects no log needs.
//!
//! One broker asks all brokers for a [`Report`], again and again. An object may go if its writer had
//! appended all its placeholders before one round, and no replica has one in this round or the next. The
//! second round proves it, and the time between the two is for readers.

use std::collections::BTreeMap;

use kalda_records::placeholder::ObjectId;
use kalda_storage::{ObjectSet, Shelf};

/// What one broker knows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    /// The broker appends no more placeholders for its objects before this one.
    pub settled: ObjectId,
    /// A digest of the partition epochs of diskless topics. If all brokers have the same, no replica has
    /// moved from one that was not asked yet to one that was.
    pub assignment: u64,
    /// The objects that its replicas refer to.
    pub objects: ObjectSet,
}

impl Report {
    /// The bytes in a response.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let ObjectId { epoch, number, .. } = self.settled;
        let fields = [epoch.to_be_bytes(), number.to_be_bytes(), self.assignment.to_be_bytes()];
        let mut bytes = fields.concat();
        self.objects.encode(&mut bytes);
        bytes
    }

    /// Reads the response of a broker. `None` if it has no report.
    #[must_use]
    pub fn decode(broker: i32, bytes: &[u8]) -> Option<Self> {
        let (epoch, rest) = bytes.split_first_chunk()?;
        let (number, rest) = rest.split_first_chunk()?;
        let (assignment, rest) = rest.split_first_chunk()?;
        let (epoch, number) = (i64::from_be_bytes(*epoch), i64::from_be_bytes(*number));
        Some(Self {
            settled: ObjectId { broker, epoch, number },
            assignment: u64::from_be_bytes(*assignment),
            objects: ObjectSet::decode(rest)?,
        })
    }
}

/// The reports of all registered brokers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Round {
    settled: BTreeMap<i32, ObjectId>,
    /// The end of the metadata that listed the brokers. A broker epoch is an offset in it.
    metadata_end: i64,
    objects: ObjectSet,
}

impl Round {
    /// `None` if a broker has another `assignment`.
    #[must_use]
    pub fn of(reports: &[Report], assignment: u64, metadata_end: i64) -> Option<Self> {
        let mut round =
            Self { settled: BTreeMap::new(), metadata_end, objects: ObjectSet::default() };
        for report in reports {
            round.settled.insert(report.settled.broker, report.settled);
            round.objects.extend(&report.objects);
        }
        reports.iter().all(|report| report.assignment == assignment).then_some(round)
    }

    fn is_settled(&self, id: ObjectId) -> bool {
        match self.settled.get(&id.broker) {
            Some(settled) => id < *settled,
            // The writer was unregistered, unless it is newer than this round.
            None => id.epoch < self.metadata_end,
        }
    }
}

/// The last two rounds, and what is done.
#[derive(Debug, Default)]
pub struct Sweeper {
    /// The earlier one first.
    rounds: Vec<Round>,
    /// The number of objects of each shelf that could go when it was last swept.
    swept: BTreeMap<Shelf, usize>,
    /// Whether the rounds allow something that is not done.
    has_work: bool,
}

impl Sweeper {
    /// Returns whether the store needs a look. It needs none while the logs stay the same.
    pub fn on_round(&mut self, round: Round) -> bool {
        let is_same = |it: &Round| (&it.settled, &it.objects) == (&round.settled, &round.objects);
        self.has_work |= self.rounds.len() < 2 || !self.rounds.iter().all(is_same);
        self.rounds.drain(..self.rounds.len().saturating_sub(1));
        self.rounds.push(round);
        self.has_work && self.rounds.len() == 2
    }

    /// Whether this object may be deleted.
    #[must_use]
    pub fn is_unused(&self, id: ObjectId) -> bool {
        let [earlier, later] = &self.rounds[..] else { return false };
        earlier.is_settled(id) && !earlier.objects.contains(id) && !later.objects.contains(id)
    }

    /// Whether a shelf may have objects to delete.
    #[must_use]
    pub fn is_due(&self, shelf: Shelf) -> bool {
        self.unused(shelf) != self.swept.get(&shelf).copied().unwrap_or(0)
    }

    /// Whether a shelf is empty after its sweep, and gets no more objects.
    #[must_use]
    pub fn is_over(&self, shelf: Shelf) -> bool {
        shelf.objects().all(|id| self.is_unused(id))
    }

    /// The unused objects of a shelf are deleted, and so is the shelf if it is over.
    pub fn on_swept(&mut self, shelf: Shelf) {
        match self.is_over(shelf) {
            true => self.swept.remove(&shelf),
            false => self.swept.insert(shelf, self.unused(shelf)),
        };
    }

    /// No shelf is due.
    pub fn on_finished(&mut self) {
        self.has_work = false;
    }

    fn unused(&self, shelf: Shelf) -> usize {
        shelf.objects().filter(|id| self.is_unused(*id)).count()
    }
}
