//! The topics that a backup saves or a recovery brings back.

use regex_lite::Regex;

use crate::Result;
use crate::error::refuse;

/// Patterns that must match whole names. The default selects all topics.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    topics: Option<Regex>,
    excluded: Option<Regex>,
}

impl Selection {
    /// As in Kafka's tools, commas separate alternatives.
    ///
    /// # Errors
    /// A pattern is no regular expression.
    pub fn new(topics: Option<&str>, excluded: Option<&str>) -> Result<Self> {
        let parse = |pattern: &str| {
            Regex::new(&format!("^(?:{})$", pattern.replace(',', "|").replace(' ', "")))
                .or_else(|error| refuse(format!("{pattern} is an invalid regex: {error}")))
        };
        let (topics, excluded) = (topics.map(parse).transpose()?, excluded.map(parse).transpose()?);
        Ok(Self { topics, excluded })
    }

    pub(crate) fn has(&self, topic: &str) -> bool {
        self.has_either(topic, topic)
    }

    /// Whether it has the topic that is known by both words.
    pub(crate) fn has_either(&self, name: &str, id: &str) -> bool {
        let matches = |pattern: &Regex| pattern.is_match(name) || pattern.is_match(id);
        self.topics.as_ref().is_none_or(matches) && !self.excluded.as_ref().is_some_and(matches)
    }
}
