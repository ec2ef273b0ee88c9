//! Restores a backup into a running cluster.
//!
//! It checks all that it can before it changes anything. Then come topics, records and the offsets
//! of groups. ACLs are last, because they may take rights from the user who restores.

mod cut;
mod groups;
pub(crate) mod marks;
mod point;
mod producers;
mod reach;
pub(crate) mod room;
mod shrunk;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_client::admin::{ConfigResource, NewTopic, ResourceType, TopicDescription};
use kalda_client::{Admin, OffsetSpec, TopicPartition, Uuid};
use tokio::task::JoinSet;

use crate::cluster_state::{self, ClusterState};
use crate::error::refuse;
use crate::import::Import;
use crate::leaders::{Leaders, Offsets};
use crate::manifest::{OFFSETS_TOPIC, Settings, Topic};
use crate::{Error, Notes, Repository, Result};
use cut::Cut;
pub(crate) use cut::each_record;
use groups::Groups;
use marks::{Mark, Marks};
pub use point::Point;
use point::{History, Snapshot, Times};
use producers::ProducerIds;
pub use reach::Shortfall;
use topics::Planned;

/// The most partitions that are filled at the same time.
const PARTITIONS_MAX: usize = 8;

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

/// What all partitions of a restore share.
struct Filling {
    leaders: Arc<Leaders>,
    repository: Repository,
    times: Times,
    producers: ProducerIds,
    is_resumed: bool,
    backup: Option<u64>,
}

/// What a restore has checked, and will do.
struct RestorePlan {
    snapshot: Snapshot,
    /// The name in the target for each topic.
    names: BTreeMap<String, String>,
    /// The source of each view.
    views: BTreeMap<String, String>,
    marks: Marks,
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
    let RestorePlan { snapshot, names, views, marks } = &mut plan;
    let of_groups = options.has(Part::Groups).then_some(OFFSETS_TOPIC);
    let chosen: Vec<_> = names.keys().map(String::as_str).chain(of_groups).collect();
    room::check_packs(repository, snapshot, &chosen).await?;
    let time_ms = snapshot.times.decided_ms;
    shortfalls.extend(reach::survey(repository, snapshot, &chosen).await?);
    let groups = match options.has(Part::Groups) {
        true => Groups::read(repository, snapshot, names, notes).await?,
        false => Groups::default(),
    };
    let leaders = Arc::new(Leaders::new(admin));
    let target = (admin.nodes().await?.len(), admin.environment().clock.wall_ms().0);
    let mut planned = plan_topics(snapshot, names, views, options, target, notes);
    topics::check(&leaders, &mut planned, marks).await?;
    room::check_disks(admin, repository, snapshot, &planned, notes).await?;
    groups.check_unused(admin).await?;
    let has_acls = options.has(Part::Acls) && !snapshot.state.acls.is_empty();
    if has_acls && cluster_state::acls(admin).await?.is_none() {
        return refuse(
            "the backup has ACLs, and this cluster has no authorizer: set one, or use --skip acls",
        );
    }
    let of_topics = topics::settings(admin, &planned).await?.into_iter();
    let of_topics = of_topics.map(|(name, it)| (ConfigResource::topic(&name), it));
    let (backups, topics) = (snapshot.numbers.clone(), names.values().cloned().collect::<Vec<_>>());
    let (group_count, state) = (groups.len(), std::mem::take(&mut snapshot.state));
    if !options.is_dry_run {
        let ends = fill_topics(&leaders, repository, &mut plan, &planned, notes).await?;
        groups.commit(admin, &ends).await?;
    }
    // Only now, because a client may have created a topic in the meantime.
    let others = match options.has(Part::Settings) {
        true => state.plan_settings(admin, &topics, notes).await?,
        false => Vec::new(),
    };
    if !options.is_dry_run {
        restore_state(admin, (&state, &others), options, &plan.marks, notes).await?;
    }
    let settings = others.into_iter().chain(of_topics).filter(|(_, it)| !it.is_empty());
    let settings = settings.map(|(resource, it)| (title(&resource), it)).collect();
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
            Ok(Self { snapshot, names, views, marks })
        };
        if options.point == Point::Newest {
            let begun = Marks::all(admin).await?.into_iter().filter_map(|it| it.any()?.backup);
            for number in begun.filter(|it| numbers.last().is_some_and(|newest| it < newest)) {
                if of(Point::Backup(number), &drop).await.is_ok_and(|it| it.marks.any().is_some()) {
                    notes(format!("The interrupted restore of backup {number} continues."));
                    return of(Point::Backup(number), notes).await;
                }
            }
        }
        of(options.point, notes).await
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

/// Creates the topics, and returns their end offsets.
async fn fill_topics(
    leaders: &Arc<Leaders>,
    repository: &Repository,
    RestorePlan { snapshot, names, views, marks }: &mut RestorePlan,
    planned: &[Planned],
    notes: Notes<'_>,
) -> Result<Offsets> {
    let mut partitions = BTreeMap::new();
    for (saved, name) in names.iter().filter(|(_, name)| !views.contains_key(*name)) {
        let histories = snapshot.topics.remove(saved).map(|(_, it)| it).unwrap_or_default();
        partitions.extend(
            (0..).zip(histories).map(|(at, it)| (TopicPartition::new(name.as_str(), at), it)),
        );
    }
    let pieces = partitions.values().flat_map(|history| &history.pieces);
    let blocks = pieces.flat_map(|piece| &piece.producers).copied().collect();
    let producers = match marks.any() {
        Some(mark) => ProducerIds::new(blocks, mark.moved_to),
        None => ProducerIds::reserve(&leaders.admin, blocks).await?,
    };
    let ids = topics::create(leaders, planned, notes).await?;
    let filling = Arc::new(Filling {
        leaders: Arc::clone(leaders),
        repository: repository.clone(),
        times: snapshot.times,
        producers,
        is_resumed: marks.any().is_some(),
        backup: snapshot.numbers.first().copied(),
    });
    let mut ends = fill_all(&filling, partitions, &ids, marks).await?;
    let mut kept = leaders.refresh().await?;
    kept.retain(|topic| {
        !ids.contains_key(&topic.name) && views.values().any(|it| *it == topic.name)
    });
    ends.extend(leaders.offsets(&Vec::from_iter(&kept), OffsetSpec::Latest).await?);
    for (view, source) in &*views {
        for index in 0.. {
            let Some(&end) = ends.get(&TopicPartition::new(source.as_str(), index)) else { break };
            ends.insert(TopicPartition::new(view.as_str(), index), end);
        }
    }
    Ok(ends)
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
        !self.skipped.contains(&part) && (part == Part::Groups || self.filter.is_none())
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
    let names: BTreeMap<_, _> = snapshot.topics.keys().filter(is_chosen).map(renamed).collect();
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
) -> Vec<Planned> {
    let plan = |(saved, histories): &(Topic, Vec<History>), name: &String| {
        let new = NewTopic::new(name, histories.len() as i32);
        if let Some(source) = views.get(name) {
            return Planned::view(saved, new, source, brokers);
        }
        let new = NewTopic { configs: options.settings.clone(), ..new };
        let planned = Planned::new(saved, new, brokers, notes);
        let pieces = histories.iter().flat_map(|it| &it.pieces);
        let oldest_ms = pieces.map(|it| it.first_ms).filter(|ms| *ms >= 0).min();
        let is_due = |retention_ms: i64| {
            now_ms.saturating_sub(snapshot.times.decided_ms) > retention_ms / 2
                || oldest_ms.is_some_and(|ms| now_ms - ms > retention_ms)
        };
        if planned.retention_ms().is_some_and(is_due) {
            notes(format!(
                "Retention will soon delete records of {name}; --config retention.ms=-1 keeps them."
            ));
        }
        planned
    };
    let (views, topics): (Vec<_>, Vec<_>) = names.iter().partition(|it| views.contains_key(it.1));
    topics
        .into_iter()
        .chain(views)
        .map(|(saved, name)| plan(&snapshot.topics[saved], name))
        .collect()
}

/// Returns the end offsets.
async fn fill_all(
    filling: &Arc<Filling>,
    mut partitions: BTreeMap<TopicPartition, History>,
    ids: &BTreeMap<String, Uuid>,
    marks: &Marks,
) -> Result<Offsets> {
    let (admin, moved_to) = (&filling.leaders.admin, filling.producers.moved_to);
    let mut ends: Offsets =
        partitions.keys().filter_map(|it| Some((it.clone(), marks.end(it)?))).collect();
    partitions.retain(|partition, _| !ends.contains_key(partition));
    let begun =
        partitions.keys().filter(|it| it.partition == 0).map(|it| (it.clone(), 0)).collect();
    marks.write(admin, &begun, Mark { moved_to, is_filled: false, backup: filling.backup }).await?;
    let pieces = partitions.values().flat_map(|history| &history.pieces);
    filling.repository.meter().on_due(pieces.map(|piece| piece.len).sum());
    let (mut waiting, mut running) = (partitions.into_iter(), JoinSet::new());
    loop {
        while running.len() < PARTITIONS_MAX
            && let Some((name, history)) = waiting.next()
        {
            let (filling, id) = (Arc::clone(filling), ids[&*name.topic]);
            running.spawn(async move {
                fill(&filling, name.clone(), id, history).await.map(|end| (name, end))
            });
        }
        let Some(filled) = running.join_next().await else { break };
        ends.extend([filled.expect("an import does not panic")?]);
    }
    marks.write(admin, &ends, Mark { moved_to, is_filled: true, backup: filling.backup }).await?;
    Ok(ends)
}

async fn fill(filling: &Filling, name: TopicPartition, id: Uuid, history: History) -> Result<i64> {
    let mut import = Import::new(&filling.leaders, name.clone(), id);
    let mut cut = Cut::new(&history, filling.times);
    if filling.is_resumed {
        import.resume().await?;
    }
    for piece in &history.pieces {
        filling.repository.meter().on_done(piece.len);
        if cut.is_over(piece) {
            continue;
        }
        if cut.is_plain(piece) && import.skip_to(piece.end) {
            cut.skip(piece);
            continue;
        }
        let damaged = |problem| Error::damaged(&piece.place(), problem);
        for batch in cut.apply(piece, &filling.repository.piece(piece).await?).map_err(damaged)? {
            import.push(filling.producers.apply(batch).map_err(damaged)?).await?;
        }
    }
    for marker in cut.finish() {
        let marker = filling.producers.apply(marker);
        import.push(marker.map_err(|problem| Error::damaged(&name.to_string(), problem))?).await?;
    }
    import.finish(history.start, history.end_min).await
}

async fn restore_state(
    admin: &Admin,
    (state, settings): (&ClusterState, &[(ConfigResource, Settings)]),
    options: &RestoreOptions<'_>,
    marks: &Marks,
    notes: Notes<'_>,
) -> Result<()> {
    for (resource, settings) in settings {
        cluster_state::set(admin, resource, settings).await?;
    }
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
