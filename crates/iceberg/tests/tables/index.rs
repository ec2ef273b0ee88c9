//! The index of keys, and the delete files of large tables.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use super::latest::{offsets, scene};
use super::*;

impl Scene {
    pub(crate) async fn set_granularity(&self, value: &str) {
        self.change_metadata(|all| all["properties"]["write.delete.granularity"] = value.into())
            .await;
    }

    /// A figure of the current snapshot.
    fn total(&self, name: &str) -> usize {
        let snapshots = self.metadata().1["snapshots"].take();
        let summary = &snapshots.as_array().unwrap().last().unwrap()["summary"];
        summary[format!("total-{name}")].as_str().unwrap().parse().unwrap()
    }

    async fn commit(&self, writer: &Writer, keys: impl IntoIterator<Item = usize>) {
        self.write(0, &Vec::from_iter(keys.into_iter().map(|key| key.to_string())).join(" ")).await;
        writer.turn(&self.warehouse(), &self.wish).await.unwrap();
    }
}

#[tokio::test]
async fn a_commit_reads_no_data_file_that_the_index_has() {
    let scene = scene().await;
    let writer = scene.writer();
    scene.commit(&writer, 0..9).await;
    let (key, content) =
        scene.bucket.objects().into_iter().find(|(key, _)| key.ends_with(".parquet")).unwrap();
    scene.commit(&writer, [9]).await;
    scene.bucket.delete(&key).await.unwrap();
    scene.commit(&writer, [1, 2]).await;
    scene.bucket.put(&key, content).await.unwrap();
    assert_eq!(scene.keys().await, "0 3 4 5 6 7 8 9 1 2");
}

#[tokio::test]
async fn shared_delete_files_stay_few_and_can_be_split_again() {
    let scene = scene().await;
    let writer = scene.writer();
    // These two files are too large for a merge with the later ones.
    scene.commit(&writer, 0..2500).await;
    scene.commit(&writer, 2500..5000).await;
    scene.set_granularity("partition").await;
    for round in 0..20 {
        scene.commit(&writer, [round, 2500 + round]).await;
        assert!(scene.total("delete-files") <= 7, "round {round}");
    }
    assert_eq!((scene.total("position-deletes"), offsets(&scene).await.len()), (40, 5000));
    scene.set_granularity("file").await;
    scene.commit(&writer, [99]).await;
    assert_eq!([scene.total("delete-files"), scene.total("position-deletes")], [2, 41]);
    assert_eq!(offsets(&scene).await[..2], [20, 21]);
}

#[tokio::test]
async fn files_are_rewritten_until_few_rows_are_deleted() {
    let scene = scene().await;
    let writer = scene.writer();
    scene.commit(&writer, 0..21_000).await;
    scene.set_granularity("partition").await;
    scene.commit(&writer, 0..10_000).await;
    assert_eq!(scene.total("position-deletes"), 10_000);
    scene.commit(&writer, [10_000]).await;
    assert_eq!([scene.total("delete-files"), scene.total("records")], [0, 21_000]);
    scene.commit(&writer, [0, 20_999]).await;
    assert_eq!(offsets(&scene).await, Vec::from_iter((10_001..20_999).chain(21_001..31_003)));
}

#[tokio::test]
async fn a_table_waits_while_the_index_has_no_room() {
    let (scene, is_full) = (scene().await, Arc::new(AtomicBool::new(true)));
    let full = Arc::clone(&is_full);
    let writer = scene.writer().with_scratch(move |_| match full.load(Ordering::Relaxed) {
        true => Err(io::ErrorKind::StorageFull.into()),
        false => tempfile::tempfile(),
    });
    scene.commit(&writer, 0..2000).await;
    scene.write(0, "0").await;
    let outcome = writer.turn(&scene.warehouse(), &scene.wish).await;
    assert!(
        matches!(outcome, Err(Error::Unavailable(why)) if why.starts_with("the index of its keys"))
    );
    is_full.store(false, Ordering::Relaxed);
    scene.commit(&writer, [1]).await;
    assert_eq!(offsets(&scene).await, Vec::from_iter(2..2002));
}

#[tokio::test]
async fn a_row_that_a_rollback_brings_back_is_replaced_again() {
    let mut scene = scene().await;
    scene.wish.settings.errors = Errors::Continue;
    let writer = scene.writer();
    scene.commit(&writer, 0..5).await;
    let first = scene.metadata().1["current-snapshot-id"].take();
    for key in [0, 5, 6] {
        scene.commit(&writer, [key]).await;
    }
    let roll_back = |all: &mut Value| {
        (all["current-snapshot-id"], all["refs"]["main"]["snapshot-id"]) = (first.clone(), first);
    };
    scene.change_metadata(roll_back).await;
    scene.commit(&writer, [0]).await;
    assert_eq!(scene.keys().await, "1 2 3 4 0");
}
