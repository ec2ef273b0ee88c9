//! What every store must do. `KALDA_TEST_STORE` names a further store: its URL and its options as
//! `name=value`, with spaces between them. `conformance/tests/test_object_stores.py` sets it.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use bytes::Bytes;
use kalda_bucket::{
    Bucket, BucketError, Buckets as _, Fault, Location, MemoryBucket, SystemBuckets,
};

const PART_BYTES: usize = 5 * 1024 * 1024;

async fn contract(bucket: Arc<dyn Bucket>) {
    one_creator_wins(&bucket).await;
    contract_without_conditions(bucket).await;
}

async fn contract_without_conditions(bucket: Arc<dyn Bucket>) {
    objects_are_read_as_written(&*bucket).await;
    listings_take_whole_parts(&*bucket).await;
    no_key_leaves_the_store(&*bucket).await;
    uploads_appear_at_once(&*bucket).await;
    for object in bucket.list("").await.unwrap() {
        bucket.delete(&object.key).await.unwrap();
    }
    assert_eq!(bucket.list("").await.unwrap(), []);
}

async fn objects_are_read_as_written(bucket: &dyn Bucket) {
    let key = "t-A_b/0/a+b c%2F=ü.log";
    let missing = BucketError::Missing(key.to_owned());
    assert_eq!(bucket.read(key).await.unwrap_err(), missing);
    assert_eq!(bucket.read_range(key, 0..1).await.unwrap_err(), missing);
    assert_eq!(bucket.size(key).await.unwrap_err(), missing);
    bucket.put(key, Bytes::new()).await.unwrap();
    assert_eq!(bucket.read(key).await.unwrap(), "");
    bucket.put(key, "0123456789".into()).await.unwrap();
    assert_eq!(bucket.read(key).await.unwrap(), "0123456789");
    assert_eq!(bucket.size(key).await.unwrap(), 10);
    assert_eq!(bucket.read_range(key, 3..10).await.unwrap(), "3456789");
    for range in [3..11, 10..11, 50..60] {
        assert_eq!(bucket.read_range(key, range).await, Err(BucketError::Short(key.to_owned())));
    }
    assert_eq!(keys(bucket, "t-A_b").await, [key]);
    for _ in 0..2 {
        bucket.delete(key).await.unwrap();
        assert_eq!(bucket.read(key).await.unwrap_err(), missing);
    }
}

async fn listings_take_whole_parts(bucket: &dyn Bucket) {
    for key in ["l/a/b/2", "l/ab", "l/a/1", "l/a.x"] {
        bucket.put(key, "abc".into()).await.unwrap();
    }
    assert_eq!(keys(bucket, "l").await, ["l/a.x", "l/a/1", "l/a/b/2", "l/ab"]);
    assert_eq!(keys(bucket, "l/a/").await, ["l/a/1", "l/a/b/2"]);
    assert_eq!(keys(bucket, "l/a").await, ["l/a/1", "l/a/b/2"]);
    assert!(keys(bucket, "l/ab").await.is_empty() && keys(bucket, "none").await.is_empty());
    assert_eq!(bucket.list("l").await.unwrap()[0].size, 3);
}

async fn no_key_leaves_the_store(bucket: &dyn Bucket) {
    for key in ["../x", "/x", "a/../../x", "a//b", ".", "a\nb"] {
        assert!(matches!(bucket.put(key, "x".into()).await, Err(BucketError::Refused(_))), "{key}");
        assert!(matches!(bucket.read(key).await, Err(BucketError::Refused(_))), "{key}");
        assert!(matches!(bucket.list(key).await, Err(BucketError::Refused(_))), "{key}");
    }
}

async fn one_creator_wins(bucket: &Arc<dyn Bucket>) {
    let mut creators = tokio::task::JoinSet::new();
    for number in 0..8 {
        let bucket = Arc::clone(bucket);
        creators.spawn(async move { (number, create_with_retries(&*bucket, number).await) });
    }
    let mut winners = creators.join_all().await;
    winners.retain(|(_, result)| *result != Err(BucketError::Exists("c/k".to_owned())));
    assert_eq!(winners, [(bucket.read("c/k").await.unwrap()[0], Ok(()))]);
}

/// `SeaweedFS` lets the writers of one key poll for a lock, which can take longer than a request may.
/// <https://github.com/seaweedfs/seaweedfs/blob/master/weed/cluster/lock_client.go>
async fn create_with_retries(bucket: &dyn Bucket, number: u8) -> Result<(), BucketError> {
    let mut retries = 0;
    loop {
        match bucket.create("c/k", vec![number].into()).await {
            Err(BucketError::Unavailable(_)) if retries < 5 => retries += 1,
            // The attempt without a response has won.
            Err(BucketError::Exists(_))
                if retries > 0 && bucket.read("c/k").await?[0] == number =>
            {
                return Ok(());
            }
            result => return result,
        }
    }
}

async fn uploads_appear_at_once(bucket: &dyn Bucket) {
    let mut upload = bucket.upload("u/whole").await.unwrap();
    let mut aborted = bucket.upload("u/aborted").await.unwrap();
    for (byte, length) in [(1, PART_BYTES), (2, PART_BYTES), (3, 1)] {
        upload.add(vec![byte; length].into()).await.unwrap();
    }
    aborted.add(vec![4; PART_BYTES].into()).await.unwrap();
    assert!(keys(bucket, "u").await.is_empty());
    upload.finish().await.unwrap();
    aborted.abort().await.unwrap();
    assert!(aborted.finish().await.is_err());
    assert_eq!(keys(bucket, "u").await, ["u/whole"]);
    let end = 2 * PART_BYTES as u64 + 1;
    assert_eq!(bucket.size("u/whole").await.unwrap(), end);
    assert_eq!(bucket.read_range("u/whole", end - 2..end).await.unwrap(), [2, 3][..]);
}

async fn keys(bucket: &dyn Bucket, prefix: &str) -> Vec<String> {
    bucket.list(prefix).await.unwrap().into_iter().map(|object| object.key).collect()
}

fn directory(path: &std::path::Path) -> Arc<dyn Bucket> {
    let location = Location::parse(&format!("file://{}", path.display()), []).unwrap();
    SystemBuckets.open(&location).unwrap()
}

#[tokio::test]
async fn memory_keeps_the_contract() {
    contract(Arc::new(MemoryBucket::new())).await;
}

#[tokio::test]
async fn a_directory_keeps_the_contract_and_ends_empty() {
    let root = tempfile::tempdir().unwrap();
    contract(directory(root.path())).await;
    assert_eq!(std::fs::read_dir(&root).unwrap().count(), 0);
}

#[tokio::test]
#[ignore = "needs a server, and KALDA_TEST_STORE"]
async fn a_server_keeps_the_contract() {
    let store = std::env::var("KALDA_TEST_STORE").unwrap();
    let mut words = store.split_whitespace();
    let url = words.next().unwrap();
    let options = words.map(|word| word.split_once('=').unwrap());
    let location = Location::parse(url, options.map(|(name, value)| (name.into(), value.into())));
    let bucket = SystemBuckets.open(&location.unwrap()).unwrap();
    // The server that stands in for Google does not know its conditions.
    if url.starts_with("gs:") {
        contract_without_conditions(bucket).await
    } else {
        contract(bucket).await
    }
}

#[tokio::test]
async fn a_missing_root_is_unavailable_and_is_not_created() {
    let parent = tempfile::tempdir().unwrap();
    let root = parent.path().join("unmounted");
    let bucket = directory(&root);
    for result in [
        bucket.read("a/k").await.map(drop),
        bucket.size("a/k").await.map(drop),
        bucket.list("").await.map(drop),
        bucket.put("a/k", "x".into()).await,
        bucket.delete("a/k").await,
    ] {
        assert!(matches!(result, Err(BucketError::Unavailable(_))), "{result:?}");
    }
    std::fs::create_dir(&root).unwrap();
    bucket.put("a/k", "x".into()).await.unwrap();
}

#[tokio::test]
async fn a_write_survives_the_removal_of_its_empty_directory() {
    let root = tempfile::tempdir().unwrap();
    let bucket = directory(root.path());
    let churn = async |key| {
        for _ in 0..100 {
            bucket.put(key, "x".into()).await.unwrap();
            bucket.delete(key).await.unwrap();
        }
    };
    tokio::join!(churn("a/b/1"), churn("a/b/2"), churn("a/c/3"));
}

#[tokio::test]
async fn the_faults_of_memory_have_their_effects() {
    let bucket = MemoryBucket::new();
    bucket.set_fault_after(1, Fault::LoseResponse);
    bucket.put("a", "x".into()).await.unwrap();
    bucket.put("b", "x".into()).await.unwrap_err();
    bucket.set_fault(Some(Fault::Unavailable));
    bucket.put("c", "x".into()).await.unwrap_err();
    bucket.set_fault(Some(Fault::TearUpload));
    let mut upload = bucket.upload("d").await.unwrap();
    upload.add("x".into()).await.unwrap_err();
    bucket.set_fault(None);
    upload.finish().await.unwrap_err();
    assert_eq!(bucket.objects().into_keys().collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(bucket.requests(), 6);
}

#[tokio::test]
async fn a_scan_of_a_directory_has_small_pages() {
    let home = tempfile::tempdir().unwrap();
    std::fs::create_dir(home.path().join("a")).unwrap();
    (0..2500).for_each(|name| std::fs::write(home.path().join(format!("a/{name}")), "").unwrap());
    let location = Location::parse(&format!("file://{}", home.path().display()), []).unwrap();
    let bucket = SystemBuckets.open(&location).unwrap();
    let (mut scan, mut lengths) = (bucket.scan("").await.unwrap(), Vec::new());
    while let Some(page) = scan.page().await.unwrap() {
        lengths.push(page.len());
    }
    assert_eq!(lengths, [1000, 1000, 500]);
}
