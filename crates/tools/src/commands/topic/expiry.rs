//! Refuses to copy or import records that the retention of their new topic would delete at once.

use std::collections::BTreeMap;

use kalda_client::admin::ConfigResource;
use kalda_client::{Admin, Record};
use kalda_env::{Clock, SystemClock};

use crate::failure::{Failure, Outcome};

/// How much a topic keeps. `None` is no limit, or one that the topic hides.
#[derive(Clone, Copy, Default)]
pub(in crate::commands) struct Retention {
    /// Also `None` if the topic sets the timestamps itself.
    ms: Option<i64>,
    /// For each partition.
    bytes: Option<i64>,
}

impl Retention {
    pub(in crate::commands) async fn of(admin: &Admin, topic: &str) -> Outcome<Self> {
        let settings = match admin.describe_configs(&ConfigResource::topic(topic)).await {
            Err(error) if !error.is_retriable() => return Ok(Self::default()),
            described => described?,
        };
        let value = |name| settings.iter().find(|setting| setting.name == name)?.value.as_deref();
        let deletes = value("cleanup.policy").is_some_and(|policy| policy.contains("delete"));
        let limit = |name| value(name)?.trim().parse().ok().filter(|limit| deletes && *limit >= 0);
        let ms = limit("retention.ms")
            .filter(|_| value("message.timestamp.type") != Some("LogAppendTime"));
        Ok(Self { ms, bytes: limit("retention.bytes") })
    }
}

/// The records that a topic would not keep.
pub(in crate::commands) struct Expiry {
    topic: String,
    /// The limits that are lower than those of the source, which is about to delete its oldest records too.
    limits: Retention,
    now_ms: i64,
    /// The bytes so far, by partition. Those whose partition the producer chooses count together.
    bytes: BTreeMap<Option<i32>, i64>,
}

impl Expiry {
    pub(in crate::commands) async fn of(
        admin: &Admin,
        topic: &str,
        source: Retention,
    ) -> Outcome<Self> {
        let own = Retention::of(admin, topic).await?;
        let lower = |own: Option<i64>, source: Option<i64>| {
            own.filter(|own| source.is_none_or(|source| *own < source))
        };
        let limits =
            Retention { ms: lower(own.ms, source.ms), bytes: lower(own.bytes, source.bytes) };
        Ok(Self {
            topic: topic.to_owned(),
            limits,
            now_ms: SystemClock::new().wall_ms().0,
            bytes: BTreeMap::new(),
        })
    }

    /// `written` is the number of records before this one.
    pub(in crate::commands) fn add(&mut self, record: &Record, written: u64) -> Outcome {
        self.check_time(record.timestamp.unwrap_or(-1), written)?;
        let Some(limit) = self.limits.bytes else { return Ok(()) };
        let bytes = self.bytes.entry(record.partition).or_default();
        *bytes += [&record.key, &record.value]
            .into_iter()
            .flatten()
            .map(|data| data.len() as i64)
            .sum::<i64>();
        match *bytes > limit {
            true => Err(self.refusal(
                ("retention.bytes", limit),
                "its first records to make room for the others",
                written,
            )),
            false => Ok(()),
        }
    }

    pub(in crate::commands) fn check_time(&self, timestamp: i64, written: u64) -> Outcome {
        match self.limits.ms.filter(|limit| timestamp >= 0 && self.now_ms - timestamp > *limit) {
            Some(limit) => {
                let what = format!("the record of {} at once", crate::report::time(timestamp));
                Err(self.refusal(("retention.ms", limit), &what, written))
            }
            None => Ok(()),
        }
    }

    /// Why a record with this timestamp is refused, if it is.
    pub(in crate::commands) fn why_too_old(&self, timestamp: Option<i64>) -> Option<String> {
        let (limit, topic) = (self.limits.ms?, &self.topic);
        timestamp.filter(|ms| *ms >= 0 && self.now_ms - ms > limit)?;
        Some(format!(
            "{topic} has retention.ms={limit}, so it would delete this record at once. Raise that, or add --keep-retention"
        ))
    }

    fn refusal(&self, (setting, limit): (&str, i64), what: &str, written: u64) -> Failure {
        let topic = &self.topic;
        Failure::Message(format!(
            "{topic} has {setting}={limit}, so it would delete {what}. {written} records were written. Run `kalda topic alter {topic} -c {setting}=-1` first, or add --keep-retention"
        ))
    }
}
