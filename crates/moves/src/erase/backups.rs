//! Erases records from all backups in a repository. Every backup can be restored after each step:
//!
//! 1. A piece with selected records gets a copy without them, in unused bytes of its own pack.
//! 2. The manifests name the copies.
//! 3. All bytes that no manifest names become zeros, and packs without a piece go.
//!
//! No piece changes its pack, so the rules by which packs are removed still hold.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kalda_bucket::BucketError;
use kalda_records::erase::{self, Erased};

use super::Order;
use crate::manifest::{Manifest, Pack, Piece};
use crate::{Error, Repository, Result};

/// The position and the length of a piece in its pack.
type Span = (u64, u64);

/// The pieces of all backups.
#[derive(Default)]
struct Inventory {
    used: BTreeMap<Pack, BTreeSet<Span>>,
    /// The pieces that may have selected records, with their partitions.
    suspects: BTreeMap<Pack, BTreeMap<Span, (i32, Piece)>>,
}

impl Repository {
    /// Erases the records of an order from the topic with this id. Returns the number of removed copies.
    /// It can be repeated after any error. A backup that runs at the same time fails.
    ///
    /// # Errors
    /// The store fails, an object is damaged, or the backups are those of another cluster.
    pub async fn erase(&self, cluster_id: &str, topic_id: &str, order: &Order) -> Result<u64> {
        self.claim(cluster_id).await?;
        self.note_erasure().await?;
        // It names pieces that are about to move.
        self.delete_progress(self.numbers().await?.pop().unwrap_or(0) + 1).await?;
        let Inventory { mut used, suspects } = self.inventory(topic_id, order).await?;
        let (mut count, mut moved) = (0, BTreeMap::new());
        for (pack, suspects) in suspects {
            let Some(content) = self.pack(&pack.key()).await? else { continue };
            let (mut content, used) = (content.to_vec(), used.entry(pack).or_default());
            let moved_before = moved.len();
            for (span, (partition, mut piece)) in suspects {
                let mut erased = Erased::default();
                let Some(rest) = self.rest_of(&content, &piece, (order, partition), &mut erased)?
                else {
                    continue;
                };
                // The sealed length does not depend on the place.
                piece.len = self.seal("", &rest)?.len() as u64;
                piece.at = free_position(used, piece.len);
                let (at, end) = (piece.at as usize, (piece.at + piece.len) as usize);
                content.resize(content.len().max(end), 0);
                content[at..end].copy_from_slice(&self.seal(&piece.place(), &rest)?);
                used.insert((piece.at, piece.len));
                moved.insert((pack, span), (piece.at, piece.len));
                count += erased.count;
            }
            if moved.len() > moved_before {
                self.put(&pack.key(), content.into()).await?;
            }
        }
        self.name_copies(&moved).await?;
        self.note_erasure().await?;
        self.blank_unused(&self.inventory(topic_id, order).await?.used).await?;
        self.note_erasure().await?;
        Ok(count)
    }

    async fn inventory(&self, topic_id: &str, order: &Order) -> Result<Inventory> {
        let mut all = Inventory::default();
        for number in self.numbers().await? {
            let manifest = self.manifest(number).await?;
            for piece in manifest.pieces() {
                all.used.entry(piece.pack).or_default().insert((piece.at, piece.len));
            }
            let topics = manifest.topics.into_iter().filter(|topic| topic.id == topic_id);
            for (index, partition) in (0..).zip(topics.flat_map(|topic| topic.partitions)) {
                let Some(offsets) = order.selection(index).map(|it| it.offsets()) else { continue };
                let overlaps = |it: &Piece| it.first < offsets.end.0 && it.end > offsets.start.0;
                for piece in partition.pieces.into_iter().filter(overlaps) {
                    let of_pack = all.suspects.entry(piece.pack).or_default();
                    of_pack.insert((piece.at, piece.len), (index, piece));
                }
            }
        }
        Ok(all)
    }

    /// The batches of a piece after the erasure; `None` if they stay as they are.
    fn rest_of(
        &self,
        pack: &[u8],
        piece: &Piece,
        (order, partition): (&Order, i32),
        erased: &mut Erased,
    ) -> Result<Option<Vec<u8>>> {
        let Some(selection) = order.selection(partition) else { return Ok(None) };
        let sealed = pack.get(piece.at as usize..).and_then(|it| it.get(..piece.len as usize));
        let sealed = sealed.ok_or_else(|| BucketError::Short(piece.pack.key()))?;
        let rest = erase::from_batches(&self.unseal(&piece.place(), sealed)?, &*selection, erased);
        Ok(rest.map_err(|error| Error::damaged(&piece.place(), error))?.changed)
    }

    async fn name_copies(&self, moved: &BTreeMap<(Pack, Span), Span>) -> Result<()> {
        for number in self.numbers().await?.into_iter().filter(|_| !moved.is_empty()) {
            let mut manifest: Manifest = self.manifest(number).await?;
            let mut has_changed = false;
            let partitions = manifest.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            for piece in partitions.flat_map(|partition| &mut partition.pieces) {
                if let Some(span) = moved.get(&(piece.pack, (piece.at, piece.len))) {
                    ((piece.at, piece.len), has_changed) = (*span, true);
                }
            }
            if has_changed {
                self.replace_manifest(&manifest).await?;
            }
        }
        Ok(())
    }

    /// Unused bytes may be records of any topic that retention has passed, or of an interrupted backup.
    async fn blank_unused(&self, used: &BTreeMap<Pack, BTreeSet<Span>>) -> Result<()> {
        let used: BTreeMap<_, _> = used.iter().map(|(pack, spans)| (pack.key(), spans)).collect();
        for (_, object) in self.packs().await? {
            let Some(spans) = used.get(&object.key) else {
                self.delete(&object.key).await?;
                continue;
            };
            if spans.iter().map(|(_, len)| len).sum::<u64>() >= object.size {
                continue;
            }
            let Some(old) = self.pack(&object.key).await? else { continue };
            let mut new = Vec::new();
            for (at, len) in spans.iter().map(|(at, len)| (*at as usize, *len as usize)) {
                new.resize(at.min(old.len()), 0);
                new.extend_from_slice(&old[new.len()..at.saturating_add(len).min(old.len())]);
            }
            if old != new {
                self.put(&object.key, new.into()).await?;
            }
        }
        Ok(())
    }

    /// A lost pack has no records.
    async fn pack(&self, key: &str) -> Result<Option<Bytes>> {
        match self.read(key).await {
            Err(Error::Store(BucketError::Missing(_))) => Ok(None),
            read => read.map(Some),
        }
    }
}

/// The first position from which `len` bytes are unused.
fn free_position(used: &BTreeSet<Span>, len: u64) -> u64 {
    let mut position = 0;
    for (at, taken) in used {
        if position + len <= *at {
            break;
        }
        position = position.max(at + taken);
    }
    position
}
