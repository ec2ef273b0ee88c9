//! Free memory that costs the same for every system.
//!
//! A virtual machine returns free blocks of 2 MiB to its host within seconds, and their next use costs
//! several times the CPU time. A slow system would get more of them than a fast one.
//! <https://docs.kernel.org/mm/free_page_reporting.html>

use std::fs::File;
use std::io::Write as _;
use std::time::Instant;

use rustix::fs::{FallocateFlags, MemfdFlags, fallocate, memfd_create, syncfs};

use crate::Outcome;
use crate::figures::Samples;

const MIB: u64 = 1 << 20;
/// What stays in use of each MiB.
const KEPT_BYTES: u64 = 4096;
/// For the probes, and for the buffers of a load.
const SPARE_BYTES: u64 = 128 * MIB;
/// The size of the writes of most loads.
pub(crate) const WRITE_BYTES: u64 = 64 << 10;
/// The largest free block between two kept pages.
const BLOCK_BYTES_MAX: u64 = MIB / 2;
const PROBE_BYTES: u64 = 16 * MIB;
/// A probe that is this many times slower than the first one got untouched pages.
const SLOWER_MAX: f64 = 2.0;

/// Free memory that was just used. It stays in this machine until the value is dropped.
#[must_use]
pub(crate) struct Touched {
    _kept: File,
    block_bytes: u64,
    /// The seconds of a write to touched pages.
    usual: f64,
}

/// Uses the memory for a load of this size, and frees all but one page of each MiB. So no whole block
/// is free, and the kernel hands out these pieces first. It also waits until the data of earlier loads
/// is on the disk.
pub(crate) fn touch(bytes: u64, write_bytes: u64) -> Outcome<Touched> {
    syncfs(tempfile::tempfile()?)?;
    // The page cache takes blocks as large as a write, so the smaller blocks of a piece are of no use.
    let block_bytes = write_bytes.min(BLOCK_BYTES_MAX);
    // Clients write a quarter more as their warm-up.
    let pieces = (bytes + bytes / 4 + SPARE_BYTES) / (MIB - block_bytes);
    let piece = vec![0x5a; MIB as usize];
    let mut kept = File::from(memfd_create("touched", MemfdFlags::CLOEXEC)?);
    for _ in 0..pieces {
        kept.write_all(&piece)?;
    }
    let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    for at in 0..pieces {
        fallocate(&kept, hole, at * MIB + KEPT_BYTES, MIB - KEPT_BYTES)?;
    }
    Ok(Touched { _kept: kept, block_bytes, usual: probe(block_bytes)? })
}

impl Touched {
    /// Whether touched pages are still left after a load. If not, the load got others too.
    pub(crate) fn has_lasted(self) -> Outcome<bool> {
        Ok(probe(self.block_bytes)? <= self.usual * SLOWER_MAX)
    }
}

/// The seconds of a write to new pages. A median, so that other processes do not count.
fn probe(block_bytes: u64) -> Outcome<f64> {
    let (mut file, piece) = (tempfile::tempfile()?, vec![0x5a; block_bytes as usize]);
    let mut seconds = Samples::default();
    for _ in 0..PROBE_BYTES / block_bytes {
        let started = Instant::now();
        file.write_all(&piece)?;
        seconds.push(started.elapsed().as_secs_f64());
    }
    Ok(seconds.median().ok_or("the probe wrote nothing")?)
}
