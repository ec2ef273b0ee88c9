//! Block devices: what one has written, and one with a limit of writes, as a disk of a cloud has.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{major, minor};
use tempfile::TempDir;

use crate::Outcome;

/// A limit of the root group holds for the kernel's own threads too, so for all writes of a device. It counts
/// a sync as a write. <https://docs.kernel.org/admin-guide/cgroup-v1/blkio-controller.html>
const LIMIT: &str = "/sys/fs/cgroup/blkio/blkio.throttle.write_iops_device";
const SIZE_BYTES: u64 = 24 << 30;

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

/// A loop device with ext4. Dropping it removes it.
pub(super) struct Device {
    pub(super) path: PathBuf,
    _home: TempDir,
}

impl Device {
    pub(super) fn create() -> Outcome<Self> {
        let groups = fs::read_to_string("/proc/self/cgroup")?;
        if !groups.lines().any(|line| line.ends_with(":blkio:/")) || !Path::new(LIMIT).exists() {
            return Err(
                "it needs root, in the top group of the controller blkio of cgroup v1".into()
            );
        }
        let home = tempfile::tempdir()?;
        let (image, path) = (home.path().join("image"), home.path().join("disk"));
        File::create(&image)?.set_len(SIZE_BYTES)?;
        fs::create_dir(&path)?;
        // Without direct I/O, the image would be a second page cache. The device ends with its mount.
        let script = "mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 image \
                      && mount -o loop image disk && losetup --direct-io=on $(findmnt -no SOURCE disk)";
        let device = Self { path, _home: home };
        let made = Command::new("sh").args(["-c", script]).current_dir(&device._home).status()?;
        if made.success() { Ok(device) } else { Err("no loop device could be mounted".into()) }
    }

    /// Limits the writes and syncs per second; 0 for no limit.
    pub(super) fn limit(&self, writes: u32) -> Outcome<()> {
        Ok(fs::write(LIMIT, format!("{} {writes}", number(&self.path)?))?)
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        // They fail only if the device was never mounted.
        let _ = self.limit(0);
        let _ = Command::new("umount").arg("--lazy").arg(&self.path).status();
    }
}
