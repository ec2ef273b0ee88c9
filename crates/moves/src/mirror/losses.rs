//! Names the records that the target will never get, until the operator accepts that.

use std::collections::BTreeMap;

use kalda_client::Admin;
use kalda_client::OffsetSpec::Latest;

use super::findings::{self, Finding, Kind};
use super::plan::ORIGIN;
use super::requests::{self, Topics, partitions};
use super::topics::TargetTopics;
use super::{MirrorPlan, Problem, Scope, Survey, progress, source, status};
use crate::Result;
use crate::error::refuse;
use crate::leaders::Offsets;

const ADVICE: &str = "`kalda mirror accept` ends this report";

/// Ends the reports of lost records, and lets the mirror follow a source with another history. Returns these problems.
///
/// # Errors
/// There is no mirror, or the cluster fails.
pub async fn accept(target: &Admin) -> Result<Vec<String>> {
    let (status, here) = (status(target).await?, TargetTopics::read(target).await?);
    if status.plan.is_none() {
        return refuse("this cluster has no mirror");
    }
    let mut accepted = Vec::new();
    for Problem { text, .. } in &status.survey.problems {
        let Some((problem, advice)) = text.rsplit_once("; ") else { continue };
        match advice {
            source::ADVICE => progress::forget_source(target).await?,
            ADVICE => {
                let topic = problem.split(':').next().unwrap_or_default();
                accept_in(target, topic, here.findings(topic), &status.survey).await?;
            }
            _ => continue,
        }
        accepted.push(problem.to_owned());
    }
    super::report::await_accepted(target, &accepted).await?;
    Ok(accepted)
}

async fn accept_in(
    target: &Admin,
    topic: &str,
    mut own: Vec<Finding>,
    survey: &Survey,
) -> Result<()> {
    own.retain(|it| matches!(it.kind, Kind::Lost | Kind::Unfenced));
    // Later records in the source are reported again.
    if let Some(&offset) = survey.source_ends.get(topic)
        && let Some(unfenced) = own.iter().find(|it| it.kind == Kind::Unfenced)
    {
        let renewed = Finding { offset, ..*unfenced };
        findings::add(target, topic, renewed).await?;
        own.retain(|it| *it != renewed);
    }
    findings::remove(target, topic, &own).await
}

/// A loss prevents no switch, because waiting does not mend it.
pub(super) fn problem(loss: String) -> Problem {
    Problem::general(format!("{loss}; {ADVICE}"))
}

/// The topics in which retention has passed the mirror.
pub(super) fn expired(here: &TargetTopics, scope: &Scope) -> Vec<String> {
    let of_topic = |name: &String| {
        let lost = here.findings(name).into_iter().find(|it| it.kind == Kind::Lost)?;
        Some(format!(
            "{name}: the source deleted records before they were copied, first at offset {} of partition {}",
            lost.offset, lost.partition
        ))
    };
    here.topics.keys().filter(|name| scope.has_topic(name)).filter_map(of_topic).collect()
}

/// The sum of the end offsets in the source of each topic that was switched without a fence.
pub(super) async fn unfenced_ends(
    source: &Admin,
    plan: &MirrorPlan,
    selected: &Topics,
    here: &TargetTopics,
) -> Result<BTreeMap<String, i64>> {
    let unfenced = here.topics.keys().filter(|name| end_at_switch(here, name).is_some());
    let originals =
        unfenced.filter_map(|it| plan.check_origin(here.own(it, ORIGIN)?, selected.get(it)).ok());
    let names = Vec::from_iter(originals.flat_map(partitions));
    Ok(sums(&requests::offsets(source, names, Latest).await?))
}

/// The switched topics whose producers have gone on in the source.
pub(super) fn stranded(here: &TargetTopics, source_ends: &BTreeMap<String, i64>) -> Vec<String> {
    let of_topic = |(name, end): (&String, &i64)| {
        let count = end - end_at_switch(here, name)?;
        (count > 0).then(|| format!("{name}: the source has {count} offset(s) from after the switch, which are not copied"))
    };
    source_ends.iter().filter_map(of_topic).collect()
}

/// What is known to be wrong with topics that are switched at `ends` without the source.
pub(super) fn of_forced(here: &TargetTopics, ends: &Offsets, last: &Survey) -> Vec<String> {
    let mut losses = Vec::new();
    for (name, end) in sums(ends) {
        let lag = last.source_ends.get(&name).map_or(0, |there| there - end);
        losses.extend(
            (lag > 0)
                .then(|| format!("{name}: at least {lag} offset(s) of the source are not copied")),
        );
        let unsure = here.findings(&name).into_iter().filter(|it| it.obstacle().is_some());
        losses.extend(unsure.map(|it| {
            format!("{name}-{} may have keys that the source has deleted, or records that it has aborted", it.partition)
        }));
    }
    losses.dedup();
    losses
}

/// The sum of the offsets of each topic.
pub(super) fn sums(ends: &Offsets) -> BTreeMap<String, i64> {
    let mut sums = BTreeMap::<String, i64>::new();
    for (name, end) in ends {
        let sum = sums.entry(name.topic.to_string()).or_default();
        *sum = sum.saturating_add(*end);
    }
    sums
}

fn end_at_switch(here: &TargetTopics, topic: &str) -> Option<i64> {
    let unfenced = here.findings(topic).into_iter().filter(|it| it.kind == Kind::Unfenced);
    unfenced.map(|it| it.offset).max().filter(|_| here.is_switched(topic))
}
