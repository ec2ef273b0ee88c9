//! What a backup finds before it writes anything: the earlier backups, and whether the cluster continues them.

use std::collections::BTreeSet;

use bytes::Bytes;
use kalda_client::admin::TopicDescription;
use kalda_client::{OffsetSpec, TopicPartition};
use kalda_extensions::state::life::Stamp;
use kalda_model::CollectTree as _;

use super::continuity::{self, Doubt};
use super::readable::Readable;
use crate::leaders::Offsets;
use crate::manifest::Manifest;
use crate::owner::{self, BEGAN_ANEW, Owner};
use crate::{Error, Notes, Repository, Result, topic_settings};

pub(super) struct Outset {
    pub(super) cluster_id: String,
    pub(super) stamp: Option<Stamp>,
    pub(super) owner: Option<Owner>,
    pub(super) last_erasure: Bytes,
    /// The number of the new backup.
    pub(super) number: u64,
    /// The newest backup that can be read, and what an interrupted one has saved since.
    pub(super) previous: Option<Manifest>,
    pub(super) progress: Option<Manifest>,
    /// The topics and their high watermarks.
    pub(super) topics: Vec<TopicDescription>,
    pub(super) ends: Offsets,
    /// The partitions whose logs do not continue `previous`.
    pub(super) rewound: BTreeSet<TopicPartition>,
}

impl Outset {
    /// Refuses a cluster that does not own the place. It reads the store first, because another backup that ends
    /// meanwhile would be ahead of what the cluster has told.
    pub(super) async fn read(
        repository: &Repository,
        readable: &mut Readable,
        notes: Notes<'_>,
    ) -> Result<Self> {
        let admin = readable.leaders.admin.clone();
        let cluster_id = admin.describe_cluster().await?.cluster_id.unwrap_or_default();
        repository.admit(&cluster_id).await?;
        let last_erasure = repository.last_erasure().await?;
        let (owner, numbers) = (Owner::read(repository).await?, repository.numbers().await?);
        let number = numbers.last().map_or(1, |newest| newest + 1);
        let previous = newest_intact(repository, &numbers, notes).await?;
        let progress = repository.progress(number).await?;

        let after = owner.as_ref().map_or(0, |it| it.after);
        let binding = previous.as_ref().filter(|it| it.summary.number > after);
        let stamps = [owner.as_ref().map(|it| &it.stamp), binding.map(|it| &it.stamp)];
        let stamps: Vec<_> = stamps.into_iter().flatten().flatten().collect();
        let life = owner::check_life(&admin, repository, &stamps).await?;
        let topics = readable.leaders.refresh().await?;
        if let Some(binding) = binding.filter(|it| it.stamp.is_none() || life.is_none()) {
            let own = &numbers[numbers.partition_point(|number| *number <= after)..];
            check_topic_ids(repository, (own, binding), &topics).await?;
        }
        let is_binding = binding.is_some();
        let ends = readable.offsets(&topics.iter().collect::<Vec<_>>(), OffsetSpec::Latest).await?;
        let (stamp, rewound) = (life.map(|it| it.stamp()), BTreeSet::new());
        let mut outset = Self {
            cluster_id,
            stamp,
            owner,
            last_erasure,
            number,
            previous,
            progress,
            topics,
            ends,
            rewound,
        };
        if let Some(previous) = &outset.previous {
            outset.rewound = outset.diverged(readable, previous).await;
            if is_binding {
                check_losses(repository, readable, previous, &outset.rewound).await?;
            } else {
                // A recovery may have lost their first records, so `--keep` must not take that for retention.
                let starts =
                    readable.offsets(&Vec::from_iter(&outset.topics), OffsetSpec::Earliest).await?;
                outset.rewound.extend(continuity::shortened(previous, &outset.topics, &starts));
            }
        }
        Ok(outset)
    }

    /// Reads the topics and their high watermarks again, before the backup chooses a later time.
    pub(super) async fn advance(&mut self, readable: &mut Readable) -> Result<()> {
        self.topics = readable.leaders.refresh().await?;
        self.ends = readable.offsets(&Vec::from_iter(&self.topics), OffsetSpec::Latest).await?;
        Ok(())
    }

    /// Whether no backup was made since an operator has handed the place to this cluster.
    pub(super) fn is_taken_over(&self) -> bool {
        let previous = self.previous.as_ref().map(|it| it.summary.number);
        self.owner.as_ref().zip(previous).is_some_and(|(owner, previous)| previous <= owner.after)
    }

    /// The partitions whose logs do not continue what is `saved`.
    pub(super) async fn diverged(
        &self,
        readable: &Readable,
        saved: &Manifest,
    ) -> BTreeSet<TopicPartition> {
        let doubt = if self.is_taken_over() { Doubt::Counts } else { Doubt::IsIgnored };
        continuity::diverged(&readable.leaders, saved, (&self.topics, &self.ends), doubt).await
    }
}

async fn newest_intact(
    repository: &Repository,
    numbers: &[u64],
    notes: Notes<'_>,
) -> Result<Option<Manifest>> {
    for number in numbers.iter().rev() {
        match repository.manifest(*number).await {
            Err(error @ Error::Damaged { .. }) => {
                notes(format!("All records are copied again, because {error}."));
            }
            read => return read.map(Some),
        }
    }
    Ok(None)
}

/// Without a life on both sides, the topics must tell: a cluster that has begun anew has none of their ids.
async fn check_topic_ids(
    repository: &Repository,
    (numbers, newest): (&[u64], &Manifest),
    topics: &[TopicDescription],
) -> Result<()> {
    // With an earlier release, an empty cluster may have added backups already.
    let Some(last) = repository.last_with_topics(numbers).await? else { return Ok(()) };
    let older = match last.number < newest.summary.number {
        true => newest_intact(repository, &[last.number], &drop).await?,
        false => None,
    };
    let saved = older.as_ref().unwrap_or(newest).by_id();
    match topics.iter().any(|it| saved.contains_key(&(&*it.id.to_string(), &*it.name))) {
        true => Ok(()),
        false => Err(owner::refusal(
            repository,
            &format!("{BEGAN_ANEW}: it has no topic of backup {}", last.number),
        )),
    }
}

/// An operator who allows unclean elections has accepted that a log loses records.
async fn check_losses(
    repository: &Repository,
    readable: &Readable,
    previous: &Manifest,
    rewound: &BTreeSet<TopicPartition>,
) -> Result<()> {
    let names: BTreeSet<_> = rewound.iter().map(|it| it.topic.to_string()).collect_tree();
    let settings = topic_settings::read(&readable.leaders.admin, &Vec::from_iter(names)).await?;
    let is_loss =
        |it: &&TopicPartition| settings.get(&*it.topic).is_some_and(|it| !it.allows_unclean);
    let Some(lost) = rewound.iter().find(is_loss) else { return Ok(()) };
    Err(owner::refusal(
        repository,
        &format!(
            "has gone back: {lost} has lost records of backup {}, as after a start from a snapshot of a disk or an unclean election",
            previous.summary.number
        ),
    ))
}
