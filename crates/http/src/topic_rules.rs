//! What the leader of a topic will demand of records. It refuses a whole batch for one record, and requests
//! share batches. So a record that it would refuse must not get into one.

use kalda_client::Record;
use kalda_env::{Clock as _, SystemClock};

use crate::Node;
use crate::failure::{Failure, code};

const BEFORE: &str = "message.timestamp.before.max.ms";
const AFTER: &str = "message.timestamp.after.max.ms";

#[derive(Clone, Copy)]
pub(crate) struct TopicRules {
    pub(crate) batch_bytes_max: usize,
    /// Only the leader can tell whether a schema id is right.
    pub(crate) checks_schemas: bool,
    needs_keys: bool,
    /// By how many milliseconds a timestamp may be before and after now. `None` if the leader replaces it.
    distances_max: Option<(i64, i64)>,
}

impl TopicRules {
    pub(crate) fn of(topic: &str, node: &dyn Node) -> Self {
        let text = |name: &str| node.topic_setting(topic, name).unwrap_or_default();
        let ms = |name| text(name).parse().unwrap_or(i64::MAX);
        let checks = ["confluent.key.schema.validation", "confluent.value.schema.validation"];
        Self {
            batch_bytes_max: text("max.message.bytes").parse().unwrap_or(0),
            checks_schemas: checks.iter().any(|name| text(name).eq_ignore_ascii_case("true")),
            needs_keys: text("cleanup.policy").contains("compact"),
            distances_max: (text("message.timestamp.type") == "CreateTime")
                .then(|| (ms(BEFORE), ms(AFTER))),
        }
    }

    pub(crate) fn check(&self, record: &Record) -> Result<(), Failure> {
        if self.needs_keys && record.key.is_none() {
            return Err(Failure::new(code::KAFKA_REFUSES, "A compacted topic needs a key."));
        }
        let Some((timestamp, (before, after))) = record.timestamp.zip(self.distances_max) else {
            return Ok(());
        };
        let limit = match timestamp.saturating_sub(SystemClock::new().wall_ms().0) {
            ahead if ahead > after => AFTER,
            ahead if ahead.saturating_neg() > before => BEFORE,
            _ => return Ok(()),
        };
        Err(Failure::new(
            code::KAFKA_REFUSES,
            format!("The timestamp is beyond {limit} of the topic."),
        ))
    }
}
