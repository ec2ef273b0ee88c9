//! The work of the broker with the lowest id: topics, the offsets of groups, rights, and the lags.
//!
//! Each round compares both clusters and remembers nothing that matters. So another broker can take
//! over at any time.

use std::time::Duration;

use kalda_client::OffsetSpec::Latest;
use kalda_client::TopicPartition;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::epochs::{self, Above};
use super::plan::{Filter, STATE, switched_groups};
use super::reach::Reach;
use super::requests::{self, Topics, partitions};
use super::rights::Rights;
use super::topics::{self, Planner, TargetTopics};
use super::views::Views;
use super::{Clusters, Host, MirrorPlan, Problem, Survey, TopicStatus, bounds, groups};
use crate::Result;
use crate::leaders::Offsets;

/// The pause between two rounds. In a large cluster it is twice as long as the round.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// How often ACLs, quotas and leader epochs are compared.
const RARELY: Duration = Duration::from_secs(10);

/// What saves work in the next round, or shows what the source has removed.
#[derive(Default)]
struct Memory {
    planner: Planner,
    rights: Rights,
    /// The time of the last rare comparison, and its problems.
    rare: Option<(Instant, Vec<Problem>)>,
}

pub(super) async fn run(
    host: &dyn Host,
    plan: &MirrorPlan,
    filter: &Filter,
    of_schemas: &Mutex<Option<Problem>>,
) -> Result<()> {
    let (mut source, target, mut memory) = (plan.connect(host)?, host.client()?, Memory::default());
    loop {
        let (began, mut has_failed, mut is_refused) = (Instant::now(), false, false);
        let before = host.report().lock().survey.clone().unwrap_or_default();
        let clusters = Clusters { source: &source, target: &target };
        let mut survey = match host.has_duty() {
            false => {
                memory = Memory::default();
                None
            }
            true => Some(round(host, clusters, (plan, filter), &mut memory).await.unwrap_or_else(
                |error| {
                    (has_failed, is_refused) = (true, !error.is_retriable());
                    let text = format!("topics and groups are not compared: {error}");
                    Survey { problems: vec![Problem::general(text)], ..before.clone() }
                },
            )),
        };
        if let Some(survey) = &mut survey {
            survey.problems.extend(of_schemas.lock().clone());
        }
        let problems = survey.iter().flat_map(|it| &it.problems);
        problems.filter(|it| !before.problems.contains(it)).for_each(|it| host.warn(&it.text));
        host.report().lock().survey = survey;
        let pause = if is_refused { PAUSE_MAX } else { 2 * began.elapsed() };
        sleep(pause.clamp(PAUSE_MIN, PAUSE_MAX)).await;
        if has_failed {
            // The operator may have corrected the file, or recovered the source with lower leader epochs.
            source = plan.connect(host)?;
        }
    }
}

async fn round(
    host: &dyn Host,
    clusters: Clusters<'_>,
    (plan, filter): (&MirrorPlan, &Filter),
    memory: &mut Memory,
) -> Result<Survey> {
    let source = topics::selected(clusters.source, plan, filter).await?;
    let mut target = TargetTopics::read(clusters.target).await?;
    let mut changes = memory.planner.changes(clusters, plan, &source, &target).await?;
    if !changes.pending().is_empty() {
        changes.apply(clusters.target).await;
        target = TargetTopics::read(clusters.target).await?;
    }
    let views = Views::in_both(clusters.source, &target).await?;
    let has_new = !(changes.new.is_empty() && changes.partitions.is_empty());
    if has_new || memory.rare.as_ref().is_none_or(|(at, _)| at.elapsed() >= RARELY) {
        let following =
            target.topics.keys().map(String::as_str).filter(|it| target.is_following(it));
        let following = Vec::from_iter(following);
        let raised =
            epochs::raise(Some(clusters.source), clusters.target, &following, Above::Source);
        let failures = [
            raised.await.err().map(|error| format!("leader epochs are not raised: {error}")),
            memory
                .rights
                .follow(clusters, plan, &Reach::new(plan, &source, &target, &views))
                .await
                .err()
                .map(|error| format!("ACLs and quotas are not copied: {error}")),
        ];
        memory.rare =
            Some((Instant::now(), failures.into_iter().flatten().map(Problem::general).collect()));
    }
    changes.problems.extend(memory.rare.iter().flat_map(|(_, problems)| problems.clone()));
    let time_ms = host.environment().clock.wall_ms().0;
    let mut survey =
        Survey { time_ms, problems: changes.problems, notes: changes.notes, ..Survey::default() };
    let ends = measure(clusters, plan, &source, &target, &mut survey).await?;
    if plan.has("groups")
        && let Err(error) = copy_offsets(clusters, &ends, &views, &mut survey).await
    {
        survey.problems.push(Problem::general(error));
    }
    Ok(survey)
}

/// Adds the topics with their lags. Returns the end offsets in the target of those that are copied.
async fn measure(
    clusters: Clusters<'_>,
    plan: &MirrorPlan,
    source: &Topics,
    target: &TargetTopics,
    survey: &mut Survey,
) -> Result<Offsets> {
    let original = |name: &str| {
        let origin = super::followed_origin(&target.settings[name].own)?;
        plan.check_origin(origin, source.get(name)).ok()
    };
    let copied = || target.topics.keys().filter_map(|name| original(name)).flat_map(partitions);
    let (starts, lost) = bounds::compare_starts(clusters, &Vec::from_iter(copied())).await?;
    survey.problems.extend(lost);
    let source_ends = requests::offsets(clusters.source, copied(), Latest).await?;
    let ends = requests::offsets(clusters.target, copied(), Latest).await?;
    let lag = |it: TopicPartition| {
        Some((source_ends.get(&it)? - ends.get(&it)?.max(starts.get(&it)?)).max(0))
    };
    for (name, topic) in &target.topics {
        survey.topics.extend(target.own(name, STATE).map(|state| TopicStatus {
            name: name.clone(),
            state: state.to_owned(),
            partitions: topic.partitions.len(),
            lag: original(name).and_then(|it| partitions(it).map(lag).sum()),
        }));
    }
    Ok(ends)
}

async fn copy_offsets(
    clusters: Clusters<'_>,
    ends: &Offsets,
    views: &Views,
    survey: &mut Survey,
) -> Result<()> {
    let listed = groups::list(clusters.source, &switched_groups(clusters.target).await?).await?;
    let (mut groups, problems) = groups::compare(clusters, listed, &views.beside(ends)).await;
    survey.groups = groups.len();
    survey.problems.extend(problems);
    groups.retain(|group| !group.missing.is_empty());
    if groups.is_empty() {
        return Ok(());
    }
    // After a switch, the offsets differ because consumers commit here. So the states must be newer
    // than the offsets.
    let target = TargetTopics::read(clusters.target).await?;
    let switched = switched_groups(clusters.target).await?;
    for mut group in groups.into_iter().filter(|it| !switched.contains(&it.listing.group_id)) {
        group.missing.retain(|name, _| target.is_following(views.shown_by(&name.topic)));
        if !group.missing.is_empty() {
            survey.problems.extend(group.commit(clusters.target).await.err());
        }
    }
    Ok(())
}
