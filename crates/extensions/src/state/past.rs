//! The names and ids that a topic has had in this cluster, before an `undelete --as` or a shrink.
//!
//! Unlike a [lineage](super::lineage), only the controller writes it, and the topics that it names are gone. So an
//! erasure may reach their copies.

use std::fmt;

use kalda_model::TopicId;

/// The setting of the topic.
pub const SETTING: &str = "store.earlier.topics";
/// The oldest give way.
const TOPICS_MAX: usize = 32;

/// The earlier names and ids of a topic, the oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Past(Vec<(String, TopicId)>);

impl Past {
    /// Reads the value of [`SETTING`].
    #[must_use]
    pub fn parse(value: Option<impl AsRef<str>>) -> Self {
        let earlier = |item: &str| {
            let (name, id) = item.split_once(':')?;
            Some((name.to_owned(), id.parse().ok()?))
        };
        Self(value.iter().flat_map(|text| text.as_ref().split(',')).filter_map(earlier).collect())
    }

    /// The past of the topic that takes the place of the one with this past, name and id.
    #[must_use]
    pub fn after(mut self, name: &str, id: TopicId) -> Self {
        let last = (name.to_owned(), id);
        self.0.retain(|earlier| *earlier != last);
        self.0.push(last);
        self.0.drain(..self.0.len().saturating_sub(TOPICS_MAX));
        self
    }

    /// Its names, the newest first.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.0.iter().rev().map(|(name, _)| name.clone()).collect()
    }

    /// Its ids other than the `present` one. The records had other offsets there.
    #[must_use]
    pub fn ids_before(&self, present: TopicId) -> Vec<String> {
        self.0.iter().filter(|(_, id)| *id != present).map(|(_, id)| id.to_string()).collect()
    }
}

impl fmt::Display for Past {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str(
            &Vec::from_iter(self.0.iter().map(|(name, id)| format!("{name}:{id}"))).join(","),
        )
    }
}
