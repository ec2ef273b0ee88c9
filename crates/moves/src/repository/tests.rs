//! Manifests whose checksum is right, and whose numbers are not.

use kalda_bucket::MemoryBucket;
use kalda_records::{BatchBuilder, BatchOptions};

use super::*;
use crate::manifest::{Partition, Topic};
use crate::{Keep, verify};

/// The text with each of its numbers replaced by each extreme one.
fn with_extremes(text: &str) -> impl Iterator<Item = String> {
    let is_digit = |it: char| it.is_ascii_digit();
    let starts =
        text.match_indices(is_digit).filter(move |(at, _)| !text[..*at].ends_with(is_digit));
    starts.flat_map(move |(at, _)| {
        let (before, after) = (&text[..at], text[at..].trim_start_matches(is_digit));
        let extremes =
            [0, -1, i32::MAX.into(), i64::MIN.into(), (i64::MAX - 1).into(), u64::MAX.into()];
        extremes.map(|number: i128| format!("{before}{number}{after}"))
    })
}

/// A place with one pack, and the text of a manifest that needs it.
async fn place(number: u64) -> (Repository, String) {
    let repository = Repository::new(Arc::new(MemoryBucket::new()), None);
    repository.describe("c").await.unwrap();
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(1, None, Some(b"v"), &[]);
    let mut piece = Piece { end: 1, ..Piece::default() };
    let pack = repository.seal(&piece.place(), &batch.build().unwrap()).unwrap();
    piece.len = pack.len() as u64;
    repository.put(&piece.pack.key(), pack.into()).await.unwrap();
    let partitions = vec![Partition { end: 1, pieces: vec![piece], ..Partition::default() }];
    let effective = [("cleanup.policy", "delete"), ("retention.ms", "5")];
    let effective = effective.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let topics = vec![Topic { partitions, effective, ..Topic::default() }];
    let summary = Summary { number, time_ms: 9, ..Summary::default() };
    let manifest = Manifest { summary, topics, ..Manifest::default() };
    (repository, String::from_utf8(to_json(&manifest)).unwrap())
}

/// Returns false if the text is no manifest.
async fn store(repository: &Repository, number: u64, text: &str) -> bool {
    let (key, Ok(manifest)) = (manifest_key(number), serde_json::from_str(text)) else {
        return false;
    };
    repository.put(&key, repository.encode(&key, &manifest).unwrap()).await.is_ok()
}

#[tokio::test]
async fn a_manifest_with_the_number_of_another_backup_is_damaged() {
    let (repository, text) = place(2).await;
    assert!(store(&repository, 1, &text).await);
    assert!(matches!(repository.manifest(1).await, Err(Error::Damaged { .. })));
    assert!(matches!(repository.list().await, Err(Error::Damaged { .. })));
}

#[tokio::test]
async fn no_number_in_an_old_manifest_harms_the_newest_backup() {
    let (_, old) = place(1).await;
    let mut problems = 0;
    for old in with_extremes(&old) {
        let (repository, newest) = place(2).await;
        if store(&repository, 1, &old).await && store(&repository, 2, &newest).await {
            problems += verify(&repository, None).await.unwrap().problems.len();
            repository.prune(Some(Keep::Count(1))).await.unwrap();
            let verified = verify(&repository, Some(2)).await.unwrap();
            assert_eq!((verified.records, verified.problems), (1, vec![]), "{old}");
        }
    }
    assert!(problems > 0);
}
