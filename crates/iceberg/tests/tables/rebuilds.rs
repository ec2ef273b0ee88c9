//! Readers see the old rows of a table until a new snapshot of its database is whole.

use kalda_bucket::Fault;
use kalda_extensions::state::erasure::ErasureTarget;
use kalda_extensions::tables::Rebuild;

use super::erasures::{erasure, finish, traces};
use super::identities::{COLUMNS, ID, change};
use super::sources::of_debezium;
use super::*;

const TEXTS: &str = "id:int32! v:string";

/// A table with the rows 1 and 2, which has paused at a new type, and whose rebuild has begun.
async fn rebuilding() -> Scene {
    let mut scene = of_debezium().await;
    for (columns, id, v) in [(COLUMNS, 1, json!(1)), (COLUMNS, 2, json!(2)), (TEXTS, 3, json!("c"))]
    {
        scene.send(change(ID, columns, &json!({"op": "c", "after": {"id": id, "v": v}}))).await;
    }
    assert!(scene.pause().await.contains("Run `kalda table rebuild t`"));
    scene.wish.settings.rebuild = Rebuild::parse("1:3,0");
    scene
}

fn read(id: i32, v: &str, mark: &str) -> Record {
    change(
        ID,
        TEXTS,
        &json!({"op": "r", "after": {"id": id, "v": v}, "source": {"snapshot": mark}}),
    )
}

/// The rows after a turn, and after one that follows a silence.
async fn after_turns(scene: &Scene) -> [String; 2] {
    scene.turn().await.unwrap();
    let first = scene.values(&["id", "v"]).await;
    scene.clock.advance(5_000);
    scene.turn().await.unwrap();
    [first, scene.values(&["id", "v"]).await]
}

#[tokio::test]
async fn the_new_rows_come_at_once_with_their_own_types_whatever_fails() {
    let mut scene = rebuilding().await;
    // The end of a snapshot that began too early.
    for (id, mark) in [(2, "true"), (3, "last")] {
        scene.send(read(id, "early", mark).timestamp(1)).await;
    }
    scene.turn().await.unwrap();
    scene.clock.advance(5_000);
    for wish in ["1:3,0:whole", "1:3,0"] {
        scene.wish.settings.rebuild = Rebuild::parse(wish);
        assert!(scene.pause().await.contains("has missed the first rows of the snapshot"));
    }
    scene.send(read(2, "b", "first_in_data_collection").timestamp(2)).await;
    for wish in ["1:3,0:whole", "1:3,0"] {
        scene.wish.settings.rebuild = Rebuild::parse(wish);
        assert_eq!(after_turns(&scene).await, ["1=1 2=2"; 2], "{wish}");
    }
    scene.send(read(3, "c", "last").timestamp(3).partition(1)).await;
    let before = scene.bucket.clone();
    scene.copy(&before).await;
    assert_eq!(after_turns(&scene).await, ["1=1 2=2", "2=b 3=c"]);
    assert_eq!(scene.metadata().1["refs"].as_object().unwrap().len(), 1);

    scene.wish.settings.rebuild = Rebuild::parse("2:5,0:whole");
    for step in 0.. {
        scene.copy(&before).await;
        scene.bucket.set_fault_after(step, Fault::LoseResponse);
        let is_whole = scene.turn().await.is_ok();
        scene.bucket.set_fault(None);
        let seen = scene.values(&["id", "v"]).await;
        assert!(["1=1 2=2", "2=b 3=c"].contains(&&*seen), "{step}: {seen}");
        assert_eq!(after_turns(&scene).await, ["2=b 3=c"; 2], "{step}");
        if is_whole {
            break;
        }
    }
    scene.wish.settings.rebuild = Rebuild::parse("1:3,0");
    scene.send(change(ID, TEXTS, &json!({"op": "d", "before": {"id": 2}}))).await;
    assert_eq!(after_turns(&scene).await, ["3=c"; 2], "an old wish begins nothing");
}

#[tokio::test]
async fn after_a_cancellation_the_old_rows_continue_where_they_were() {
    let mut scene = rebuilding().await;
    scene.send(read(4, "d", "first")).await;
    scene.turn().await.unwrap();
    scene.wish.settings.rebuild = None;
    assert!(scene.pause().await.contains("offset 2 of partition 0"));
    scene.wish.settings.errors = Errors::Continue;
    assert_eq!(after_turns(&scene).await[1], "1=1 2=2 3=- 4=-");
}

#[tokio::test]
async fn erasures_retention_and_expiry_reach_the_old_rows_and_the_new_ones() {
    let mut scene = of_debezium().await;
    let event = |id: i32, mark| {
        read(id, "x", mark).key(if id == 1 { "zsecret".to_owned() } else { id.to_string() })
    };
    for (first, rebuild) in [(2, None), (4, Rebuild::parse("1:3,0"))] {
        scene.wish.settings.rebuild = rebuild;
        for (id, timestamp) in [(1, 9 * HOUR_MS), (first, 9 * HOUR_MS), (first + 1, 0)] {
            scene.send(event(id, "true").timestamp(timestamp)).await;
        }
        scene.turn().await.unwrap();
    }
    let mut order = erasure(&scene, ErasureTarget::key(b"zsecret", [1; 16]), 6);
    finish(&mut order, &scene).await.unwrap();
    assert_eq!((order.count, order.unreached, traces(&scene)), (2, vec![], vec![]));
    scene.clock.advance(8 * HOUR_MS);
    scene.wish.settings.row_retention_ms = Some(HOUR_MS);
    assert_eq!(after_turns(&scene).await, ["2=x"; 2]);
    scene.wish.settings.rebuild = Rebuild::parse("1:3,0:whole");
    assert_eq!(after_turns(&scene).await, ["4=x"; 2]);
}
