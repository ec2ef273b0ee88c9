//! What the catalog shows to whom.

use super::*;

#[tokio::test]
async fn a_user_sees_only_the_tables_of_readable_topics_and_changes_none() {
    let scene = Scene::new().await;
    scene.turn().await.unwrap();
    // This topic has asked for the same name.
    scene.bucket.put("topic-tables/of-mine/of-mine/kalda.t", "".into()).await.unwrap();
    let warehouse = scene.warehouse();
    let ask = async |topic: &str, method, path: &str| {
        kalda_iceberg::serve(Ok(Some(&warehouse)), method, &format!("v1/namespaces{path}"), &|it| {
            it == topic
        })
        .await
    };
    assert_eq!(ask("t", "GET", "").await.1, r#"{"namespaces":[["kalda"]]}"#);
    assert_eq!(ask("other", "GET", "").await.1, r#"{"namespaces":[]}"#);
    assert!(
        ask("t", "GET", "/kalda/tables/t")
            .await
            .1
            .contains("s3://lake/of/kalda/t/metadata/v2.metadata.json")
    );
    for (topic, method, path, status) in [
        ("t", "HEAD", "/kalda/tables/t", 204),
        ("t", "GET", "/kalda/tables", 200),
        ("t", "GET", "/../tables/t", 404),
        ("t", "POST", "/kalda/tables/t", 403),
        ("t", "POST", "/kalda/tables/t/metrics", 204),
        ("t", "DELETE", "/kalda/tables/t", 403),
        ("other", "GET", "/kalda/tables", 404),
        ("mine", "GET", "/kalda/tables/t", 404),
    ] {
        assert_eq!(ask(topic, method, path).await.0, status, "{topic} {method} {path}");
    }
}
