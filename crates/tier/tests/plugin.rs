//! What Apache Kafka 4.4 and Aiven's plugin (commit 8fb15816) wrote for seven records.
//!
//! `plugin/local` has the two segments that they copied, `plugin/store` the objects, and
//! `plugin/metadata.log` the partition of `__remote_log_metadata`. The plugin had `chunk.size=500`,
//! `compression.enabled=true`, `key.prefix=p/` and all custom fields.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;

use bytes::Bytes;
use kalda_protocol::stored::remote_log::{RemoteLogRecord, TopicIdPartition};
use kalda_records::{BatchIter, RecordIter};
use kalda_tier::{Catalog, IndexKind, Layout, Manifest, Outline, PluginLayout, State};

fn read(name: &str) -> Bytes {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/plugin");
    std::fs::read(folder.join(name)).unwrap().into()
}

fn values() -> Vec<Bytes> {
    let (log, mut values) = (read("metadata.log"), Vec::new());
    for batch in BatchIter::new(&log).map(Result::unwrap) {
        let records = RecordIter::new(batch.payload(), &batch.header());
        values.extend(records.map(|record| log.slice_ref(record.unwrap().value.unwrap())));
    }
    values
}

#[test]
fn kafkas_metadata_is_written_again_byte_for_byte() {
    assert_eq!(values().len(), 4);
    for value in values() {
        let record = RemoteLogRecord::decode_value(value.clone()).unwrap();
        assert_eq!(record.encode_value().unwrap(), value);
    }
}

#[test]
fn the_plugins_objects_give_the_segments_back() {
    let mut catalog = Catalog::default();
    for value in values() {
        catalog.replay(RemoteLogRecord::decode_value(value).unwrap());
    }
    let key = catalog.partitions().next().unwrap();
    let name = TopicIdPartition { name: "old".to_owned(), id: key.0, partition: key.1 };
    assert_eq!(catalog.of(key).segments().len(), 2);
    for segment in catalog.of(key).segments() {
        assert_eq!(segment.state, State::CopyFinished);
        let objects = Layout::Plugin(PluginLayout::default()).objects(&name, segment);
        let part = |key: &str, range: std::ops::Range<u64>| {
            read(&format!("store/{key}")).slice(range.start as usize..range.end as usize)
        };
        let text = read(&format!("store/{}", objects.manifest().unwrap()));
        let manifest = Manifest::decode(&text, segment).unwrap();
        let local = read(&format!("local/{:020}.log", segment.start.0));
        for wanted in [0..u64::from(segment.size), 499..501, 600..900] {
            let stored = part(&objects.log(), manifest.stored(&wanted));
            let expected = local.slice(wanted.start as usize..wanted.end as usize);
            assert_eq!(manifest.unpack(stored, &wanted).unwrap(), expected);
        }
        let index = |kind| part(&objects.index(kind), manifest.index(kind).unwrap());
        let place = Outline::new(segment, &index(IndexKind::Offset)).place(0).unwrap();
        assert_eq!(place.bytes, 0..local.len() as u64);
        assert_eq!(index(IndexKind::LeaderEpoch), "0\n1\n0 0\n");
    }
}
