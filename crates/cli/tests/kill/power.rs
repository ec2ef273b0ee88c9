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
const MOUNT: &str = "mount -o loop image outer; mount -o loop outer/image disk";
/// The loop device lets go of its image a moment after the unmount.
const UNMOUNT: &str = "umount disk; for _ in $(seq 200); do umount outer 2>/dev/null && exit; sleep 0.05; done; exit 1";

/// Unmounted when dropped.
pub(crate) struct PowerDisk(PathBuf);

impl PowerDisk {
    pub(crate) fn mount(home: &Path) -> Self {
        let disk = Self(home.to_owned());
        disk.run(
            "mkdir outer disk; truncate -s 3g image; mkfs.ext4 -q image; mount -o loop image outer",
        );
        disk.run(
            "truncate -s 2g outer/image; mkfs.ext4 -q outer/image; mount -o loop outer/image disk",
        );
        disk
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.0.join("disk")
    }

    /// Cuts the power, and mounts what is left. No file may be open.
    pub(crate) fn cut_power(&self) {
        for script in [SHUT_DOWN, UNMOUNT, MOUNT] {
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
