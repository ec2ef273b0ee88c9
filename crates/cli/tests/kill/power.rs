//! A real file system whose power can be cut. Its disk then forgets what was not flushed.
//!
//! The disk is a loop device, and its image lies in a second file system. A flush of the disk syncs the image.
//! So when the second file system stops without a sync, the image keeps only what a disk would have kept.

use std::path::{Path, PathBuf};
use std::process::Command;

/// `EXT4_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH`, as the kernel's own tests simulate a power failure:
/// <https://github.com/torvalds/linux/blob/master/include/uapi/linux/ext4.h>
const SHUT_DOWN: &str = "python3 -c \"import fcntl, os, struct; \
                         fcntl.ioctl(os.open('outer', os.O_RDONLY), 0x8004587d, struct.pack('I', 2))\"";
const MOUNT_OUTER: &str = "mount -o loop image outer";
/// A loop device keeps the cache mode of its last user, such as a killed benchmark. With "write through", the
/// kernel sends it no flushes: <https://docs.kernel.org/admin-guide/abi-stable.html#abi-sys-block-disk-queue-write-cache>
const MOUNT_DISK: &str = "mount -o loop outer/image disk; device=$(findmnt -n -o SOURCE disk); \
                          echo write back >/sys/block/${device#/dev/}/queue/write_cache";
/// A file that is synced before the broker starts. If a power cut takes it, the fault is not the broker's.
const WRITE_PROBE: &str = "touch disk/probe; sync disk/probe disk";
const CHECK_PROBE: &str =
    "test -e disk/probe || { echo this disk loses synced files >&2; exit 1; }";
/// The loop device lets go of its image a moment after the unmount.
const UNMOUNT: &str = "umount disk; for _ in $(seq 200); do umount outer 2>/dev/null && exit; sleep 0.05; done; exit 1";

/// Unmounted when dropped.
pub(crate) struct PowerDisk(PathBuf);

impl PowerDisk {
    pub(crate) fn mount(home: &Path) -> Self {
        let disk = Self(home.to_owned());
        let make_outer = "mkdir outer disk; truncate -s 3g image; mkfs.ext4 -q image";
        let make_disk = "truncate -s 2g outer/image; mkfs.ext4 -q outer/image";
        for script in [make_outer, MOUNT_OUTER, make_disk, MOUNT_DISK, WRITE_PROBE] {
            disk.run(script);
        }
        disk
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.0.join("disk")
    }

    /// Cuts the power, and mounts what is left. No file may be open.
    pub(crate) fn cut_power(&self) {
        for script in [SHUT_DOWN, UNMOUNT, MOUNT_OUTER, MOUNT_DISK, CHECK_PROBE] {
            self.run(script);
        }
    }

    fn run(&self, script: &str) {
        let output =
            Command::new("sh").args(["-ec", script]).current_dir(&self.0).output().unwrap();
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

impl Drop for PowerDisk {
    fn drop(&mut self) {
        let mut unmount = Command::new("umount");
        let unmounted = unmount.args(["--lazy", "disk", "outer"]).current_dir(&self.0).status();
        assert!(unmounted.is_ok_and(|status| status.success()) || std::thread::panicking());
    }
}
