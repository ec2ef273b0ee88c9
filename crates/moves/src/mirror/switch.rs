//! Ends the mirror for groups, for topics, or for all.
//!
//! A switch waits until the source has been still for a while and the target has all of it. A
//! [fence](super::fence) brings that about while the clients of the source run. Then the leaders refuse
//! the mirror, the ends are compared once more, and the leaders accept producers. The same call
//! continues after a failure.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::admin::{AlterOp, ConfigResource, TopicDescription};
use kalda_client::{Admin, BrokerId, ErrorCode, OffsetSpec::Latest};
use kalda_extensions::settings::DELETION_PROTECTION;
use kalda_extensions::settings::Purpose;
use kalda_inspect::polling::Polling;
use kalda_inspect::schemas::copy::OtherRegistry;
use kalda_operations::copies::{self, Inheritance};

use super::access::Access;
use super::epochs::{self, Above};
use super::fence::{self, Fence};
use super::findings::{self, FINDINGS, Finding, Kind};
use super::plan::{FOLLOWING, ORIGIN, STATE, SWITCHED, SWITCHING, alter};
use super::preconditions::{self, Erasures};
use super::requests::{self, partitions};
use super::still::{await_still, look, uncompared};
use super::topics::{self, Planner, TargetTopics};
use super::transactions::{abort_hanging, open_transactions, split_transactions};
use super::views::Views;
use super::{
    Clusters, MirrorPlan, Problem, bounds, groups, holds, losses, progress, schemas, status,
};
use crate::error::{check, refuse, waiting_for};
use crate::leaders::Offsets;
use crate::retries::Retries;
use crate::topic_settings;
use crate::{Error, Notes, Result};

/// What is switched.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Scope {
    /// The offsets of these groups are no longer copied. Their topics stay read-only.
    Groups(Vec<String>),
    /// These topics accept producers, and no offset in them is copied any more.
    Topics(Vec<String>),
    /// All topics and groups. The mirror ends.
    All,
}

/// How a switch waits.
#[derive(Clone, Debug)]
pub struct SwitchOptions {
    /// What is switched.
    pub scope: Scope,
    /// How long the source must have no new record and no new commit.
    pub quiet: Duration,
    /// How long it waits for that.
    pub timeout: Duration,
    /// Whether the topics of the source are made to refuse records. Groups may then have members.
    pub is_fenced: bool,
}

/// What a switch has done.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Switched {
    /// The topics that accept producers now.
    pub topics: Vec<String>,
    /// The number of transactions that it has aborted, counted in each partition.
    pub aborted: usize,
    /// What the target is known to lack, or may have wrongly.
    pub losses: Vec<String>,
}

/// Switches. Without a source it takes what the target has, and aborts open transactions.
///
/// # Errors
/// The source does not stand still in time, or a cluster fails.
pub async fn switch(
    target: &Admin,
    source: Option<&Admin>,
    options: &SwitchOptions,
    notes: Notes<'_>,
) -> Result<Switched> {
    switch_with(target, source, None, options, notes).await
}

/// As [`switch`]. It also copies the last schemas of the source's `registry`.
///
/// # Errors
/// The same, or the schemas cannot be copied.
pub async fn switch_with(
    target: &Admin,
    source: Option<&Admin>,
    registry: Option<&OtherRegistry>,
    options: &SwitchOptions,
    notes: Notes<'_>,
) -> Result<Switched> {
    let scope = &options.scope;
    let (plan, here) = check_scope(target, source, scope).await?;
    let (mut closed, mut lost) = (None, Vec::new());
    if let Some((source, plan)) = source.zip(plan.as_ref()) {
        let clusters = Clusters { source, target };
        let access = check_source(clusters, plan, &here, options, notes).await?;
        // An interrupted switch has left them closed, and the source may have gone on.
        let mut left = chosen(&here, scope);
        left.retain(|it| !here.is_following(&it.name));
        set_state(target, &here, &left, FOLLOWING).await?;
        access.copy(clusters, notes).await?;
        if *scope == Scope::All {
            let selected = topics::selected(clusters, plan, &plan.filter()?).await?;
            lost = losses::stranded(
                &here,
                &losses::unfenced_ends(source, plan, &selected, &here).await?,
            );
        }
        closed = close_checked(clusters, registry, plan, &here, options, notes).await?;
    }
    if let Scope::Groups(groups) = scope {
        return progress::add_switched_groups(target, groups).await.map(|()| Switched::default());
    }
    // The brokers measure a topic only until it is closed.
    let last = if source.is_none() { Some(status(target).await?.survey) } else { None };
    let Closed { here, ends, mut hanging } = match closed {
        Some(closed) => closed,
        None => close(target, scope).await?,
    };
    let topics = chosen(&here, scope);
    let mut aborted = 0;
    if let Some(last) = &last {
        last.notes.iter().for_each(|note| notes(format!("Note: {note}.")));
        lost = losses::of_forced(&TargetTopics::read(target).await?, &ends, last);
        lost.extend(split_transactions(target, &ends).await?);
        for open in open_transactions(target, &ends).await? {
            if open.is_known_to_leader {
                open.end(target).await?;
                aborted += 1;
            } else {
                hanging.insert(open.abort.partition.clone(), ends[&open.abort.partition]);
            }
        }
    }
    let hanging = save_hanging(target, &here, scope, hanging).await?;
    let names = Vec::from_iter(topics.iter().map(|it| it.name.as_str()));
    match Retries::default().repeat(|| epochs::raise(source, target, &names, Above::Both)).await {
        Err(Error::Refused(why)) => notes(format!("Clients must start again, because {why}.")),
        raised => raised?,
    }
    if *scope != Scope::All && !options.is_fenced {
        for (topic, offset) in losses::sums(&ends) {
            findings::add(target, &topic, Finding { kind: Kind::Unfenced, partition: -1, offset })
                .await?;
        }
    }
    lost.extend(losses::expired(&TargetTopics::read(target).await?, scope));
    protect(source, target, &names, notes).await?;
    set_state(target, &here, &topics, SWITCHED).await?;
    // Not earlier: a marker takes an offset, and after that the topic cannot follow its source again.
    for (topic, finding) in hanging {
        aborted += abort_hanging(target, &topic, finding).await?;
    }
    match scope {
        Scope::Topics(names) => {
            progress::alter_switched_topics(target, AlterOp::Append, names).await?
        }
        _ => end(target, notes).await?,
    }
    let topics = names.into_iter().map(str::to_owned).collect();
    Ok(Switched { topics, aborted, losses: lost })
}

/// Whether a switch of all topics was interrupted after it had ended the mirror. Another needs no source then.
///
/// # Errors
/// The cluster fails.
pub async fn is_switch_ending(target: &Admin) -> Result<bool> {
    let has_plan = MirrorPlan::read(target).await?.is_some();
    Ok(!has_plan && TargetTopics::read(target).await?.are_all_switched())
}

/// Saves a finding for each of these partitions. Returns them with those that an interrupted switch has left.
async fn save_hanging(
    target: &Admin,
    here: &TargetTopics,
    scope: &Scope,
    ends: Offsets,
) -> Result<Vec<(String, Finding)>> {
    let mut all = Vec::new();
    for topic in here.topics.keys().filter(|it| scope.has_topic(it)) {
        let left = here.findings(topic).into_iter().filter(|it| it.kind == Kind::Hanging);
        all.extend(left.map(|it| (topic.clone(), it)));
    }
    for (name, offset) in ends {
        let finding = Finding { kind: Kind::Hanging, partition: name.partition, offset };
        findings::add(target, &name.topic, finding).await?;
        all.push((name.topic.to_string(), finding));
    }
    Ok(all)
}

/// Changes nothing. Returns the topics that a switch would open, and what it would now wait for.
///
/// # Errors
/// The switch would be refused, or a cluster fails.
pub async fn preview_switch(
    target: &Admin,
    source: Option<&Admin>,
    registry: Option<&OtherRegistry>,
    options: &SwitchOptions,
    notes: Notes<'_>,
) -> Result<(Vec<String>, Vec<Problem>)> {
    let (plan, here) = check_scope(target, source, &options.scope).await?;
    let topics = chosen(&here, &options.scope).iter().map(|it| it.name.clone()).collect();
    let Some((source, plan)) = source.zip(plan.as_ref()) else { return Ok((topics, Vec::new())) };
    let clusters = Clusters { source, target };
    check_source(clusters, plan, &here, options, notes).await?;
    if let Some(registry) = registry {
        schemas::check(registry, target).await?;
    }
    Erasures::default().check(clusters, plan, &options.scope, notes).await?;
    if options.is_fenced {
        let names = fenced(clusters, plan, &options.scope).await?.into_iter().map(|it| it.name);
        Fence::prepare(source, &here, &Vec::from_iter(names), notes).await?;
    }
    Ok((topics, look(clusters, plan, options, &mut Planner::default()).await?.1))
}

async fn check_scope(
    target: &Admin,
    source: Option<&Admin>,
    scope: &Scope,
) -> Result<(Option<MirrorPlan>, TargetTopics)> {
    // The end of another switch removes the plan first. So with a plan, the topics still had their origins.
    let (here, plan) = (TargetTopics::read(target).await?, MirrorPlan::read(target).await?);
    if let Scope::Topics(names) = scope
        && let Some(name) = names.iter().find(|name| here.own(name, STATE).is_none())
    {
        return refuse(format!("{name} is not a topic of the mirror"));
    }
    if plan.is_none() && (*scope != Scope::All || source.is_some() && !here.are_all_switched()) {
        return refuse("this cluster has no mirror");
    }
    preconditions::check_rights(target, &chosen(&here, scope)).await?;
    Ok((plan, here))
}

/// Returns the rights that the target still lacks.
async fn check_source(
    clusters: Clusters<'_>,
    plan: &MirrorPlan,
    here: &TargetTopics,
    options: &SwitchOptions,
    notes: Notes<'_>,
) -> Result<Access> {
    let (source, scope) = (clusters.source, &options.scope);
    preconditions::check_source(clusters, plan, here, scope, notes).await?;
    preconditions::check_replicas(clusters.target, &chosen(here, scope)).await?;
    if options.is_fenced {
        fence::check_followers(source, fenced(clusters, plan, scope).await?.iter()).await?;
    }
    if plan.has("groups") {
        Views::note_missing(source, here, notes).await?;
        groups::note_unchecked(source, notes).await?;
        groups::note_own(clusters, here, notes).await;
    }
    Access::read(clusters, plan, notes).await
}

/// The chosen topics refuse the mirror.
struct Closed {
    /// The topics as they were just before.
    here: TargetTopics,
    ends: Offsets,
    /// The ends of the partitions with a transaction that no marker of the source will end.
    hanging: Offsets,
}

async fn close(target: &Admin, scope: &Scope) -> Result<Closed> {
    let here = TargetTopics::read(target).await?;
    let topics = chosen(&here, scope);
    set_state(target, &here, &topics, SWITCHING).await?;
    let ends = Retries::default().repeat(|| final_ends(target, &topics)).await?;
    Ok(Closed { here, ends, hanging: Offsets::new() })
}

/// Closes the topics when they have all of the source. Otherwise the source accepts records again.
async fn close_checked(
    clusters: Clusters<'_>,
    registry: Option<&OtherRegistry>,
    plan: &MirrorPlan,
    before: &TargetTopics,
    options: &SwitchOptions,
    notes: Notes<'_>,
) -> Result<Option<Closed>> {
    let (Clusters { source, target }, scope) = (clusters, &options.scope);
    let copy_schemas = async || match registry {
        Some(registry) => schemas::copy(registry, target).await,
        None => Ok(()),
    };
    // A conflict shows before the fence stops the producers.
    copy_schemas().await?;
    let mut erasures = Erasures::default();
    erasures.check(clusters, plan, scope, notes).await?;
    let fence = match options.is_fenced {
        true => Some(prepare_fence(clusters, plan, options, notes).await?),
        false => None,
    };
    let closing = async {
        if let Some(fence) = &fence {
            fence.close().await?;
        }
        let still = await_still(clusters, plan, options, fence.as_ref(), notes).await?;
        copy_schemas().await?;
        erasures.check(clusters, plan, scope, notes).await?;
        if matches!(scope, Scope::Groups(_)) {
            return Ok(None);
        }
        if let Some(fence) = &fence {
            fence.seal().await?;
        }
        let Closed { here, ends, .. } = close(target, scope).await?;
        let now = requests::offsets(source, ends.keys().cloned(), Latest).await;
        let above = bounds::unreplicated(source, &ends).await;
        let is_whole = now.is_ok_and(|it| it == ends) && above.is_ok_and(|it| it.is_empty());
        let is_fenced = match &fence {
            Some(fence) => fence.is_sealed().await,
            None => true,
        };
        if ends != still.ends || !is_whole || !is_fenced {
            set_state(target, &here, &chosen(&here, scope), FOLLOWING).await?;
            return refuse("the source has changed during the switch, so nothing was switched");
        }
        Ok(Some(Closed { here, ends, hanging: still.hanging }))
    };
    let closed = closing.await;
    if let (Some(fence), Err(_)) = (&fence, &closed) {
        fence.open(target, before, notes).await;
    }
    closed
}

/// Waits until the target has the topics and what the source had, so that the fence is short.
async fn prepare_fence<'a>(
    clusters: Clusters<'a>,
    plan: &MirrorPlan,
    options: &SwitchOptions,
    notes: Notes<'_>,
) -> Result<Fence<'a>> {
    let wanted = fenced(clusters, plan, &options.scope).await?;
    let names = Vec::from_iter(wanted.iter().map(|it| it.name.clone()));
    let wait = Polling::start();
    let all = Vec::from_iter(wanted.iter().flat_map(partitions));
    let there = requests::offsets(clusters.source, all.clone(), Latest).await?;
    loop {
        let ends = requests::offsets(clusters.target, all.clone(), Latest).await?;
        let here = TargetTopics::read(clusters.target).await?;
        let behind = there.iter().find(|(name, end)| ends.get(name) < Some(end));
        let unsure = uncompared(&here, &options.scope).pop().map(|it| it.text);
        let Some(why) = unsure.or(behind.map(|(name, _)| format!("{name} is behind the source")))
        else {
            return Fence::prepare(clusters.source, &here, &names, notes).await;
        };
        if wait.waited() >= options.timeout {
            return refuse(format!("nothing was switched, because {why}"));
        }
        wait.pause().await;
    }
}

/// The topics of the source that get a fence.
async fn fenced(
    clusters: Clusters<'_>,
    plan: &MirrorPlan,
    scope: &Scope,
) -> Result<Vec<TopicDescription>> {
    let source = topics::selected(clusters, plan, &plan.filter()?).await?;
    let here = TargetTopics::read(clusters.target).await?;
    let is_open = |name: &String| !here.is_switched(name);
    Ok(source.into_values().filter(|it| scope.has_topic(&it.name) && is_open(&it.name)).collect())
}

pub(super) fn chosen<'a>(here: &'a TargetTopics, scope: &Scope) -> Vec<&'a TopicDescription> {
    here.unswitched().filter(|it| scope.has_topic(&it.name)).collect()
}

impl Scope {
    pub(super) fn has_topic(&self, name: &String) -> bool {
        match self {
            Self::Groups(_) => false,
            Self::Topics(names) => names.contains(name),
            Self::All => true,
        }
    }
}

/// Until now, the mirror had to be able to trim its copies.
async fn protect(
    source: Option<&Admin>,
    target: &Admin,
    names: &[&str],
    notes: Notes<'_>,
) -> Result<()> {
    let Some(source) = source else {
        notes(format!(
            "Without the source, no topic gets {DELETION_PROTECTION}. Set it where you need it."
        ));
        return Ok(());
    };
    for (name, settings) in
        topic_settings::read(source, &Vec::from_iter(names.iter().map(ToString::to_string))).await?
    {
        let last = Inheritance::of(&settings.own, Purpose::Mirror).last;
        copies::finish(target, &name, &last).await?.into_iter().for_each(notes);
    }
    Ok(())
}

/// Repeats the origin of each topic, so that the controller refuses a request that arrives after a later step.
async fn set_state(
    target: &Admin,
    here: &TargetTopics,
    topics: &[&TopicDescription],
    state: &str,
) -> Result<()> {
    for TopicDescription { name, .. } in topics {
        let origin = here.own(name, ORIGIN).map(|it| (ORIGIN, it));
        let settings = origin.into_iter().chain([(STATE, state)]);
        let settings = Vec::from_iter(settings.map(|(name, it)| (name, Some(it.to_owned()))));
        alter(target, &ConfigResource::topic(name), settings).await?;
    }
    Ok(())
}

/// The committed ends of the logs, once every leader refuses the mirror.
async fn final_ends(target: &Admin, topics: &[&TopicDescription]) -> Result<Offsets> {
    let (current, mut ends) = (requests::topics(target).await?, Offsets::new());
    let mut by_leader = BTreeMap::<BrokerId, (Vec<_>, Vec<_>)>::new();
    for topic in topics.iter().filter_map(|it| current.get(&it.name)) {
        for name in partitions(topic) {
            let leader = requests::leader(topic, name.partition);
            let leader = leader.ok_or_else(|| waiting_for(format!("a leader of {name}")))?;
            let (looks, names) = by_leader.entry(leader).or_default();
            looks.push(requests::look(topic.id, name.partition));
            names.push(name);
        }
    }
    for (leader, (looks, names)) in by_leader {
        for (name, result) in
            names.into_iter().zip(crate::batches::import(target, leader, looks).await?)
        {
            if result.error_code == ErrorCode::PolicyViolation.code() {
                return Err(waiting_for(format!("the leader of {name} to stop the mirror")));
            }
            check(result.error_code, result.error_message).map_err(Error::about(&name))?;
            ends.insert(name, result.log_end_offset);
        }
    }
    Ok(ends)
}

/// Leaves no setting that Apache Kafka does not know.
async fn end(target: &Admin, notes: Notes<'_>) -> Result<()> {
    holds::await_release(target).await;
    MirrorPlan::remove(target).await?;
    let here = TargetTopics::read(target).await?;
    for name in here.topics.keys() {
        match here.own(name, STATE) {
            // A broker may not have seen the last state yet.
            Some(SWITCHED | SWITCHING) => {
                alter(
                    target,
                    &ConfigResource::topic(name),
                    [(STATE, None), (ORIGIN, None), (FINDINGS, None)],
                )
                .await?;
            }
            Some(_) => notes(format!(
                "{name} was created during the switch, and is read-only. Delete it, or repeat the switch with --force."
            )),
            None => {}
        }
    }
    Ok(())
}
