//! Checks that the store has the packs of a restore, and that the disks of the target have room for them.

use std::collections::BTreeSet;

use kalda_client::admin::{ConfigResource, LogDir, ResourceType};
use kalda_client::{Admin, BrokerId};
use kalda_model::{Capacity, CollectTree as _};

use super::point::{History, Snapshot};
use super::topics::Planned;
use crate::error::refuse;
use crate::manifest::{OFFSETS_TOPIC, Piece};
use crate::{Notes, Repository, Result};

pub(crate) const DIRECTORY_MAX: &str = "log.retention.total.bytes";
pub(crate) const FREE_MIN: &str = "log.dir.free.bytes.min";

/// Refuses the `chosen` topics if a pack of theirs is lost or cut.
pub(super) async fn check_packs(
    repository: &Repository,
    snapshot: &Snapshot,
    chosen: &[&str],
) -> Result<()> {
    let sizes = repository.pack_sizes().await?;
    let (mut packs, mut topics) = (BTreeSet::new(), BTreeSet::new());
    for (topic, histories) in chosen.iter().filter_map(|name| snapshot.topics.get(*name)) {
        for piece in histories.iter().flat_map(|it| &it.pieces).filter(|it| !it.is_in(&sizes)) {
            packs.insert(piece.pack);
            topics.insert(topic.name.as_str());
        }
    }
    let Some(first) = packs.first() else { return Ok(()) };
    let groups = topics.remove(OFFSETS_TOPIC).then(|| "--skip groups".to_owned());
    let topics =
        (!topics.is_empty()).then(|| format!("--exclude {}", Vec::from_iter(topics).join(",")));
    refuse(format!(
        "{} of the objects of this backup are missing or cut, such as {}: use another --backup, or restore the rest with {}",
        packs.len(),
        first.key(),
        topics.into_iter().chain(groups).collect::<Vec<_>>().join(" ")
    ))
}

/// Refuses topics that would use the reserve of the disks, or make brokers delete the records of other topics.
pub(super) async fn check_disks(
    admin: &Admin,
    repository: &Repository,
    snapshot: &Snapshot,
    planned: &[Planned],
    notes: Notes<'_>,
) -> Result<()> {
    let names: BTreeSet<_> = planned.iter().map(Planned::name).collect_tree();
    let mut rooms = Vec::new();
    for node in admin.nodes().await? {
        match room(admin, node.id, &names).await {
            Ok(Some(room)) => rooms.push(room),
            Ok(None) => return Ok(()),
            Err(error) => {
                notes(format!("The room on the disks of broker {} is unknown: {error}.", node.id));
                return Ok(());
            }
        }
    }
    rooms.sort_unstable();
    // All replicas; the topics that every broker gets; and the first partition that too few brokers can take.
    let (mut total, mut on_each, mut too_large) = (0, 0, None);
    for topic in planned.iter().filter(|it| it.stays_on_disks()) {
        let sizes =
            sizes(repository, &snapshot.topics[&topic.saved].1, snapshot.times.at_ms).await?;
        let (bytes, replicas) = (sizes.iter().sum::<u64>(), topic.replicas().min(rooms.len()));
        total += bytes * replicas as u64;
        on_each += if replicas >= rooms.len() { bytes } else { 0 };
        let room = rooms.get(rooms.len().saturating_sub(replicas)).copied().unwrap_or(0);
        too_large = too_large.or(sizes.into_iter().find(|size| *size > room).map(|it| (it, room)));
    }
    let all = rooms.iter().fold(0, |sum: u64, room| sum.saturating_add(*room));
    let limits = [
        (total, all, "all brokers together"),
        (on_each, rooms.first().copied().unwrap_or(0), "each broker"),
    ];
    let of_partition = too_large.map(|(size, room)| (size, room, "the brokers of one partition"));
    match limits.into_iter().chain(of_partition).find(|(needed, room, _)| needed > room) {
        None => Ok(()),
        Some((needed, room, place)) => refuse(format!(
            "the restore needs {needed} bytes on {place}, and there is room for {room} within {FREE_MIN} and {DIRECTORY_MAX}: make room, or use --topic or --exclude"
        )),
    }
}

/// Refuses a diskless topic while a broker may not write to its object store.
pub(super) async fn check_store(admin: &Admin, planned: &[Planned]) -> Result<()> {
    let Some(topic) = planned.iter().find(|it| it.is_diskless()) else { return Ok(()) };
    // Apache Kafka does not tell it, and an outage may pass.
    let all = crate::store::status(admin).await.unwrap_or_default();
    match all.into_iter().find_map(|it| it.place.and(it.problem)) {
        Some(problem) => refuse(format!(
            "{} cannot be restored, because it is diskless: {problem}",
            topic.name()
        )),
        None => Ok(()),
    }
}

/// The size of each partition in a log.
async fn sizes(
    repository: &Repository,
    histories: &[History],
    at_ms: Option<i64>,
) -> Result<Vec<u64>> {
    // Earlier releases store only the compressed size, so one piece stands for the others.
    let unsized_pieces =
        histories.iter().flat_map(|it| &it.pieces).filter(|it| it.plain_len.is_none());
    let ratio = match unsized_pieces.max_by_key(|it| it.len) {
        Some(piece) => repository.piece(piece).await?.len() as f64 / piece.len as f64,
        None => 1.0,
    };
    let size = |history: &History| {
        let is_kept =
            |it: &&Piece| it.first < history.certain || at_ms.is_none_or(|ms| it.first_ms <= ms);
        let kept = history.pieces.iter().take_while(is_kept);
        kept.map(|it| it.plain_len.unwrap_or((it.len as f64 * ratio) as u64)).sum()
    };
    Ok(histories.iter().map(size).collect())
}

/// The bytes that a broker can have of the `restored` topics. `None` if it does not tell the size of its disks.
pub(crate) async fn room(
    admin: &Admin,
    broker: BrokerId,
    restored: &BTreeSet<&str>,
) -> Result<Option<u64>> {
    let resource = ConfigResource { kind: ResourceType::Broker, name: broker.to_string() };
    let settings = admin.describe_configs(&resource).await?;
    let [limit, free_min] = [DIRECTORY_MAX, FREE_MIN]
        .map(|name| Capacity::parse(settings.iter().find(|it| it.name == name)?.value.as_ref()?));
    let directories = admin.describe_log_dirs(&[broker]).await?.into_values().flatten();
    let (mut free, mut allowed, mut done) = (0_u64, 0_u64, 0_u64);
    for LogDir { replicas, total_bytes, usable_bytes, .. } in
        directories.filter(|it| it.error.is_none())
    {
        let [Some(total), Some(usable)] =
            [total_bytes, usable_bytes].map(|it| u64::try_from(it?).ok())
        else {
            return Ok(None);
        };
        // Two directories may share a file system. Then the leaders stop the restore at its reserve.
        free += usable.saturating_sub(Capacity::free_min(free_min, total));
        let size = |is_restored: bool| -> u64 {
            let some =
                replicas.iter().filter(|it| restored.contains(&*it.partition.topic) == is_restored);
            some.map(|it| u64::try_from(it.size).unwrap_or(0)).sum()
        };
        done += size(true);
        let left = limit.map_or(u64::MAX, |it| it.of(total).saturating_sub(size(false)));
        allowed = left.saturating_add(allowed);
    }
    // An interrupted restore has written a part already.
    Ok(Some((free + done).min(allowed)))
}
