//! Makes a backup. The order of its steps makes it consistent:
//!
//! 1. It notes the log starts and the high watermarks. All below these is older than the backup.
//! 2. It chooses its time, and waits until every transaction that was decided by then has all its
//!    markers. A restore takes exactly these transactions.
//! 3. It copies the offsets of the groups.
//! 4. Only then it chooses where the other partitions end. So it has every record that a group had
//!    read or written when it committed.
//! 5. If it has met offsets without a record, they may have had one at its time. It then keeps what it
//!    has, and repeats these steps. Compaction waits meanwhile, so the next round meets none.

mod continuity;
mod copy;
mod gaps;
mod moment;
mod outset;
mod packs;
mod readable;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::Boxed;
use kalda_client::admin::TopicDescription;
use kalda_client::{Admin, OffsetSpec, TopicPartition};
use kalda_inspect::calls;
use kalda_model::CollectTree as _;
use kalda_protocol::messages::create_partitions::STAGING_PREFIX;
use parking_lot::Mutex;

use crate::cluster_state::ClusterState;
use crate::error::{refuse, waiting_for};
use crate::hold::{Hold, Needs};
use crate::leaders::{Leaders, Offsets};
use crate::manifest::{Lack, Manifest, OFFSETS_TOPIC, Partition, Topic};
use crate::owner::Owner;
use crate::query::{self, Credential};
use crate::restore::marks;
use crate::retries::Retries;
use crate::{Notes, Repository, Result, Selection, Summary, topic_settings};
pub(crate) use continuity::is_dense;
use copy::Copier;
use outset::Outset;
use readable::Readable;

/// Topics whose records mean nothing in another cluster.
pub(crate) const LEFT_OUT: &[&str] =
    &[TRANSACTIONS_TOPIC, "__share_group_state", "__remote_log_metadata"];
pub(crate) const TRANSACTIONS_TOPIC: &str = "__transaction_state";
/// A compacted partition is read from its start again when its backup has doubled, plus this.
const GROWTH_BYTES: u64 = 16 * 1024 * 1024;
/// How often a backup chooses its time. Each round copies what was written during the one before.
const ROUNDS_MAX: usize = 6;
/// Longer than the session of a broker and an election.
const PARTITION_RETRY_TIME: Duration = Duration::from_secs(30);

/// How a backup is made.
#[derive(Clone, Copy, Debug)]
pub struct SaveOptions {
    /// Whether it uses nothing of earlier backups.
    pub is_full: bool,
    /// The size from which a pack is written.
    pub pack_bytes: usize,
    /// After this many packs the progress is saved, so that the next attempt continues there.
    pub packs_per_progress: u64,
}

/// What a backup contains.
#[derive(Clone, Debug)]
pub struct Scope {
    /// The topics. The offsets of groups are always saved.
    pub selection: Selection,
    /// A broker passes the keys of the SCRAM users, because it may show them to no client.
    pub keys: Option<Vec<Credential>>,
    /// How long it waits for a partition before it goes on without it.
    pub retry_time: Duration,
}

/// A new backup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Saved {
    /// Its figures.
    pub summary: Summary,
    /// The partitions that it could not read to their end, with the cause.
    pub lacks: BTreeMap<TopicPartition, String>,
}

impl Default for SaveOptions {
    fn default() -> Self {
        Self { is_full: false, pack_bytes: 16 * 1024 * 1024, packs_per_progress: 64 }
    }
}

impl Default for Scope {
    fn default() -> Self {
        Self { selection: Selection::default(), keys: None, retry_time: PARTITION_RETRY_TIME }
    }
}

/// Saves a whole cluster.
///
/// # Errors
/// As [`save_with`].
pub async fn save(
    admin: &Admin,
    repository: &Repository,
    options: SaveOptions,
    notes: Notes<'_>,
) -> Result<Summary> {
    Ok(save_with(admin, repository, options, &Scope::default(), notes).await?.summary)
}

/// Saves what `scope` names. Copies only the records that the last backup lacks.
///
/// # Errors
/// The cluster does not own the place, or it or the store fails. Then there is no new backup, and the earlier ones
/// are intact. A partition that cannot be read is no error: it is in the result.
pub fn save_with<'a>(
    admin: &'a Admin,
    repository: &'a Repository,
    options: SaveOptions,
    scope: &'a Scope,
    notes: Notes<'a>,
) -> Boxed<'a, Result<Saved>> {
    Box::pin(async move {
        // Each round finds the same things to say.
        let said = Mutex::new(BTreeSet::new());
        let notes: Notes<'_> = &|note| {
            if said.lock().insert(note.clone()) {
                notes(note);
            }
        };
        let mut readable = Readable::new(admin, scope.retry_time);
        let mut outset = Outset::read(repository, &mut readable, notes).await?;
        repository.describe(&outset.cluster_id).await?;
        let repository = &repository.probed(notes).await?;
        let owner = Owner::claim(repository, outset.owner.as_ref(), outset.stamp.as_ref()).await?;
        let sizes = repository.pack_sizes().await?;
        let base = match options.is_full {
            true => Manifest::default(),
            false => base(&outset, &readable, &sizes, notes).await,
        };
        let (manifest, mut described) = begin(&outset, base, &mut readable, scope, notes).await?;
        if !manifest.state.credentials.is_empty() && !repository.is_encrypted() {
            notes("The backup has the keys of users and is not encrypted.".to_owned());
        }

        let hold = Hold::new(admin, format!("backup-{}", manifest.summary.time_ms), Hold::SHORT);
        let needs = needs(&manifest);
        let mut copier = Copier::new(&readable, repository, manifest, options);
        let rounds = async {
            for round in 1..=ROUNDS_MAX {
                copy_round(&mut copier, &mut readable, &described, notes).await?;
                if !std::mem::take(&mut copier.is_overtaken) || round == ROUNDS_MAX {
                    break;
                }
                outset.advance(&mut readable).await?;
                let base = std::mem::take(&mut copier.manifest);
                (copier.manifest, described) =
                    begin(&outset, base, &mut readable, scope, notes).await?;
            }
            Result::Ok(())
        };
        hold.during(&needs, Box::pin(rounds)).await?;
        copier.repack(&sizes).await?;
        let (mut manifest, mut lacks) = copier.finish(&readable.given_up, notes).await?;
        lacks.extend(
            readable.given_up.into_iter().filter(|(it, _)| &*it.topic == TRANSACTIONS_TOPIC),
        );
        let new = manifest.pieces().filter(|piece| piece.pack.0 == outset.number);
        manifest.summary = Summary {
            topics: manifest.topics.iter().filter(|topic| topic.name != OFFSETS_TOPIC).count(),
            bytes: manifest.pieces().map(|piece| piece.len).sum(),
            new_bytes: new.map(|piece| piece.len).sum(),
            lacking: lacks.len(),
            ..manifest.summary
        };
        if repository.last_erasure().await? != outset.last_erasure {
            repository.delete_progress(outset.number).await?;
            return refuse("records were erased from these backups in the meantime; try again");
        }
        owner.confirm(repository).await?;
        repository.commit(&manifest).await?;
        Ok(Saved { summary: manifest.summary, lacks })
    })
}

/// Whether the cluster has made the newest backup. False if it has only just taken the place over.
///
/// # Errors
/// The cluster does not own the place, or it or the store fails.
pub fn has_own_backup<'a>(admin: &'a Admin, repository: &'a Repository) -> Boxed<'a, Result<bool>> {
    Box::pin(async move {
        let outset =
            Outset::read(repository, &mut Readable::new(admin, Duration::ZERO), &drop).await?;
        Ok(outset.previous.is_some() && !outset.is_taken_over())
    })
}

/// All offsets of the compacted partitions, because each may have to be read from its start.
fn needs(manifest: &Manifest) -> Needs {
    let mut needs = Needs::new();
    for topic in manifest.topics.iter().filter(|it| it.is_compacted() && it.source().is_none()) {
        let id = topic.id.parse().unwrap_or_default();
        needs.extend((0..).zip(&topic.partitions).map(|(index, _)| ((id, index), 0)));
    }
    needs
}

/// Steps 3 and 4.
async fn copy_round(
    copier: &mut Copier,
    readable: &mut Readable,
    described: &[TopicDescription],
    notes: Notes<'_>,
) -> Result<()> {
    let (of_groups, others): (Vec<_>, Vec<_>) =
        described.iter().partition(|it| it.name == OFFSETS_TOPIC);
    copier.copy(&readable.offsets(&of_groups, OffsetSpec::Latest).await?, notes).await?;
    let groups = readable.groups().await?;
    let admin = &readable.leaders.admin;
    let restoring = Retries::default().repeat(|| marks::unfinished_topics(admin, &groups)).await?;
    let mut targets = readable.offsets(&others, OffsetSpec::Latest).await?;
    for name in targets.keys().filter(|name| restoring.contains(&*name.topic)) {
        readable.given_up.insert(name.clone(), "its restore has not ended".to_owned());
    }
    targets.retain(|name, _| !readable.given_up.contains_key(name));
    copier.copy(&targets, notes).await
}

/// What is saved already, without the partitions whose packs are lost or cut, or whose logs have other records.
async fn base(
    outset: &Outset,
    readable: &Readable,
    sizes: &BTreeMap<String, u64>,
    notes: Notes<'_>,
) -> Manifest {
    let (mut base, diverged) = match (&outset.progress, &outset.previous) {
        (Some(progress), _) => (progress.clone(), outset.diverged(readable, progress).await),
        (None, Some(it)) if it.summary.number + 1 == outset.number => {
            (it.clone(), outset.rewound.clone())
        }
        _ => return Manifest::default(),
    };
    for topic in &mut base.topics {
        let is_compacted = topic.is_compacted();
        for (index, partition) in (0..).zip(&mut topic.partitions) {
            let name = TopicPartition::new(topic.name.as_str(), index);
            let is_bloated = partition.bytes() > 2 * partition.whole_bytes + GROWTH_BYTES;
            // A partition that cannot be read keeps all that is saved.
            if is_compacted && is_bloated && outset.ends.contains_key(&name) {
                *partition = Partition::default();
            }
            let cause = if diverged.contains(&name) {
                "its log may not continue what was saved"
            } else if !partition.pieces.iter().all(|piece| piece.is_in(sizes)) {
                "an object of it is lost"
            } else {
                continue;
            };
            notes(format!("{name} is copied again: {cause}."));
            *partition = Partition::default();
        }
    }
    base
}

/// Chooses the time. Returns a manifest with the records of `base`, and the topics whose new records it needs.
async fn begin(
    outset: &Outset,
    base: Manifest,
    readable: &mut Readable,
    scope: &Scope,
    notes: Notes<'_>,
) -> Result<(Manifest, Vec<TopicDescription>)> {
    let leaders = std::sync::Arc::clone(&readable.leaders);
    let (admin, keys) = (&leaders.admin, scope.keys.as_deref());
    let mut starts =
        readable.offsets(&Vec::from_iter(&outset.topics), OffsetSpec::Earliest).await?;
    let time_ms = moment::choose(readable, notes).await?;
    let groups = readable.groups().await?;
    let state =
        Retries::default().repeat(|| ClusterState::read(admin, keys, &groups, notes)).await?;
    let mut described = leaders.refresh().await?;
    described.retain(|topic| !LEFT_OUT.contains(&topic.name.as_str()));
    described.retain(|topic| !topic.name.starts_with(STAGING_PREFIX));
    let left_out = select(&mut described, &scope.selection, outset.previous.as_ref())?;
    let mut topics = Retries::default().repeat(|| describe(&leaders, &described)).await?;
    let views: BTreeSet<_> =
        topics.iter().filter(|it| it.source().is_some()).map(|it| &it.name).collect_tree();
    described.retain(|topic| !views.contains(&topic.name));
    let known: BTreeSet<_> =
        outset.topics.iter().map(|it| (it.id.to_string(), it.name.clone())).collect_tree();
    let is_new = |it: &&TopicDescription| !known.contains(&(it.id.to_string(), it.name.clone()));
    let new = Vec::from_iter(described.iter().filter(is_new));
    starts.extend(readable.offsets(&new, OffsetSpec::Earliest).await?);
    let mut earlier: BTreeMap<_, _> =
        base.topics.into_iter().map(|it| ((it.id, it.name), it.partitions)).collect_tree();
    for topic in topics.iter_mut().filter(|it| it.source().is_none()) {
        let identity = (topic.id.clone(), topic.name.clone());
        let certain = if known.contains(&identity) { &outset.ends } else { &Offsets::new() };
        let earlier = (earlier.remove(&identity).unwrap_or_default(), base.summary.time_ms);
        continue_from(topic, earlier, [&starts, certain], time_ms, notes);
    }
    date(admin, &mut topics, outset, time_ms).await;
    let manifest = Manifest {
        summary: Summary { number: outset.number, time_ms, ..Summary::default() },
        topics,
        state,
        cluster_id: outset.cluster_id.clone(),
        // A topic that is younger than the first stamp is in the backup, too.
        stamp: crate::owner::life(admin).await?.map(|life| life.stamp()),
        left_out,
        lacks_coordinator: readable.given_up.keys().any(|it| &*it.topic == TRANSACTIONS_TOPIC),
    };
    Ok((manifest, described))
}

/// Removes the topics that are not selected. Returns them, each with the last backup that has it.
fn select(
    topics: &mut Vec<TopicDescription>,
    selection: &Selection,
    previous: Option<&Manifest>,
) -> Result<BTreeMap<String, Option<u64>>> {
    let mut last = previous.map(|it| it.left_out.clone()).unwrap_or_default();
    if let Some(previous) = previous {
        last.extend(
            previous.topics.iter().map(|it| (it.name.clone(), Some(previous.summary.number))),
        );
    }
    let others = topics.extract_if(.., |it| it.name != OFFSETS_TOPIC && !selection.has(&it.name));
    let left_out: BTreeMap<_, _> =
        others.map(|it| (it.name.clone(), last.remove(&it.name).flatten())).collect_tree();
    if !left_out.is_empty() && topics.iter().all(|it| it.name == OFFSETS_TOPIC) {
        return refuse("the patterns select no topic of this cluster");
    }
    Ok(left_out)
}

async fn describe(leaders: &Leaders, described: &[TopicDescription]) -> Result<Vec<Topic>> {
    let names: Vec<String> = described.iter().map(|topic| topic.name.clone()).collect();
    let mut all = topic_settings::read(&leaders.admin, &names).await?;
    leaders.refresh().await?;
    let mut topics = Vec::new();
    for topic in described.iter().filter(|topic| leaders.exists(topic.id)) {
        let settings = all.remove(&topic.name);
        let settings =
            settings.ok_or_else(|| waiting_for(format!("the settings of {}", topic.name)))?;
        // A partition that is being moved has more.
        let replicas = topic.partitions.iter().map(|it| it.replicas.len()).min();
        topics.push(Topic {
            name: topic.name.clone(),
            id: topic.id.to_string(),
            replication_factor: replicas.unwrap_or(1),
            settings: settings.own,
            effective: settings.effective,
            partitions: vec![Partition::default(); topic.partitions.len()],
        });
    }
    Ok(topics)
}

/// Takes over what an earlier backup has of a topic, as far as the log still has it.
fn continue_from(
    topic: &mut Topic,
    (earlier, earlier_ms): (Vec<Partition>, i64),
    [starts, certain]: [&Offsets; 2],
    time_ms: i64,
    notes: Notes<'_>,
) {
    let mut earlier = earlier.into_iter();
    for (index, partition) in (0..).zip(&mut topic.partitions) {
        let name = TopicPartition::new(topic.name.as_str(), index);
        // A partition that cannot be read keeps all that is saved.
        let start = starts.get(&name).copied();
        let is_usable =
            |it: &Partition| it.read_ms > 0 && start.is_none_or(|start| it.start <= start);
        let kept = earlier.next().filter(is_usable);
        let reach_ms = kept.as_ref().and_then(|it| it.reach_ms(earlier_ms));
        let end = start.unwrap_or(0);
        *partition = kept.unwrap_or(Partition { end, read_ms: time_ms, ..Partition::default() });
        partition.lack = Some(Lack { cause: "it was not available".to_owned(), reach_ms });
        if let Some(start) = start {
            copy::start_at(partition, start, &name, notes);
        }
        partition.certain = certain.get(&name).copied().unwrap_or(partition.certain);
    }
}

/// Notes when each partition was created, and when it has last lost records.
async fn date(admin: &Admin, topics: &mut [Topic], outset: &Outset, time_ms: i64) {
    let previous = outset.previous.as_ref().map(Manifest::by_id).unwrap_or_default();
    // A loss must count as later than the previous backup, even if the clock was set back since.
    let time_ms =
        outset.previous.as_ref().map_or(time_ms, |it| time_ms.max(it.summary.time_ms + 1));
    let mut undated = BTreeMap::new();
    for topic in topics {
        let old = previous.get(&topic.identity()).map_or(&[][..], |it| &it.partitions);
        // No backup has compared its logs since the last one that has it.
        let was_left_out =
            outset.previous.as_ref().and_then(|it| *it.left_out.get(&topic.name)?).is_some();
        for (index, partition) in (0..).zip(&mut topic.partitions) {
            if let Some(old) = old.get(index as usize) {
                let is_rewound =
                    outset.rewound.contains(&TopicPartition::new(topic.name.as_str(), index));
                partition.rewound_ms =
                    is_rewound.then_some(time_ms).or(old.rewound_ms.max(partition.rewound_ms));
                partition.created_ms = old.created_ms;
            } else {
                partition.rewound_ms = partition.rewound_ms.or(was_left_out.then_some(time_ms));
                undated.insert((topic.id.clone(), index), &mut partition.created_ms);
            }
        }
    }
    if undated.is_empty() {
        return;
    }
    // A restore does without the times, so no failure counts.
    for node in admin.nodes().await.unwrap_or_default() {
        let told = calls::ask(admin, node.id, &query::creations()).await;
        for (id, index, time_ms) in told.ok().flatten().unwrap_or_default() {
            if let Some(known) = undated.get_mut(&(id, index)) {
                **known = Some(known.map_or(time_ms, |known| known.min(time_ms)));
            }
        }
    }
}
