//! Reads backups back, and checks every batch as a leader does when it is restored.

use std::collections::{BTreeMap, BTreeSet};

use kalda_bucket::BucketError;
use kalda_model::Offset;
use kalda_records::{BatchIter, ImportedBatches};

use crate::error::refuse;
use crate::manifest::{Manifest, OFFSETS_TOPIC, Pack, Piece};
use crate::{Error, Repository, Result};

const DECOMPRESSED_BYTES_MAX: usize = 1 << 30;

/// The result of a verification.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Verified {
    /// The number of backups.
    pub backups: usize,
    /// The number of records and markers. Those that backups share count once.
    pub records: u64,
    /// Their stored size.
    pub bytes: u64,
    /// What is missing or damaged, and which backups and partitions need it.
    pub problems: Vec<String>,
    /// The records that the cluster had, and that the backups never got.
    pub gaps: Vec<String>,
}

/// The partition of a piece, and the first and the last backup that has it.
type Use = (String, u64, u64);

/// Checks one backup, or all of them.
///
/// # Errors
/// The store fails, or the key is wrong. Damage is not an error: it is in the result.
pub async fn verify(repository: &Repository, only: Option<u64>) -> Result<Verified> {
    repository.cluster_id().await?;
    let mut numbers = repository.numbers().await?;
    loop {
        let verified = verify_among(repository, numbers.clone(), only).await;
        if verified.as_ref().is_ok_and(|it| it.problems.is_empty()) {
            return verified;
        }
        // A backup that `--keep` has removed meanwhile is not damaged.
        let left = repository.numbers().await?;
        if numbers.extract_if(.., |number| !left.contains(number)).count() == 0 {
            return verified;
        }
        if numbers.is_empty() {
            return refuse("these backups were removed during the verification; try again");
        }
    }
}

async fn verify_among(
    repository: &Repository,
    mut numbers: Vec<u64>,
    only: Option<u64>,
) -> Result<Verified> {
    numbers.retain(|number| only.is_none_or(|only| only == *number));
    if numbers.is_empty() {
        let which = only.map_or("finished backup".to_owned(), |number| format!("backup {number}"));
        return refuse(format!("there is no {which} at this URL"));
    }
    let mut verified = Verified { backups: numbers.len(), ..Verified::default() };
    let mut packs: BTreeMap<Pack, BTreeMap<Piece, Use>> = BTreeMap::new();
    let mut before: Option<Manifest> = None;
    for number in numbers {
        let read =
            async { repository.summaries(&[number]).await.and(repository.manifest(number).await) };
        let manifest = match damage(read.await)? {
            Ok(manifest) => manifest,
            Err(problem) => {
                verified.problems.push(format!("backup {number}: {problem}"));
                continue;
            }
        };
        let earlier = before.take().filter(|it| it.summary.number + 1 == number);
        verified.gaps.extend(gaps(earlier.as_ref(), &manifest));
        for topic in &before.insert(manifest).topics {
            for (index, partition) in topic.partitions.iter().enumerate() {
                let name = format!("{}-{index}", topic.name);
                if !partition.pieces.is_sorted_by(|a, b| a.end <= b.first) {
                    verified.problems.push(format!("backup {number}, {name}: its pieces overlap"));
                }
                for piece in &partition.pieces {
                    let pieces = packs.entry(piece.pack).or_default();
                    // An earlier release drops these fields of a piece that it inherits.
                    let piece = Piece {
                        plain_len: None,
                        newest_ms: None,
                        last_marker_ms: None,
                        ..piece.clone()
                    };
                    pieces.entry(piece).or_insert((name.clone(), number, number)).2 = number;
                }
            }
        }
    }
    repository.meter().on_due(packs.values().flat_map(BTreeMap::keys).map(|it| it.len).sum());
    for (pack, pieces) in packs {
        let content = damage(repository.read(&pack.key()).await)?;
        let mut problems = BTreeSet::new();
        for (piece, (name, first, last)) in pieces {
            repository.meter().on_done(piece.len);
            match content
                .as_ref()
                .map_err(Error::clone)
                .and_then(|it| check(repository, it, &piece))
            {
                Ok(records) => {
                    (verified.records, verified.bytes) =
                        (verified.records + records, verified.bytes + piece.len)
                }
                Err(problem) => drop(problems.insert(format!(
                    "backups {first} to {last}, {name}, offsets {} to {}: {problem}",
                    piece.first,
                    piece.end - 1
                ))),
            }
        }
        verified.problems.extend(problems);
    }
    Ok(verified)
}

/// What a backup could not read, and what was deleted between it and the one before.
fn gaps(earlier: Option<&Manifest>, later: &Manifest) -> Vec<String> {
    let (number, mut gaps) = (later.summary.number, Vec::new());
    let mut known = earlier.map(Manifest::by_id).unwrap_or_default();
    for topic in &later.topics {
        let old = known.remove(&topic.identity()).map_or(&[][..], |it| &it.partitions);
        for (index, partition) in topic.partitions.iter().enumerate() {
            let name = format!("backup {number}, {}-{index}", topic.name);
            if let Some(old) = old.get(index).filter(|old| old.end < partition.start) {
                let (first, last) = (old.end, partition.start - 1);
                gaps.push(format!(
                    "{name}: the offsets {first} to {last} were deleted before a backup saved them"
                ));
            }
            if let Some(lack) = &partition.lack {
                gaps.push(format!(
                    "{name}: it ends at offset {}, because {}",
                    partition.end, lack.cause
                ));
            }
        }
    }
    for (_, name) in known.into_keys().filter(|(_, name)| *name != OFFSETS_TOPIC) {
        let fate = if later.left_out.contains_key(name) {
            "is left out"
        } else {
            "was deleted or replaced"
        };
        gaps.push(format!("backup {number}, {name}: the topic {fate}, so its records after backup {} are not saved", number - 1));
    }
    gaps
}

/// Separates damage from failures of the store.
fn damage<T>(read: Result<T>) -> Result<Result<T>> {
    match read {
        Err(
            Error::Damaged { .. } | Error::Store(BucketError::Missing(_) | BucketError::Short(_)),
        ) => Ok(read),
        other => other.map(Ok),
    }
}

/// Returns the number of records.
fn check(repository: &Repository, pack: &[u8], piece: &Piece) -> Result<u64> {
    let place = piece.place();
    let sealed = pack.get(piece.at as usize..).and_then(|rest| rest.get(..piece.len as usize));
    let batches = repository.unseal(&place, sealed.ok_or(BucketError::Short(piece.pack.key()))?)?;
    let (mut end, mut records) = (Offset(piece.first), 0);
    for batch in BatchIter::new(&batches) {
        let view = batch.map_err(|error| Error::damaged(&place, error))?;
        let after = end.max(view.base_offset());
        let valid = ImportedBatches::validate(view.bytes(), after, DECOMPRESSED_BYTES_MAX);
        let valid = valid.map_err(|error| Error::damaged(&place, error))?;
        (end, records) = (valid.end(), records + valid.count() as u64);
    }
    if end.0 == piece.end {
        Ok(records)
    } else {
        Err(Error::damaged(&place, "it has other offsets"))
    }
}
