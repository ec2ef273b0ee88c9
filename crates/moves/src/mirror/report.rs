//! What the brokers tell of a mirror, and its sum for the operator.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::Admin;
use kalda_inspect::calls;
use kalda_inspect::polling::Polling;
use kalda_model::Tree as _;
use serde::{Deserialize, Serialize};

use super::MirrorPlan;
use super::plan::STATE;
use super::topics::TargetTopics;
use crate::Result;
use crate::query::{self, Query};

/// How long a command waits for the reports that it expects.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// What one broker knows.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MirrorReport {
    /// The plan that it works on.
    pub plan: Option<MirrorPlan>,
    /// Whether it has tried to reach the source.
    pub has_begun: bool,
    /// Why it cannot copy partitions.
    pub problems: Vec<Problem>,
    /// The records that the source deleted before it could copy them.
    pub losses: Vec<Problem>,
    /// Whether compaction waits for it.
    #[serde(default)]
    pub is_holding: bool,
    /// Its last look at both clusters, if it has that duty.
    pub survey: Option<Survey>,
}

/// Something that is not copied.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Problem {
    /// The topic, if it concerns only one.
    pub topic: Option<String>,
    /// A sentence that names its subject.
    pub text: String,
}

/// A look at both clusters.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Survey {
    /// When the lags were measured, or 0.
    pub time_ms: i64,
    /// The topics of the mirror.
    pub topics: Vec<TopicStatus>,
    /// The sum of the end offsets of each topic in the source.
    #[serde(default)]
    pub source_ends: BTreeMap<String, i64>,
    /// The number of groups whose offsets are copied.
    pub groups: usize,
    /// What needs the operator.
    pub problems: Vec<Problem>,
    /// What is left out, and does not prevent a switch.
    pub notes: Vec<String>,
}

/// A topic of the mirror.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TopicStatus {
    /// Its name.
    pub name: String,
    /// `following`, `switching` or `switched`.
    pub state: String,
    /// The number of its partitions in the target.
    pub partitions: usize,
    /// The number of offsets that the source has and the target lacks, if it is known.
    pub lag: Option<i64>,
}

/// The reports of all brokers.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// `None` without a mirror.
    pub plan: Option<MirrorPlan>,
    /// Whether every broker has tried to reach the source.
    pub has_begun: bool,
    /// The newest survey, with the problems of all brokers.
    pub survey: Survey,
}

impl MirrorReport {
    /// The report of a broker that cannot begin.
    #[must_use]
    pub fn failed(plan: &MirrorPlan, error: &str) -> Self {
        let (plan, problems) = (Some(plan.clone()), vec![Problem::general(error)]);
        Self { plan, has_begun: true, problems, ..Self::default() }
    }
}

impl Problem {
    pub(super) fn general(text: impl ToString) -> Self {
        Self { topic: None, text: text.to_string() }
    }

    pub(super) fn of(topic: &str, text: impl std::fmt::Display) -> Self {
        Self { topic: Some(topic.to_owned()), text: format!("{topic}: {text}") }
    }
}

/// Asks every broker. It does not need the source.
///
/// # Errors
/// The cluster refuses, or cannot be reached.
pub async fn status(target: &Admin) -> Result<Status> {
    let Some(plan) = MirrorPlan::read(target).await? else { return left_over(target).await };
    let (mut is_late, mut surveys, nodes) = (false, Vec::new(), target.nodes().await?);
    let (mut problems, mut losses) = (Vec::new(), Vec::new());
    for node in &nodes {
        let at_broker = |text: &str| Problem::general(format!("broker {}: {text}", node.id));
        let question = query::mirror();
        let asked = calls::ask(target, node.id, &question);
        let Some(response) = query::while_running(target, node.id, asked).await else { continue };
        match response {
            Ok(Some(report)) if report.plan.as_ref() == Some(&plan) => {
                is_late |= !report.has_begun;
                let named = |it: Problem| if it.topic.is_some() { it } else { at_broker(&it.text) };
                problems.extend(report.problems.into_iter().map(named));
                losses.extend(report.losses.into_iter().map(|loss| loss.text));
                surveys.extend(report.survey);
            }
            Ok(Some(_)) => is_late = true,
            Ok(None) => problems.push(at_broker("it runs Apache Kafka or an earlier release")),
            Err(error) if error.is_retriable() => problems.push(at_broker(&error.to_string())),
            Err(error) => return Err(error.into()),
        }
    }
    let has_begun = !is_late && !(surveys.is_empty() && problems.is_empty());
    let mut survey = surveys.into_iter().max_by_key(|it| it.time_ms).unwrap_or_default();
    // A switch may have ended since the survey.
    let here = TargetTopics::read(target).await?;
    for topic in survey.topics.iter_mut().filter(|it| !here.is_following(&it.name)) {
        if let Some(state) = here.own(&topic.name, STATE) {
            (topic.state, topic.lag) = (state.to_owned(), None);
        }
    }
    for topic in here.unswitched().filter(|it| here.is_following(&it.name)) {
        let unled = topic.partitions.iter().find(|partition| partition.leader.is_none());
        let text =
            unled.map(|it| format!("partition {} has no leader, so it is not copied", it.index));
        problems.extend(text.map(|text| Problem::of(&topic.name, text)));
    }
    // The last lag says nothing about records that have arrived since the copy stopped.
    for topic in survey.topics.iter_mut().filter(|it| it.lag == Some(0)) {
        if problems.iter().any(|it| it.topic.as_ref().is_none_or(|name| *name == topic.name)) {
            topic.lag = None;
        }
    }
    survey.problems.extend(problems);
    survey.problems.sort();
    survey.problems.dedup();
    // An earlier leader reports the same.
    survey.notes.extend(std::collections::BTreeSet::of(losses));
    Ok(Status { plan: Some(plan), has_begun, survey })
}

/// The status when every broker has tried to reach the source, or after half a minute.
///
/// # Errors
/// As for [`status`].
pub async fn await_begin(target: &Admin) -> Result<Status> {
    let wait = Polling::start();
    loop {
        let status = status(target).await?;
        if status.has_begun || wait.waited() > WAIT_MAX {
            return Ok(status);
        }
        wait.pause().await;
    }
}

/// Asks the brokers for new rounds until they report none of the `accepted` problems.
pub(super) async fn await_accepted(target: &Admin, accepted: &[String]) -> Result<()> {
    let wait = Polling::start();
    let is_accepted =
        |problem: &Problem| accepted.iter().any(|text| problem.text.starts_with(text));
    loop {
        let status = status(target).await?;
        if !status.survey.problems.iter().any(is_accepted) || wait.waited() > WAIT_MAX {
            return Ok(());
        }
        query::tell_all(target, Query::RetryMirror).await?;
        wait.pause().await;
    }
}

/// Topics stay read-only if someone removes the settings of the brokers.
async fn left_over(target: &Admin) -> Result<Status> {
    let text = "it is read-only without a mirror; `kalda mirror switch --all --force` opens it";
    let topics = TargetTopics::read(target).await?;
    let problems = topics.unswitched().map(|topic| Problem::of(&topic.name, text)).collect();
    Ok(Status { survey: Survey { problems, ..Survey::default() }, ..Status::default() })
}
