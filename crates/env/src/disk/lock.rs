//! The lock of a log directory, as every program that may use the directory sees it.
//!
//! Java locks with `fcntl`, and earlier releases of Kalda with `flock`. On a local disk, these ignore each
//! other, so both are taken. <https://man7.org/linux/man-pages/man2/flock.2.html>

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use rustix::fs::{FlockOperation, flock};

/// Creates the file if needed. `None` if it is locked already, also by this process.
pub(super) fn exclusive(path: &Path) -> io::Result<Option<File>> {
    loop {
        let file =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        if !take_both(&file)? {
            return Ok(None);
        }
        // Kafka removes the file when it stops, and no process sees a lock on a removed file. Some file systems
        // count no links at all.
        if file.metadata()?.nlink() > 0 || path.metadata().is_ok_and(|it| it.nlink() == 0) {
            return Ok(Some(file));
        }
    }
}

fn take_both(file: &File) -> io::Result<bool> {
    if !set_record_lock(file, libc::F_WRLCK)? {
        return Ok(false);
    }
    if take_flock(file)? {
        return Ok(true);
    }
    // A network file system may turn `flock` into a record lock. Then the first lock is in the way, and
    // one is enough.
    set_record_lock(file, libc::F_UNLCK)?;
    let is_taken = take_flock(file)?;
    if is_taken {
        set_record_lock(file, libc::F_WRLCK)?;
    }
    Ok(is_taken)
}

fn take_flock(file: &File) -> io::Result<bool> {
    match flock(file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(true),
        Err(rustix::io::Errno::WOULDBLOCK) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

fn set_record_lock(file: &File, kind: libc::c_int) -> io::Result<bool> {
    let whole =
        libc::flock { l_type: kind as libc::c_short, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
    // The traditional kind ends when the process closes any descriptor of the file.
    let set = match fcntl(file, FcntlArg::F_OFD_SETLK(&whole)) {
        Err(Errno::EINVAL) => fcntl(file, FcntlArg::F_SETLK(&whole)),
        set => set,
    };
    match set {
        Ok(_) => Ok(true),
        Err(Errno::EAGAIN | Errno::EACCES) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_locks_of_java_and_of_earlier_releases_count_in_both_directions() {
        const TAKE: FlockOperation = FlockOperation::NonBlockingLockExclusive;
        let others: [fn(&File) -> bool; 2] =
            [|file| rustix::fs::fcntl_lock(file, TAKE).is_ok(), |file| flock(file, TAKE).is_ok()];
        for other_locks in others {
            let dir = tempfile::tempdir().unwrap();
            let [ours, theirs] = ["a", "b"].map(|name| dir.path().join(name));
            let _held = exclusive(&ours).unwrap().unwrap();
            assert!(exclusive(&ours).unwrap().is_none());
            assert!(!other_locks(&File::create(&ours).unwrap()));
            let file = File::create(&theirs).unwrap();
            assert!(other_locks(&file) && exclusive(&theirs).unwrap().is_none());
        }
    }
}
