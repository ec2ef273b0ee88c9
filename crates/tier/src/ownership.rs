//! Whether a broker may write to its store, and delete there: the mark must name this cluster and its history, and the
//! metadata must name that mark. The server reads and writes the objects.
//!
//! A renewal reads the mark and writes it back, so it can overwrite a claim in between. Not every store has
//! conditional writes. So a claim also writes a copy, which overrules an older mark.
//!
//! Without conditional writes, several brokers can also create the first mark, each with another id. The id in the
//! metadata wins. A receipt in the store proves that this id was there, and not on the volume of another broker.

use thiserror::Error;

use crate::mark::{Claimant, Mark, Objection};

/// What a broker may do in its store. It can always read.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Access {
    /// The store has not responded yet.
    #[default]
    Unknown,
    /// The place has no mark, and no topic needs it yet.
    Free,
    /// The cluster owns it, in this tenure.
    Own(String),
    /// The broker may neither write nor delete, for this reason.
    Refused(String),
}

/// Why the mark is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Aim {
    /// Only to know the owner.
    Look,
    /// A free place gets a mark.
    Write,
    /// The mark also gets the present offset of the metadata.
    Renew,
}

/// Why a place is not this cluster's. The text follows the name of the place. Scripts match its first words in the output
/// of `kalda jobs`.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[expect(missing_docs, reason = "the texts are the documentation")]
pub enum NotOwned {
    #[error("has a damaged owner file. `kalda store claim` writes a new one")]
    Damaged,
    #[error(
        "lacks the mark that this cluster has put into its store (the owner file kalda/owner.json). Mount the volume that all brokers share, or correct the URL and key.prefix. If the store is new on purpose, run `kalda store claim`"
    )]
    AnotherStore,
    #[error(
        "is empty, though topics have records there. Mount its volume, or correct its URL and key.prefix. If the objects are lost, run `kalda store claim`"
    )]
    Empty,
    #[error(
        "has objects of topics that this cluster does not know. If its disks are not mounted, stop it and mount them. Otherwise give it another key.prefix, or run `kalda store recover` or `kalda store claim`"
    )]
    UnknownTopics,
    #[error(
        "belongs to the cluster {0}. Give this one another key.prefix. If that cluster is gone, run `kalda store recover` or `kalda store claim`"
    )]
    OtherCluster(String),
    #[error(
        "belongs to another life of this cluster id (a cluster with the same id and other metadata). If the old disks are not mounted, stop this cluster and mount them. If they are gone, run `kalda restore --recover`, or without a backup `kalda store recover` or `kalda store claim`"
    )]
    OtherHistory,
    #[error(
        "is newer than this cluster, as after a start from a snapshot or a copy of its disks. Start on the newest disks. If they are gone, run `kalda store claim`"
    )]
    Newer,
}

/// The objects that say who owns a place.
#[derive(Clone, Debug)]
pub struct Marks {
    /// The mark.
    pub stored: Mark,
    /// [`Mark::rival`], if the store has its receipt.
    pub first: Option<Mark>,
    /// The copy that the last claim has written.
    pub claim: Option<Mark>,
}

/// A place that is this cluster's once the broker has made these writes, in this order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Owned {
    /// Whether the store needs a receipt, and the metadata the id of the mark.
    pub needs_note: bool,
    /// The mark to write.
    pub renewal: Option<Mark>,
    /// The mark that counts.
    pub mark: Mark,
}

/// The writes of an operator's claim.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claim {
    /// Whether the cluster has gone back in time, and gives up the later objects.
    pub keeps_snapshot: bool,
    /// Whether this is another store than before, which lacks the copies of segments.
    pub is_new_store: bool,
    /// The new mark, and its copy.
    pub mark: Mark,
    /// Whether another owner may still hold a lease.
    pub displaces_owner: bool,
}

/// Whether a place without a mark is this cluster's, by the topics of its objects.
#[derive(Clone, Copy, Debug)]
pub struct Adoption {
    is_older_than_marks: bool,
    needs_objects: bool,
    has_unknown_topics: bool,
}

impl Marks {
    /// The mark that counts, whichever was written last.
    #[must_use]
    pub fn in_force(&self) -> &Mark {
        let mark = self.first.as_ref().unwrap_or(&self.stored);
        self.claim.as_ref().filter(|claim| claim.overrules(mark)).unwrap_or(mark)
    }

    /// Decides about a place with a mark. `noted` is the id of the mark in the metadata.
    ///
    /// # Errors
    /// The place is not the claimant's.
    pub fn judge(
        &self,
        noted: Option<&str>,
        who: Claimant<'_>,
        aim: Aim,
    ) -> Result<Owned, NotOwned> {
        let mark = self.in_force();
        if noted.is_some_and(|id| id != mark.id) {
            return Err(NotOwned::AnotherStore);
        }
        match mark.objection(who) {
            None => {}
            Some(Objection::OtherCluster(id)) => return Err(NotOwned::OtherCluster(id)),
            Some(Objection::OtherLife) => return Err(NotOwned::OtherHistory),
            Some(Objection::Undone | Objection::Ahead(_)) => return Err(NotOwned::Newer),
        }
        let renewed = mark.clone().renewed(who);
        let is_due = (aim == Aim::Renew || mark.lacks_term_of(who)) && renewed != *mark;
        Ok(Owned {
            needs_note: noted.is_none() && who.life.is_some(),
            renewal: (is_due || *mark != self.stored).then_some(renewed),
            mark: mark.clone(),
        })
    }
}

impl Claim {
    /// Makes `who` the only owner of a place with the mark `found`. A place without one gets `new_id`.
    #[must_use]
    pub fn plan(
        found: Option<Mark>,
        noted: Option<&str>,
        who: Claimant<'_>,
        new_id: impl FnOnce() -> String,
    ) -> Self {
        let objection = found.as_ref().and_then(|mark| mark.objection(who));
        Self {
            keeps_snapshot: matches!(objection, Some(Objection::Undone | Objection::Ahead(_))),
            is_new_store: found.as_ref().map(|mark| &*mark.id) != noted,
            mark: found.unwrap_or_else(|| Mark::new(new_id(), who)).claimed(who),
            displaces_owner: objection.is_some(),
        }
    }
}

impl Adoption {
    /// `None` if the place is the claimant's without a look at it. `needs_objects` says that a replica has records
    /// which only the store has.
    #[must_use]
    pub fn begin(who: Claimant<'_>, needs_objects: bool) -> Option<Self> {
        let is_older_than_marks = who.is_older_than_marks();
        let adoption = Self { is_older_than_marks, needs_objects, has_unknown_topics: false };
        (needs_objects || !is_older_than_marks).then_some(adoption)
    }

    /// Takes an object whose topic the cluster knows or not. Returns whether it shows that the place is the cluster's.
    pub fn on_object(&mut self, is_known: bool) -> bool {
        self.has_unknown_topics |= !is_known;
        is_known || self.is_older_than_marks
    }

    /// Decides when no object has shown it. `is_complete` says that the whole place was listed.
    ///
    /// # Errors
    /// The place is not the cluster's.
    pub fn end(self, is_complete: bool) -> Result<(), NotOwned> {
        match self {
            Self { has_unknown_topics: true, .. } => Err(NotOwned::UnknownTopics),
            Self { needs_objects: true, .. } if is_complete => Err(NotOwned::Empty),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use kalda_extensions::state::life::Life;

    use super::*;
    use crate::mark::tests::{life, of, run};

    fn only(stored: Mark) -> Marks {
        Marks { stored, first: None, claim: None }
    }

    fn writes(
        marks: &Marks,
        noted: Option<&str>,
        life: &Life,
        aim: Aim,
    ) -> Result<(bool, bool), NotOwned> {
        marks
            .judge(noted, of("c", life), aim)
            .map(|owned| (owned.needs_note, owned.renewal.is_some()))
    }

    #[test]
    fn only_the_owner_of_the_noted_mark_may_write() {
        let (first, other) = (life("1", false), life("2", false));
        let (mut later, next_term) = (first.clone(), run(&first, 2));
        later.offset += 5;
        let marks = only(Mark::new("m".into(), of("c", &first)));
        for (noted, life, aim, expected) in [
            (Some("m"), &first, Aim::Renew, Ok((false, false))),
            (None, &first, Aim::Look, Ok((true, false))),
            (Some("m"), &later, Aim::Write, Ok((false, false))),
            (Some("m"), &later, Aim::Renew, Ok((false, true))),
            (Some("m"), &next_term, Aim::Look, Ok((false, true))),
            (Some("n"), &first, Aim::Write, Err(NotOwned::AnotherStore)),
            (None, &other, Aim::Write, Err(NotOwned::OtherHistory)),
        ] {
            assert_eq!(writes(&marks, noted, life, aim), expected, "{noted:?} {life:?} {aim:?}");
        }
        let newer = only(Mark::new("m".into(), of("c", &next_term)));
        assert_eq!(writes(&newer, Some("m"), &run(&first, 3), Aim::Write), Err(NotOwned::Newer));
        assert_eq!(
            marks.judge(None, of("d", &other), Aim::Look),
            Err(NotOwned::OtherCluster("c".into()))
        );
    }

    #[test]
    fn a_write_that_came_late_neither_undoes_a_claim_nor_replaces_the_noted_mark() {
        let (former, claimant) = (life("1", false), life("2", false));
        let stored = Mark::new("m".into(), of("c", &former));
        let claim = Some(stored.clone().claimed(of("c", &claimant)));
        let overwritten = Marks { claim, ..only(stored.clone()) };
        assert_eq!(
            writes(&overwritten, Some("m"), &former, Aim::Renew),
            Err(NotOwned::OtherHistory)
        );
        assert_eq!(writes(&overwritten, Some("m"), &claimant, Aim::Look), Ok((false, true)));
        let raced = Marks { first: stored.rival("n", "c"), ..only(stored) };
        let owned = raced.judge(Some("n"), of("c", &former), Aim::Look).unwrap();
        assert_eq!(owned.renewal.unwrap().id, "n");
    }

    #[test]
    fn a_claim_notes_what_it_gives_up() {
        let snapshot = life("1", false);
        let (mark, after) = (Mark::new("m".into(), of("c", &run(&snapshot, 2))), run(&snapshot, 3));
        let plan = |found, noted| {
            let claim = Claim::plan(found, noted, of("c", &after), || "new".into());
            assert_eq!(claim.mark.objection(of("c", &after)), None);
            (claim.mark.id, claim.keeps_snapshot, claim.is_new_store, claim.displaces_owner)
        };
        assert_eq!(plan(Some(mark), Some("m")), ("m".into(), true, false, true));
        assert_eq!(plan(None, Some("m")), ("new".into(), false, true, false));
    }

    #[test]
    fn a_place_without_a_mark_is_adopted_unless_its_objects_speak_against_it() {
        let adopt = |is_older, needs_objects, objects: &[bool], is_complete| {
            let Some(mut adoption) = Adoption::begin(of("c", &life("1", is_older)), needs_objects)
            else {
                return Ok(());
            };
            if objects.iter().any(|is_known| adoption.on_object(*is_known)) {
                Ok(())
            } else {
                adoption.end(is_complete)
            }
        };
        assert_eq!(adopt(false, false, &[], true), Ok(()));
        assert_eq!(adopt(false, false, &[false, true], true), Ok(()));
        assert_eq!(adopt(false, false, &[false], false), Err(NotOwned::UnknownTopics));
        assert_eq!(adopt(true, true, &[false], true), Ok(()));
        assert_eq!(adopt(true, true, &[], true), Err(NotOwned::Empty));
        assert_eq!(adopt(true, true, &[], false), Ok(()), "a login may lack the right to list");
    }
}
