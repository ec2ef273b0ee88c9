//! Waits until the source of a [switch](super::switch) stands still and the target has all of it.

use std::collections::BTreeSet;
use std::time::Duration;

use kalda_client::admin::TopicDescription;
use kalda_client::{CommittedOffsets, OffsetSpec::Latest};
use kalda_inspect::polling::Polling;
use kalda_model::CollectTree as _;
use tokio::time::{Instant, sleep_until};

use super::fence::Fence;
use super::findings::Finding;
use super::plan::ORIGIN;
use super::progress::Progress;
use super::requests::{self, partitions};
use super::switch::{Scope, SwitchOptions, chosen};
use super::topics::{self, Planner, TargetTopics};
use super::transactions::{Transactions, has_lost_its_marker, open_transactions};
use super::views::Views;
use super::{Clusters, MirrorPlan, Problem, bounds, groups, status};
use crate::error::{refuse, waiting_for};
use crate::leaders::Offsets;
use crate::query::{self, Query};
use crate::retries::next_look;
use crate::{Notes, Result};

const LOOK_PAUSE: Duration = Duration::from_millis(250);
/// How often the switch says what it waits for.
const NOTE_PAUSE: Duration = Duration::from_secs(5);

/// The part of the source that must stand still.
#[derive(PartialEq, Default)]
pub(super) struct Still {
    pub(super) ends: Offsets,
    offsets: Vec<CommittedOffsets>,
    /// The ends of the partitions with a transaction that is open only in the target.
    pub(super) hanging: Offsets,
}

pub(super) async fn await_still(
    clusters: Clusters<'_>,
    plan: &MirrorPlan,
    options: &SwitchOptions,
    fence: Option<&Fence<'_>>,
    notes: Notes<'_>,
) -> Result<Still> {
    let (mut leaky, mut transactions) = (fence.filter(|it| it.has_gap()), Transactions::default());
    let (began, mut planner) = (Instant::now(), Planner::default());
    let (mut last, mut since, mut noted) = (Still::default(), began, began);
    let wait = Polling::start();
    let mut has_urged = false;
    loop {
        let asked = Instant::now();
        let (still, mut obstacles) = match look(clusters, plan, options, &mut planner).await {
            Err(error) if error.is_retriable() => (Still::default(), vec![Problem::general(error)]),
            looked => looked?,
        };
        // Records of a few bytes would keep the source from standing still.
        if let Some(fence) = leaky.filter(|_| still.ends != last.ends && !still.ends.is_empty())
            && transactions.are_over(clusters.target, &still.ends, options.quiet).await
        {
            fence.seal().await?;
            leaky = None;
        }
        let is_same = still == last;
        if !is_same {
            (last, since, has_urged) = (still, Instant::now(), false);
        } else if !obstacles.is_empty() && !std::mem::replace(&mut has_urged, true) {
            // The brokers would copy the last offsets only in their next round.
            let _failed = query::tell_all(clusters.target, Query::RetryMirror).await;
        }
        if obstacles.is_empty() {
            if is_same && asked.saturating_duration_since(since) >= options.quiet {
                return Ok(last);
            }
            obstacles.push(Problem::general("the source has had new records or commits just now"));
        }
        let lines = Vec::from_iter(obstacles.into_iter().map(|it| it.text)).join("\n  ");
        if began.elapsed() >= options.timeout {
            return refuse(format!("nothing was switched, because of this:\n  {lines}"));
        }
        if noted.elapsed() >= NOTE_PAUSE {
            notes(format!("Waiting, because of this:\n  {lines}"));
            noted = Instant::now();
        }
        tokio::select! {
            biased;
            () = wait.pause() => {}
            () = sleep_until(next_look(LOOK_PAUSE, since + options.quiet)) => {}
        }
    }
}

/// Returns also what prevents the switch.
pub(super) async fn look(
    clusters: Clusters<'_>,
    plan: &MirrorPlan,
    options: &SwitchOptions,
    planner: &mut Planner,
) -> Result<(Still, Vec<Problem>)> {
    let scope = &options.scope;
    let source = topics::selected(clusters, plan, &plan.filter()?).await?;
    let here = TargetTopics::read(clusters.target).await?;
    let changes = planner.changes(clusters, plan, &source, &here).await?;
    let mut obstacles = [changes.pending(), changes.problems].concat();
    obstacles.extend(status(clusters.target).await?.survey.problems);
    obstacles.retain(|it| it.topic.as_ref().is_some_and(|topic| scope.has_topic(topic)));
    let is_of_groups = matches!(scope, Scope::Groups(_));
    let mut names = Vec::new();
    for topic in here.unswitched().filter(|it| is_of_groups || scope.has_topic(&it.name)) {
        let origin = here.own(&topic.name, ORIGIN).unwrap_or_default();
        match plan.check_origin(origin, source.get(&topic.name)) {
            Ok(original) => names.extend(partitions(original)),
            Err(_) if is_of_groups => {}
            Err(problem) => obstacles.push(Problem::of(&topic.name, problem)),
        }
    }
    let mut still = Still {
        ends: requests::offsets(clusters.source, names.clone(), Latest).await?,
        ..Still::default()
    };
    if let Some(name) = names.iter().find(|name| !still.ends.contains_key(name)) {
        return Err(waiting_for(format!("the end of {name} in the source")));
    }
    if plan.has("groups") {
        let ends = Views::in_both(clusters.source, &here).await?.beside(&still.ends);
        still.offsets = look_at_groups(clusters, options, &ends, &mut obstacles).await?;
    }
    if is_of_groups {
        still.ends.clear();
        return Ok((still, obstacles));
    }
    for lost in bounds::compare_starts(clusters, &names).await?.1 {
        obstacles.extend((!obstacles.contains(&lost)).then_some(lost));
    }
    obstacles.extend(bounds::unreplicated(clusters.source, &still.ends).await?);
    let ends = requests::offsets(clusters.target, names, Latest).await?;
    for (name, end) in still.ends.iter().filter(|(name, end)| ends.get(name) != Some(end)) {
        obstacles.push(Problem::general(match ends.get(name) {
            Some(here) => format!("{name} ends at {here}, and in the source at {end}"),
            None => format!("{name} has no leader here, or that leader does not respond"),
        }));
    }
    if obstacles.is_empty() {
        // A leader stores a finding before the records, so the findings must be newer than the ends.
        obstacles = uncompared(&TargetTopics::read(clusters.target).await?, scope);
        for open in open_transactions(clusters.target, &ends).await? {
            let name = &open.abort.partition;
            if has_lost_its_marker(clusters, &open).await? {
                still.hanging.insert(name.clone(), ends[name]);
            } else {
                obstacles.push(Problem::general(format!("{name} has an open transaction")));
            }
        }
    }
    Ok((still, obstacles))
}

/// Returns the offsets that the groups have in the source.
async fn look_at_groups(
    clusters: Clusters<'_>,
    options: &SwitchOptions,
    ends: &Offsets,
    obstacles: &mut Vec<Problem>,
) -> Result<Vec<CommittedOffsets>> {
    let (scope, mut offsets) = (&options.scope, Vec::new());
    let switched = Progress::read(clusters.target).await?.switched_groups;
    let mut listed = groups::list(clusters.source, &switched).await?;
    let mut concerned = Vec::new();
    if let Scope::Groups(names) = scope {
        listed.retain(|it| names.contains(&it.group_id));
        let known: BTreeSet<_> =
            listed.iter().map(|it| &it.group_id).chain(&switched).collect_tree();
        if let Some(name) = names.iter().find(|name| !known.contains(name)) {
            return refuse(format!("the source does not show a group {name}"));
        }
        concerned.clone_from(&listed);
    }
    let (groups, problems) = groups::compare(clusters, listed, ends).await;
    obstacles.extend(problems);
    for group in groups {
        if !group.missing.is_empty() {
            let text = "its last offsets are not copied; it must have no members in this cluster, and no higher offsets";
            obstacles.push(groups::problem(&group.listing.group_id, text));
        }
        offsets.push(group.offsets);
        concerned.extend((!matches!(scope, Scope::Groups(_))).then_some(group.listing));
    }
    // Behind a fence, members get no new records, and so their commits come to an end.
    for listing in concerned.into_iter().filter(|_| !options.is_fenced) {
        if groups::has_members(clusters.source, &listing).await? {
            obstacles.push(groups::problem(&listing.group_id, "it has members in the source"));
        }
    }
    Ok(offsets)
}

/// The partitions in which compaction has passed the mirror.
pub(super) fn uncompared(here: &TargetTopics, scope: &Scope) -> Vec<Problem> {
    let mut all = Vec::new();
    for TopicDescription { name, .. } in chosen(here, scope) {
        let text = |it: Finding| Some(format!("partition {}: {}", it.partition, it.obstacle()?));
        all.extend(
            here.findings(name).into_iter().filter_map(text).map(|it| Problem::of(name, it)),
        );
    }
    all
}
