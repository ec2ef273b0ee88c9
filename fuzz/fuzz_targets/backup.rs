//! A place with two backups: its descriptor, summaries, manifests, and a pack with records and a transaction marker.
//! The target seals them as a writer without a key does, so their checksums are right.
#![no_main]

mod batches;
mod mutation;

use std::sync::Arc;

use kalda_bucket::{Bucket as _, MemoryBucket};
use kalda_moves::{Keep, Repository, verify};
use kalda_records::{BatchIter, crc32c};
use serde_json::json;

const PACK: &str = "records/0000000001/0000000000000009";
const HEAD_BYTES: usize = 512;
/// Stands for the length of the piece in a manifest.
const LEN: &str = "\"LEN\"";

mutation::start_from!(samples);

fn samples() -> Vec<Vec<u8>> {
    let summary = |number: u64| json!({"number": number, "time_ms": 1000 * number, "topics": 1, "bytes": 9, "new_bytes": 9});
    let manifest = |number, id: &str| {
        let piece = json!({
            "pack": [1, 9], "at": 0, "len": "LEN", "first": 100, "end": 107, "first_ms": 5,
            "marker_ms": 9, "has_transactions": true, "producers": [0], "newest_ms": 9,
        });
        let partition = json!({
            "start": 100, "certain": 107, "end": 107, "read_ms": 1, "whole_bytes": 9, "pieces": [piece],
            "lack": {"cause": "c"}, "rewound_ms": 3,
        });
        let topic = json!({
            "name": "t", "id": id, "replication_factor": 1, "settings": {}, "partitions": [partition],
            "effective": {"cleanup.policy": "delete", "retention.ms": "5000"},
        });
        let state = json!({
            "defaults": {}, "group_settings": {}, "client_metrics": {}, "quotas": [], "credentials": [],
            "acls": [], "share_offsets": {"g": [["t", 0, 103]]},
        });
        json!({"summary": summary(number), "topics": [topic], "state": state, "cluster_id": "c"})
    };
    let sample = |choice, id| {
        let descriptor = json!({"format": 1, "cluster_id": "c", "key_check": null});
        let texts = [descriptor, summary(1), manifest(1, "a"), summary(2), manifest(2, id)];
        let texts = texts.map(|it| it.to_string().into_bytes());
        mutation::join(choice, &[&texts[..], &batches::samples(100)].concat())
    };
    vec![sample(0, "a"), sample(1, "b"), sample(6, "a")]
}

/// A Zstandard frame with one block that is not compressed (RFC 8878, section 3.1.1), and the checksum.
fn seal(place: &str, plain: &[u8]) -> Vec<u8> {
    let block = ((plain.len() as u32) << 3 | 1).to_le_bytes();
    let frame = [&[0x28, 0xb5, 0x2f, 0xfd, 0, 0x38][..], &block[..3], plain].concat();
    let checksum = crc32c(place.as_bytes()) ^ crc32c(&frame);
    [&frame[..], &checksum.to_be_bytes()].concat()
}

async fn exercise(choice: u8, texts: &[&[u8]; 5], plain: &[&[u8]]) {
    let records = Vec::from_iter(plain.iter().flat_map(|it| batches::repair(it)));
    let (bucket, pack) = (MemoryBucket::new(), seal(&format!("{PACK} at 0"), &records));
    for (number, [summary, manifest]) in (1..).zip(texts[1..].as_chunks().0) {
        let key = format!("backups/{number:010}");
        let summary = seal(&format!("{key} at 0"), summary);
        let mut content = [&(summary.len() as u16).to_be_bytes()[..], &summary].concat();
        content.resize(HEAD_BYTES, 0);
        let manifest = String::from_utf8_lossy(manifest).replace(LEN, &pack.len().to_string());
        content.extend(seal(&key, manifest.as_bytes()));
        bucket.put(&key, content.into()).await.unwrap();
    }
    bucket.put(PACK, pack.into()).await.unwrap();
    if choice & 4 == 0 {
        bucket.put("kalda-backup.json", texts[0].to_vec().into()).await.unwrap();
    }
    let repository = Repository::new(Arc::new(bucket), None);
    let _any = (repository.list().await, verify(&repository, None).await);
    let Ok(newest) = verify(&repository, Some(2)).await else { return };
    if newest.records > 0 {
        assert!(BatchIter::new(&records).all(|batch| batch.is_ok_and(|it| it.is_intact())));
    }
    match choice % 4 {
        0 => drop(repository.prune(Some(Keep::Count(1))).await),
        1 => drop(repository.prune(Some(Keep::Age(1))).await),
        2 => drop(repository.remove(1).await),
        _ => drop(repository.prune(None).await),
    }
    if newest.problems.is_empty() {
        assert_eq!(verify(&repository, Some(2)).await, Ok(newest), "the newest backup stays whole");
    }
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Some((choice, rest)) = input.split_first() else { return };
    let parts = mutation::split(rest);
    let Some((texts, plain)) = parts.split_first_chunk() else { return };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(exercise(*choice, texts, plain));
});
