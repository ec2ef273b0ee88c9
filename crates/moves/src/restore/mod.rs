//! Restores a backup into a running cluster.
//!
//! It checks all that it can before it changes anything. Then come topics, records and the offsets
//! of groups. ACLs are last, because they may take rights from the user who restores.

mod cut;
mod groups;
pub(crate) mod marks;
mod point;
mod producers;
mod shrunk;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_client::admin::NewTopic;
use kalda_client::{Admin, TopicPartition, Uuid};
use kalda_env::{Clock as _, SystemClock};
use tokio::task::JoinSet;

use crate::cluster_state::{self, ClusterState};
use crate::error::refuse;
use crate::import::Import;
use crate::leaders::{Leaders, Offsets};
use crate::manifest::{OFFSETS_TOPIC, Topic};
use crate::{Error, Notes, Repository, Result};
use cut::Cut;
pub(crate) use cut::each_record;
use groups::Groups;
use marks::{Mark, Marks};
pub use point::Point;
use point::{History, Snapshot, Times};
use producers::ProducerIds;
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
    /// The time up to which the restore is complete.
    pub time_ms: i64,
    /// The names of the topics in the target.
    pub topics: Vec<String>,
    /// The number of groups.
    pub groups: usize,
}

/// What all partitions of a restore share.
struct Filling {
    leaders: Arc<Leaders>,
    repository: Repository,
    times: Times,
    producers: ProducerIds,
    is_resumed: bool,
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
    let source = repository.cluster_id().await?;
    let mut snapshot = point::snapshot(repository, options.point, notes).await?;
    let mut names = names(&snapshot, options)?;
    if let Some(refusal) = names.keys().find_map(|name| snapshot.refusals.get(name)) {
        return refuse(refusal.clone());
    }
    let views = views(&snapshot, &mut names, notes);
    let groups = match options.has(Part::Groups) {
        true => Groups::read(repository, &snapshot, &names, notes).await?,
        false => Groups::default(),
    };
    let leaders = Arc::new(Leaders::new(admin));
    let marks =
        Marks::read(admin, &(source, &snapshot.numbers, snapshot.times.at_ms, &names)).await?;
    let mut planned = plan(&snapshot, &names, &views, options, admin.nodes().await?.len(), notes);
    topics::check(&leaders, &mut planned, &marks).await?;
    groups.check_unused(admin).await?;
    let has_acls = options.has(Part::Acls) && !snapshot.state.acls.is_empty();
    if has_acls && cluster_state::acls(admin).await?.is_none() {
        return refuse(
            "the backup has ACLs, and this cluster has no authorizer: set one, or use --skip acls",
        );
    }
    let restored = Restored {
        backups: snapshot.numbers.clone(),
        time_ms: snapshot.times.decided_ms,
        topics: names.values().cloned().collect(),
        groups: groups.len(),
    };
    if options.is_dry_run {
        return Ok(restored);
    }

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
        None => ProducerIds::reserve(admin, blocks).await?,
    };
    let ids = topics::create(&leaders, &planned, notes).await?;
    let (repository, times, is_resumed) =
        (repository.clone(), snapshot.times, marks.any().is_some());
    let filling = Arc::new(Filling { leaders, repository, times, producers, is_resumed });
    let mut ends = fill_all(&filling, partitions, &ids, &marks).await?;
    for (view, source) in &views {
        for index in 0.. {
            let Some(&end) = ends.get(&TopicPartition::new(source.as_str(), index)) else { break };
            ends.insert(TopicPartition::new(view.as_str(), index), end);
        }
    }
    groups.commit(admin, &ends).await?;
    restore_state(admin, &snapshot.state, options, &marks, notes).await?;
    Ok(restored)
}

impl RestoreOptions<'_> {
    fn has(&self, part: Part) -> bool {
        !self.skipped.contains(&part) && (part == Part::Groups || self.filter.is_none())
    }
}

/// The name in the target for each topic that is restored.
fn names(snapshot: &Snapshot, options: &RestoreOptions<'_>) -> Result<BTreeMap<String, String>> {
    let is_chosen =
        |name: &&String| *name != OFFSETS_TOPIC && options.filter.is_none_or(|is| is(name));
    let renamed = |name: &String| (name.clone(), options.renames.get(name).unwrap_or(name).clone());
    let names: BTreeMap<_, _> = snapshot.topics.keys().filter(is_chosen).map(renamed).collect();
    if names.is_empty() && options.filter.is_some() {
        return refuse("no topic of the backup matches --topic");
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
    names: &mut BTreeMap<String, String>,
    notes: Notes<'_>,
) -> BTreeMap<String, String> {
    let mut views = BTreeMap::new();
    for (saved, (topic, _)) in &snapshot.topics {
        let Some((source, name)) = topic.source().zip(names.get(saved)) else { continue };
        if let Some(source) = names.get(source) {
            views.insert(name.clone(), source.clone());
        } else {
            notes(format!("The view {saved} is left out, because its source {source} is."));
            names.remove(saved);
        }
    }
    views
}

/// Views come last, because they need their sources.
fn plan(
    snapshot: &Snapshot,
    names: &BTreeMap<String, String>,
    views: &BTreeMap<String, String>,
    options: &RestoreOptions<'_>,
    brokers: usize,
    notes: Notes<'_>,
) -> Vec<Planned> {
    let age_ms = SystemClock::new().wall_ms().0.saturating_sub(snapshot.times.decided_ms);
    let plan = |(saved, histories): &(Topic, Vec<History>), name: &String| {
        let new = NewTopic::new(name, histories.len() as i32);
        if let Some(source) = views.get(name) {
            return Planned::view(saved, new, source, brokers);
        }
        let new = NewTopic { configs: options.settings.clone(), ..new };
        let planned = Planned::new(saved, new, brokers, notes);
        if planned.retention_ms().is_some_and(|retention_ms| age_ms > retention_ms / 2) {
            notes(format!(
                "Retention will soon delete many records of {name}; --config retention.ms=-1 keeps them."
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
    marks.write(admin, &begun, Mark { moved_to, is_filled: false }).await?;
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
    marks.write(admin, &ends, Mark { moved_to, is_filled: true }).await?;
    Ok(ends)
}

async fn fill(filling: &Filling, name: TopicPartition, id: Uuid, history: History) -> Result<i64> {
    let mut import = Import::new(&filling.leaders, name.clone(), id);
    let mut cut = Cut::new(&history, filling.times);
    if filling.is_resumed {
        import.resume().await?;
    }
    for piece in &history.pieces {
        if cut.is_over(piece) {
            break;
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
    state: &ClusterState,
    options: &RestoreOptions<'_>,
    marks: &Marks,
    notes: Notes<'_>,
) -> Result<()> {
    if options.has(Part::Settings) {
        state.restore_settings(admin, notes).await?;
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
