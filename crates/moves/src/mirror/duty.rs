//! The work of the broker with the lowest id: topics, the offsets of groups, rights, and the lags.
//!
//! Each round compares both clusters anew, so another broker can take over at any time.

use std::time::Duration;

use kalda_client::OffsetSpec::Latest;
use kalda_client::TopicPartition;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::epochs::{self, Above};
use super::erasures::Erasures;
use super::findings::Kind;
use super::groups::Seen;
use super::holds::Copied;
use super::plan::{Filter, ORIGIN, STATE};
use super::requests::{self, Topics, partitions};
use super::rights::Rights;
use super::topics::{self, Planner, TargetTopics};
use super::views::Views;
use super::{
    Clusters, Host, MirrorPlan, Problem, Survey, TopicStatus, bounds, groups, losses, source,
};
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
    groups: Seen,
    erasures: Erasures,
    rare: Option<Rare>,
}

/// The result of the last rare comparison.
struct Rare {
    at: Instant,
    problems: Vec<Problem>,
    notes: Vec<String>,
}

pub(super) async fn run(
    host: &dyn Host,
    (plan, filter): (&MirrorPlan, &Filter),
    of_schemas: &Mutex<Option<Problem>>,
    copied: &Mutex<Copied>,
) -> Result<()> {
    let (mut source, target, mut memory) = (plan.connect(host)?, host.client()?, Memory::default());

    loop {
        let (began, mut has_failed, mut is_refused) = (Instant::now(), false, false);
        let retries = host.retries();
        let before = host.report().lock().survey.clone().unwrap_or_default();
        let clusters = Clusters { source: &source, target: &target };
        let mut survey = match host.has_duty() {
            false => {
                memory = Memory::default();
                None
            }
            true => Some(
                round(host, clusters, (plan, filter), &mut memory, copied).await.unwrap_or_else(
                    |error| {
                        (has_failed, is_refused) = (true, !error.is_retriable());
                        let text = format!("topics and groups are not compared: {error}");
                        Survey { problems: vec![Problem::general(text)], ..before.clone() }
                    },
                ),
            ),
        };
        if let Some(survey) = &mut survey {
            survey.problems.extend(of_schemas.lock().clone());
        }
        let problems = survey.iter().flat_map(|it| &it.problems);
        problems.filter(|it| !before.problems.contains(it)).for_each(|it| host.warn(&it.text));
        host.report().lock().survey = survey;
        host.announce();
        let pause = if is_refused { PAUSE_MAX } else { 2 * began.elapsed() };
        let is_asked = || host.retries() != retries;
        tokio::select! {
            biased;
            () = host.until(&is_asked) => {}
            () = sleep(pause.clamp(PAUSE_MIN, PAUSE_MAX)) => {}
            () = memory.erasures.until_new(&source), if !has_failed => {}
        }
        if is_refused {
            // What another source lacks has not been deleted.
            (memory.groups, memory.erasures) = Default::default();
        }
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
    copied: &Mutex<Copied>,
) -> Result<Survey> {
    let source = topics::selected(clusters, plan, filter).await?;
    let mut target = TargetTopics::read(clusters.target).await?;
    let mut changes = memory.planner.changes(clusters, plan, &source, &target).await?;
    memory.erasures.read(clusters, changes.new.iter().map(|new| &source[&new.name])).await?;
    if !changes.pending().is_empty() {
        changes.apply(clusters.target).await;
        target = TargetTopics::read(clusters.target).await?;
    }
    copied.lock().erasures = memory.erasures.sequences(&source, &target);
    let views = Views::in_both(clusters.source, &target).await?;
    let has_new = !(changes.new.is_empty() && changes.partitions.is_empty());
    if has_new || memory.rare.as_ref().is_none_or(|it| it.at.elapsed() >= RARELY) {
        memory.rare = Some(compare_rarely(clusters, (plan, filter), &target, memory).await);
    }
    let mut survey = Survey { time_ms: host.environment().clock.wall_ms().0, ..Survey::default() };
    let ends = measure(clusters, plan, &source, &target, &mut survey).await?;
    copied.lock().on_round(&source, &target, &changes, &ends);
    survey.problems.extend(memory.erasures.follow(clusters.target, &target).await);
    copied.lock().erasures = memory.erasures.sequences(&source, &target);
    // The metadata of the target can lack a topic that this round has created.
    let unseen = changes.new.iter().filter(|new| !target.topics.contains_key(&new.name));
    survey.notes.extend(unseen.map(|new| format!("{}: it is not in this cluster yet", new.name)));
    survey.problems.extend(changes.problems);
    survey.notes.extend(changes.notes);
    survey.problems.extend(memory.rare.iter().flat_map(|it| it.problems.clone()));
    survey.notes.extend(memory.rare.iter().flat_map(|it| it.notes.clone()));
    survey
        .source_ends
        .extend(losses::unfenced_ends(clusters.source, plan, &source, &target).await?);
    let lost = [
        losses::expired(&target, &super::Scope::All),
        losses::stranded(&target, &survey.source_ends),
    ]
    .concat();
    survey.problems.extend(lost.into_iter().map(losses::problem));
    if plan.has("groups") {
        let copy = GroupCopy { clusters, plan, views: &views, seen: &mut memory.groups };
        if let Err(error) = copy.run(&target, &ends, &mut survey).await {
            survey.problems.push(Problem::general(error));
        }
    }
    Ok(survey)
}

async fn compare_rarely(
    clusters: Clusters<'_>,
    (plan, filter): (&MirrorPlan, &Filter),
    target: &TargetTopics,
    Memory { rights, erasures, .. }: &mut Memory,
) -> Rare {
    let following = target.topics.keys().map(String::as_str).filter(|it| target.is_following(it));
    let following = Vec::from_iter(following);
    let raised =
        epochs::raise(Some(clusters.source), clusters.target, &following, Above::Source).await;
    let followed = rights.follow(clusters, (plan, filter)).await;
    let failures = [
        raised.err().map(|error| format!("leader epochs are not raised: {error}")),
        followed.as_ref().err().map(|error| format!("ACLs and quotas are not copied: {error}")),
    ];
    let (mut notes, facts) =
        (followed.unwrap_or_default(), source::facts(clusters.source).await.unwrap_or_default());
    let hidden = facts.hidden_user_topics.filter(|count| *count > 0);
    notes.extend(
        hidden.map(|count| format!("the source hides {count} of its topics from the mirror")),
    );
    let erased =
        facts.erasures.keys().filter(|name| !erasures.are_known() && target.is_following(name));
    notes.extend(erased.map(|name| {
        format!(
            "{name}: the source has erased records; erase them here too, which only a switch without --force checks"
        )
    }));
    let problems = failures.into_iter().flatten().map(Problem::general).collect();
    Rare { at: Instant::now(), problems, notes }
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
    survey.source_ends = losses::sums(&source_ends);
    for (name, topic) in &target.topics {
        let gap = target
            .findings(name)
            .into_iter()
            .find(|it| it.kind == Kind::Gap && target.is_following(name));
        survey.notes.extend(gap.and_then(|it| it.obstacle()).map(|text| format!("{name}: {text}")));
        survey.topics.extend(target.own(name, STATE).map(|state| TopicStatus {
            name: name.clone(),
            state: state.to_owned(),
            partitions: topic.partitions.len(),
            lag: original(name).and_then(|it| partitions(it).map(lag).sum()),
        }));
    }
    Ok(ends)
}

/// The part of a round that copies the offsets of groups.
struct GroupCopy<'a> {
    clusters: Clusters<'a>,
    plan: &'a MirrorPlan,
    views: &'a Views,
    seen: &'a mut Seen,
}

impl GroupCopy<'_> {
    async fn run(self, target: &TargetTopics, ends: &Offsets, survey: &mut Survey) -> Result<()> {
        let Self { clusters, plan, views, seen } = self;
        let listed =
            groups::list_available(clusters.source, &target.progress.switched_groups).await?;
        let (mut groups, problems) = groups::compare(clusters, listed, &views.beside(ends)).await;
        survey.groups = groups.len();
        survey.problems.extend(problems);
        groups.iter().for_each(|group| seen.add(group));
        let deleted = seen.take_deleted(clusters, &groups).await;
        groups.retain(|group| !group.missing.is_empty());
        if groups.is_empty() && deleted.is_empty() {
            return Ok(());
        }
        // After a switch, the offsets differ because consumers commit here. So the states must be newer
        // than the offsets.
        let target = TargetTopics::read(clusters.target).await?;
        source::check_history(clusters.source, target.progress.stamp.as_ref()).await?;
        let switched = &target.progress.switched_groups;
        for mut group in groups.into_iter().filter(|it| !switched.contains(&it.listing.group_id)) {
            group.missing.retain(|name, _| target.is_following(views.shown_by(&name.topic)));
            match seen.check(&group) {
                Err(problem) => survey.problems.push(problem),
                Ok(()) if group.missing.is_empty() => {}
                Ok(()) => survey.problems.extend(group.commit(clusters.target).await.err()),
            }
        }
        if deleted.is_empty() {
            return Ok(());
        }
        // A copy that outlives its topic in the source keeps its groups.
        let source = requests::topics(clusters.source).await?;
        let is_copied = |name: &str| {
            let origin = target.own(name, ORIGIN).filter(|_| target.is_following(name));
            origin.is_some_and(|it| plan.check_origin(it, source.get(name)).is_ok())
        };
        for mut it in deleted.into_iter().filter(|it| !switched.contains(&it.listing.group_id)) {
            let id = &it.listing.group_id;
            it.partitions.retain(|name| is_copied(views.shown_by(&name.topic)));
            if !it.partitions.is_empty()
                && let Err(error) = clusters.target.delete_group_offsets(id, &it.partitions).await
            {
                survey
                    .problems
                    .push(groups::problem(id, format!("its deleted offsets stay here: {error}")));
            }
        }
        Ok(())
    }
}
