//! Makes a backup. The order of its steps makes it consistent:
//!
//! 1. It notes the high watermarks. All below them is older than the backup.
//! 2. It chooses its time, and waits until every transaction that was decided by then has all its
//!    markers. A restore takes exactly these transactions.
//! 3. It copies the offsets of the groups.
//! 4. Only then it chooses where the other partitions end. So it has every record that a group had
//!    read or written when it committed.

mod copy;
mod moment;
mod packs;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_client::admin::TopicDescription;
use kalda_client::{Admin, OffsetSpec, TopicPartition};
use kalda_protocol::messages::create_partitions::STAGING_PREFIX;

use crate::cluster_state::ClusterState;
use crate::error::{refuse, waiting_for};
use crate::leaders::{Leaders, Offsets};
use crate::manifest::{Manifest, OFFSETS_TOPIC, Partition, Topic};
use crate::patience::Patience;
use crate::query::Credential;
use crate::{Error, Notes, Repository, Result, Summary, topic_settings};
use copy::Copier;

/// Topics whose records mean nothing in another cluster.
pub(crate) const LEFT_OUT: &[&str] =
    &["__transaction_state", "__share_group_state", "__remote_log_metadata"];
/// A compacted partition is read from its start again when its backup has doubled, plus this.
const GROWTH_BYTES: u64 = 16 * 1024 * 1024;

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

impl Default for SaveOptions {
    fn default() -> Self {
        Self { is_full: false, pack_bytes: 16 * 1024 * 1024, packs_per_progress: 64 }
    }
}

/// Saves a cluster. Copies only the records that the last backup lacks.
///
/// # Errors
/// The cluster or the store fails. Then there is no new backup, and the earlier ones are intact.
pub async fn save(
    admin: &Admin,
    repository: &Repository,
    options: SaveOptions,
    notes: Notes<'_>,
) -> Result<Summary> {
    save_with_keys(admin, repository, options, None, notes).await
}

/// Like [`save`]. A broker passes the `keys` of the SCRAM users, because it may show them to no client.
///
/// # Errors
/// As [`save`].
pub async fn save_with_keys(
    admin: &Admin,
    repository: &Repository,
    options: SaveOptions,
    keys: Option<&[Credential]>,
    notes: Notes<'_>,
) -> Result<Summary> {
    let cluster_id = admin.describe_cluster().await?.cluster_id.unwrap_or_default();
    repository.claim(&cluster_id).await?;
    let last_erasure = repository.last_erasure().await?;
    let newest = repository.numbers().await?.pop();
    let number = newest.map_or(1, |newest| newest + 1);
    let base =
        if options.is_full { Manifest::default() } else { base(repository, number, notes).await? };

    let leaders = Arc::new(Leaders::new(admin));
    // A partition of the transaction log without a leader would hide its transactions.
    let before = leaders.refresh().await?;
    let certain = leaders.offsets(&before.iter().collect::<Vec<_>>(), OffsetSpec::Latest).await?;
    let time_ms = moment::choose(admin, notes).await?;
    let state = Patience::default().repeat(|| ClusterState::read(admin, keys, notes)).await?;
    if !state.credentials.is_empty() && !repository.is_encrypted() {
        notes("The backup has the keys of users and is not encrypted.".to_owned());
    }
    let mut described = leaders.refresh().await?;
    described.retain(|topic| !LEFT_OUT.contains(&topic.name.as_str()));
    described.retain(|topic| !topic.name.starts_with(STAGING_PREFIX));
    let mut topics = Patience::default().repeat(|| describe(&leaders, &described)).await?;
    let views: BTreeSet<_> =
        topics.iter().filter(|it| it.source().is_some()).map(|it| &it.name).collect();
    described.retain(|topic| !views.contains(&topic.name));
    let starts =
        leaders.offsets(&described.iter().collect::<Vec<_>>(), OffsetSpec::Earliest).await?;
    let mut earlier: BTreeMap<_, _> =
        base.topics.into_iter().map(|it| (it.id, it.partitions)).collect();
    for topic in topics.iter_mut().filter(|it| it.source().is_none()) {
        let is_known =
            before.iter().any(|it| it.name == topic.name && it.id.to_string() == topic.id);
        let certain = if is_known { &certain } else { &Offsets::new() };
        let earlier = earlier.remove(&topic.id).unwrap_or_default();
        continue_from(topic, earlier, [&starts, certain], time_ms, notes);
    }

    let summary = Summary { number, time_ms, ..Summary::default() };
    let mut copier =
        Copier::new(&leaders, repository, Manifest { summary, topics, state }, options);
    let (of_groups, others): (Vec<_>, Vec<_>) =
        described.iter().partition(|it| it.name == OFFSETS_TOPIC);
    for topics in [of_groups, others] {
        copier.copy(&leaders.offsets(&topics, OffsetSpec::Latest).await?, notes).await?;
    }
    let mut manifest = copier.finish(notes).await?;
    let new = manifest.pieces().filter(|piece| piece.pack.0 == number);
    manifest.summary = Summary {
        topics: manifest.topics.iter().filter(|topic| topic.name != OFFSETS_TOPIC).count(),
        bytes: manifest.pieces().map(|piece| piece.len).sum(),
        new_bytes: new.map(|piece| piece.len).sum(),
        ..manifest.summary
    };
    if repository.last_erasure().await? != last_erasure {
        repository.delete_progress(number).await?;
        return refuse("records were erased from these backups in the meantime; try again");
    }
    repository.commit(&manifest).await?;
    Ok(manifest.summary)
}

/// What is saved already, without the partitions whose packs are lost or cut.
async fn base(repository: &Repository, number: u64, notes: Notes<'_>) -> Result<Manifest> {
    let mut base = match repository.progress(number).await? {
        Some(progress) => progress,
        None if number == 1 => return Ok(Manifest::default()),
        None => match repository.manifest(number - 1).await {
            Err(error @ Error::Damaged { .. }) => {
                notes(format!("All records are copied again, because {error}."));
                return Ok(Manifest::default());
            }
            read => read?,
        },
    };
    let sizes: BTreeMap<_, _> =
        repository.packs().await?.into_iter().map(|(_, it)| (it.key, it.size)).collect();
    for topic in &mut base.topics {
        for (index, partition) in topic.partitions.iter_mut().enumerate() {
            let mut pieces = partition.pieces.iter();
            if !pieces
                .all(|it| sizes.get(&it.pack.key()).is_some_and(|size| it.at + it.len <= *size))
            {
                notes(format!("{}-{index} is copied again: an object of it is lost.", topic.name));
                *partition = Partition::default();
            }
        }
    }
    Ok(base)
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
    earlier: Vec<Partition>,
    [starts, certain]: [&Offsets; 2],
    time_ms: i64,
    notes: Notes<'_>,
) {
    let (is_compacted, tombstone_ms) = (topic.is_compacted(), topic.number("delete.retention.ms"));
    // If compaction has removed a tombstone that no backup saw, its key would come back.
    let is_usable = |earlier: &Partition| {
        !is_compacted
            || time_ms - earlier.read_ms < tombstone_ms.unwrap_or(0) / 2
                && earlier.bytes() <= 2 * earlier.whole_bytes + GROWTH_BYTES
    };
    let mut earlier = earlier.into_iter();
    for (index, partition) in (0..).zip(&mut topic.partitions) {
        let name = TopicPartition::new(topic.name.as_str(), index);
        let start = starts.get(&name).copied().unwrap_or(0);
        let kept = earlier.next().filter(|it| it.read_ms > 0 && it.start <= start && is_usable(it));
        *partition =
            kept.unwrap_or(Partition { end: start, read_ms: time_ms, ..Partition::default() });
        copy::start_at(partition, start, &name, notes);
        partition.certain = certain.get(&name).copied().unwrap_or(0);
    }
}
