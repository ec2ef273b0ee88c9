//! The object that says who owns a place in the store.
//!
//! Only an owner adds or deletes objects there. The cluster's metadata has the id of the mark, so a broker also learns
//! whether it sees the same store as the others.

use std::collections::BTreeMap;

use kalda_extensions::state::life::{Life, Relation, Stamp};
use serde::{Deserialize, Serialize};

/// The content of the mark.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Mark {
    /// Random. A copy of the store keeps it.
    pub id: String,
    /// How often an operator has given the place to a cluster.
    claims: u32,
    /// Whether the place is older than its mark. Clusters with different ids could share such a place, and still may.
    is_shared: bool,
    /// The last known moment of each owner, by cluster id. A cluster under Kafka's controllers has no life.
    owners: BTreeMap<String, Option<Stamp>>,
}

/// The cluster that asks.
#[derive(Clone, Copy, Debug)]
pub struct Claimant<'a> {
    /// Its cluster id.
    pub cluster_id: &'a str,
    /// Its life.
    pub life: Option<&'a Life>,
}

/// Why a cluster does not own a place.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Objection {
    /// The cluster with this id does.
    OtherCluster(String),
    /// Another life with the same cluster id does.
    OtherLife,
    /// The cluster has gone back to a time before the mark.
    Undone,
    /// The same, unless the broker gets the metadata up to this offset soon.
    Ahead(i64),
}

impl Claimant<'_> {
    /// Whether it may have written to a place when there were no marks.
    #[must_use]
    pub fn is_older_than_marks(&self) -> bool {
        self.life.is_none_or(|life| life.is_inherited)
    }
}

impl Mark {
    /// The first mark of a place.
    #[must_use]
    pub fn new(id: String, owner: Claimant<'_>) -> Self {
        let is_shared = owner.is_older_than_marks();
        Self { id, claims: 0, is_shared, owners: BTreeMap::new() }.renewed(owner)
    }

    /// Why `who` may not write here.
    #[must_use]
    pub fn objection(&self, who: Claimant<'_>) -> Option<Objection> {
        let (stamp, life) = match (self.owners.get(who.cluster_id), who.life) {
            (None, _) if self.is_shared && who.is_older_than_marks() => return None,
            (None, _) => {
                let owner = self.owners.keys().next().cloned();
                return Some(Objection::OtherCluster(owner.unwrap_or_default()));
            }
            (Some(None), _) if who.is_older_than_marks() => return None,
            (Some(Some(stamp)), Some(life)) => (stamp, life),
            (Some(_), _) => return Some(Objection::OtherLife),
        };
        match life.relation_to(stamp) {
            Relation::Past => None,
            // A cluster that has gone back has a new term, so this broker only lags.
            Relation::Ahead if stamp.term == life.stamp().term => None,
            Relation::Ahead => Some(Objection::Ahead(stamp.offset)),
            Relation::Undone => Some(Objection::Undone),
            Relation::Foreign => Some(Objection::OtherLife),
        }
    }

    /// Whether the mark lacks the present term of an owner. A snapshot from before that term would go unnoticed.
    #[must_use]
    pub fn lacks_term_of(&self, owner: Claimant<'_>) -> bool {
        let term = |stamp: &Option<Stamp>| stamp.as_ref().map(|it| it.term);
        self.owners.get(owner.cluster_id).map(term) != Some(term(&owner.life.map(Life::stamp)))
    }

    /// The mark with the present moment of an owner, unless it has a later one.
    #[must_use]
    pub fn renewed(mut self, owner: Claimant<'_>) -> Self {
        let now = owner.life.map(Life::stamp);
        let known = self.owners.entry(owner.cluster_id.to_owned()).or_default();
        if now.as_ref().map(|it| it.offset) > known.as_ref().map(|it| it.offset) {
            *known = now;
        }
        self
    }

    /// The mark after an operator has made `owner` the only one.
    #[must_use]
    pub fn claimed(self, owner: Claimant<'_>) -> Self {
        let claims = self.claims.wrapping_add(1);
        Self { id: self.id, claims, is_shared: false, owners: BTreeMap::new() }.renewed(owner)
    }

    /// The first mark that another broker of this cluster would have written with `id`. `None` unless this is such a
    /// mark too, with another id.
    #[must_use]
    pub fn rival(&self, id: &str, cluster_id: &str) -> Option<Self> {
        let is_first = self.claims == 0 && self.owners.keys().eq([cluster_id]);
        (is_first && self.id != id).then(|| Self { id: id.to_owned(), ..self.clone() })
    }

    /// Whether this is a later claim than `other` knows of.
    #[must_use]
    pub fn overrules(&self, other: &Self) -> bool {
        self.id == other.id && self.claims > other.claims
    }

    /// Whether an operator has ever given the place to a cluster. It may have objects that the owner does not know.
    #[must_use]
    pub fn was_claimed(&self) -> bool {
        self.claims > 0
    }

    /// Changes with each claim. What a cluster has noted in the store counts only for the same tenure.
    #[must_use]
    pub fn tenure(&self) -> String {
        format!("{}/{}", self.id, self.claims)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn life(id: &str, is_inherited: bool) -> Life {
        run(&Life::new(id.to_owned(), is_inherited), 1)
    }

    pub(crate) fn run(life: &Life, token: u32) -> Life {
        let mut life = life.clone();
        life.begin_term(life.offset, token);
        life.offset += 10;
        life
    }

    pub(crate) fn of<'a>(cluster_id: &'a str, life: &'a Life) -> Claimant<'a> {
        Claimant { cluster_id, life: Some(life) }
    }

    #[test]
    fn only_a_claim_gives_a_place_to_another_life() {
        let (first, second) = (life("1", false), life("2", false));
        let mark = Mark::new("m".into(), of("c", &first));
        assert_eq!(mark.objection(of("c", &run(&first, 2))), None);
        assert_eq!(mark.objection(of("c", &second)), Some(Objection::OtherLife));
        assert_eq!(
            mark.objection(Claimant { cluster_id: "c", life: None }),
            Some(Objection::OtherLife)
        );
        assert_eq!(
            mark.objection(of("d", &life("3", true))),
            Some(Objection::OtherCluster("c".into()))
        );
        let claimed = mark.clone().claimed(of("c", &second));
        assert_eq!(claimed.objection(of("c", &second)), None);
        assert_eq!(claimed.objection(of("c", &first)), Some(Objection::OtherLife));
        assert_ne!(claimed.tenure(), mark.tenure());
    }

    #[test]
    fn a_broker_that_lags_is_no_snapshot() {
        let snapshot = life("1", false);
        let later = run(&snapshot, 2);
        let mark = Mark::new("m".into(), of("c", &snapshot));
        assert!(mark.lacks_term_of(of("c", &later)));
        let mark = mark.renewed(of("c", &later));
        assert_eq!(mark.objection(of("c", &run(&snapshot, 3))), Some(Objection::Undone));
        assert_eq!(mark.objection(of("c", &snapshot)), Some(Objection::Ahead(20)));
        let mut lagging = later;
        lagging.offset -= 5;
        assert_eq!(mark.objection(of("c", &lagging)), None);
        assert_eq!(mark.clone().renewed(of("c", &lagging)), mark);
    }

    #[test]
    fn clusters_that_shared_a_place_before_its_mark_go_on() {
        let (one, other) = (life("1", true), life("2", true));
        let mark = Mark::new("m".into(), Claimant { cluster_id: "c", life: None });
        assert_eq!([of("c", &one), of("d", &other)].map(|it| mark.objection(it)), [None, None]);
        let new = life("3", false);
        assert!(mark.objection(of("c", &new)).is_some() && mark.objection(of("e", &new)).is_some());
        assert!(mark.claimed(of("c", &one)).objection(of("d", &other)).is_some());
    }
}
