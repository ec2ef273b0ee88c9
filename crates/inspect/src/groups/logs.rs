//! The first offset and the end of partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use kalda_client::admin::TopicDescription;
use kalda_client::{Admin, Error, ErrorCode, OffsetSpec};
use kalda_model::{BrokerId, TopicPartition};

use super::Unknown;

/// The offsets that a partition has.
pub type Log = Result<Range<i64>, Unknown>;

/// The logs of each topic, by the index of the partition. A deleted topic is missing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Logs(pub BTreeMap<Arc<str>, Result<Vec<Log>, Unknown>>);

impl Logs {
    /// `described` are all topics that the user may describe. The brokers in `silent` are not asked.
    pub(super) async fn fetch(
        admin: &Admin,
        described: &[TopicDescription],
        names: &BTreeSet<&str>,
        silent: &[BrokerId],
    ) -> kalda_client::Result<Self> {
        let (mut logs, mut asked) = (BTreeMap::new(), Vec::new());
        for topic in described.iter().filter(|topic| names.contains(&*topic.name)) {
            let name = Arc::<str>::from(&*topic.name);
            let mut of_topic = Vec::new();
            for partition in &topic.partitions {
                of_topic.push(Err(partition
                    .leader
                    .map_or(Unknown::NoLeader, |_| Unknown::SilentLeader)));
                if partition.leader.is_some_and(|id| !silent.contains(&BrokerId(id))) {
                    asked.push(TopicPartition::new(Arc::clone(&name), partition.index));
                }
            }
            logs.insert(name, Ok(of_topic));
        }
        let missing = names.iter().filter(|name| !logs.contains_key(**name));
        let missing = Vec::from_iter(missing.map(|name| (*name).to_owned()));
        if !missing.is_empty() {
            // The list of all topics does not tell a hidden topic from a deleted one.
            for (name, described) in admin.describe_topics(&missing).await? {
                logs.insert(
                    name.into(),
                    Err(described.err().as_ref().map_or(Unknown::NoLeader, cause)),
                );
            }
        }
        let (starts, ends) = tokio::join!(
            admin.list_offsets_of_leaders(&asked, OffsetSpec::Earliest),
            admin.list_offsets_of_leaders(&asked, OffsetSpec::Latest),
        );
        for (at, end) in ends {
            let Some(Ok(of_topic)) = logs.get_mut(&at.topic) else { continue };
            let log = usize::try_from(at.partition).ok().and_then(|index| of_topic.get_mut(index));
            let (Some(log), Some(start)) = (log, starts.get(&at)) else { continue };
            *log = match (start, &end) {
                (Ok(start), Ok(end)) => start
                    .offset
                    .zip(end.offset)
                    .map(|(start, end)| start.0..end.0)
                    .ok_or(Unknown::NoLeader),
                (Err(error), _) | (_, Err(error)) => Err(cause(error)),
            };
        }
        Ok(Self(logs))
    }
}

fn cause(error: &Error) -> Unknown {
    match error.code() {
        Some(ErrorCode::TopicAuthorizationFailed) => Unknown::Forbidden,
        Some(_) => Unknown::NoLeader,
        None => Unknown::SilentLeader,
    }
}
