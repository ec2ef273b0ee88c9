//! Finds the topic that a user or a stored reference means. A name can pass to another topic, and an id cannot.

use std::collections::BTreeMap;

use kalda_client::Admin;
use kalda_client::admin::TopicListing;
use kalda_extensions::state::lineage::{Lineage, Offsets};
use kalda_extensions::state::past::{self, Past};
use kalda_model::TopicId;
use serde::{Deserialize, Serialize};

use crate::kinds::is_internal;
use crate::{Error, Result};

/// A topic by its name, and by its id if that is known.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Named {
    /// The name that it had when it was last seen.
    pub name: String,
    /// Without one, the topic that has the name now is meant.
    pub id: Option<String>,
}

/// The topics with another id that a reference follows.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Successors {
    /// Only the result of a shrink. A change that was meant for the original must not act on a copy.
    Shrunk,
    /// Also a restored or mirrored one, which has the same records. A user who may alter a topic can claim any id for it.
    Copies,
}

impl Named {
    /// The topic that has this name now.
    pub fn now(name: impl Into<String>) -> Self {
        Self { name: name.into(), id: None }
    }

    /// Brokers before Kafka 2.8 have no ids.
    #[must_use]
    pub fn with(name: &str, id: TopicId) -> Self {
        Self { name: name.to_owned(), id: (!id.is_zero()).then(|| id.to_string()) }
    }

    /// The option with which a command names its id.
    pub(crate) fn id_option(&self) -> Option<String> {
        self.id.as_ref().map(|id| format!("--id={id}"))
    }

    pub(crate) fn topic_id(&self) -> Result<Option<TopicId>> {
        let parse = |id: &String| {
            id.parse().map_err(|_| Error::Invalid(format!("{id} is not the id of a topic.")))
        };
        self.id.as_ref().map(parse).transpose()
    }

    /// Takes the present name and id of the topic, and returns whether its offsets still mean the same.
    ///
    /// It follows the id through `undelete --as`, and through a shrink under the same name.
    pub(crate) async fn follow(&mut self, admin: &Admin) -> Result<Offsets> {
        self.follow_into(admin, Successors::Shrunk).await
    }

    /// Like [`Self::follow`], with a choice of the topics that can take the place of the id under the same name.
    pub(crate) async fn follow_into(
        &mut self,
        admin: &Admin,
        successors: Successors,
    ) -> Result<Offsets> {
        let wanted = self.topic_id()?;
        let mut all = admin.list_named_or_all_topics(std::slice::from_ref(&self.name)).await?;
        let owner = all.iter().find(|topic| topic.name == self.name).map(|topic| topic.id);
        let Some(id) = wanted.filter(|id| Some(*id) != owner) else {
            let id = owner.ok_or_else(|| {
                unknown("topic", &self.name, all.iter().map(|topic| &*topic.name))
            })?;
            *self = Self::with(&self.name, id);
            return Ok(Offsets::Same);
        };
        if owner.is_some() {
            all = admin.list_topics().await?;
        }
        if let Some(TopicListing { name, .. }) = all.iter().find(|topic| topic.id == id) {
            *self = Self::with(name, id);
            return Ok(Offsets::Same);
        }
        let name = &self.name;
        let Some(owner) = owner else {
            return Err(Error::Missing(format!(
                "The topic {name} with the id {id} is deleted. `kalda topic undelete` brings a topic back while the cluster keeps it."
            )));
        };
        let offsets = match successors {
            Successors::Shrunk => past(admin, name)
                .await?
                .ids_before(owner)
                .contains(&id.to_string())
                .then_some(Offsets::Other),
            Successors::Copies => lineage(admin, name).await?.offsets_since(id),
        };
        let Some(offsets) = offsets else {
            return Err(Error::Missing(format!(
                "The topic {name} with the id {id} was deleted; another one has its name now."
            )));
        };
        *self = Self::with(name, owner);
        Ok(offsets)
    }

    /// Like [`Self::follow`], for a reference to offsets.
    pub(crate) async fn follow_offsets(&mut self, admin: &Admin) -> Result<()> {
        match self.follow(admin).await? {
            Offsets::Same => Ok(()),
            Offsets::Other => Err(Error::Refused(format!(
                "{} was shrunk since, so its records have other offsets.",
                self.name
            ))),
        }
    }

    /// `tool` is the one of Kafka's tools that does the same for any topic.
    pub(crate) fn check_is_of_users(&self, tool: &str) -> Result<()> {
        if is_internal(&self.name) {
            return Err(Error::Refused(format!(
                "{} holds state of the cluster. If you mean it, use `kalda {tool}`.",
                self.name
            )));
        }
        Ok(())
    }
}

/// The earlier ids of a topic. It is empty if the user may not see the topic's settings.
///
/// # Errors
/// The cluster does not respond.
pub async fn lineage(admin: &Admin, topic: &str) -> Result<Lineage> {
    Ok(Lineage::of(&own_settings(admin, topic).await?))
}

/// The earlier names of a topic. There are none if the user may not see the topic's settings.
///
/// # Errors
/// The cluster does not respond.
pub async fn past(admin: &Admin, topic: &str) -> Result<Past> {
    Ok(Past::parse(own_settings(admin, topic).await?.get(past::SETTING)))
}

pub(crate) async fn own_settings(admin: &Admin, topic: &str) -> Result<BTreeMap<String, String>> {
    let mut all = admin.topic_overrides(&[topic.to_owned()]).await?;
    Ok(all.remove(topic).into_iter().flatten().collect())
}

/// The error for a name that is not among the known ones.
pub fn unknown<'a>(kind: &str, name: &str, known: impl Iterator<Item = &'a str>) -> Error {
    Error::Missing(match nearest(name, known) {
        Some(near) => format!("There is no {kind} {name}; did you mean {near}?"),
        None => format!("There is no {kind} {name}. `kalda {kind} list` shows them."),
    })
}

/// The error for a wrong word.
#[must_use]
pub fn unknown_word(word: &str, known: &[&str]) -> String {
    /// A longer list would hide the error.
    const LISTED_MAX: usize = 16;
    match nearest(word, known.iter().copied()) {
        Some(near) => format!("{word} is unknown; did you mean {near}?"),
        None if known.len() > LISTED_MAX => format!("{word} is unknown"),
        None => format!("{word} is unknown; expected {}", known.join(", ")),
    }
}

/// The candidate that is most similar to a mistyped word.
pub fn nearest<'a>(word: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let distances = candidates.map(|name| (strsim::damerau_levenshtein(word, name), name));
    let (distance, name) = distances.min()?;
    let is_part = name.starts_with(word) && word.len() >= 3;
    (distance <= 2.max(word.len() / 4) || is_part).then_some(name)
}
