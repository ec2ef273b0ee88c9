//! Block devices: what one has written, and one with the latency and the limits of a disk of a cloud.

use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::{fmt, fs};

use rustix::fs::{major, minor};
use tempfile::TempDir;

use crate::Outcome;

/// What a common disk of a cloud allows: gp3 of AWS. Reads count too.
pub(super) const WRITES_PER_S: u32 = 3_000;
pub(super) const MIB_PER_S: u64 = 125;
const SIZE_MIB: u32 = 4_000;

/// What a device has written since the machine started.
pub(super) struct Written {
    pub(super) writes: f64,
    pub(super) bytes: f64,
}

/// The writes of the device that has `path`. <https://docs.kernel.org/block/stat.html>
pub(super) fn written(path: &Path) -> Outcome<Written> {
    let stat = fs::read_to_string(format!("/sys/dev/block/{}/stat", number(path)?))?;
    let field = |index: usize| -> Outcome<f64> {
        Ok(stat.split_whitespace().nth(index).ok_or("the device has too few counters")?.parse()?)
    };
    Ok(Written { writes: field(4)?, bytes: field(6)? * 512.0 })
}

fn number(path: &Path) -> Outcome<String> {
    let device = fs::metadata(path)?.dev();
    Ok(format!("{}:{}", major(device), minor(device)))
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Kind {
    pub(super) file_system: &'static str,
    pub(super) latency_ms: u32,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {} ms", self.file_system, self.latency_ms)
    }
}

/// A mounted disk whose contents are in memory. Dropping it removes it.
pub(super) struct Device {
    pub(super) path: PathBuf,
    /// Runs `device.sh`.
    script: Child,
    _home: TempDir,
}

impl Device {
    pub(super) fn create(kind: Kind) -> Outcome<Self> {
        Self::with_size(kind, SIZE_MIB)
    }

    pub(super) fn with_size(kind: Kind, size_mib: u32) -> Outcome<Self> {
        let home = tempfile::tempdir()?;
        let source = include_str!("../../../../conformance/fixtures/cloud_disk.c");
        fs::write(home.path().join("cloud_disk.c"), source)?;
        let limits = format!("{size_mib} {} {WRITES_PER_S} {MIB_PER_S}", kind.latency_ms);
        let mut command = Command::new("sh");
        command.args(["-c", include_str!("device.sh"), "device.sh", kind.file_system]);
        command.args(limits.split(' ')).current_dir(&home);
        let mut script = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = script.stdout.take().ok_or("sh has no output")?;
        let device = Self { path: home.path().join("disk"), script, _home: home };
        match BufReader::new(output).lines().next().transpose()?.as_deref() {
            Some("mounted") => Ok(device),
            _ => Err("the disk needs root, FUSE, a C compiler, xfsprogs and e2fsprogs".into()),
        }
    }

    /// Waits until the disk has all that was written.
    pub(super) fn sync(&self) -> Outcome<()> {
        Ok(rustix::fs::syncfs(fs::File::open(&self.path)?)?)
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        // This closes its input first. The script prints its own errors.
        let _ = self.script.wait();
    }
}
