//! A real file system of a fixed size, which a test can fill up.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const MIB: u64 = 1 << 20;

/// Unmounted when dropped.
pub(crate) struct SmallDisk(PathBuf);

impl SmallDisk {
    pub(crate) fn mount(at: PathBuf, mib: u64) -> Self {
        fs::create_dir_all(&at).unwrap();
        let image = at.with_extension("image");
        let format = |mib: u64, mkfs: &mut Command| {
            File::create(&image).unwrap().set_len(mib * MIB).unwrap();
            run(mkfs.arg("-q").arg(&image));
            run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(&at));
        };
        let kind = std::env::var("KALDA_FILE_SYSTEM").unwrap_or_default();
        if kind == "ext4" {
            format(mib, Command::new("mkfs.ext4").args(["-m", "0"]));
            // It belongs to no partition.
            fs::remove_dir(at.join("lost+found")).unwrap();
        } else if kind == "xfs" {
            // The smallest one has 300 MiB, and its journal takes what a smaller disk must not have.
            let journal = format!("size={}m", 300_u64.saturating_sub(mib + 18).max(64));
            format(300, Command::new("mkfs.xfs").args(["-d", "agcount=2", "-l", &journal]));
        } else {
            return Self::in_memory(at, &format!("size={mib}m"));
        }
        Self(at)
    }

    /// A tmpfs with these mount options.
    pub(crate) fn in_memory(at: PathBuf, options: &str) -> Self {
        fs::create_dir_all(&at).unwrap();
        let options = format!("{options},mode=0755");
        run(Command::new("mount").args(["-t", "tmpfs", "-o", &options, "tmpfs"]).arg(&at));
        Self(at)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    fn ballast(&self) -> PathBuf {
        self.0.join("ballast")
    }

    /// Another program uses all free space.
    pub(crate) fn fill_up(&self) {
        let mut file = File::create(self.ballast()).unwrap();
        for size in [MIB as usize, 4096] {
            while file.write_all(&vec![0; size]).is_ok() {}
        }
    }

    /// The other program removes its file, if there is one.
    pub(crate) fn free(&self) {
        let _may_be_missing = fs::remove_file(self.ballast());
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // Keep the data of a failed test.
            let kept = self.0.with_extension("kept");
            let _as_far_as_it_goes = Command::new("cp").arg("-a").args([&self.0, &kept]).status();
        }
        let unmounted = Command::new("umount").arg("-l").arg(&self.0).status();
        assert!(unmounted.is_ok_and(|status| status.success()) || std::thread::panicking());
    }
}

fn run(command: &mut Command) {
    let output = command.output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "this test needs a small file system: {errors}");
}
