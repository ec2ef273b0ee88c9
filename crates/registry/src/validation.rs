//! Whether a producer may use a schema in a topic.
//!
//! <https://docs.confluent.io/platform/current/schema-registry/schema-validation.html>

use kalda_schemas::{SchemaId, Side};

use crate::state::Version;
use crate::{Registry, subject};

/// How serializers name the subject of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Strategy {
    /// `orders-value`.
    Topic,
    /// `shop.Order`.
    Record,
    /// `orders-shop.Order`.
    TopicRecord,
}

impl Strategy {
    /// The strategy of a Java class. The controller has checked the name.
    #[must_use]
    pub fn of_class(class: &str) -> Self {
        match class.trim().rsplit('.').next() {
            Some("RecordNameStrategy") => Self::Record,
            Some("TopicRecordNameStrategy") => Self::TopicRecord,
            _ => Self::Topic,
        }
    }

    /// The subject, for a message.
    #[must_use]
    pub fn subject(self, topic: &str, side: Side) -> String {
        match self {
            Self::Topic => format!("{topic}-{}", side.name()),
            Self::Record => "<record name>".to_owned(),
            Self::TopicRecord => format!("{topic}-<record name>"),
        }
    }
}

impl Registry {
    /// Whether the id belongs to a live version of the subject that the strategy names. A record does
    /// not name its context, so all of them count.
    #[must_use]
    pub fn admits(&self, id: SchemaId, topic: &str, side: Side, strategy: Strategy) -> bool {
        self.with_id(id).filter(|it| !it.is_deleted).any(|version| {
            let name = subject::split(&version.key.subject).1;
            let behind_topic = name.strip_prefix(topic).and_then(|it| it.strip_prefix('-'));
            match strategy {
                Strategy::Topic => behind_topic == Some(side.name()),
                Strategy::Record => self.has_record(version, name),
                Strategy::TopicRecord => {
                    behind_topic.is_some_and(|name| self.has_record(version, name))
                }
            }
        })
    }

    /// Whether any subject has a schema with this id.
    #[must_use]
    pub fn has_id(&self, id: SchemaId) -> bool {
        self.with_id(id).next().is_some()
    }

    fn has_record(&self, Version { key, content, .. }: &Version, name: &str) -> bool {
        let parse = || content.parse(&self.imports(&key.subject, content)?);
        let names = content
            .record_names
            .get_or_init(|| parse().map(|it| it.record_names()).unwrap_or_default());
        names.iter().any(|it| it == name)
    }
}
