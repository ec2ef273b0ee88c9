//! Lists deleted topics, brings them back, and purges them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::{Admin, ErrorCode, OffsetSpec, TopicPartition};
use kalda_extensions::state::deleted::{Head, KeptLog, Partition, QUERY, Report};
use kalda_model::TopicId;
use kalda_protocol::messages::delete_topics::{
    DeleteTopicsRequest, DeletedTopicStep, KeptPartition,
};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::error::{check, refuse};
use crate::leaders::any_broker;
use crate::retries::Retries;
use crate::{Result, query};

/// How long a broker has for its report.
const PATIENCE: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);

/// A deleted topic that the cluster keeps.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Deleted {
    /// It keeps this id when it comes back.
    pub id: TopicId,
    /// Its name and times.
    pub head: Head,
    /// By index.
    pub partitions: Vec<Remains>,
    brokers: BTreeSet<i32>,
}

/// What is left of a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Remains {
    /// These brokers have all its committed records. The log is that of the first.
    Whole(Vec<i32>, KeptLog),
    /// Only these brokers, which do not respond, may have them.
    Unknown(Vec<i32>),
    /// The brokers have given up their logs.
    Lost,
}

impl Remains {
    fn of(
        partition: &Partition,
        log_at: impl Fn(i32) -> Option<KeptLog>,
        responds: impl Fn(i32) -> bool,
    ) -> Self {
        // A replica that had just crashed may have lost its last records.
        let committed =
            partition.replicas.iter().filter_map(|id| Some(log_at(*id)?.high_watermark)).max();
        let logs = partition.complete.iter().filter_map(|id| Some((*id, log_at(*id)?)));
        let whole = Vec::from_iter(logs.filter(|(_, log)| Some(log.end) >= committed));
        let silent = Vec::from_iter(partition.complete.iter().copied().filter(|id| !responds(*id)));
        match whole.first() {
            Some((_, log)) => Self::Whole(whole.iter().map(|(id, _)| *id).collect(), *log),
            None if silent.is_empty() => Self::Lost,
            None => Self::Unknown(silent),
        }
    }
}

impl Deleted {
    /// The size of one replica of each partition that is left.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.partitions
            .iter()
            .map(|remains| if let Remains::Whole(_, log) = remains { log.bytes } else { 0 })
            .sum()
    }

    /// Why partitions would come back empty, one clause for each cause.
    #[must_use]
    pub fn lacks(&self) -> Vec<String> {
        let mut by_cause = BTreeMap::<String, Vec<String>>::new();
        for (index, remains) in self.partitions.iter().enumerate() {
            let cause = match remains {
                Remains::Whole(..) => continue,
                Remains::Unknown(brokers) => {
                    format!("its records may be on broker {}, which does not respond", brokers[0])
                }
                Remains::Lost => "no broker has all its records any more".to_owned(),
            };
            by_cause.entry(cause).or_default().push(index.to_string());
        }
        by_cause
            .into_iter()
            .map(|(cause, all)| format!("partition {}: {cause}", all.join(", ")))
            .collect()
    }

    /// The partitions in which a transaction was open, each with its first offset.
    #[must_use]
    pub fn open_transactions(&self) -> Vec<(usize, i64)> {
        let open = |(index, remains): (usize, &Remains)| match remains {
            Remains::Whole(_, log) => Some((index, log.open_from?)),
            _ => None,
        };
        self.partitions.iter().enumerate().filter_map(open).collect()
    }

    /// Checks that [`Self::undelete`] would succeed.
    ///
    /// # Errors
    /// As there.
    pub async fn check(&self, admin: &Admin, name: &str) -> Result<()> {
        send(admin, DeletedTopicStep { validate_only: true, ..self.step(name) }).await
    }

    /// Brings the topic back under this name. The partitions in [`Self::lacks`] begin empty.
    ///
    /// # Errors
    /// The controller refuses, or the cluster fails.
    pub async fn undelete(&self, admin: &Admin, name: &str) -> Result<()> {
        send(admin, self.step(name)).await
    }

    /// After [`Self::undelete`], waits for the leaders. Returns the partitions that do not serve their records in time.
    pub async fn unserved(&self, admin: &Admin, name: &str) -> Vec<TopicPartition> {
        let ends = (0..).zip(&self.partitions).filter_map(|(index, remains)| match remains {
            Remains::Whole(_, log) => Some((TopicPartition::new(name, index), log.high_watermark)),
            _ => None,
        });
        let (mut ends, deadline) = (BTreeMap::from_iter(ends), Instant::now() + 6 * PATIENCE);
        loop {
            let asked = ends.keys().map(|at| (at.clone(), OffsetSpec::Latest)).collect();
            let served =
                admin.with_timeout(PATIENCE).list_offsets(&asked).await.unwrap_or_default();
            ends.retain(
                |at, end| !matches!(served.get(at), Some(Ok(latest)) if latest.offset.is_some_and(|offset| offset.0 >= *end)),
            );
            if ends.is_empty() || Instant::now() >= deadline {
                return ends.into_keys().collect();
            }
            sleep(PAUSE).await;
        }
    }

    /// Checks that the user may [`Self::purge`] the topic.
    ///
    /// # Errors
    /// As there.
    pub async fn check_purge(&self, admin: &Admin) -> Result<()> {
        send(
            admin,
            DeletedTopicStep {
                topic_id: self.id,
                name: None,
                validate_only: true,
                ..Default::default()
            },
        )
        .await
    }

    fn step(&self, name: &str) -> DeletedTopicStep {
        let partitions = self.partitions.iter().map(|remains| match remains {
            Remains::Whole(brokers, log) if log.end > 0 => {
                KeptPartition { brokers: brokers.clone() }
            }
            _ => KeptPartition::default(),
        });
        DeletedTopicStep {
            topic_id: self.id,
            name: Some(name.to_owned()),
            partitions: partitions.collect(),
            validate_only: false,
        }
    }

    /// Makes the deletion final, and waits until the running brokers have removed the logs. Returns the other brokers,
    /// which remove theirs when they start.
    ///
    /// # Errors
    /// The controller refuses, or the cluster fails.
    pub async fn purge(&self, admin: &Admin) -> Result<Vec<i32>> {
        send(admin, DeletedTopicStep { topic_id: self.id, name: None, ..Default::default() })
            .await?;
        let (id, deadline) = (self.id.to_string(), Instant::now() + Duration::from_secs(60));
        loop {
            let reports = reports(admin).await?;
            let has_it =
                |report: &Report| report.topics.contains_key(&id) || report.logs.contains_key(&id);
            if !reports.values().any(has_it) || Instant::now() >= deadline {
                let is_left = |broker: &i32| reports.get(broker).is_none_or(has_it);
                return Ok(self.brokers.iter().copied().filter(is_left).collect());
            }
            sleep(PAUSE).await;
        }
    }
}

/// The deleted topics that the user may describe, the newest first. Apache Kafka has none.
///
/// # Errors
/// The cluster fails.
pub async fn list(admin: &Admin) -> Result<Vec<Deleted>> {
    let deadline = Instant::now() + PATIENCE;
    let mut reports = reports(admin).await?;
    // A broker that has not seen a deletion yet would seem to lack the logs.
    while !agree(&reports) && Instant::now() < deadline {
        sleep(PAUSE).await;
        reports = self::reports(admin).await?;
    }
    let topics = BTreeMap::from_iter(reports.values().flat_map(|report| &report.topics));
    let deleted = topics.into_iter().filter_map(|(id, (head, partitions))| {
        let remains = (0..).zip(partitions).map(|(index, partition)| {
            let log_at = |broker| reports.get(&broker)?.logs.get(id)?.get(&index).copied();
            Remains::of(partition, log_at, |broker| {
                reports.get(&broker).is_some_and(|report| report.topics.contains_key(id))
            })
        });
        let brokers =
            partitions.iter().flat_map(|partition| partition.replicas.iter().copied()).collect();
        Some(Deleted {
            id: id.parse().ok()?,
            head: head.clone(),
            partitions: remains.collect(),
            brokers,
        })
    });
    let mut all = Vec::from_iter(deleted);
    all.sort_by_key(|topic| Reverse(topic.head.deleted_ms));
    Ok(all)
}

fn agree(reports: &BTreeMap<i32, Report>) -> bool {
    reports.values().zip(reports.values().skip(1)).all(|(one, next)| one.topics == next.topics)
}

/// The reports of the brokers that respond.
async fn reports(admin: &Admin) -> Result<BTreeMap<i32, Report>> {
    let mut asked = JoinSet::new();
    for node in admin.nodes().await? {
        let admin = admin.with_timeout(PATIENCE);
        asked
            .spawn(async move { (node.id.0, query::call::<Report>(&admin, node.id, QUERY).await) });
    }
    let (responded, silent): (Vec<_>, Vec<_>) =
        asked.join_all().await.into_iter().partition(|(_, report)| report.is_ok());
    if let Some((_, Err(error))) = silent.into_iter().next().filter(|_| responded.is_empty()) {
        return Err(error);
    }
    Ok(responded.into_iter().filter_map(|(id, report)| Some((id, report.ok()??))).collect())
}

async fn send(admin: &Admin, step: DeletedTopicStep) -> Result<()> {
    let request = DeleteTopicsRequest { kalda_deleted: vec![step], ..Default::default() };
    let once = || async {
        let Some(result) = any_broker(admin).await?.call(&request).await?.responses.pop() else {
            return refuse("the controller runs Apache Kafka or an earlier release");
        };
        match ErrorCode::from_code(result.error_code) {
            Some(ErrorCode::PolicyViolation) => refuse(result.error_message.unwrap_or_default()),
            _ => Ok(check(result.error_code, result.error_message)?),
        }
    };
    Retries::default().repeat(once).await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `ends` has the end and the high watermark on each of the brokers 1 to 3. Broker 3 was out of sync.
    fn remains(ends: [Option<(i64, i64)>; 3], silent: i32) -> Remains {
        let partition =
            Partition { replicas: vec![1, 2, 3], complete: vec![2, 1], ..Partition::default() };
        let log = |(end, high_watermark)| KeptLog { end, high_watermark, ..KeptLog::default() };
        Remains::of(&partition, |id| ends[id as usize - 1].map(log), |id| id != silent)
    }

    #[test]
    fn only_a_replica_with_all_committed_records_counts() {
        let brokers = |ends| match remains(ends, 0) {
            Remains::Whole(brokers, _) => brokers,
            other => panic!("{other:?}"),
        };
        assert_eq!(brokers([Some((9, 8)), Some((10, 9)), Some((9, 9))]), [2, 1]);
        assert_eq!(brokers([Some((9, 9)), Some((7, 7)), None]), [1]);
        assert_eq!(remains([None, None, Some((9, 9))], 0), Remains::Lost);
        assert_eq!(remains([Some((7, 7)), None, Some((9, 9))], 2), Remains::Unknown(vec![2]));
    }
}
