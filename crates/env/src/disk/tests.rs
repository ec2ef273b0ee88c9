//! Tests of the real file system.

use super::*;

#[test]
fn replace_leaves_the_new_content_and_no_temporary_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("checkpoint");
    FsDisk.replace(&path, b"one").unwrap();
    FsDisk.replace(&path, b"2").unwrap();
    assert_eq!(FsDisk.read(&path).unwrap(), b"2");
    assert_eq!(FsDisk.list(dir.path()).unwrap().len(), 1);
}

#[test]
fn files_of_any_size_are_read_and_directories_are_listed() {
    let dir = tempfile::tempdir().unwrap();
    for len in [0, 1, PAGE_BYTES - 1, PAGE_BYTES, 3 * PAGE_BYTES + 1] {
        let path = dir.path().join(len.to_string());
        fs::write(&path, vec![7; len]).unwrap();
        assert_eq!(FsDisk.read(&path).unwrap(), vec![7; len]);
    }
    let many = dir.path().join("many");
    (0..500).for_each(|index| fs::create_dir_all(many.join(format!("t-{index}"))).unwrap());
    assert_eq!(FsDisk.list(&many).unwrap().len(), 500);
    let entries = FsDisk.list(dir.path()).unwrap();
    let dirs: Vec<_> = entries.iter().filter(|entry| entry.is_dir).collect();
    assert_eq!((entries.len(), dirs.len(), &*dirs[0].name), (6, 1, "many"));
    let missing = FsDisk.read(&dir.path().join("missing")).unwrap_err();
    assert_eq!(missing.kind(), io::ErrorKind::NotFound);
}

#[test]
fn parts_are_written_one_after_the_other() {
    let dir = tempfile::tempdir().unwrap();
    let file = FsDisk.open(&dir.path().join("log"), OpenMode::CreateNew).unwrap();
    let parts: [&[u8]; 6] = [b"", b"ab", b"", b"cde", b"f", b"gh"];
    file.write_all_parts_at(&parts, 2).unwrap();
    file.write_all_parts_at(&[], 2).unwrap();
    let mut bytes = [0; 10];
    file.read_exact_at(&mut bytes, 0).unwrap();
    assert_eq!(&bytes, b"\0\0abcdefgh");
    assert_eq!(file.len().unwrap(), 10);
}

#[test]
fn failed_writes_are_reported_since_linux_5_8() {
    for (release, reports) in [
        ("4.18.0-553.el8_10.x86_64", false),
        ("5.4.0-216-generic", false),
        ("5.8.0", true),
        ("5.15.0-1", true),
        ("6.1.0-37-amd64", true),
        ("10.0", true),
    ] {
        assert_eq!(has_syncfs_errors(release), reports, "{release}");
    }
}

#[test]
fn each_directory_is_synced_as_its_file_system_allows() {
    let is_new = has_syncfs_errors(&rustix::system::uname().release().to_string_lossy());
    for home in [std::env::temp_dir(), "/dev/shm".into()] {
        let dir = tempfile::tempdir_in(home).unwrap();
        assert!(!FsDisk.can_sync_filesystem(dir.path()), "it is not locked");
        let _lock = FsDisk.lock(&dir.path().join(".lock")).unwrap();
        let mut stat = std::process::Command::new("stat");
        let kind = stat.args(["-f", "-c", "%T"]).arg(dir.path()).output().unwrap().stdout;
        let kind = String::from_utf8(kind).unwrap();
        let is_safe = ["ext", "xfs", "btrfs"].iter().any(|it| kind.starts_with(it));
        let partition = dir.path().join("t-0");
        assert_eq!(FsDisk.can_sync_filesystem(&partition), is_new && is_safe, "{kind}");
    }
}

/// Two log directories on a file system whose disk loses writes. The first one sees the error,
/// and the second one must still see it.
#[test]
#[ignore = "needs root, to mount a small disk"]
fn every_locked_directory_learns_of_a_failed_write() {
    let home = tempfile::tempdir().unwrap();
    let run = |line: &str| {
        let done =
            std::process::Command::new("sh").current_dir(home.path()).args(["-ec", line]).status();
        assert!(done.unwrap().success(), "{line}");
    };
    // The file behind the disk cannot grow as large as the disk.
    run("mkdir small disk; mount -t tmpfs -o size=12m tmpfs small; truncate -s 64m small/image");
    run("mkfs.ext4 -q -F small/image; mount -o loop small/image disk; mkdir disk/a disk/b");
    let paths = ["a", "b"].map(|name| home.path().join("disk").join(name));
    let locks = paths.clone().map(|path| FsDisk.lock(&path.join(".lock")).unwrap().unwrap());
    for path in &paths {
        FsDisk.sync_filesystem(path).unwrap();
    }
    let file = FsDisk.open(&paths[0].join("log"), OpenMode::Create).unwrap();
    for at in 0..30 {
        file.write_all_at(&vec![7; 1 << 20], at << 20).unwrap();
    }
    drop(file);
    let found = paths.map(|path| FsDisk.sync_filesystem(&path.join("t-0")).is_err());
    drop(locks);
    run("umount -l disk; umount -l small");
    assert_eq!(found, [true, true]);
}

#[test]
fn no_sync_of_a_file_succeeds_after_one_has_failed() {
    let file = FsFile::new(tempfile::tempfile().unwrap());
    file.sync_data().unwrap();
    file.sync(|_| Err(Errno::IO.into())).unwrap_err();
    assert!(file.sync_data().is_err());
}

#[test]
fn a_lock_is_held_once() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(".lock");
    let held = FsDisk.lock(&path).unwrap();
    assert!(held.is_some());
    assert!(FsDisk.lock(&path).unwrap().is_none());
    drop(held);
    // A child process of another test has a copy of the descriptor until it runs its program.
    assert!((0..1_000_000).any(|_| FsDisk.lock(&path).unwrap().is_some()));
}

/// A pipe passes `syncfs` and fails the second step, like an aborted file system on an old kernel.
#[test]
fn syncfs_alone_is_trusted_since_linux_5_17() {
    let pipe = File::from(OwnedFd::from(io::pipe().unwrap().1));
    assert!(syncfs(&pipe, "5.17.0").is_ok() && syncfs(&pipe, "5.15.0-1").is_err());
    syncfs(&tempfile::tempfile_in("/dev/shm").unwrap(), "5.15.0-1").unwrap();
}
