//! Files and snapshots stay few.

use super::*;

/// `cargo xtask bench --only tables` has a whole day.
#[tokio::test]
async fn many_commits_leave_few_files_and_snapshots() {
    let mut scene = Scene::new().await;
    scene.wish.settings.retention_ms = 300_000;
    let (warehouse, mut writer, keys) =
        (scene.warehouse(), scene.writer(), Vec::from_iter((0..120).map(|it| it.to_string())));
    for key in &keys {
        scene.write(0, key).await;
        scene.clock.advance(60_000);
        writer.turn(&warehouse, &scene.wish).await.unwrap();
        assert!(scene.objects("list.avro").len() < 15 && scene.objects(".json").len() <= 10);
    }
    assert!(scene.objects("list.avro").len() > 5, "the snapshots of the last five minutes stay");
    scene.clock.advance(HOUR_MS);
    writer.turn(&warehouse, &scene.wish).await.unwrap();
    assert_eq!(scene.keys().await, keys.join(" "));
    assert!(scene.objects(".parquet").len() < 12, "{:?}", scene.objects(".parquet"));
    assert_eq!(scene.objects(".avro").len(), 2);
}

#[tokio::test]
async fn a_file_of_another_program_stays() {
    let scene = Scene::new().await;
    scene
        .bucket
        .put("kalda/t/data/00000-of-spark.parquet", "not committed yet".into())
        .await
        .unwrap();
    scene.turn().await.unwrap();
    assert_eq!(scene.objects(".parquet").len(), 1);
}
