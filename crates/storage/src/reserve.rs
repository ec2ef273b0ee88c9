//! A file that keeps some space for a restart on a full disk: without it, a node could not write its
//! metadata, and no topic could be deleted.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::Path;

use kalda_env::{Disk, OpenMode};

/// Kafka ignores it.
const FILE: &str = "kalda-reserve";
/// Enough for the metadata log, the checkpoints and the deletion of topics.
const BYTES: usize = 8 << 20;
const CHUNK_BYTES: usize = 1 << 16;

/// Removes the file if the disk has less free space than the file keeps. Returns whether it did so.
///
/// # Errors
/// The disk failed.
pub fn release(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    let file = dir.join(FILE);
    if !disk.exists(&file) || disk.space(dir)?.usable >= BYTES as u64 {
        return Ok(false);
    }
    disk.remove_file(&file)?;
    Ok(true)
}

/// Fails like a full disk if `bytes` would leave less than half of a released reserve.
pub(crate) fn check_room(disk: &dyn Disk, dir: &Path, bytes: u64) -> io::Result<()> {
    // Some file systems report no sizes.
    match disk.space(dir).is_ok_and(|it| it.total > 0 && it.usable < bytes + BYTES as u64 / 2) {
        true => Err(io::ErrorKind::StorageFull.into()),
        false => Ok(()),
    }
}

/// Writes the file, unless it is complete or the disk would then have less free space than
/// `free_min`. A file with other content is replaced, because it may take no space.
///
/// # Errors
/// The disk failed.
pub fn keep(disk: &dyn Disk, dir: &Path, free_min: u64) -> io::Result<()> {
    let file = dir.join(FILE);
    if disk.space(dir)?.usable < free_min + 2 * BYTES as u64 || is_complete(disk, &file)? {
        return Ok(());
    }
    let written = disk.open(&file, OpenMode::Create)?;
    let mut chunk = vec![0; CHUNK_BYTES];
    // The beginning comes last, and so stands for the whole.
    let outcome = (0..BYTES as u64).step_by(CHUNK_BYTES).skip(1).chain([0]).try_for_each(|at| {
        fill(&mut chunk, &file, at);
        written.write_all_at(&chunk, at)
    });
    if outcome.is_err() {
        disk.remove_file(&file)?;
    }
    outcome
}

fn is_complete(disk: &dyn Disk, file: &Path) -> io::Result<bool> {
    if !disk.len(file).is_ok_and(|len| len >= BYTES as u64) {
        return Ok(false);
    }
    let (mut found, mut wanted) = ([0; 16], [0; 16]);
    disk.open(file, OpenMode::Read)?.read_exact_at(&mut found, 0)?;
    fill(&mut wanted, file, 0);
    Ok(found == wanted)
}

/// The content from `position` on: noise, which ZFS and btrfs can neither compress nor share between
/// log directories.
fn fill(bytes: &mut [u8], file: &Path, position: u64) {
    let mut hasher = DefaultHasher::new();
    (file, position).hash(&mut hasher);
    // Marsaglia's xorshift, because a hash for each word delays the start.
    let mut noise = hasher.finish() | 1;
    for word in bytes.as_chunks_mut::<8>().0 {
        noise ^= noise << 13;
        noise ^= noise >> 7;
        noise ^= noise << 17;
        *word = noise.to_le_bytes();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use kalda_env::FsDisk;

    use super::*;

    #[test]
    fn the_reserve_never_repeats_itself_whatever_was_there_before() {
        for before in [None, Some(vec![0xa5; BYTES]), Some(vec![7; 100])] {
            let dir = tempfile::tempdir().unwrap();
            let file = dir.path().join(FILE);
            before.inspect(|it| std::fs::write(&file, it).unwrap());
            keep(&FsDisk, dir.path(), 0).unwrap();
            let bytes = std::fs::read(&file).unwrap();
            let samples: BTreeSet<_> = bytes.chunks(8).step_by(64).collect();
            assert_eq!(samples.len(), BYTES / 8 / 64);
            assert!(is_complete(&FsDisk, &file).unwrap());
        }
    }
}
