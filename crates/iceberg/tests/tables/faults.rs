//! Writers that fail, compete, or find a damaged store.

use kalda_bucket::Fault;

use super::*;

/// The turn commits, merges, expires and deletes.
#[tokio::test]
async fn a_writer_that_fails_at_any_request_doubles_and_skips_no_row() {
    let mut scene = Scene::new().await;
    for key in "a b c d e f g h i".split(' ') {
        scene.write(0, key).await;
        scene.turn().await.unwrap();
    }
    scene.write(1, "j").await;
    scene.clock.advance(2 * HOUR_MS);
    let (before, writer) = (scene.bucket.clone(), scene.writer());
    for fault in [Fault::Unavailable, Fault::LoseResponse] {
        for step in 0.. {
            scene.copy(&before).await;
            scene.bucket.set_fault_after(step, fault);
            let is_whole = writer.turn(&scene.warehouse(), &scene.wish).await.is_ok();
            scene.bucket.set_fault(None);
            for _ in 0..2 {
                writer.turn(&scene.warehouse(), &scene.wish).await.unwrap();
                assert_eq!(scene.keys().await, "a b c d e f g h i j", "{fault:?} at {step}");
                scene.clock.advance(2 * HOUR_MS);
                writer.forget(&scene.wish);
            }
            assert_eq!(scene.objects(".parquet").len(), 1, "{fault:?} at {step}");
            if is_whole {
                assert!(step > 50, "{step}");
                break;
            }
        }
    }
}

#[tokio::test]
async fn writers_that_run_at_once_add_each_record_once() {
    let scene = Scene::new().await;
    let (warehouse, mut conflicts, mut keys) = (scene.warehouse(), 0, Vec::new());
    let (first, second) = (scene.writer(), scene.writer());
    for round in 0..25 {
        keys.push(round.to_string());
        scene.write(0, &round.to_string()).await;
        scene.clock.advance(HOUR_MS);
        let both =
            tokio::join!(first.turn(&warehouse, &scene.wish), second.turn(&warehouse, &scene.wish));
        for error in [both.0, both.1].into_iter().filter_map(Result::err) {
            assert_eq!(error, Error::Conflict);
            conflicts += 1;
        }
        assert_eq!(scene.keys().await, keys.join(" "));
    }
    assert!(conflicts > 0);
}

#[tokio::test]
async fn a_lost_or_cut_file_pauses_the_table_and_nothing_is_deleted() {
    let mut scene = Scene::new().await;
    scene.write(0, "a").await;
    scene.turn().await.unwrap();
    scene.write(0, "b").await;
    let before = scene.bucket.clone();
    for end in ["v2.metadata.json", "list.avro", "open.avro"] {
        let key = &before.objects().into_keys().find(|it| it.ends_with(end)).unwrap();
        let whole = before.objects()[key].clone();
        // An Avro file that ends with its header is valid.
        let sync = &whole[whole.len() - 16..];
        let header = whole
            .windows(16)
            .position(|it| it == sync)
            .map(|at| at + 16)
            .filter(|it| *it < whole.len());
        for content in [None, Some(whole.slice(..header.unwrap_or(100)))] {
            scene.copy(&before).await;
            match content {
                Some(content) => scene.bucket.put(key, content).await.unwrap(),
                None => scene.bucket.delete(key).await.unwrap(),
            }
            assert!(scene.pause().await.contains(key), "{key}");
            scene.bucket.put(key, whole.clone()).await.unwrap();
            scene.turn().await.unwrap();
            assert_eq!(scene.keys().await, "a b");
        }
    }
}

#[tokio::test]
async fn a_store_that_lacks_a_noted_table_gets_no_new_one() {
    let mut scene = Scene::new().await;
    scene.write(0, "a").await;
    scene.wish.locations = vec!["s3://lake/of/kalda/not_t".to_owned()];
    scene.turn().await.unwrap();
    scene.wish.locations.push(scene.warehouse().location(&scene.wish.settings.name));
    let whole = std::mem::take(&mut scene.bucket);
    assert!(scene.pause().await.starts_with("the table at s3://lake/of/kalda/t is missing"));
    assert!(scene.bucket.objects().is_empty());
    scene.bucket = whole;
    scene.write(0, "b").await;
    scene.turn().await.unwrap();
    assert_eq!(scene.keys().await, "a b");
}
