//! A file that keeps some space for a restart on a full disk: without it, a node could not write its
//! metadata, and no topic could be deleted.

use std::io;
use std::path::Path;

use kalda_env::{Disk, OpenMode};

/// Kafka ignores it.
const FILE: &str = "kalda-reserve";
/// Enough for the metadata log, the checkpoints and the deletion of topics.
const BYTES: usize = 8 << 20;

/// Removes the file if the disk has less free space than it keeps. Returns whether it did so.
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

/// Writes the file, unless it exists or the disk would then have less free space than `free_min`.
///
/// # Errors
/// The disk failed.
pub fn keep(disk: &dyn Disk, dir: &Path, free_min: u64) -> io::Result<()> {
    let file = dir.join(FILE);
    if disk.exists(&file) || disk.space(dir)?.usable < free_min + 2 * BYTES as u64 {
        return Ok(());
    }
    let written = disk.open(&file, OpenMode::Create)?;
    let chunk = vec![0xa5; 1 << 16];
    let mut positions = (0..BYTES).step_by(chunk.len());
    let outcome = positions.try_for_each(|position| written.write_all_at(&chunk, position as u64));
    if outcome.is_err() {
        // A part of it would look like the whole.
        disk.remove_file(&file)?;
    }
    outcome
}
