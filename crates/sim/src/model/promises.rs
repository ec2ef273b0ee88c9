//! What users were promised: which records they must find, which must be gone, and where their groups continue.
//!
//! It follows the manual, and uses no code of the server or the tools.

use std::collections::{BTreeMap, BTreeSet};

use super::{Checked, broken};

/// The names of the two views of a topic end with these.
pub(super) const ALIAS: &str = "-alias";
pub(super) const FILTERED: &str = "-some";
/// The name of a topic that is restored beside another.
pub(super) const COPY: &str = "r";
/// The share group.
pub(super) const QUEUE: &str = "queue";
/// `retention.bytes` of a topic with a limit.
pub(super) const LIMIT_BYTES: i64 = 12 * OFFSET_BYTES_MAX;
/// The most that an offset takes in a log: a record in a batch of its own.
const OFFSET_BYTES_MAX: i64 = 260;

/// Each record of a run has its own.
pub(super) type Id = u64;

/// The topics of a cluster, or of a backup.
#[derive(Clone, Debug, Default)]
pub(super) struct Promises {
    pub(super) topics: BTreeMap<String, Topic>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Topic {
    /// Differs from that of every topic that was created before. A shrink and a restore keep it.
    pub(super) life: u64,
    pub(super) partitions: i32,
    pub(super) settings: Settings,
    /// The endings of the names of its views.
    pub(super) views: BTreeSet<&'static str>,
    pub(super) records: BTreeMap<Id, Record>,
    /// What each group has read, by the group and the ending of the name.
    pub(super) groups: BTreeMap<(&'static str, &'static str), BTreeMap<Id, Progress>>,
    /// Whether its logs may have lost their start, so that a group can be behind it.
    pub(super) is_trimmed: bool,
    /// Whether it has had another id, under which its records had copies.
    pub(super) has_moved: bool,
    pub(super) shrinks: u32,
    /// The step that has given it its id.
    pub(super) id_step: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "each is a setting of the topic")]
pub(super) struct Settings {
    pub(super) is_compacted: bool,
    pub(super) is_limited: bool,
    pub(super) is_tiered: bool,
    pub(super) is_diskless: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) key: String,
    pub(super) is_tombstone: bool,
    pub(super) due: Due,
    /// Its partition and its offset, if a client has learned them.
    pub(super) place: Option<(i32, i64)>,
    pub(super) is_acknowledged: bool,
    /// The first record of its transaction.
    pub(super) transaction: Option<Id>,
    /// The earlier values that must not outlive this tombstone.
    pub(super) deletes: Vec<Id>,
    /// Whether an object of a diskless topic has it.
    pub(super) is_diskless: bool,
}

/// Whether a reader must find a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Due {
    Readable,
    /// Its producer has no result. Once a reader has found it, it must stay.
    Unsure,
    /// It may vanish at any time.
    Optional,
    Aborted,
    Deleted,
    /// Backups may still have it.
    Erased,
    ErasedInBackups,
}

/// What a group has done with a record. A record without one is unread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Committed,
    /// The group may get it again.
    Unsure,
}

/// A record that a client has read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Seen {
    pub(super) id: Id,
    pub(super) place: (i32, i64),
    pub(super) key: String,
    pub(super) value: Option<String>,
}

/// The value of a record that is no tombstone. It begins with the [`mark`].
pub(super) fn value(id: Id) -> String {
    format!("{:.<140}", mark(id))
}

/// The bytes by which a search of the disks finds a record.
pub(super) fn mark(id: Id) -> String {
    format!("<record {id}>")
}

/// Whether the name with this ending shows a record.
pub(super) fn shows(ending: &str, id: Id) -> bool {
    ending != FILTERED || id.is_multiple_of(3)
}

/// The topic of a name, and the ending of its view.
pub(super) fn split(name: &str) -> (&str, &'static str) {
    let of_view = [ALIAS, FILTERED].into_iter().find_map(|it| Some((name.strip_suffix(it)?, it)));
    of_view.unwrap_or((name, ""))
}

impl Promises {
    /// The topic of a name that exists.
    pub(super) fn of(&self, name: &str) -> Option<&Topic> {
        let (topic, ending) = split(name);
        self.topics.get(topic).filter(|it| ending.is_empty() || it.views.contains(ending))
    }

    /// The topic of a name that must exist.
    pub(super) fn topic(&mut self, name: &str) -> &mut Topic {
        self.topics.get_mut(split(name).0).expect("the step applies")
    }

    /// All topics, each before its views.
    pub(super) fn names(&self) -> Vec<String> {
        let of = |(name, topic): (&String, &Topic)| {
            Vec::from_iter([""].iter().chain(&topic.views).map(|ending| format!("{name}{ending}")))
        };
        self.topics.iter().flat_map(of).collect()
    }

    /// Compares what a reader has found under each name, and learns what was unsure.
    pub(super) fn compare(&mut self, found: &BTreeMap<String, Vec<Seen>>) -> Checked {
        let mut outcomes = BTreeMap::new();
        for (name, topic) in &mut self.topics {
            let ids = BTreeSet::from_iter(found[name].iter().map(|seen| seen.id));
            for (id, record) in topic.records.iter_mut().filter(|it| it.1.due == Due::Unsure) {
                let is_found = ids.contains(id);
                if let Some(transaction) = record.transaction
                    && *outcomes.entry(transaction).or_insert(is_found) != is_found
                {
                    return broken("half a transaction", format!("{name} and record {id}"));
                }
                record.due = match (is_found, record.transaction) {
                    (true, _) => Due::Readable,
                    (false, Some(_)) => Due::Aborted,
                    (false, None) => Due::Optional,
                };
            }
        }
        found.iter().try_for_each(|(name, seen)| self.topic(name).compare(name, seen))
    }

    /// What a backup promises that was made while the records from `first` on were written.
    pub(super) fn saved(&self, first: Id) -> Self {
        let mut saved = self.clone();
        for topic in saved.topics.values_mut() {
            topic.has_moved = true;
            topic.repeat(|group| group == QUEUE);
            for (id, record) in &mut topic.records {
                record.is_diskless = false;
                record.due = match record.due {
                    Due::Readable if *id >= first => Due::Unsure,
                    Due::Erased => Due::Optional,
                    due => due,
                };
            }
        }
        saved
    }
}

impl Topic {
    fn compare(&mut self, name: &str, found: &[Seen]) -> Checked {
        let (ending, mut ids, mut newest) = (split(name).1, BTreeSet::new(), BTreeMap::new());
        for seen in found {
            self.admit(name, seen)?;
            let record = self.records.get_mut(&seen.id).expect("it is admitted");
            if !ids.insert(seen.id) {
                return broken("a doubled record", format!("{name} has {seen:?} twice"));
            }
            if *record.place.get_or_insert(seen.place) != seen.place {
                return broken("a moved record", format!("{name} has {seen:?} for {record:?}"));
            }
            let before = newest.get(&(seen.place.0, &seen.key)).copied();
            if record.is_acknowledged
                && newest.insert((seen.place.0, &seen.key), seen.id) > Some(seen.id)
            {
                return broken(
                    "a key out of order",
                    format!("{name} has {seen:?} after {before:?}"),
                );
            }
        }
        for (id, record) in
            self.records.iter().filter(|(id, _)| shows(ending, **id) && !ids.contains(id))
        {
            if record.due == Due::Readable {
                return broken("a lost record", format!("{name} lacks {id}, {record:?}"));
            }
            // A reader can get an old value just before compaction removes it, and the tombstone for a newer one.
            let is_outdated = || self.records.range(id + 1..).any(|(_, it)| it.key == record.key);
            if let Some(old) = record.deletes.iter().find(|old| ids.contains(old) && !is_outdated())
            {
                return broken(
                    "a revived key",
                    format!("{name} has {old} without its tombstone {id}"),
                );
            }
        }
        Ok(())
    }

    /// Checks that a reader of `name` may get this record now.
    pub(super) fn admit(&self, name: &str, seen: &Seen) -> Checked {
        let Some(record) = self.records.get(&seen.id).filter(|_| shows(split(name).1, seen.id))
        else {
            return broken("a foreign record", format!("{name} has {seen:?}"));
        };
        if record.key != seen.key || seen.value != (!record.is_tombstone).then(|| value(seen.id)) {
            return broken("a changed record", format!("{name} has {seen:?} for {record:?}"));
        }
        match record.due {
            Due::Readable | Due::Unsure | Due::Optional => Ok(()),
            Due::Aborted => broken("an aborted record", format!("{name} has {seen:?}")),
            Due::Deleted => broken("a deleted record", format!("{name} has {seen:?}")),
            Due::Erased | Due::ErasedInBackups => {
                broken("an erased record", format!("{name} has {seen:?}"))
            }
        }
    }

    /// Checks that a group continues with its next record. `logs` has the start and the end of each partition.
    pub(super) fn compare_group(
        &mut self,
        (group, name): (&'static str, &str),
        committed: &BTreeMap<i32, i64>,
        (found, logs): (&[Seen], &[(i64, i64)]),
    ) -> Checked {
        let at = || format!("{group} is at {committed:?} in {name}, whose logs are {logs:?}");
        for (index, offset) in committed {
            let is_inside =
                |(start, end): &(i64, i64)| offset <= end && (offset >= start || self.is_trimmed);
            if !logs.get(*index as usize).is_some_and(is_inside) {
                return broken("a group outside of its log", at());
            }
        }
        let progress = self.groups.entry((group, split(name).1)).or_default();
        for seen in found.iter().filter(|it| self.records[&it.id].due == Due::Readable) {
            let is_passed = committed.get(&seen.place.0).is_some_and(|it| *it > seen.place.1);
            match (progress.get(&seen.id), is_passed) {
                (None, true) => return broken("a group skips", format!("{}: {seen:?}", at())),
                (Some(Progress::Committed), false) => {
                    return broken("a group repeats", format!("{}: {seen:?}", at()));
                }
                (_, true) => drop(progress.insert(seen.id, Progress::Committed)),
                (_, false) => drop(progress.remove(&seen.id)),
            }
        }
        Ok(())
    }

    /// The records that a reader of the name with this ending must find.
    pub(super) fn readable(&self, ending: &str) -> impl Iterator<Item = (Id, &Record)> {
        let all = self.records.iter().map(|(id, record)| (*id, record));
        all.filter(move |(id, record)| record.due == Due::Readable && shows(ending, *id))
    }

    pub(super) fn on_acknowledged(&mut self, id: Id, place: Option<(i32, i64)>) {
        let (key, partition) = (&self.records[&id].key, place.map(|it| it.0));
        let is_earlier =
            |it: &Record| it.key == *key && it.place.is_some_and(|at| Some(at.0) == partition);
        let earlier =
            Vec::from_iter(self.records.range(..id).filter(|it| is_earlier(it.1)).map(|it| *it.0));
        let record = self.records.get_mut(&id).expect("it was sent");
        (record.place, record.is_acknowledged) = (place, true);
        if record.is_tombstone {
            record.deletes = earlier;
        }
        if record.transaction.is_none() && record.due == Due::Unsure {
            record.due = Due::Readable;
        }
    }

    /// Gives up the records that compaction or retention may remove from now on.
    pub(super) fn loosen(&mut self) {
        let (mut keys, mut ends) = (BTreeSet::new(), BTreeMap::new());
        for (partition, offset) in self.records.values().filter_map(|it| it.place) {
            ends.entry(partition).and_modify(|end| *end = offset.max(*end)).or_insert(offset);
        }
        // Each record without a place may have an offset and a marker.
        let unplaced = self.records.values().filter(|it| !it.is_acknowledged && it.place.is_none());
        let more = 2 + 2 * unplaced.count() as i64;
        for record in self.records.values_mut().rev().filter(|it| it.due != Due::Aborted) {
            let is_outdated = !keys.insert(record.key.clone()) || record.is_tombstone;
            let is_old = record.place.is_none_or(|(partition, offset)| {
                (ends[&partition] + more - offset) * OFFSET_BYTES_MAX >= LIMIT_BYTES
            });
            let may_go =
                self.settings.is_compacted && is_outdated || self.settings.is_limited && is_old;
            if may_go && matches!(record.due, Due::Readable | Due::Unsure) {
                record.due = Due::Optional;
            }
        }
        self.is_trimmed |= self.settings.is_limited;
    }

    /// The records are the same, but their offsets may be others.
    pub(super) fn forget_places(&mut self) {
        self.records.values_mut().for_each(|record| record.place = None);
        self.has_moved = true;
    }

    /// Lets some groups get records again.
    pub(super) fn repeat(&mut self, may_repeat: impl Fn(&str) -> bool) {
        let groups = self.groups.iter_mut().filter(|((group, _), _)| may_repeat(group));
        groups.flat_map(|(_, it)| it.values_mut()).for_each(|it| *it = Progress::Unsure);
    }

    /// Lets the groups continue anywhere.
    pub(super) fn forget_positions(&mut self) {
        for progress in self.groups.values_mut() {
            progress.extend(self.records.keys().map(|id| (*id, Progress::Unsure)));
        }
    }

    /// Gives the chosen records a new state, in which a tombstone no longer guards its key.
    pub(super) fn erase(&mut self, due: Due, is_chosen: impl Fn(Id, &Record) -> bool) {
        for (_, record) in self.records.iter_mut().filter(|(id, it)| is_chosen(**id, it)) {
            record.deletes.clear();
            if !matches!(record.due, Due::Aborted | Due::ErasedInBackups) {
                record.due = due;
            }
        }
    }

    /// Lets the records in these states come back.
    pub(super) fn allow(&mut self, states: &[Due]) {
        let records = self.records.values_mut().filter(|it| states.contains(&it.due));
        records.for_each(|record| record.due = Due::Optional);
    }

    /// What a recovery from the object store promises. `tiered` has the last copied offset of each partition.
    pub(super) fn recovered(mut self, tiered: &BTreeMap<i32, i64>) -> Self {
        self.allow(&[Due::Deleted]);
        for record in self.records.values_mut() {
            let is_copied =
                record.place.is_some_and(|(index, offset)| tiered.get(&index) >= Some(&offset));
            // The marker of a transaction may have been only on the disks.
            let is_sure = (is_copied || record.is_diskless) && record.transaction.is_none();
            if record.due == Due::Readable && !is_sure {
                record.due = Due::Optional;
            }
            record.place = record.place.filter(|_| is_copied);
            record.deletes.clear();
        }
        Self {
            views: BTreeSet::new(),
            groups: BTreeMap::new(),
            has_moved: true,
            is_trimmed: true,
            ..self
        }
    }
}
