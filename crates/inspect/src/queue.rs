//! The failed records of a share group: lists them, reads them, and retries or drops them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::{
    Admin, BrokerId, Client, ConsumedRecord, Error, ErrorCode, Result, TopicPartition,
};
use kalda_extensions::calls::queue::Query;
pub use kalda_extensions::calls::queue::Step;
use kalda_extensions::state::queue::Fate;
pub use kalda_extensions::state::queue::{Mark, Marks};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::RecordFilter;
use crate::calls::{questions, require};
use crate::polling::Polling;
use crate::reader::{self, End, Gap, ReadError, Reader, Selection, Start};
use crate::schemas::{Encoded, Schemas};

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

/// Asks the leader of each partition that the group has started to read. `patience` is the wait for a leader.
///
/// # Errors
/// There is no such share group, or its coordinator does not respond.
pub async fn failed(admin: &Admin, group: &str, patience: Duration) -> Result<Failed> {
    // Only this request tells a missing group from one without offsets.
    let coordinator = admin.describe_share_group(group).await?.coordinator.id;
    let starts = admin.list_share_group_starts(group).await?;
    let (mut failed, mut by_cause) =
        (Failed::default(), BTreeMap::<String, Vec<TopicPartition>>::new());
    for some in starts.chunks(AT_ONCE) {
        let mut asked = JoinSet::new();
        for start in some.iter().filter(|start| start.start_offset.is_some()) {
            let (admin, group, at) = (admin.clone(), group.to_owned(), start.partition.clone());
            asked.spawn(async move { (ask(&admin, &group, &at, Step::List, patience).await, at) });
        }
        for (listed, at) in asked.join_all().await {
            match listed {
                Ok(marks) => {
                    failed.partitions.extend((marks != Marks::default()).then_some((at, marks)))
                }
                Err(error) => by_cause.entry(error.to_string()).or_default().push(at),
            }
        }
    }
    let gap = |(cause, all): (String, Vec<_>)| {
        format!("{}: {}", crate::health::some_of(&all), cause.trim_end_matches('.'))
    };
    failed.gaps = by_cause.into_iter().map(gap).collect();
    failed.gaps.extend(
        starts
            .is_empty()
            .then(|| "the group reads no topic that this user may describe".to_owned()),
    );
    if let (Some(count @ 1..), false) = (
        crate::calls::ask(admin, coordinator, &questions::hidden_topics(group)).await?,
        starts.is_empty(),
    ) {
        failed
            .gaps
            .push(format!("the group reads {count} more topic(s) that this user may not describe"));
    }
    Ok(failed)
}

/// Sends one step to the leader of a partition.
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
    let (group, topic, deadline) =
        (group.to_owned(), at.topic.to_string(), Instant::now() + patience);
    let query =
        questions::queue(&Query { group, topic: topic.clone(), partition: at.partition, step });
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
