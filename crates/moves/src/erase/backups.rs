//! Erases records from all backups in a repository. Every backup can be restored after each step:
//!
//! 1. A piece with selected records gets a copy without them, in unused bytes of its own pack.
//! 2. The manifests name the copies.
//! 3. All bytes that no manifest names become zeros, and packs without a piece go.
//!
//! No piece changes its pack, so the rules by which packs are removed still hold.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kalda_bucket::BucketError;
use kalda_client::Boxed;
use kalda_model::CollectTree as _;
use kalda_records::erase::{self, Erased, Selection};

use super::Order;
use crate::manifest::{Manifest, Pack, Piece};
use crate::{Error, Repository, Result};

/// The position and the length of a piece in its pack.
type Span = (u64, u64);

/// The pieces of all backups.
#[derive(Default)]
struct Inventory {
    used: BTreeMap<Pack, BTreeSet<Span>>,
    /// The pieces that may have selected records.
    suspects: BTreeMap<Pack, BTreeMap<Span, Suspect>>,
    unreached: BTreeSet<u64>,
}

type Suspect = (Arc<dyn Selection>, Piece);

/// The topic of an order.
#[derive(Clone, Copy, Debug)]
pub struct ErasedTopic<'a> {
    /// The id of its cluster.
    pub cluster_id: &'a str,
    /// Its name. Earlier topics had the same before a shrink, a restore or a deletion.
    pub name: &'a str,
    /// Its id.
    pub id: &'a str,
    /// Its ids before shrinks, under whichever name.
    pub earlier_ids: &'a [String],
}

/// What an erasure has done in the backups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ErasedInBackups {
    /// The number of removed copies.
    pub count: u64,
    /// The backups with an earlier topic of this name, if the order names an offset. It means nothing there.
    pub unreached: BTreeSet<u64>,
}

impl Inventory {
    fn suspect(&mut self, selection: &Arc<dyn Selection>, pieces: Vec<Piece>) {
        let offsets = selection.offsets();
        for piece in
            pieces.into_iter().filter(|it| it.first < offsets.end.0 && it.end > offsets.start.0)
        {
            let of_pack = self.suspects.entry(piece.pack).or_default();
            of_pack.insert((piece.at, piece.len), (Arc::clone(selection), piece));
        }
    }
}

impl Repository {
    /// Erases the records of an order from its topic, and from earlier topics of the same name.
    /// It can be repeated after any error. A backup that runs at the same time fails.
    ///
    /// # Errors
    /// The store fails, an object is damaged, or the backups are those of another cluster.
    pub fn erase<'a>(
        &'a self,
        topic: ErasedTopic<'a>,
        order: &'a Order,
    ) -> Boxed<'a, Result<ErasedInBackups>> {
        Box::pin(async move {
            self.claim(topic.cluster_id).await?;
            self.note_erasure().await?;
            // It names pieces that are about to move.
            self.delete_progress(self.numbers().await?.pop().unwrap_or(0) + 1).await?;
            let Inventory { mut used, suspects, unreached } = self.inventory(topic, order).await?;
            let (mut count, mut moved) = (0, BTreeMap::new());
            for (pack, suspects) in suspects {
                let Some(content) = self.pack(&pack.key()).await? else { continue };
                let (mut content, used) = (content.to_vec(), used.entry(pack).or_default());
                let moved_before = moved.len();
                for (span, (selection, mut piece)) in suspects {
                    let mut erased = Erased::default();
                    let Some(rest) = self.rest_of(&content, &piece, &*selection, &mut erased)?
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
            self.blank_unused(&self.inventory(topic, order).await?.used).await?;
            self.note_erasure().await?;
            Ok(ErasedInBackups { count, unreached })
        })
    }

    async fn inventory(&self, wanted: ErasedTopic<'_>, order: &Order) -> Result<Inventory> {
        let mut all = Inventory::default();
        for number in self.numbers().await? {
            let manifest = self.manifest(number).await?;
            for piece in manifest.pieces() {
                all.used.entry(piece.pack).or_default().insert((piece.at, piece.len));
            }
            for topic in manifest.topics.into_iter().filter(|it| {
                it.id == wanted.id || it.name == wanted.name || wanted.earlier_ids.contains(&it.id)
            }) {
                let is_earlier = topic.id != wanted.id;
                for (index, partition) in (0..).zip(topic.partitions) {
                    let selection = if is_earlier {
                        order.selection_of_earlier_topic()
                    } else {
                        order.selection(index)
                    };
                    match selection {
                        Some(selection) => all.suspect(&selection, partition.pieces),
                        None if is_earlier && !partition.pieces.is_empty() => {
                            _ = all.unreached.insert(number)
                        }
                        None => {}
                    }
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
        selection: &dyn Selection,
        erased: &mut Erased,
    ) -> Result<Option<Vec<u8>>> {
        let sealed = pack.get(piece.at as usize..).and_then(|it| it.get(..piece.len as usize));
        let sealed = sealed.ok_or_else(|| BucketError::Short(piece.pack.key()))?;
        let rest = erase::from_batches(&self.unseal(&piece.place(), sealed)?, selection, erased);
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
        let used: BTreeMap<_, _> =
            used.iter().map(|(pack, spans)| (pack.key(), spans)).collect_tree();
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
