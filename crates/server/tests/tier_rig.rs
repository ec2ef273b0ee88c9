//! A directory as the object store of tests, and what they wait for.

use std::fs::DirEntry;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use crate::client::{Batch, Client, NOON, records};

pub(crate) const EARLIEST: i64 = -2;
pub(crate) const EARLIEST_LOCAL: i64 = -4;
pub(crate) const LATEST_TIERED: i64 = -5;

/// A topic whose segments have two records of [`value`], and leave the disk as soon as they may.
pub(crate) const TIERED: [(&str, &str); 4] = [
    ("remote.storage.enable", "true"),
    ("internal.segment.bytes", "1000"),
    ("local.retention.bytes", "1"),
    ("retention.ms", "-1"),
];

/// A diskless topic whose segments stand for two records of [`value`].
pub(crate) const DISKLESS: [(&str, &str); 3] =
    [("diskless.enable", "true"), ("internal.segment.bytes", "1300"), ("retention.ms", "-1")];

pub(crate) struct Store {
    home: TempDir,
    url: String,
}

impl Store {
    pub(crate) fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join("on")).unwrap();
        Self { url: format!("file://{}/on", home.path().display()), home }
    }

    /// The settings of a broker that uses it, and looks for work often.
    pub(crate) fn settings<'a>(&'a self, more: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        let own = [
            ("remote.log.storage.system.enable", "true"),
            ("rsm.config.storage.url", &self.url),
            ("rlmm.config.remote.log.metadata.topic.num.partitions", "2"),
            ("remote.log.manager.task.interval.ms", "50"),
            ("store.delete.delay.ms", "0"),
            ("remote.fetch.max.wait.ms", "30000"),
            ("diskless.append.commit.interval.ms", "1"),
            ("log.retention.check.interval.ms", "50"),
            ("log.initial.task.delay.ms", "0"),
            // The timestamps of the tests are years old.
            ("log.roll.hours", "1000000"),
            ("replica.high.watermark.checkpoint.interval.ms", "50"),
        ];
        [&own, more].concat()
    }

    /// A missing directory is like a store that does not respond.
    pub(crate) fn set_available(&self, is_available: bool) {
        let [on, off] = ["on", "off"].map(|name| self.home.path().join(name));
        if is_available { std::fs::rename(off, on) } else { std::fs::rename(on, off) }.unwrap();
    }

    /// Waits until the inventory knows a process of this broker. Without that, objects that no log refers to after a restart are
    /// orphans, which stay.
    pub(crate) fn await_inventory(&self, broker: i32) {
        let knows_broker = |file: DirEntry| {
            let content = std::fs::read(file.path()).unwrap_or_default();
            let is_complete = file.path().extension().is_some_and(|it| it == "json");
            let inventory: Value = serde_json::from_slice(&content).unwrap_or_default();
            is_complete && inventory["writers"][broker.to_string()].is_object()
        };
        let files = || std::fs::read_dir(self.home.path().join("on/kalda/diskless"));
        until("the inventory", || files().into_iter().flatten().flatten().any(knows_broker));
    }

    /// The objects with this suffix, in the order of their offsets. The mark and the descriptions are left out.
    pub(crate) fn objects(&self, suffix: &str) -> Vec<PathBuf> {
        fn below(directory: &Path) -> Vec<PathBuf> {
            let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
            let paths = entries.map(|entry| entry.path());
            paths.flat_map(|path| if path.is_dir() { below(&path) } else { vec![path] }).collect()
        }
        let mut all = below(self.home.path());
        all.retain(|path| path.to_string_lossy().ends_with(suffix));
        all.retain(|path| !path.starts_with(self.home.path().join("on/kalda")));
        all.sort();
        all
    }
}

pub(crate) fn value(offset: i64) -> Vec<u8> {
    format!("{offset:>400}").into_bytes()
}

/// Sends a batch for each offset, a second after the one before.
pub(crate) fn fill(client: &mut Client, offsets: std::ops::Range<i64>) {
    for offset in offsets {
        let batch = Batch { first_timestamp: NOON + 1000 * offset, ..Batch::default() };
        assert_eq!(client.produce_ok("t", 0, batch.build([value(offset)])), offset);
    }
}

/// Reads these offsets, and compares them with what [`fill`] has sent.
pub(crate) fn expect(client: &mut Client, offsets: std::ops::Range<i64>) {
    let read = client.read_all("t", 0, offsets.start).into_iter().map(|it| (it.offset, it.value));
    assert!(read.eq(offsets.map(|offset| (offset, value(offset)))));
}

/// The error of a fetch, or the offset of its first record.
pub(crate) fn first_at(client: &mut Client, offset: i64) -> Result<i64, i16> {
    let fetched = client.fetch("t", 0, offset);
    let first = records(&fetched.records.unwrap_or_default()).first().map(|it| it.offset);
    first.ok_or(fetched.error_code)
}

pub(crate) fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !is_so() {
        assert!(begun.elapsed() < Duration::from_secs(60), "waited too long: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Waits until ListOffsets returns `offset` for a special position.
pub(crate) fn await_offset(client: &mut Client, position: i64, offset: i64) {
    let what = format!("offset {offset} at position {position}");
    until(&what, || client.list_offset("t", 0, position).offset == offset);
}
