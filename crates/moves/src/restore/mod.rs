//! Restores a backup into a running cluster.
//!
//! It checks all that it can before it changes anything. Then come topics, records and the offsets
//! of groups. ACLs are last, because they may take rights from the user who restores.

mod closed;
mod cut;
mod erasures;
mod fill;
mod groups;
pub(crate) mod marks;
mod point;
mod producers;
mod reach;
mod recovered;
mod replicas;
mod rights;
pub(crate) mod room;
mod shrunk;
mod tail;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_client::Admin;
use kalda_client::admin::{ConfigResource, NewTopic, Operation, ResourceType, TopicDescription};
use kalda_extensions::state::lineage::{self, Lineage, Offsets};
use kalda_model::CollectTree as _;
use kalda_model::Tree as _;
use kalda_operations::copies::{self, Brokers};

use crate::cluster_state::{self, ClusterState};
use crate::error::refuse;
use crate::leaders::Leaders;
use crate::manifest::{OFFSETS_TOPIC, Topic};
use crate::{Notes, Repository, Result, coordinators};
pub(crate) use cut::each_record;
use erasures::{Erasures, Restoring};
use groups::Groups;
use marks::Marks;
pub use point::Point;
use point::{History, Snapshot};
pub use reach::Shortfall;
use recovered::Recovered;
use topics::Planned;

/// What a restore brings back beside topics.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Part {
    /// The offsets of groups in the restored topics.
    Groups,
    /// The dynamic settings of all brokers, of groups and of client metrics.
    Settings,
    /// Client quotas.
    Quotas,
    /// SCRAM users.
    Users,
    /// ACLs.
    Acls,
    /// The erasures that the cluster remembers. Without them, erased records return.
    Erasures,
}

/// What is restored, and under which names.
#[derive(Default)]
pub struct RestoreOptions<'a> {
    /// The backup or the time.
    pub point: Point,
    /// Selects topics by their names in the backup. Then only they and their groups are restored.
    pub filter: Option<&'a (dyn Fn(&str) -> bool + Sync)>,
    /// Leaves out topics by their names in the backup.
    pub excluded: Option<&'a (dyn Fn(&str) -> bool + Sync)>,
    /// New names of topics.
    pub renames: BTreeMap<String, String>,
    /// Settings that all restored topics get.
    pub settings: BTreeMap<String, String>,
    /// What is not restored.
    pub skipped: BTreeSet<Part>,
    /// Whether it claims the object store, and takes from there what that has of tiered and diskless topics.
    pub recovers: bool,
    /// Whether topics keep their retention even if it deletes the restored records at once.
    pub keeps_retention: bool,
    /// Whether it only checks, and changes nothing.
    pub is_dry_run: bool,
}

/// What was restored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Restored {
    /// The backup, or the two around the time.
    pub backups: Vec<u64>,
    /// The time up to which the restore is complete, except for its shortfalls.
    pub time_ms: i64,
    /// The names of the topics in the target.
    pub topics: Vec<String>,
    /// The number of groups.
    pub groups: usize,
    /// The settings that it sets, by what they belong to, such as `all brokers` or `topic orders`.
    pub settings: BTreeMap<String, BTreeMap<String, String>>,
    /// What does not have the wanted state.
    pub shortfalls: Vec<Shortfall>,
}

/// What a restore has checked, and will do.
struct RestorePlan {
    snapshot: Snapshot,
    /// The name in the target for each topic.
    names: BTreeMap<String, String>,
    /// The source of each view.
    views: BTreeMap<String, String>,
    marks: Marks,
    erasures: Arc<Erasures>,
}

/// Restores topics with their offsets, and what else the backup has.
///
/// # Errors
/// The target has such topics already, the cluster or the store fails, or an object is damaged. The
/// same call continues an interrupted restore.
pub async fn restore(
    admin: &Admin,
    repository: &Repository,
    options: &RestoreOptions<'_>,
    notes: Notes<'_>,
) -> Result<Restored> {
    let (source, numbers) = (repository.cluster_id().await?, repository.numbers().await?);
    let mut plan =
        RestorePlan::choose(admin, repository, (&source, &numbers), options, notes).await?;
    let mut shortfalls = plan.absent(repository, &numbers, options, notes).await?;
    let mut recovered =
        Box::pin(Recovered::plan(admin, repository, &mut plan, options, notes)).await?;
    let of_groups = options.has(Part::Groups).then_some(OFFSETS_TOPIC);
    let chosen: Vec<_> = plan.names.keys().map(String::as_str).chain(of_groups).collect();
    room::check_packs(repository, &plan.snapshot, &chosen).await?;
    let time_ms = plan.snapshot.times.decided_ms;
    shortfalls.extend(reach::survey(repository, &mut plan.snapshot, &chosen).await?);
    let mut groups = match options.has(Part::Groups) {
        true => plan.groups(admin, repository, &recovered, notes).await?,
        false => Groups::default(),
    };
    shortfalls.append(&mut groups.shortfalls);
    if options.has(Part::Erasures) {
        let (erasures, unapplied) =
            Erasures::read(admin, &plan.restoring(&recovered), time_ms).await?;
        plan.erasures = Arc::new(erasures);
        shortfalls.extend(unapplied);
    }
    let leaders = Arc::new(Leaders::new(admin));
    // A broker that restarts gets its replicas too.
    let target = (admin.endpoints(true).await?.nodes.len(), admin.environment().clock.wall_ms().0);
    let mut planned =
        plan_topics(&plan.snapshot, &plan.names, &plan.views, options, target, notes)?;
    topics::check(&leaders, &mut planned, &plan.marks).await?;
    plan.check_rights(admin, &recovered, &groups, options).await?;
    room::check_disks(admin, repository, &plan.snapshot, &planned, notes).await?;
    if !options.recovers {
        room::check_store(admin, &planned).await?;
    }
    groups.check_unused(admin).await?;
    let of_topics = topics::settings(admin, &planned).await?;
    topics::check_rules(admin, &planned, &of_topics).await?;
    let mut topics = Vec::from_iter(plan.names.values().cloned());
    topics
        .extend(recovered.names().into_iter().filter(|it| !plan.names.contains_key(*it)).cloned());
    let (group_count, mut state) = (groups.len(), std::mem::take(&mut plan.snapshot.state));
    if !options.has(Part::Settings) {
        // A queue is not the same without its settings, so a restore of some topics has those of their groups.
        let restored =
            BTreeSet::of(groups.names().filter(|_| !options.skipped.contains(&Part::Settings)));
        state.keep_settings_of(|group| restored.iter().any(|name| *name == group));
    }
    check_state(admin, &state, &topics, options).await?;
    let denials = rights::denials(admin, &state, &plan.names, options).await?;
    if options.is_dry_run {
        let here = leaders.refresh().await?;
        recovered.survey(&leaders, repository, &plan.marks, &here).await?;
    } else {
        denials.create(admin).await?.into_iter().for_each(notes);
        let filling =
            fill::fill_topics(&leaders, repository, &mut plan, &planned, &mut recovered, notes);
        shortfalls.extend(groups.commit(admin, &Box::pin(filling).await?).await?);
        if let count @ 1.. = plan.erasures.removed() {
            notes(format!(
                "{count} record(s) of the backup are left out, because this cluster has erased them."
            ));
        }
    }
    // Only now, because a client may have created a topic in the meantime.
    let mut others = state.plan_settings(admin, &topics, notes).await?;
    if !options.is_dry_run {
        // Defaults such as min.insync.replicas apply to the first new record.
        for (resource, settings) in &mut others {
            if let Some(refusal) = cluster_state::set_possible(admin, resource, settings).await? {
                let cause = format!("a dead letter topic is not restored: {refusal}");
                shortfalls.push(Shortfall { topic: None, partition: None, reach_ms: None, cause });
            }
        }
        for topic in &planned {
            copies::finish(admin, topic.name(), &topic.last).await?.into_iter().for_each(notes);
        }
        open_topics(admin, &planned, &recovered).await?;
        restore_access(admin, &state, options, &plan.marks, notes).await?;
    }
    shortfalls.append(&mut recovered.shortfalls);
    let of_topics = of_topics.into_iter().map(|(name, it)| (ConfigResource::topic(&name), it));
    let settings = others.into_iter().chain(of_topics).filter(|(_, it)| !it.is_empty());
    let settings = settings.map(|(resource, it)| (title(&resource), it)).collect_tree();
    let backups = plan.snapshot.numbers;
    Ok(Restored { backups, time_ms, topics, groups: group_count, settings, shortfalls })
}

impl RestorePlan {
    /// Finds the backups. A restore of the newest one continues an interrupted one, also if that backup is older by now.
    async fn choose(
        admin: &Admin,
        repository: &Repository,
        (source, numbers): (&str, &[u64]),
        options: &RestoreOptions<'_>,
        notes: Notes<'_>,
    ) -> Result<Self> {
        let of = async |point, notes: Notes<'_>| {
            let snapshot = point::snapshot(repository, numbers, point, notes).await?;
            let mut names = names(&snapshot, options, notes)?;
            let views = views(&snapshot, &admin.describe_all_topics().await?, &mut names, notes);
            let identity = (source, &snapshot.numbers, snapshot.times.at_ms, &names);
            let marks = Marks::read(admin, &identity).await?;
            Ok(Self { snapshot, names, views, marks, erasures: Arc::default() })
        };
        if options.point == Point::Newest {
            let unfinished = Marks::all(admin, &coordinators::groups(admin).await?).await?;
            let begun = unfinished.into_iter().filter_map(|it| it.any()?.backup);
            for number in begun.filter(|it| numbers.last().is_some_and(|newest| it < newest)) {
                if of(Point::Backup(number), &drop).await.is_ok_and(|it| it.marks.any().is_some()) {
                    notes(format!("The interrupted restore of backup {number} continues."));
                    return of(Point::Backup(number), notes).await;
                }
            }
        }
        of(options.point, notes).await
    }

    fn restoring<'a>(&'a self, recovered: &'a Recovered) -> Vec<Restoring<'a>> {
        let restoring = self.snapshot.topics.iter().filter_map(|(old, (saved, histories))| {
            let name = self.names.get(old).or(recovered.topics.contains_key(old).then_some(old))?;
            Some(Restoring { saved, name, partitions: histories.len() })
        });
        restoring.collect()
    }

    async fn groups(
        &self,
        admin: &Admin,
        repository: &Repository,
        recovered: &Recovered,
        notes: Notes<'_>,
    ) -> Result<Groups> {
        let mut names = self.names.clone();
        names.extend(recovered.topics.keys().map(|it| (it.clone(), it.clone())));
        let mut groups = Groups::read(repository, &self.snapshot, &names, notes).await?;
        let used = recovered.topics.keys().map(String::as_str).collect_tree();
        groups.keep_newer(admin, &used).await?;
        Ok(groups)
    }

    async fn check_rights(
        &self,
        admin: &Admin,
        recovered: &Recovered,
        groups: &Groups,
        options: &RestoreOptions<'_>,
    ) -> Result<()> {
        let mut on_cluster = vec![Operation::Alter];
        if options.has(Part::Quotas) && self.snapshot.state.has_quotas() {
            on_cluster.push(Operation::AlterConfigs);
        }
        rights::check_cluster(admin, &on_cluster).await?;
        let mut on_topics = BTreeMap::new();
        for name in recovered.names() {
            let to_fill = recovered.topics.get(name).map(|it| rights::to_fill(&it.histories));
            on_topics.insert(name.as_str(), to_fill.unwrap_or(vec![Operation::AlterConfigs]));
        }
        for (saved, name) in &self.names {
            let needed = match self.views.contains_key(name) {
                true => vec![Operation::Read, Operation::DescribeConfigs],
                false => rights::to_fill(&self.snapshot.topics[saved].1),
            };
            on_topics.insert(name.as_str(), needed);
        }
        rights::check_topics(admin, &on_topics).await?;
        for group in groups.names().chain([&self.marks.group]) {
            rights::check_group(admin, group).await?;
        }
        Ok(())
    }

    /// The topics that other backups have, and this one has not.
    async fn absent(
        &self,
        repository: &Repository,
        numbers: &[u64],
        options: &RestoreOptions<'_>,
        notes: Notes<'_>,
    ) -> Result<Vec<Shortfall>> {
        let mut left_out = self.snapshot.left_out.clone();
        left_out.retain(|name, _| options.selects(name));
        if !left_out.is_empty() {
            let names: Vec<_> = left_out.keys().map(String::as_str).collect();
            notes(format!("The backup leaves out these topics: {}.", names.join(", ")));
        }
        let mut absent = reach::left_out(&left_out, numbers);
        let older = &numbers[..numbers.partition_point(|it| *it < self.snapshot.numbers[0])];
        if self.snapshot.topics.keys().all(|name| name == OFFSETS_TOPIC)
            && let Some(last) = repository.last_with_topics(older).await?
        {
            let (own, last) = (self.snapshot.numbers[0], last.number);
            let cause =
                format!("backup {own} has no topic; --backup {last} is the last with topics");
            if !matches!(options.point, Point::Backup(_)) {
                return refuse(cause);
            }
            absent.push(Shortfall { topic: None, partition: None, reach_ms: None, cause });
        }
        Ok(absent)
    }
}

fn title(resource: &ConfigResource) -> String {
    match resource.kind {
        ResourceType::Topic => format!("topic {}", resource.name),
        ResourceType::Group => format!("group {}", resource.name),
        ResourceType::ClientMetrics => format!("client metrics {}", resource.name),
        _ => "all brokers".to_owned(),
    }
}

impl RestoreOptions<'_> {
    fn has(&self, part: Part) -> bool {
        !self.skipped.contains(&part)
            && (matches!(part, Part::Groups | Part::Erasures) || self.filter.is_none())
    }

    fn selects(&self, topic: &str) -> bool {
        topic != OFFSETS_TOPIC
            && self.filter.is_none_or(|is| is(topic))
            && !self.excluded.is_some_and(|is| is(topic))
    }
}

/// The name in the target for each topic that is restored.
fn names(
    snapshot: &Snapshot,
    options: &RestoreOptions<'_>,
    notes: Notes<'_>,
) -> Result<BTreeMap<String, String>> {
    let is_chosen = |name: &&String| options.selects(name);
    if let Some((_, refusal)) = snapshot.refusals.iter().find(|(name, _)| is_chosen(name)) {
        return refuse(refusal.clone());
    }
    for (name, doubt) in snapshot.doubts.iter().filter(|(name, _)| is_chosen(name)) {
        notes(format!("{name} {doubt}."));
    }
    let renamed = |name: &String| (name.clone(), options.renames.get(name).unwrap_or(name).clone());
    let names: BTreeMap<_, _> =
        snapshot.topics.keys().filter(is_chosen).map(renamed).collect_tree();
    if names.is_empty() && options.filter.is_some() {
        let mut elsewhere = snapshot.left_out.iter().filter(|(name, _)| is_chosen(name));
        let hint =
            elsewhere.find_map(|(name, it)| Some(format!("; --backup {} has {name}", (*it)?)));
        return refuse(format!(
            "no topic of the backup matches --topic{}",
            hint.unwrap_or_default()
        ));
    }
    if let Some(unknown) = options.renames.keys().find(|name| !names.contains_key(*name)) {
        return refuse(format!("--rename names {unknown}, which is not among the restored topics"));
    }
    let mut seen = BTreeSet::new();
    match names.values().find(|name| !seen.insert(*name)) {
        Some(twice) => refuse(format!("two topics would get the name {twice}")),
        None => Ok(names),
    }
}

/// The source of each view, with the names in the target. Takes views without a source from `names`.
fn views(
    snapshot: &Snapshot,
    here: &[TopicDescription],
    names: &mut BTreeMap<String, String>,
    notes: Notes<'_>,
) -> BTreeMap<String, String> {
    let mut views = BTreeMap::new();
    for (saved, (topic, _)) in &snapshot.topics {
        let Some((source, name)) = topic.source().zip(names.get(saved)) else { continue };
        // A topic that was recovered from the store has its id and its offsets.
        let id = snapshot.topics.get(source).map(|it| it.0.id.clone());
        let recovered = here.iter().find(|it| it.name == *source && Some(it.id.to_string()) == id);
        if let Some(source) = names.get(source).or(recovered.map(|it| &it.name)) {
            views.insert(name.clone(), source.clone());
        } else {
            notes(format!("The view {saved} is left out, because its source {source} is."));
            names.remove(saved);
        }
    }
    views
}

/// Views come last, because they need their sources.
fn plan_topics(
    snapshot: &Snapshot,
    names: &BTreeMap<String, String>,
    views: &BTreeMap<String, String>,
    options: &RestoreOptions<'_>,
    (brokers, now_ms): (usize, i64),
    notes: Notes<'_>,
) -> Result<Vec<Planned>> {
    // A backup does not count its brokers, but internal topics have a replica on each of the first three.
    let source =
        snapshot.topics.values().map(|(topic, _)| topic.replication_factor).max().unwrap_or(0);
    let brokers = Brokers { source, target: brokers };
    // Only dead letters remember the id of a topic across a restore.
    let has_letters = snapshot
        .state
        .group_settings
        .values()
        .any(|settings| settings.contains_key(cluster_state::DEAD_LETTER_TOPIC));
    let plan = |(saved, histories): &(Topic, Vec<History>), name: &String| {
        let new = NewTopic::new(name, histories.len() as i32);
        if let Some(source) = views.get(name) {
            return Ok(Planned::view(saved, new, source, brokers));
        }
        let new = NewTopic { configs: options.settings.clone(), ..new };
        let mut planned = Planned::new(saved, new, brokers, notes);
        if let (true, Ok(id)) = (has_letters, saved.id.parse()) {
            planned.last.insert(
                lineage::SETTING.to_owned(),
                Lineage::of(&saved.settings).after(id, Offsets::Same).to_string(),
            );
        }
        let pieces = histories.iter().flat_map(|it| &it.pieces);
        let oldest_ms = pieces.map(|it| it.first_ms).filter(|ms| *ms >= 0).min();
        let size = |history: &History| {
            history.pieces.iter().map(|piece| piece.plain_len.unwrap_or(piece.len)).sum::<u64>()
        };
        let largest =
            i64::try_from(histories.iter().map(size).max().unwrap_or(0)).unwrap_or(i64::MAX);
        let age_ms = oldest_ms.map_or(0, |ms| now_ms - ms);
        for (setting, restored) in [("retention.bytes", largest), ("retention.ms", age_ms)] {
            if let Some(limit) = planned.limit(setting).filter(|limit| restored > *limit)
                && !options.keeps_retention
            {
                return refuse(format!(
                    "nothing was restored, because {setting}={limit} can delete restored records of {name} at once. Add --config {setting}=-1 to keep them, or --keep-retention to let them expire"
                ));
            }
        }
        let Some(retention_ms) = planned.limit("retention.ms") else { return Ok(planned) };
        let is_old = now_ms.saturating_sub(snapshot.times.decided_ms) > retention_ms / 2;
        if is_old || age_ms > retention_ms {
            notes(format!(
                "Retention will soon delete records of {name}; --config retention.ms=-1 keeps them."
            ));
        }
        Ok(planned)
    };
    let (views, topics): (Vec<_>, Vec<_>) = names.iter().partition(|it| views.contains_key(it.1));
    topics
        .into_iter()
        .chain(views)
        .map(|(saved, name)| plan(&snapshot.topics[saved], name))
        .collect()
}

/// Refuses the settings and ACLs that the cluster would refuse after the `topics` are filled.
async fn check_state(
    admin: &Admin,
    state: &ClusterState,
    topics: &[String],
    options: &RestoreOptions<'_>,
) -> Result<()> {
    let has_acls = options.has(Part::Acls) && !state.acls.is_empty();
    if has_acls && cluster_state::acls(admin).await?.is_none() {
        return refuse(
            "the backup has ACLs, and this cluster has no authorizer: set one, or use --skip acls",
        );
    }
    for (resource, mut settings) in state.plan_settings(admin, topics, &drop).await? {
        // The backup may bring the prefix that this name needs.
        settings.remove(cluster_state::DEAD_LETTER_TOPIC);
        match cluster_state::check_set(admin, &resource, &settings).await {
            Err(error) if !error.is_retriable() => {
                return refuse(format!("{error} (--skip settings restores the rest)"));
            }
            checked => checked?,
        }
    }
    Ok(())
}

async fn open_topics(admin: &Admin, planned: &[Planned], recovered: &Recovered) -> Result<()> {
    if let Some(recovery) = &recovered.recovery {
        recovery.end(admin).await?;
    }
    for topic in planned.iter().filter(|it| !it.is_view()) {
        closed::open(admin, topic.name()).await?;
    }
    for (name, _) in recovered.topics.iter().filter(|it| it.1.closed.is_some()) {
        closed::open(admin, name).await?;
    }
    Ok(())
}

async fn restore_access(
    admin: &Admin,
    state: &ClusterState,
    options: &RestoreOptions<'_>,
    marks: &Marks,
    notes: Notes<'_>,
) -> Result<()> {
    if options.has(Part::Users) {
        state.restore_users(admin, notes).await?;
    }
    if options.has(Part::Quotas) {
        state.restore_quotas(admin).await?;
    }
    if options.has(Part::Acls) {
        state.restore_acls(admin).await?;
    }
    if let Err(error) = marks.remove(admin).await {
        notes(format!("The restore is complete, but its group remains until it expires: {error}"));
    }
    Ok(())
}
