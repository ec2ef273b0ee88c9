//! Files that keep some bytes and inodes for a restart on a full disk: without them, a node could not write its
//! metadata, and no topic could be deleted.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::{Path, PathBuf};

use kalda_env::{Disk, OpenMode};

/// Kafka ignores it.
const FILE: &str = "kalda-reserve";
/// Enough for the metadata log, the checkpoints and the deletion of topics.
const BYTES: usize = 8 << 20;
const CHUNK_BYTES: usize = 1 << 16;
/// The number of empty files beside it. Enough for a segment and a snapshot of the metadata log, and for the
/// temporary files of the checkpoints.
pub const INODES: u64 = 12;

/// Removes the files that keep what the disk lacks. Returns whether there were any.
///
/// # Errors
/// The disk failed.
pub fn release(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    let (space, mut files) = (disk.space(dir)?, Vec::new());
    if space.has_fewer_inodes_than(INODES) {
        files.extend(empty_files(dir).filter(|file| disk.exists(file)));
    }
    // An earlier release has left no empty files.
    let needs_its_inode = files.is_empty() && space.has_fewer_inodes_than(1);
    if (space.usable < BYTES as u64 || needs_its_inode) && disk.exists(&dir.join(FILE)) {
        files.push(dir.join(FILE));
    }
    files.iter().try_for_each(|file| disk.remove_file(file))?;
    Ok(!files.is_empty())
}

fn empty_files(dir: &Path) -> impl Iterator<Item = PathBuf> {
    (1..=INODES).map(move |number| dir.join(format!("{FILE}-{number}")))
}

/// Fails like a full disk if `bytes` would leave less than half of a released reserve.
pub(crate) fn check_room(disk: &dyn Disk, dir: &Path, bytes: u64) -> io::Result<()> {
    match disk.space(dir).is_ok_and(|it| it.usable < bytes + BYTES as u64 / 2) {
        true => Err(io::ErrorKind::StorageFull.into()),
        false => Ok(()),
    }
}

/// Writes the missing files, unless the disk would then have few inodes, or less free space than
/// `free_min`. A file with other content is replaced, because it may take no space.
///
/// # Errors
/// The disk failed.
pub fn keep(disk: &dyn Disk, dir: &Path, free_min: u64) -> io::Result<()> {
    let (space, file) = (disk.space(dir)?, dir.join(FILE));
    if space.usable < free_min + 2 * BYTES as u64 || space.has_fewer_inodes_than(8 * INODES) {
        return Ok(());
    }
    if space.inodes.is_some() {
        for empty in empty_files(dir).filter(|empty| !disk.exists(empty)) {
            disk.open(&empty, OpenMode::Create)?;
        }
    }
    if is_complete(disk, &file)? {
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
