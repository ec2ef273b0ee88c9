//! Asks the leaders of a share group's partitions about its jobs, and reads its failed records.

mod summary;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kalda_client::{
    Admin, BrokerId, Client, ConsumedRecord, Error, ErrorCode, Result, TopicPartition,
};
use kalda_extensions::calls::queue::Query;
pub use kalda_extensions::calls::queue::{Cancelled, Counts, Step};
use kalda_extensions::state::queue::Fate;
pub use kalda_extensions::state::queue::{DELAY_MS_MAX, Mark, Marks, Outcomes};
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::RecordFilter;
use crate::calls::{questions, require};
use crate::polling::Polling;
use crate::reader::{self, End, Gap, ReadError, Reader, Selection, Start};
use crate::schemas::{Encoded, SchemaError, Schemas};
pub use summary::{Summary, summaries, summary};

/// Reading so many other records costs about as much as opening another reader.
pub const SKIPPED_MAX: i64 = 2_000;
/// So many partitions are asked at a time.
const AT_ONCE: usize = 32;

/// The failed records of a group.
#[derive(Debug, Default)]
pub struct Failed {
    /// The partitions that have some.
    pub partitions: BTreeMap<TopicPartition, Marks>,
    /// Why records may be missing, one clause for each cause.
    pub gaps: Vec<String>,
}

impl Failed {
    /// The records whose offsets are known.
    pub fn marks(&self) -> impl Iterator<Item = (&TopicPartition, Mark)> {
        self.partitions.iter().flat_map(|(at, marks)| marks.failed().map(move |mark| (at, mark)))
    }

    /// Their number.
    #[must_use]
    pub fn count(&self) -> i64 {
        self.marks().map(|(_, mark)| mark.count()).sum()
    }

    /// The number of the others.
    #[must_use]
    pub fn forgotten(&self) -> i64 {
        self.partitions.values().map(|marks| marks.forgotten).sum()
    }

    /// Why they have failed. A leader that does not say, or a topic that the user may not read, is left out.
    pub async fn reasons(&self, admin: &Admin, group: &str) -> BTreeMap<TopicPartition, Outcomes> {
        let all = Vec::from_iter(self.partitions.keys().cloned());
        ask_each(admin, group, &all, Step::Explain, Duration::ZERO).await.0
    }

    /// Shows the records that match the `terms`, until `show` returns false. Leaves out those that are no longer in
    /// their topic, and returns why others are missing.
    ///
    /// # Errors
    /// The terms are invalid, or the cluster refuses the read.
    pub async fn read(
        &self,
        client: &Client,
        (terms, schemas): (&str, &Arc<Schemas>),
        mut show: impl FnMut(ConsumedRecord, Mark) -> bool,
    ) -> std::result::Result<Vec<Gap>, ReadError> {
        let mut gaps = Vec::new();
        for (at, marks) in &self.partitions {
            for near in Vec::from_iter(marks.all())
                .chunk_by(|one, next| next.first - one.last <= SKIPPED_MAX)
            {
                let selection = Selection {
                    partition: Some(at.partition),
                    start: Start::Offset(near[0].first),
                    end: End::Offset(near[near.len() - 1].last + 1),
                    filter: RecordFilter::parse(terms).map_err(Error::InvalidArgument)?,
                    schemas: Arc::clone(schemas),
                    loads_schemas: true,
                    ..Selection::of(&at.topic)
                };
                let mut reader = Reader::open(client, selection).await?;
                loop {
                    match reader.next(Duration::MAX).await? {
                        reader::Step::Records(records) => {
                            for record in records {
                                let mark = marks
                                    .within(Fate::Failed, record.offset.0, record.offset.0)
                                    .next();
                                if mark.is_some_and(|mark| !show(record, mark)) {
                                    return Ok(gaps);
                                }
                            }
                        }
                        reader::Step::Missing(Gap::Deleted { .. }) => {}
                        reader::Step::Missing(gap) => gaps.push(gap),
                        reader::Step::End => break,
                    }
                }
            }
        }
        Ok(gaps)
    }
}

/// The key and the value of a record as text: JSON if they have a schema.
#[must_use]
pub fn content(record: &ConsumedRecord, schemas: &Schemas) -> [Option<String>; 2] {
    [(Encoded::key(record), &record.key), (Encoded::value(record), &record.value)].map(
        |(encoded, data)| {
            let decoded =
                encoded.and_then(|encoded| schemas.decode(encoded)).map(|decoded| decoded.json);
            decoded
                .or_else(|| data.as_deref().map(|data| String::from_utf8_lossy(data).into_owned()))
        },
    )
}

/// A job with JSON in place of the data that has a schema of its topic. Other data stays as it is.
///
/// # Errors
/// The value does not fit its schema, or the registry does not return a schema.
pub async fn decoded(
    record: &ConsumedRecord,
    schemas: &Schemas,
) -> std::result::Result<ConsumedRecord, SchemaError> {
    let mut decoded = record.clone();
    if let Some(value) = Encoded::value(record)
        && let Some(json) = schemas.read_own(value).await?
    {
        decoded.value = Some(json.into());
    }
    // A key that is a number of eight bytes begins like one with a schema, so a failure is no error.
    if let Some(key) = Encoded::key(record)
        && let Ok(Some(json)) = schemas.read_own(key).await
    {
        decoded.key = Some(json.into());
    }
    Ok(decoded)
}

/// The partitions of a share group that the user can see.
#[derive(Debug)]
pub struct Partitions {
    /// Those that the group has started to read, with its first unfinished offset.
    pub started: BTreeMap<TopicPartition, i64>,
    /// All topics that it reads.
    pub topics: Vec<String>,
    /// The number of its members.
    pub members: usize,
    /// Why partitions may be missing, one clause for each cause.
    pub gaps: Vec<String>,
}

impl Partitions {
    /// # Errors
    /// There is no such share group, or its coordinator does not respond.
    pub async fn of(admin: &Admin, group: &str) -> Result<Self> {
        // Only this request tells a missing group from one without offsets.
        let described = admin.describe_share_group(group).await?;
        let starts = admin.list_share_group_starts(group).await?;
        let hidden =
            crate::calls::ask(admin, described.coordinator.id, &questions::hidden_topics(group))
                .await?;
        let gap = match hidden {
            _ if starts.is_empty() => Some(
                "the group reads no topic that this user may describe, or its topics were deleted"
                    .to_owned(),
            ),
            Some(count @ 1..) => Some(format!(
                "the group reads {count} more topic(s) that this user may not describe"
            )),
            _ => None,
        };
        let topics =
            BTreeSet::from_iter(starts.iter().map(|start| start.partition.topic.to_string()));
        let started = starts
            .into_iter()
            .filter_map(|start| Some((start.partition, start.start_offset?)))
            .collect();
        Ok(Self {
            started,
            topics: topics.into_iter().collect(),
            members: described.members.len(),
            gaps: gap.into_iter().collect(),
        })
    }

    /// The other partitions of its topics: no worker has run since they were added.
    ///
    /// # Errors
    /// No broker responds.
    pub async fn unstarted(&self, admin: &Admin) -> Result<Vec<TopicPartition>> {
        let counts = admin.partition_counts(&self.topics).await?;
        let all = counts.iter().flat_map(|(topic, count)| {
            (0..*count).map(|index| TopicPartition::new(topic.as_str(), index))
        });
        Ok(all.filter(|at| !self.started.contains_key(at)).collect())
    }
}

/// Asks the leader of each partition that the group has started to read. `patience` is the wait for a leader.
///
/// # Errors
/// There is no such share group, or its coordinator does not respond.
pub async fn failed(admin: &Admin, group: &str, patience: Duration) -> Result<Failed> {
    let known = Partitions::of(admin, group).await?;
    let started = Vec::from_iter(known.started.into_keys());
    let (mut partitions, mut gaps) =
        ask_each::<Marks>(admin, group, &started, Step::List, patience).await;
    partitions.retain(|_, marks| *marks != Marks::default());
    gaps.extend(known.gaps);
    Ok(Failed { partitions, gaps })
}

/// Returns the results, and a clause for each cause of missing ones.
async fn ask_each<T: DeserializeOwned + Send + 'static>(
    admin: &Admin,
    group: &str,
    all: &[TopicPartition],
    step: Step,
    patience: Duration,
) -> (BTreeMap<TopicPartition, T>, Vec<String>) {
    let (mut results, mut by_cause) =
        (BTreeMap::new(), BTreeMap::<String, Vec<TopicPartition>>::new());
    for some in all.chunks(AT_ONCE) {
        let mut asked = JoinSet::new();
        for at in some {
            let (admin, group, at, step) =
                (admin.clone(), group.to_owned(), at.clone(), step.clone());
            asked.spawn(async move { (ask_for(&admin, &group, &at, step, patience).await, at) });
        }
        for (result, at) in asked.join_all().await {
            match result {
                Ok(result) => _ = results.insert(at, result),
                Err(error) => by_cause.entry(error.to_string()).or_default().push(at),
            }
        }
    }
    let gap = |(cause, all): (String, Vec<_>)| {
        format!("{}: {}", crate::health::some_of(&all), cause.trim_end_matches('.'))
    };
    (results, by_cause.into_iter().map(gap).collect())
}

/// Sends a step for failed records to the leader of a partition.
///
/// # Errors
/// The leader refuses, or there is none within the `patience`.
pub async fn ask(
    admin: &Admin,
    group: &str,
    at: &TopicPartition,
    step: Step,
    patience: Duration,
) -> Result<Marks> {
    ask_for(admin, group, at, step, patience).await
}

/// Sends any step. It decides the type of the result.
///
/// # Errors
/// The same.
pub async fn ask_for<T: DeserializeOwned>(
    admin: &Admin,
    group: &str,
    at: &TopicPartition,
    step: Step,
    patience: Duration,
) -> Result<T> {
    let (group, topic, deadline) =
        (group.to_owned(), at.topic.to_string(), Instant::now() + patience);
    let query = questions::queue::<T>(&Query {
        group,
        topic: topic.clone(),
        partition: at.partition,
        step,
    });
    let once = || async {
        let described = admin
            .describe_topics(std::slice::from_ref(&topic))
            .await?
            .remove(&topic)
            .transpose()?;
        let mut partitions = described.iter().flat_map(|topic| &topic.partitions);
        let leader = partitions
            .find(|partition| partition.index == at.partition)
            .and_then(|partition| partition.leader);
        let reply = match leader {
            Some(leader) => require(admin, BrokerId(leader), &query).await?,
            None => Err(ErrorCode::LeaderNotAvailable.code()),
        };
        reply.map_err(|code| Error::from_code(code, None).unwrap_or(Error::Closed))
    };
    let wait = Polling::start();
    loop {
        match once().await {
            Err(error) if error.is_retriable() && Instant::now() < deadline => wait.pause().await,
            outcome => return outcome,
        }
    }
}
