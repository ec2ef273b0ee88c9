//! Keeps groups without members in a few bytes, and measures the others.
//!
//! Most groups of an old cluster are abandoned, and only wait for their offsets to expire. Such a group is *dormant*: it
//! is not in the shard's maps of groups. A request or a record wakes it, and [`GroupShard::settle_groups`] puts it back.
//! A woken group is what a new coordinator would load. A simple group with offsets needs no entry at all.

use std::collections::{BTreeMap, BTreeSet};

use kalda_model::{MonotonicMs, WallMs};
use kalda_protocol::stored::group::GroupMetadataValue;

use crate::classic::{CONSUMER, ClassicGroup};
use crate::consumer::ConsumerGroup;
use crate::offsets::Expiry;
use crate::shard::GroupShard;
use crate::share::group::ShareGroup;
use crate::size;
use crate::streams::StreamsGroup;

/// What the entries of an awake group cost beside the group: those of its timer and its size, with their copies of its id.
const ID_COPIES: usize = 4;
const BOOKKEEPING_BYTES: usize = 3 * size::entry::<(String, usize)>();

/// The logged state of a dormant group, without its offsets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Dormant {
    /// Only commits have created it.
    Simple,
    /// `since_ms` is when it became empty, or -1.
    Classic {
        generation: i32,
        since_ms: i64,
        is_of_consumers: bool,
    },
    Consumer {
        epoch: i32,
        metadata_hash: i64,
        target_epoch: i32,
        targeted_at: WallMs,
    },
}

/// The dormant groups of a shard, and the memory of all its groups.
#[derive(Debug, Default)]
pub(crate) struct Roster {
    dormant: BTreeMap<Box<str>, Dormant>,
    /// The memory of each awake group when it was last measured.
    sizes: BTreeMap<String, usize>,
    /// The groups that may have changed since.
    touched: BTreeSet<String>,
    bytes: usize,
}

impl Roster {
    pub(crate) fn touch(&mut self, id: &str) {
        if !self.touched.contains(id) {
            self.touched.insert(id.to_owned());
        }
    }

    fn dormant_bytes(id: &str) -> usize {
        size::entry::<(Box<str>, Dormant)>() + size::text(id)
    }
}

impl Dormant {
    /// Kafka's name of the type.
    pub(crate) fn group_type(self) -> &'static str {
        match self {
            Self::Simple | Self::Classic { .. } => "classic",
            Self::Consumer { .. } => "consumer",
        }
    }

    pub(crate) fn protocol_type(self) -> &'static str {
        match self {
            Self::Simple | Self::Classic { is_of_consumers: false, .. } => "",
            Self::Classic { is_of_consumers: true, .. } | Self::Consumer { .. } => CONSUMER,
        }
    }

    /// The generation of a classic group, the epoch of a consumer group.
    pub(crate) fn generation(self) -> i32 {
        match self {
            Self::Simple => 0,
            Self::Classic { generation, .. } | Self::Consumer { epoch: generation, .. } => {
                generation
            }
        }
    }

    pub(crate) fn expiry(self) -> Expiry {
        match self {
            Self::Classic { since_ms: since_ms @ 0.., is_of_consumers: true, .. } => {
                Expiry::SinceEmpty(WallMs(since_ms))
            }
            Self::Simple | Self::Classic { .. } | Self::Consumer { .. } => Expiry::SinceCommit,
        }
    }

    fn of_classic(group: &ClassicGroup) -> Option<Self> {
        if !group.is_idle() {
            return None;
        }
        let Some(logged) = group.logged() else {
            return (group.is_simple() && group.has_no_history()).then_some(Self::Simple);
        };
        let is_of_consumers = logged.protocol_type == CONSUMER;
        let fits =
            logged.members.is_empty() && (is_of_consumers || logged.protocol_type.is_empty());
        fits.then_some(Self::Classic {
            generation: logged.generation,
            since_ms: logged.current_state_timestamp,
            is_of_consumers,
        })
    }

    fn of_consumers(ConsumerGroup { state, .. }: &ConsumerGroup) -> Option<Self> {
        let is_empty =
            state.members.is_empty() && state.targets.is_empty() && state.group.regexes.is_empty();
        is_empty.then_some(Self::Consumer {
            epoch: state.group.epoch,
            metadata_hash: state.group.metadata_hash,
            target_epoch: state.target_epoch,
            targeted_at: state.targeted_at,
        })
    }
}

impl GroupShard {
    /// The group, if it is dormant.
    pub(crate) fn dormant(&self, id: &str) -> Option<Dormant> {
        if self.is_known(id) {
            return None;
        }
        let entry = self.roster.dormant.get(id).copied();
        entry.or_else(|| self.offsets.has_offsets(id).then_some(Dormant::Simple))
    }

    /// All dormant groups.
    pub(crate) fn all_dormant(&self) -> impl Iterator<Item = (&str, Dormant)> {
        let entries = &self.roster.dormant;
        let simple =
            self.offsets.groups().filter(|id| !entries.contains_key(*id) && !self.is_known(id));
        let entries = entries.iter().map(|(id, dormant)| (&**id, *dormant));
        entries.chain(simple.map(|id| (id, Dormant::Simple)))
    }

    /// Puts a dormant group into the map of its type.
    pub(crate) fn wake(&mut self, id: &str) {
        let Some(dormant) = self.dormant(id) else { return };
        if self.roster.dormant.remove(id).is_some() {
            self.roster.bytes -= Roster::dormant_bytes(id);
        }
        self.roster.touch(id);
        match dormant {
            Dormant::Simple => self.ensure_group(id),
            Dormant::Classic { generation, since_ms, .. } => {
                let mut group = ClassicGroup::new(id);
                group.replay(GroupMetadataValue {
                    protocol_type: dormant.protocol_type().to_owned(),
                    generation,
                    protocol: None,
                    leader: None,
                    current_state_timestamp: since_ms,
                    members: Vec::new(),
                });
                // Only members need the time.
                group.on_loaded(MonotonicMs(0));
                self.groups.insert(id.to_owned(), group);
            }
            Dormant::Consumer { epoch, metadata_hash, target_epoch, targeted_at } => {
                let state = &mut self.consumers.entry(id.to_owned()).or_default().state;
                state.group.epoch = epoch;
                state.group.metadata_hash = metadata_hash;
                state.target_epoch = target_epoch;
                state.targeted_at = targeted_at;
            }
        }
    }

    /// Makes the touched groups dormant, or measures them. Returns the memory of all groups, without their offsets.
    pub(crate) fn settle_groups(&mut self) -> usize {
        while let Some(id) = self.roster.touched.pop_first() {
            self.roster.bytes -= self.roster.sizes.remove(&id).unwrap_or(0);
            self.make_dormant(&id);
            let bytes = self.awake_bytes(&id);
            if bytes > 0 {
                self.roster.bytes += bytes;
                self.roster.sizes.insert(id, bytes);
            }
        }
        self.roster.bytes
    }

    /// The memory of one group with its offsets.
    pub(crate) fn group_bytes(&self, id: &str) -> usize {
        self.roster.sizes.get(id).copied().unwrap_or(0) + self.offsets.group_bytes(id)
    }

    fn make_dormant(&mut self, id: &str) {
        let dormant = match (self.groups.get(id), self.consumers.get(id)) {
            _ if self.is_of_other_type(id) => None,
            (Some(classic), None) => Dormant::of_classic(classic),
            (None, Some(consumers)) => Dormant::of_consumers(consumers),
            (Some(_), Some(_)) | (None, None) => None,
        };
        let Some(dormant) = dormant else { return };
        self.groups.remove(id);
        self.consumers.remove(id);
        self.rearm(id);
        if dormant != Dormant::Simple || !self.offsets.has_offsets(id) {
            let before = self.roster.dormant.insert(id.into(), dormant);
            assert!(before.is_none(), "a group is awake or dormant");
            self.roster.bytes += Roster::dormant_bytes(id);
        }
    }

    fn awake_bytes(&self, id: &str) -> usize {
        fn of<G>(group: Option<&G>, inner: fn(&G) -> usize) -> usize {
            group.map_or(0, |group| size::entry::<(String, G)>() + inner(group))
        }
        if !self.is_known(id) {
            return 0;
        }
        of(self.groups.get(id), ClassicGroup::size_bytes)
            + of(self.consumers.get(id), ConsumerGroup::size_bytes)
            + of(self.shares.get(id), ShareGroup::size_bytes)
            + of(self.streams.get(id), StreamsGroup::size_bytes)
            + ID_COPIES * size::text(id)
            + BOOKKEEPING_BYTES
    }

    /// Checks that no change of a group has escaped its measurement.
    #[cfg(test)]
    pub(crate) fn assert_measured(&self) {
        let ids = self.groups.keys().chain(self.consumers.keys());
        let ids = BTreeSet::from_iter(ids.chain(self.shares.keys()).chain(self.streams.keys()));
        let awake: usize = ids.into_iter().map(|id| self.awake_bytes(id)).sum();
        let dormant: usize = self.roster.dormant.keys().map(|id| Roster::dormant_bytes(id)).sum();
        assert_eq!(self.roster.bytes, awake + dormant);
    }
}
