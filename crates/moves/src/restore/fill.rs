//! Creates the topics of a restore, and appends their records.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_client::{OffsetSpec, TopicPartition, Uuid};
use kalda_model::CollectTree as _;
use tokio::task::JoinSet;

use super::RestorePlan;
use super::cut::Cut;
use super::erasures::Erasures;
use super::marks::{Mark, Marks};
use super::point::{History, Times};
use super::producers::ProducerIds;
use super::recovered::Recovered;
use super::topics::{self, Planned};
use crate::import::Import;
use crate::leaders::{Leaders, Offsets};
use crate::{Error, Notes, Repository, Result};

/// The most partitions that are filled at the same time.
const PARTITIONS_MAX: usize = 8;

/// What all partitions of a restore share.
pub(super) struct Filling {
    pub(super) leaders: Arc<Leaders>,
    pub(super) repository: Repository,
    pub(super) times: Times,
    pub(super) producers: ProducerIds,
    pub(super) erasures: Arc<Erasures>,
    is_resumed: bool,
    backup: Option<u64>,
}

impl Filling {
    pub(super) fn mark(&self, is_filled: bool) -> Mark {
        Mark { moved_to: self.producers.moved_to, is_filled, backup: self.backup }
    }
}

/// Creates the topics, and returns their end offsets.
pub(super) async fn fill_topics(
    leaders: &Arc<Leaders>,
    repository: &Repository,
    RestorePlan { snapshot, names, views, marks, erasures }: &mut RestorePlan,
    planned: &[Planned],
    recovered: &mut Recovered,
    notes: Notes<'_>,
) -> Result<Offsets> {
    let mut partitions = BTreeMap::new();
    for (saved, name) in names.iter().filter(|(_, name)| !views.contains_key(*name)) {
        let histories = snapshot.topics.remove(saved).map(|(_, it)| it).unwrap_or_default();
        partitions.extend(
            (0..).zip(histories).map(|(at, it)| (TopicPartition::new(name.as_str(), at), it)),
        );
    }
    let continued = recovered.topics.values().flat_map(|it| &it.histories);
    let pieces = partitions.values().chain(continued).flat_map(|history| &history.pieces);
    let blocks = pieces.flat_map(|piece| &piece.producers).copied().collect_tree();
    let producers = match marks.any() {
        Some(mark) => ProducerIds::new(blocks, mark.moved_to),
        None => ProducerIds::reserve(&leaders.admin, blocks).await?,
    };
    if let Some(recovery) = &recovered.recovery {
        recovery.begin(&leaders.admin).await?;
    }
    let ids = topics::create(leaders, planned, notes).await?;
    let filling = Arc::new(Filling {
        leaders: Arc::clone(leaders),
        repository: repository.clone(),
        times: snapshot.times,
        producers,
        erasures: Arc::clone(erasures),
        is_resumed: marks.any().is_some(),
        backup: snapshot.numbers.first().copied(),
    });
    let mut ends = recovered.fill(&filling, marks).await?;
    ends.extend(fill_all(&filling, partitions, &ids, marks).await?);
    let mut kept = leaders.refresh().await?;
    kept.retain(|topic| {
        !ids.contains_key(&topic.name)
            && !recovered.topics.contains_key(&topic.name)
            && views.values().any(|it| *it == topic.name)
    });
    ends.extend(leaders.offsets(&Vec::from_iter(&kept), OffsetSpec::Latest).await?);
    for (view, source) in &*views {
        let of_source = ends.iter().filter(|it| *it.0.topic == **source);
        let of_view = Vec::from_iter(
            of_source.map(|(it, end)| (TopicPartition::new(view.as_str(), it.partition), *end)),
        );
        ends.extend(of_view);
    }
    Ok(ends)
}

/// Returns the end offsets.
async fn fill_all(
    filling: &Arc<Filling>,
    mut partitions: BTreeMap<TopicPartition, History>,
    ids: &BTreeMap<String, Uuid>,
    marks: &Marks,
) -> Result<Offsets> {
    let admin = &filling.leaders.admin;
    let mut ends: Offsets =
        partitions.keys().filter_map(|it| Some((it.clone(), marks.end(it)?))).collect_tree();
    partitions.retain(|partition, _| !ends.contains_key(partition));
    let begun =
        partitions.keys().filter(|it| it.partition == 0).map(|it| (it.clone(), 0)).collect_tree();
    marks.write(admin, &begun, filling.mark(false)).await?;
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
    marks.write(admin, &ends, filling.mark(true)).await?;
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
            let batch = filling.erasures.apply(&name, batch).map_err(damaged)?;
            import.push(filling.producers.apply(batch).map_err(damaged)?).await?;
        }
    }
    for marker in cut.finish() {
        let marker = filling.producers.apply(marker);
        import.push(marker.map_err(|problem| Error::damaged(&name.to_string(), problem))?).await?;
    }
    import.finish(history.start, history.end_min).await
}
