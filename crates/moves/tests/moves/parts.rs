//! Backups that leave topics out, or cannot read them.

use std::path::Path;

use kalda_bucket::Fault;
use kalda_moves::{Keep, Saved, Scope, Selection, verify};

use super::*;

pub(crate) async fn with_store(directory: &Path, more: &[(&str, &str)]) -> Cluster {
    let url = format!("file://{}", directory.display());
    let store = [
        ("remote.log.storage.system.enable", "true"),
        ("rsm.config.storage.url", &url),
        ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
        ("diskless.append.commit.interval.ms", "1"),
    ];
    Cluster::start(&[&store, more].concat()).await
}

/// The files below a directory that have this extension.
pub(crate) fn files(directory: &Path, extension: &str) -> Vec<std::path::PathBuf> {
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let all = paths.flat_map(|it| if it.is_dir() { files(&it, extension) } else { vec![it] });
    all.filter(|it| extension.is_empty() || it.extension().is_some_and(|it| it == extension))
        .collect()
}

async fn save(
    cluster: &Cluster,
    bucket: &MemoryBucket,
    patterns: [Option<&str>; 2],
) -> Result<Saved, Error> {
    let selection = Selection::new(patterns[0], patterns[1]).unwrap();
    let scope = Scope { selection, retry_time: Duration::from_millis(300), ..Scope::default() };
    kalda_moves::save_with(&cluster.admin, &repository(bucket), SMALL, &scope, &drop).await
}

#[tokio::test]
async fn a_lost_object_stops_only_its_partition() {
    let (store, bucket) = (tempfile::tempdir().unwrap(), MemoryBucket::new());
    let mut cluster = with_store(store.path(), &[]).await;
    cluster.create("lost", 1, &[("diskless.enable", "true")]).await;
    write(&cluster.producer(), "lost", "saved").await;
    let (saved_ms, old) =
        (cluster.save(&bucket).await.unwrap().time_ms, files(store.path(), "batches"));
    write(&cluster.producer(), "lost", "unsaved").await;
    write(&cluster.producer(), "t", "a").await;
    for object in files(store.path(), "batches").into_iter().filter(|it| !old.contains(it)) {
        std::fs::remove_file(object).unwrap();
    }
    cluster.broker.restart().await;
    let saved = save(&cluster, &bucket, [None; 2]).await.unwrap();
    assert_eq!((saved.summary.lacking, saved.lacks.len()), (1, 1));
    assert!(saved.lacks[&first("lost")].contains("an object is lost"), "{saved:?}");
    assert_eq!(repository(&bucket).prune(Some(Keep::Count(1))).await.unwrap().removed, 1);
    assert!(verify(&repository(&bucket), None).await.unwrap().gaps[0].contains("lost-0"));

    let target = Cluster::start(&[]).await;
    let settings = [("diskless.enable".to_owned(), "false".to_owned())].into();
    let restored =
        target.restore(&bucket, &RestoreOptions { settings, ..Default::default() }).await.unwrap();
    assert_eq!(reaches(&restored), [("lost-0".into(), Some(saved_ms))]);
    assert_eq!([target.values("lost").await, target.values("t").await], ["saved", "a"]);

    // The partition may have a part of this transaction.
    let transaction = cluster.transaction("id").await;
    write(&transaction, "t", "b").await;
    transaction.commit_transaction().await.unwrap();
    save(&cluster, &bucket, [None; 2]).await.unwrap();
    let target = Cluster::start(&[]).await;
    let error = target.restore(&bucket, &RestoreOptions::default()).await.unwrap_err();
    assert!(error.to_string().contains("use --exclude lost"), "{error}");
    let rest = RestoreOptions { excluded: Some(&|name| name == "lost"), ..Default::default() };
    assert_eq!(reaches(&target.restore(&bucket, &rest).await.unwrap()), []);
    assert_eq!(target.values("t").await, "a b");
}

#[tokio::test]
async fn a_topic_that_is_left_out_keeps_its_last_backup_and_is_named_by_a_restore() {
    let (cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    write(&cluster.producer(), "t", "a").await;
    write(&cluster.producer(), "once", "b").await;
    cluster.save(&bucket).await.unwrap();
    write(&cluster.producer(), "never", "c").await;
    for patterns in [[Some("t"), None], [None, Some("once,nev.*")]] {
        assert_eq!(save(&cluster, &bucket, patterns).await.unwrap().summary.topics, 1);
        let held = repository(&bucket).prune(Some(Keep::Count(1))).await.unwrap().held;
        assert_eq!(
            (held.len(), held[0].backup, held[0].topics.concat()),
            (1, 1, "once".to_owned())
        );
    }
    assert!(save(&cluster, &bucket, [Some("typo"), None]).await.is_err());
    let restored =
        Cluster::start(&[]).await.restore(&bucket, &RestoreOptions::default()).await.unwrap();
    assert_eq!(
        (restored.topics.concat(), reaches(&restored)),
        ("t".to_owned(), vec![("once".into(), None)])
    );
    assert!(restored.shortfalls[0].cause.contains("--backup 1"));
}

#[tokio::test]
async fn a_backup_during_a_restore_names_its_topics_and_the_restore_continues() {
    let (cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    write(&cluster.producer(), "t", "a").await;
    cluster.save(&bucket).await.unwrap();
    let before = bucket.requests();
    cluster.restore_as(&bucket, Point::Newest, "whole").await.unwrap();
    bucket.set_fault_after(bucket.requests() - before - 1, Fault::Unavailable);
    cluster.restore_as(&bucket, Point::Newest, "half").await.unwrap_err();
    bucket.set_fault(None);
    write(&cluster.producer(), "t", "b").await;
    let lacks = save(&cluster, &bucket, [None; 2]).await.unwrap().lacks;
    assert_eq!(lacks, [(first("half"), "its restore has not ended".to_owned())].into());
    assert_eq!(cluster.restore_as(&bucket, Point::Newest, "half").await.unwrap().backups, [1]);
    assert_eq!(cluster.save(&bucket).await.unwrap().lacking, 0);
}

#[tokio::test]
async fn a_topic_that_has_grown_from_an_older_backup_does_not_replace_the_later_one() {
    let (cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    for word in ["a", "b"] {
        write(&cluster.producer(), "t", word).await;
        cluster.save(&bucket).await.unwrap();
    }
    cluster.admin.delete_topic("t").await.unwrap();
    cluster.restore_as(&bucket, Point::Backup(1), "t").await.unwrap();
    write(&cluster.producer(), "t", "x y").await;
    cluster.save(&bucket).await.unwrap();
    repository(&bucket).prune(Some(Keep::Count(1))).await.unwrap();
    assert_eq!(numbers(&bucket).await, [2, 3]);
}
