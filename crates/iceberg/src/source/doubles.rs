//! Follows a transaction in which two rows have the same key for a while, as a deferred primary key allows.
//!
//! `UPDATE t SET id = id + 1` creates the new row 2, and then deletes the old row 2. The table has only the created row.
//! So a later event of that transaction and key applies only if its `before` describes that row.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use twox_hash::XxHash64;

use crate::Result;
use crate::index::Indexed;
use crate::latest::Age;

/// So many doubles of a partition outlast a commit.
const DOUBLES_MAX: usize = 1_000;

/// The transaction of the last event in one partition. A key is known by its name.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Transaction {
    id: u64,
    /// The rows that it has created in this turn.
    #[serde(skip)]
    created: BTreeMap<Box<[u8]>, Created>,
    /// Those of earlier turns that have replaced another row, with their positions, by the hash of their key.
    doubles: BTreeMap<u64, (Image, Option<i64>)>,
    /// Whether there were more of them.
    has_more: bool,
}

/// The hashes of a row.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Image {
    pub(super) columns: u64,
    pub(super) values: u64,
}

/// The event that has created a row.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Creation {
    pub(super) position: Option<i64>,
    /// Whether the row had another key before.
    pub(super) is_move: bool,
    /// The newest record of the key that the turn had read before.
    pub(super) earlier: Option<Age>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
struct Created {
    row: Image,
    creation: Creation,
    /// `None` until the index is asked.
    other: Option<Other>,
}

/// The row that had the key when another one was created.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Other {
    Absent,
    /// The table or the turn has it.
    Present,
    /// The table has lost it, or has missed a change of it.
    Lost,
}

/// The `before` of an update or a delete.
#[derive(Clone, Copy)]
pub(super) struct Before {
    pub(super) row: Image,
    /// Whether it certainly has all values, and not only the key.
    pub(super) is_whole: bool,
}

/// What the table does with an event.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Verdict {
    Apply,
    /// The event is about the other row.
    Skip,
    /// The created row goes, and the key has what it had before.
    Undo(Option<Age>),
    /// The row that remains is unknown.
    Doubt,
}

impl Creation {
    /// `known` is the newest record of the key.
    fn other(self, known: Option<Age>) -> Other {
        match known.filter(|known| !known.is_tombstone) {
            Some(known) if known.position < self.position => Other::Present,
            // The connector repeats its events, so this event has made the row.
            Some(_) if self.is_move => Other::Lost,
            _ => Other::Absent,
        }
    }
}

impl Transaction {
    /// Begins again if the event is of another transaction.
    pub(super) fn enter(&mut self, id: u64) {
        if self.id != id {
            *self = Self { id, ..Self::default() };
        }
    }

    pub(super) fn on_create(
        &mut self,
        key: &[u8],
        row: Image,
        creation: Creation,
        table: Indexed<'_>,
    ) -> Result<Verdict> {
        let is_third = |(_, position): &(Image, Option<i64>)| *position < creation.position;
        if self.has_more || self.doubles.get(&hash(key)).is_some_and(is_third) {
            return Ok(Verdict::Doubt);
        }
        if let Some(known) = self.created.get_mut(key) {
            if creation.position <= known.creation.position {
                known.row = row;
                return Ok(Verdict::Apply);
            }
            // It is the third row with this key.
            if known.other(key, table)? != Other::Absent {
                return Ok(Verdict::Doubt);
            }
        }
        let mut other = creation.earlier.map(|earlier| creation.other(Some(earlier)));
        if self.doubles.remove(&hash(key)).is_some() {
            other = Some(Other::Lost);
        }
        self.created.insert(key.into(), Created { row, creation, other });
        Ok(Verdict::Apply)
    }

    /// `after` is `None` for a delete.
    pub(super) fn on_change(
        &mut self,
        key: &[u8],
        before: Option<Before>,
        after: Option<Image>,
        table: Indexed<'_>,
    ) -> Result<Verdict> {
        let of_earlier_turn = self.doubles.get(&hash(key)).map(|&(row, position)| Created {
            row,
            creation: Creation { position, is_move: false, earlier: None },
            other: Some(Other::Lost),
        });
        let Some(mut created) = self.created.get(key).copied().or(of_earlier_turn) else {
            return Ok(if self.has_more { Verdict::Doubt } else { Verdict::Apply });
        };
        let before = before.filter(|before| before.row.columns == created.row.columns);
        let verdict = match before {
            None => Verdict::Apply,
            Some(before) if before.row == created.row && after.is_some() => Verdict::Apply,
            Some(before) if before.row == created.row => match created.other(key, table)? {
                Other::Absent => Verdict::Apply,
                Other::Present => Verdict::Undo(created.creation.earlier),
                Other::Lost => return Ok(Verdict::Doubt),
            },
            Some(before) if before.is_whole || created.other(key, table)? != Other::Absent => {
                created.other = Some(Other::Lost);
                Verdict::Skip
            }
            Some(_) => Verdict::Apply,
        };
        self.doubles.remove(&hash(key));
        self.created.remove(key);
        if let Some(after) = after {
            created.row = if verdict == Verdict::Apply { after } else { created.row };
            self.created.insert(key.into(), created);
        }
        Ok(verdict)
    }

    /// Keeps the doubles for the next turn. Returns whether it has any.
    pub(super) fn end_turn(&mut self, table: Indexed<'_>) -> Result<bool> {
        let mut all = Vec::from_iter(std::mem::take(&mut self.created));
        let unknown = all.iter().enumerate().filter(|(_, (_, created))| created.other.is_none());
        let mut found = Vec::new();
        table.find(unknown.map(|(at, (key, _))| (&**key, at)), |at, hit| {
            found.push((*at, hit.age))
        })?;
        for (at, age) in found {
            all[at].1.other = Some(all[at].1.creation.other(Some(age)));
        }
        for (key, created) in
            all.iter().filter(|(_, it)| it.other.is_some_and(|other| other != Other::Absent))
        {
            if self.doubles.len() < DOUBLES_MAX {
                self.doubles.insert(hash(key), (created.row, created.creation.position));
            } else {
                self.has_more = true;
            }
        }
        Ok(!self.doubles.is_empty() || self.has_more)
    }
}

impl Created {
    fn other(&mut self, key: &[u8], table: Indexed<'_>) -> Result<Other> {
        let mut known = None;
        if self.other.is_none() {
            table.find([(key, ())].into_iter(), |(), hit| known = Some(hit.age))?;
        }
        Ok(*self.other.get_or_insert(self.creation.other(known)))
    }
}

pub(super) fn hash(bytes: &[u8]) -> u64 {
    XxHash64::oneshot(0, bytes)
}
