//! What Kalda's own commands do instead of Kafka's tools, with a profile.

use crate::nouns::{OPEN_AUTHORIZER, Shell};

#[tokio::test(flavor = "multi_thread")]
async fn groups_brokers_and_features_are_changed() {
    let shell = Shell::start(&[]).await;
    shell.ok("group alter queue -c share.auto.offset.reset=earliest");
    shell.shows(
        "group describe queue --settings --json",
        r#"{"setting":"share.auto.offset.reset","value":"earliest","source":"own"}"#,
    );
    shell.refuses("group alter queue --unset share.auto.ofset.reset", "is not a setting");
    shell.ok("group alter queue --unset share.auto.offset.reset");
    assert!(!shell.ok("group describe queue --settings").contains("earliest"));

    shell.ok("broker alter --all -c log.retention.ms=1d");
    shell.ok("broker alter 1 -c log.retention.bytes=1GB");
    shell.shows(
        "broker describe 1 --settings --json",
        r#""value":"86400000","source":"all brokers""#,
    );
    shell.shows("broker describe 1 --settings --json", r#""value":"1000000000","source":"own""#);
    shell.refuses("broker alter 1 -c log.retension.ms=1", "log.retention.ms");
    shell.refuses("broker alter 7 -c log.retention.ms=1", "does not run");
    shell.refuses("broker alter -c log.retention.ms=1", "required");

    shell.shows("feature downgrade share.version=1", "was downgraded to 1");
    shell.shows(
        "feature list --json",
        r#""share.version","supportedMin":0,"supportedMax":2,"finalized":1"#,
    );
    shell.shows("feature upgrade --release 4.4", "share.version was upgraded to 2");
}

#[tokio::test(flavor = "multi_thread")]
async fn records_before_an_offset_or_a_time_are_deleted() {
    let shell = Shell::start(&[]).await;
    shell.ok("topic create t -p 2");
    assert_eq!(shell.call("produce t -p 0", "a\nb\nc\n").0, 0);
    shell.refuses("topic trim t --before 1", "t:0");
    shell.refuses("topic trim t:0 --before 4", "ends at offset 3");
    shell.refuses("topic trim t:2 --before 1", "no partition t-2");
    shell.refuses("topic trim _schemas:0 --before 1", "state of the cluster");
    shell.shows("topic trim t --before 1h-ago", "No record");
    assert_eq!(shell.ok("topic trim t:0 --before 1"), "Deleted offsets 0 to 0 of t-0.");
    assert_eq!(shell.ok("consume t -e -o 2020-03-01T12:00:00.123456+00:00"), "b\nc");
    shell.ok("topic trim t --before 2100-01-01T00:00:00.5Z");
    assert_eq!(shell.ok("consume t -e"), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_is_sent_back_once() {
    let shell = Shell::start(&[("share.coordinator.state.topic.num.partitions", "1")]).await;
    shell.ok("topic create orders dlq.orders");
    let origin =
        "-H __dlq.errors.topic=orders -H __dlq.errors.partition=0 -H __dlq.errors.offset=0";
    assert_eq!(shell.call(&format!("produce dlq.orders {origin}"), "letter\n").0, 0);
    shell.refuses("topic redrive dlq.order", "did you mean dlq.orders?");
    // No group has written this letter, so its headers choose no topic.
    shell.refuses("topic redrive dlq.orders", "--trust orders sends");
    assert_eq!(shell.ok("consume orders -e"), "");
    shell.shows("topic redrive dlq.orders --trust orders", "1 records were sent back");
    shell.shows("topic redrive dlq.orders", "0 records were sent back");
    assert_eq!(shell.ok("consume orders -e"), "letter");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redrive_does_not_guess_the_topic_of_a_letter_without_an_id() {
    let shell = Shell::start(&[("share.coordinator.state.topic.num.partitions", "1")]).await;
    shell.ok("topic create orders dlq.orders");
    let letter = kalda_client::Record::to("dlq.orders")
        .header("__dlq.errors.topic", Some("orders".into()))
        .header("__dlq.errors.partition", Some("0".into()))
        .header("__dlq.errors.offset", Some("0".into()));
    let producer = shell.broker.client().build().unwrap().producer().unwrap();
    producer.send(letter).await.unwrap().await.unwrap();
    shell.ok("topic delete orders");
    shell.ok("topic create orders");
    assert_eq!(shell.call("produce orders", "other\n").0, 0);
    shell.refuses("topic redrive dlq.orders", "has belonged to several topics");
    shell.ok("queue drop redrive-dlq.orders");
    shell.shows("topic redrive dlq.orders", "0 records were sent back");
    assert_eq!(shell.ok("consume orders -e"), "other");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redrive_ends_with_the_last_letter_and_not_after_a_time() {
    let shell = Shell::start(&[("share.coordinator.state.topic.num.partitions", "1")]).await;
    shell.ok("topic create orders dlq.orders");
    assert_eq!(shell.call("produce orders", "gone\nkept\nerased\n").0, 0);
    let client = shell
        .broker
        .client()
        .set("group.id", "redrive-dlq.orders")
        .set("share.acknowledgement.mode", "explicit")
        .build()
        .unwrap();
    for offset in ["0", "1", "2"] {
        let letter = kalda_client::Record::to("dlq.orders")
            .header("__dlq.errors.topic", Some("orders".into()))
            .header("__dlq.errors.partition", Some("0".into()))
            .header("__dlq.errors.offset", Some(offset.into()));
        client.producer().unwrap().send(letter).await.unwrap().await.unwrap();
    }
    shell.ok("topic trim orders --before 1");
    shell.ok("topic erase dlq.orders --partition 0 --offset 2");

    // Another member has the letters for longer than a poll lasts.
    let server = shell.broker.bootstrap_servers();
    let earliest = "--add-config share.auto.offset.reset=earliest";
    shell.ok(&format!(
        "configs --bootstrap-server {server} --alter --group redrive-dlq.orders {earliest}"
    ));
    let mut other = client.share_consumer(["dlq.orders"]).unwrap();
    while other.poll(std::time::Duration::from_secs(60)).await.unwrap().is_empty() {}
    let releasing = tokio::spawn(async move {
        tokio::time::sleep(std::time::Duration::from_secs(5)).await;
        drop(other.close().await);
    });
    let (code, text) = shell.call("topic redrive dlq.orders --trust orders", "");
    assert!(code == 1 && text.contains("1 records were sent back"), "{text}");
    assert!(text.contains("1 records are deleted"), "{text}");
    releasing.await.unwrap();
    assert_eq!(shell.ok("consume orders -e"), "kept\nerased\nkept");
    shell.shows("topic redrive dlq.orders", "0 records were sent back");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_that_explain_prints_changes_the_result() {
    let shell = Shell::start(OPEN_AUTHORIZER).await;
    shell.ok("user alter bob --role reader --prefix t");
    for result in ["is allowed", "is denied", "is allowed"] {
        let text = shell.ok("acl explain bob read -t t1");
        assert!(text.contains(result), "{text}");
        shell.ok(text.lines().find_map(|it| it.strip_prefix("  kalda ")).unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn names_stay_strings_in_json() {
    let shell = Shell::start(&[]).await;
    shell.ok("topic create None");
    shell.ok("group seek None --new -t None --to start");
    shell.ok("profile create 007 -b localhost:1");
    let listed = r#"[{"topic":"None","partitions":1,"replicas":1,"size":0,"lastWrite":null}]"#;
    assert_eq!(shell.ok("topic list --json"), listed);
    shell.shows("group describe None --json", r#"{"group":"None","topic":"None","partition":0,"#);
    shell.shows("group list --json", r#""group":"None""#);
    shell.shows("profile list --json", r#""profile":"007""#);
}

#[tokio::test(flavor = "multi_thread")]
async fn words_and_options_without_an_effect_are_refused() {
    let shell = Shell::start(&[]).await;
    shell.refuses("cluster accept-loss orders --all", "does not take orders");
    shell.refuses("cluster health --topic orders", "does not take --topic");
    shell.refuses("consume orders -J -f %s", "cannot be used with");
    shell.refuses("store status --broker 1", "unexpected argument");
    shell.refuses("backup --schedule off --topic orders", "takes no other option");
}
