//! Refuses to copy or import records that the retention of their new topic would delete at once.

use kalda_client::Admin;
use kalda_client::admin::ConfigResource;
use kalda_env::{Clock, SystemClock};

use crate::failure::{Failure, Outcome};

/// How long a topic keeps records. `None` if it has no limit, sets their timestamps itself, or hides its settings.
pub(super) async fn retention_ms(admin: &Admin, topic: &str) -> Outcome<Option<i64>> {
    let settings = match admin.describe_configs(&ConfigResource::topic(topic)).await {
        Err(error) if !error.is_retriable() => return Ok(None),
        described => described?,
    };
    let value = |name| settings.iter().find(|setting| setting.name == name)?.value.as_deref();
    let deletes = value("cleanup.policy").is_some_and(|policy| policy.contains("delete"))
        && value("message.timestamp.type") != Some("LogAppendTime");
    Ok(value("retention.ms").and_then(|ms| ms.trim().parse().ok()).filter(|ms| deletes && *ms >= 0))
}

/// The timestamps that a topic would not keep.
pub(super) struct Expiry {
    topic: String,
    retention_ms: i64,
    /// The source is about to delete older records too.
    source_ms: Option<i64>,
    now_ms: i64,
}

impl Expiry {
    pub(super) async fn of(
        admin: &Admin,
        topic: &str,
        source_ms: Option<i64>,
    ) -> Outcome<Option<Self>> {
        let (limit, now_ms) = (retention_ms(admin, topic).await?, SystemClock::new().wall_ms().0);
        Ok(limit.map(|retention_ms| Self {
            topic: topic.to_owned(),
            retention_ms,
            source_ms,
            now_ms,
        }))
    }

    /// `written` is the number of records before this one.
    pub(super) fn check(&self, timestamp: i64, written: u64) -> Outcome {
        let Self { topic, retention_ms, source_ms, now_ms } = self;
        let is_shorter = source_ms.is_none_or(|source_ms| *retention_ms < source_ms);
        if !is_shorter || timestamp < 0 || now_ms - timestamp <= *retention_ms {
            return Ok(());
        }
        Err(Failure::Message(format!(
            "{topic} has retention.ms={retention_ms}, so it would delete the record of {} at once. {written} records were written. Run `kalda topic alter {topic} -c retention.ms=-1` first, or add --keep-retention",
            crate::report::time(timestamp)
        )))
    }
}
