//! Which backups stay, and the removal of the others.
//!
//! It needs no lock. A running backup has a higher number than any finished one, and uses only its
//! own packs and those of the newest finished backup, which always stays. So a pack that no kept
//! backup uses, and that does not belong to a higher number, will never be used again.
//!
//! A backup also stays while it is the last one with the records of a topic. That later ones lack them is no
//! evidence that nobody needs them.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use kalda_client::Boxed;
use kalda_extensions::state::shrink;
use kalda_model::CollectTree as _;
use kalda_records::BatchIter;

use crate::error::refuse;
use crate::manifest::{Manifest, OFFSETS_TOPIC, Pack, Partition, Topic};
use crate::{Error, Repository, Result, Summary};

/// Kafka Streams deletes the records of topics with these words as soon as it has read them. The last two are those of
/// foreign-key joins (`KTableImpl`).
const PURGED: [&str; 3] =
    ["-repartition", "-subscription-registration-", "-subscription-response-"];

/// Which backups stay. The newest always does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Keep {
    /// This many.
    Count(usize),
    /// All that a restore needs to go back this many milliseconds from the newest.
    Age(i64),
}

/// The result of [`Repository::prune`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Pruned {
    /// The number of removed backups.
    pub removed: usize,
    /// Those that stay although they are too old.
    pub held: Vec<Held>,
    /// Whether all stay for now, because a restore reads them.
    pub is_postponed: bool,
}

/// The last backup with some records.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Held {
    /// Its number.
    pub backup: u64,
    /// The topics of these records.
    pub topics: Vec<String>,
}

/// What the backups that stay contain.
#[derive(Default)]
struct Staying {
    packs: BTreeSet<Pack>,
    /// By name.
    topics: BTreeMap<String, Vec<Topic>>,
    newest_ms: i64,
}

impl FromStr for Keep {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<Self, String> {
        let count = text.parse().ok().filter(|count| *count > 0).map(Self::Count);
        count.or(kalda_operations::units::duration_ms(text).map(Self::Age)).ok_or_else(|| {
            format!("{text} is neither a number of backups, such as 7, nor a time, such as 30d")
        })
    }
}

impl Keep {
    /// How many of the oldest backups go.
    fn surplus(self, backups: &[Summary]) -> usize {
        match (self, backups.last()) {
            (_, None) => 0,
            (Self::Count(count), _) => backups.len().saturating_sub(count.max(1)),
            (Self::Age(age_ms), Some(newest)) => {
                let from_ms = newest.time_ms.saturating_sub(age_ms);
                let old = backups.iter().take_while(|backup| backup.time_ms <= from_ms);
                old.count().saturating_sub(1)
            }
        }
    }
}

impl Repository {
    /// Removes the backups that `keep` does not keep, and what interrupted backups have left. Only the owner of the
    /// place may call it, after a backup.
    ///
    /// # Errors
    /// The store fails, or the manifest of a kept backup is damaged.
    pub fn prune(&self, keep: Option<Keep>) -> Boxed<'_, Result<Pruned>> {
        Box::pin(async move {
            let numbers = self.numbers().await?;
            let Some(&newest) = numbers.last() else { return Ok(Pruned::default()) };
            let surplus = match keep {
                None => 0,
                Some(Keep::Count(count)) => numbers.len().saturating_sub(count.max(1)),
                Some(age) => age.surplus(&self.summaries(&numbers).await?),
            };
            if surplus > 0 && self.is_being_restored().await? {
                return Ok(Pruned { is_postponed: true, ..Pruned::default() });
            }
            let (old, kept) = numbers.split_at(surplus);
            // A backup inherits only from the one before it. So if the oldest kept one does not use an older
            // pack, no later one does. Leftovers between it and the newest wait for a later call.
            let oldest = keep.map(|_| kept[0]);
            let is_in_question =
                |number| number == newest || oldest.is_some_and(|oldest| number <= oldest);
            let (mut staying, mut removed, mut held) = (Staying::default(), Vec::new(), Vec::new());
            for number in &oldest.into_iter().chain([newest]).collect_tree::<BTreeSet<_>>() {
                staying.add(self.manifest(*number).await?);
            }
            for &backup in old.iter().rev() {
                let manifest = match self.find_manifest(backup).await {
                    // Nothing can be restored from it.
                    Err(Error::Damaged { .. }) => Manifest::default(),
                    read => read?.unwrap_or_default(),
                };
                let mut topics = Vec::new();
                for topic in &manifest.topics {
                    if !staying.replaces(topic, &manifest.summary)
                        && !self.is_restored(topic, &staying).await
                    {
                        topics.push(topic.name.clone());
                    }
                }
                if topics.is_empty() {
                    removed.push(backup);
                } else {
                    held.insert(0, Held { backup, topics });
                    staying.add(manifest);
                }
            }
            // Manifests go first, so that no backup is listed whose records are missing.
            for number in removed.iter().rev() {
                self.delete_manifest(*number).await?;
            }
            self.delete_packs(is_in_question, &staying.packs).await?;
            Ok(Pruned { removed: removed.len(), held, is_postponed: false })
        })
    }

    /// Removes one backup, with the packs that no other one uses.
    ///
    /// # Errors
    /// It is the newest one, or the store fails.
    pub async fn remove(&self, number: u64) -> Result<()> {
        let (before, next) = self.check_removal(number).await?;
        let used = self.manifest(next).await?.pieces().map(|piece| piece.pack).collect_tree();
        // The backup before it uses all older packs that it uses.
        self.delete_manifest(number).await?;
        self.delete_packs(|it| before < it && it <= number, &used).await
    }

    /// Returns the numbers of the backups before and after one that can be removed. The first is 0 if there is none.
    ///
    /// # Errors
    /// As [`Repository::remove`].
    pub async fn check_removal(&self, number: u64) -> Result<(u64, u64)> {
        self.cluster_id().await?;
        let numbers = self.numbers().await?;
        let Ok(at) = numbers.binary_search(&number) else {
            return refuse(format!("there is no backup {number}"));
        };
        let Some(next) = numbers.get(at + 1) else {
            return refuse(format!("backup {number} is the newest, on which the next one builds"));
        };
        Ok((numbers[..at].last().copied().unwrap_or(0), *next))
    }

    /// Whether a backup that stays has the batches of `old` under another topic id. The end offsets do not show it,
    /// because a topic that was restored from an older backup may have grown since.
    async fn is_restored(&self, old: &Topic, staying: &Staying) -> bool {
        let first = |it: &Partition| it.pieces.first().map(|piece| (piece.first, piece.first_ms));
        'topics: for later in staying.named(&old.name).iter().filter(|it| it.id != old.id) {
            for (at, old) in old.partitions.iter().enumerate() {
                let Some(last) = old.pieces.last() else { continue };
                let Some(later) = later.partitions.get(at).filter(|it| first(it) == first(old))
                else {
                    continue 'topics;
                };
                let batch = self.batch_before(old, last.end).await;
                if batch.is_none() || batch != self.batch_before(later, last.end).await {
                    continue 'topics;
                }
            }
            return true;
        }
        false
    }

    /// The time and the records of the batch that ends at an offset. A restore can change the rest.
    async fn batch_before(&self, partition: &Partition, end: i64) -> Option<(i64, Vec<u8>)> {
        let piece = partition.pieces.iter().find(|it| it.first < end && end <= it.end)?;
        let batches = self.piece(piece).await.ok()?;
        let batch = BatchIter::new(&batches)
            .map_while(std::result::Result::ok)
            .find(|it| it.next_offset().0 == end)?;
        Some((batch.max_timestamp(), batch.payload().to_vec()))
    }

    async fn delete_packs(
        &self,
        is_in_question: impl Fn(u64) -> bool,
        used: &BTreeSet<Pack>,
    ) -> Result<()> {
        let used: BTreeSet<_> = used.iter().map(|pack| pack.key()).collect_tree();
        for (number, object) in self.packs().await? {
            if is_in_question(number) && !used.contains(&object.key) {
                self.delete(&object.key).await?;
            }
        }
        Ok(())
    }
}

impl Staying {
    fn add(&mut self, manifest: Manifest) {
        self.packs.extend(manifest.pieces().map(|piece| piece.pack));
        self.newest_ms = self.newest_ms.max(manifest.summary.time_ms);
        for topic in manifest.topics {
            self.topics.entry(topic.name.clone()).or_default().push(topic);
        }
    }

    fn named(&self, name: &str) -> &[Topic] {
        self.topics.get(name).map_or(&[], |it| it)
    }

    /// Whether they make the topic in the backup `of` unnecessary.
    fn replaces(&self, old: &Topic, of: &Summary) -> bool {
        // The retention in the backup counts, because a later one may be a mistake.
        let has_expired = |partition: &Partition| {
            partition.pieces.iter().all(|piece| {
                let newest_ms = piece.newest_ms.filter(|ms| (0..of.time_ms).contains(ms));
                let age_ms = self.newest_ms.saturating_sub(newest_ms.unwrap_or(of.time_ms));
                old.retention_ms().is_some_and(|retention_ms| age_ms > retention_ms)
            })
        };
        let needed =
            Vec::from_iter(old.partitions.iter().enumerate().filter(|(_, it)| !has_expired(it)));
        needed.is_empty()
            || old.name == OFFSETS_TOPIC
            || self.named(&old.name).iter().any(|later| continues(later, old, &needed, of.time_ms))
    }
}

/// Whether `later` has the records that the `needed` partitions of `old` had at `time_ms`, or newer ones in their place.
fn continues(later: &Topic, old: &Topic, needed: &[(usize, &Partition)], time_ms: i64) -> bool {
    let is_purged = PURGED.iter().any(|word| old.name.to_ascii_lowercase().contains(word));
    if !is_purged && later.partitions.iter().all(|it| it.pieces.is_empty()) {
        return false;
    }
    if later.id == old.id {
        // A backup with a lower limit would soon expire in turn, or has already lost records to it.
        let keeps_as_much = |limit: fn(&Topic) -> Option<i64>| {
            limit(later).unwrap_or(i64::MAX) >= limit(old).unwrap_or(i64::MAX)
        };
        let may_be_emptied = is_purged || old.retention_bytes().is_some();
        let follows = |later: &Partition, old: &Partition| {
            later.end >= old.end
                && (may_be_emptied || later.start < old.end)
                && later.rewound_ms.is_none_or(|ms| ms <= time_ms)
        };
        return keeps_as_much(Topic::retention_ms)
            && keeps_as_much(Topic::retention_bytes)
            && needed
                .iter()
                .all(|(at, old)| later.partitions.get(*at).is_some_and(|it| follows(it, old)));
    }
    let shrunk = later.settings.get(shrink::OFFSETS).and_then(|it| shrink::Shrunk::parse(it));
    shrunk.is_some_and(|it| shrink::is_copy_of(&it.staging, &old.id))
        && later.partitions.iter().all(|it| it.lack.is_none())
}

impl std::fmt::Display for Held {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { backup, topics } = self;
        write!(
            out,
            "Backup {backup} stays, because it is the last with records of {}. `kalda backup remove --backup {backup}` removes it.",
            topics.join(", ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_keeps_the_backup_before_it() {
        let backups =
            [0, 1000, 5000, 9000].map(|time_ms| Summary { time_ms, ..Summary::default() });
        for (text, surplus) in
            [("1", 3), ("9", 0), ("4s", 2), ("5s", 1), ("9s", 0), ("7 days", 0), ("1d", 0)]
        {
            assert_eq!(text.parse::<Keep>().unwrap().surplus(&backups), surplus, "{text}");
        }
        for text in ["0", "0d", "-1h", "", "d", "7 nights", "9223372036854775807d"] {
            assert!(text.parse::<Keep>().is_err(), "{text}");
        }
    }
}
