//! Lists deleted topics, brings them back, and purges them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::admin::GroupListing;
use kalda_client::{Admin, BrokerId, ErrorCode, OffsetSpec, TopicPartition};
use kalda_extensions::calls::questions;
use kalda_extensions::state::deleted::{Head, KeptLog, Partition, Report, Selection};
use kalda_inspect::calls;
use kalda_inspect::polling::Polling;
use kalda_model::{CollectTree as _, TopicId, Tree as _};
use kalda_protocol::messages::delete_topics::{
    DeleteTopicsRequest, DeletedTopicStep, KeptPartition,
};
use tokio::task::JoinSet;

use crate::Result;
use crate::error::refuse;

/// How long a broker has for a page of its report.
const PATIENCE: Duration = Duration::from_secs(5);

/// Longer than an election of the controller takes.
const CONTROLLER_WAIT: Duration = Duration::from_secs(120);

/// A deleted topic that the cluster keeps.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Deleted {
    /// It keeps this id when it comes back.
    pub id: TopicId,
    /// Its name and times.
    pub head: Head,
    /// By index.
    pub partitions: Vec<Remains>,
    /// Its `retention.ms`, if it has records and was deleted longer ago than that.
    pub exceeded_retention_ms: Option<i64>,
    /// Whether it comes back with `retention.ms=-1`.
    pub(crate) keeps_records: bool,
    brokers: BTreeSet<i32>,
}

/// What is left of a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Remains {
    /// These brokers have all its committed records. The log is that of the first.
    Whole(Vec<i32>, KeptLog),
    /// No broker that responds is known to have them all.
    Part {
        /// The broker with the most records, and its log.
        longest: Option<(i32, KeptLog)>,
        /// A broker that does not respond, and may have them all.
        silent: Option<i32>,
    },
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
        if let Some((_, log)) = whole.first() {
            return Self::Whole(whole.iter().map(|(id, _)| *id).collect(), *log);
        }
        let logs = partition.replicas.iter().filter_map(|id| Some((*id, log_at(*id)?)));
        Self::Part {
            longest: logs.max_by_key(|(_, log)| (log.high_watermark, log.end)),
            silent: partition.complete.iter().copied().find(|id| !responds(*id)),
        }
    }

    /// The log that comes back, and the brokers that have it.
    fn log(&self) -> Option<(&[i32], &KeptLog)> {
        match self {
            Self::Whole(brokers, log) => Some((brokers, log)),
            Self::Part { longest, .. } => {
                longest.as_ref().map(|(broker, log)| (std::slice::from_ref(broker), log))
            }
        }
    }

    fn end(&self) -> i64 {
        self.log().map_or(0, |(_, log)| log.end)
    }
}

impl Deleted {
    /// The size of one replica of each partition that is left.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.partitions.iter().filter_map(Remains::log).map(|(_, log)| log.bytes).sum()
    }

    /// Why partitions would come back with fewer records, one clause for each cause.
    #[must_use]
    pub fn lacks(&self) -> Vec<String> {
        let mut by_cause = BTreeMap::<String, Vec<String>>::new();
        for (index, remains) in self.partitions.iter().enumerate() {
            let Remains::Part { silent, .. } = remains else { continue };
            let cause = match silent {
                Some(id) => format!("its records may be on broker {id}, which does not respond"),
                None => "no broker has all its records any more".to_owned(),
            };
            let cause = match remains.end() {
                0 => format!("{cause}, so it is empty"),
                end => format!("{cause}, so it ends before offset {end}"),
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
        let open = |(index, remains): (usize, &Remains)| Some((index, remains.log()?.1.open_from?));
        self.partitions.iter().enumerate().filter_map(open).collect()
    }

    /// Checks that [`Self::undelete`] would succeed.
    ///
    /// # Errors
    /// The controller would refuse to bring the topic back, or the cluster fails.
    pub async fn check(&self, admin: &Admin, name: &str) -> Result<()> {
        send(admin, DeletedTopicStep { validate_only: true, ..self.step(name) }).await
    }

    /// Brings the topic back under this name. The partitions in [`Self::lacks`] get the longest log that is left.
    ///
    /// # Errors
    /// The controller refuses, or the cluster fails.
    pub async fn undelete(&self, admin: &Admin, name: &str) -> Result<()> {
        send(admin, self.step(name)).await
    }

    /// After [`Self::undelete`], waits for the leaders. Returns the partitions that do not serve their records in time.
    pub async fn unserved(&self, admin: &Admin, name: &str) -> Vec<TopicPartition> {
        let ends = (0..).zip(&self.partitions).filter_map(|(index, remains)| {
            Some((TopicPartition::new(name, index), remains.log()?.1.high_watermark))
        });
        let id = self.id.to_string();
        // A leader serves its logs when its report lacks the topic. The offsets decide, whatever the reports say.
        let has_it = |report: &Report| report.topics.contains_key(&id);
        let own = Selection::Id(id.clone());
        let _failed =
            reports_when(admin, &own, 6 * PATIENCE, |all| !all.values().any(has_it)).await;
        let (mut ends, wait) = (BTreeMap::of(ends), Polling::start());
        loop {
            let asked = ends.keys().map(|at| (at.clone(), OffsetSpec::Latest)).collect_tree();
            let served =
                admin.with_timeout(PATIENCE).list_offsets(&asked).await.unwrap_or_default();
            ends.retain(
                |at, end| !matches!(served.get(at), Some(Ok(latest)) if latest.offset.is_some_and(|offset| offset.0 >= *end)),
            );
            if ends.is_empty() || wait.waited() >= 6 * PATIENCE {
                return ends.into_keys().collect();
            }
            wait.pause().await;
        }
    }

    /// After [`Self::undelete`], moves the groups back that are beyond the end of a partition in [`Self::lacks`]. They
    /// would skip the next records. Returns each such group, or one whose offsets are unknown, with the outcome.
    ///
    /// # Errors
    /// The groups cannot be listed.
    pub async fn rewind_groups(
        &self,
        admin: &Admin,
        name: &str,
    ) -> Result<Vec<(String, Result<()>)>> {
        let cut =
            (0..).zip(&self.partitions).filter(|(_, left)| matches!(left, Remains::Part { .. }));
        let ends = cut.map(|(index, left)| (TopicPartition::new(name, index), left.end()));
        let (ends, mut outcomes) = (BTreeMap::of(ends), Vec::new());
        if ends.is_empty() {
            return Ok(outcomes);
        }
        for group in admin.list_groups().await? {
            let outcome = rewind(admin, &group, &ends).await.transpose();
            outcomes.extend(outcome.map(|outcome| (group.group_id, outcome)));
        }
        Ok(outcomes)
    }

    /// Checks that the user may [`Self::purge`] the topic.
    ///
    /// # Errors
    /// The controller would refuse the purge, or the cluster fails.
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
        let partitions = self.partitions.iter().map(|remains| match remains.log() {
            Some((brokers, log)) if log.end > 0 => {
                KeptPartition { brokers: brokers.to_vec(), end: log.end }
            }
            _ => KeptPartition::default(),
        });
        DeletedTopicStep {
            topic_id: self.id,
            name: Some(name.to_owned()),
            partitions: partitions.collect(),
            validate_only: false,
            keeps_records: self.keeps_records,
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
        let id = self.id.to_string();
        let has_it =
            |report: &Report| report.topics.contains_key(&id) || report.logs.contains_key(&id);
        let own = Selection::Id(id.clone());
        let reports =
            reports_when(admin, &own, Duration::from_secs(60), |all| !all.values().any(has_it))
                .await?;
        let is_left = |broker: &i32| reports.get(broker).is_none_or(has_it);
        Ok(self.brokers.iter().copied().filter(is_left).collect())
    }
}

/// The deleted topics that the user may describe, the newest first. Apache Kafka has none.
///
/// # Errors
/// The cluster fails.
pub async fn list(admin: &Admin) -> Result<Vec<Deleted>> {
    select(admin, &Selection::Page(TopicId::ZERO.to_string())).await
}

/// The topics of [`list`] that had one of these names.
///
/// # Errors
/// The cluster fails.
pub async fn named(admin: &Admin, names: &[&str]) -> Result<Vec<Deleted>> {
    let selection = Selection::Names(names.iter().map(ToString::to_string).collect_tree());
    select(admin, &selection).await
}

async fn select(admin: &Admin, selection: &Selection) -> Result<Vec<Deleted>> {
    // A broker that has not seen a deletion yet would seem to lack the logs.
    let reports = reports_when(admin, selection, PATIENCE, agree).await?;
    let topics = BTreeMap::of(reports.values().flat_map(|report| &report.topics));
    let deleted = topics.into_iter().filter_map(|(id, (head, partitions))| {
        let remains = (0..).zip(partitions).map(|(index, partition)| {
            let log_at = |broker| reports.get(&broker)?.logs.get(id)?.get(&index).copied();
            Remains::of(partition, log_at, |broker| {
                reports.get(&broker).is_some_and(|report| report.topics.contains_key(id))
            })
        });
        let brokers = partitions
            .iter()
            .flat_map(|partition| partition.replicas.iter().copied())
            .collect_tree();
        let partitions = Vec::from_iter(remains);
        let has_records =
            partitions.iter().filter_map(Remains::log).any(|(_, log)| log.start < log.end);
        let exceeded_retention_ms = reports
            .values()
            .find_map(|report| report.exceeded_retention_ms.get(id).copied())
            .filter(|_| has_records);
        Some(Deleted {
            id: id.parse().ok()?,
            head: head.clone(),
            partitions,
            exceeded_retention_ms,
            keeps_records: false,
            brokers,
        })
    });
    let mut all = Vec::from_iter(deleted);
    all.sort_by_key(|topic| Reverse(topic.head.deleted_ms));
    Ok(all)
}

/// `None` if the group is beyond none of the `ends`.
async fn rewind(
    admin: &Admin,
    group: &GroupListing,
    ends: &BTreeMap<TopicPartition, i64>,
) -> Result<Option<()>> {
    let id = &group.group_id;
    if group.group_type.eq_ignore_ascii_case("share") {
        let starts = admin.list_share_group_starts(id).await?.into_iter();
        let beyond = BTreeMap::of(starts.filter_map(|start| {
            let end = *ends.get(&start.partition)?;
            (start.start_offset? > end).then_some((start.partition, end))
        }));
        if beyond.is_empty() {
            return Ok(None);
        }
        return Ok(Some(admin.alter_share_group_offsets(id, &beyond).await?));
    }
    let mut beyond = admin.list_group_offsets(id).await?;
    beyond.retain(|at, committed| ends.get(at).is_some_and(|end| committed.offset > *end));
    if beyond.is_empty() {
        return Ok(None);
    }
    for (at, committed) in &mut beyond {
        (committed.offset, committed.leader_epoch) = (ends[at], None);
    }
    Ok(Some(admin.seek_group(id, &beyond).await?))
}

fn agree(reports: &BTreeMap<i32, Report>) -> bool {
    reports.values().zip(reports.values().skip(1)).all(|(one, next)| one.topics == next.topics)
}

/// The reports when they `are_final`, or after `wait_max`.
async fn reports_when(
    admin: &Admin,
    selection: &Selection,
    wait_max: Duration,
    are_final: impl Fn(&BTreeMap<i32, Report>) -> bool,
) -> Result<BTreeMap<i32, Report>> {
    let wait = Polling::start();
    loop {
        let reports = reports(admin, selection).await?;
        if are_final(&reports) || wait.waited() >= wait_max {
            return Ok(reports);
        }
        wait.pause().await;
    }
}

/// The reports of the brokers that respond.
async fn reports(admin: &Admin, selection: &Selection) -> Result<BTreeMap<i32, Report>> {
    let mut asked = JoinSet::new();
    for node in admin.nodes().await? {
        let admin = admin.with_timeout(PATIENCE);
        let selection = selection.clone();
        asked.spawn(async move { (node.id.0, report(&admin, node.id, selection).await) });
    }
    let (responded, silent): (Vec<_>, Vec<_>) =
        asked.join_all().await.into_iter().partition(|(_, report)| report.is_ok());
    if let Some((_, Err(error))) = silent.into_iter().next().filter(|_| responded.is_empty()) {
        return Err(error);
    }
    Ok(responded.into_iter().filter_map(|(id, report)| Some((id, report.ok()??))).collect_tree())
}

/// All pages of a broker's report. `None` if the broker does not know the call.
async fn report(
    admin: &Admin,
    broker: BrokerId,
    mut selection: Selection,
) -> Result<Option<Report>> {
    let mut all = Report::default();
    loop {
        let page = calls::ask(admin, broker, &questions::deleted(&selection)).await?;
        let Some(mut page) = page else { return Ok(None) };
        // A broker may report more topics than it was asked about.
        if let Selection::Names(names) = &selection {
            page.topics.retain(|_, (head, _)| names.contains(&head.name));
        }
        all.topics.extend(page.topics);
        all.logs.extend(page.logs);
        all.exceeded_retention_ms.extend(page.exceeded_retention_ms);
        let Some(next) = page.next else { return Ok(Some(all)) };
        selection = Selection::Page(next);
    }
}

async fn send(admin: &Admin, step: DeletedTopicStep) -> Result<()> {
    let request = DeleteTopicsRequest { kalda_deleted: vec![step], ..Default::default() };
    let once = || async {
        let Some(result) = admin.random_connection().await?.call(&request).await?.responses.pop()
        else {
            return Err(calls::unknown_to("the controller").into());
        };
        match ErrorCode::from_code(result.error_code) {
            Some(ErrorCode::PolicyViolation) => refuse(result.error_message.unwrap_or_default()),
            _ => kalda_client::Error::from_code(result.error_code, result.error_message)
                .map_or(Ok(()), |error| Err(error.into())),
        }
    };
    let wait = Polling::start();
    loop {
        match once().await {
            Err(error) if error.is_retriable() && wait.waited() < CONTROLLER_WAIT => {
                wait.pause().await
            }
            outcome => return outcome,
        }
    }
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
        let part = |ends, silent| match remains(ends, silent) {
            Remains::Part { longest, silent } => (longest.map(|(id, log)| (id, log.end)), silent),
            other => panic!("{other:?}"),
        };
        assert_eq!(part([None, None, None], 0), (None, None));
        assert_eq!(part([None, None, Some((9, 9))], 0), (Some((3, 9)), None));
        assert_eq!(part([Some((7, 7)), None, Some((9, 9))], 2), (Some((3, 9)), Some(2)));
    }
}
