//! The call with which a command waits for a broker's next event.

use std::time::Duration;

use kalda_client::Admin;
use kalda_extensions::calls::events::Query;
use tokio::time::timeout;

use crate::nouns::{OPEN_AUTHORIZER, Shell};

async fn count(admin: &Admin, seen: Option<u64>, topics: &[&str]) -> Option<u64> {
    let query = Query { seen, topics: topics.iter().map(|&it| it.to_owned()).collect() };
    let broker = admin.nodes().await.unwrap()[0].id;
    admin.query_kalda(broker, &query.text()).await.unwrap().parse().ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_call_does_not_delay_the_stop_of_its_broker() {
    let mut shell = Shell::start(&[("metadata.max.idle.interval.ms", "0")]).await;
    let (admin, mut seen) = (shell.broker.client().build().unwrap().admin(), None);
    // The start has its own events.
    while let Ok(new) = timeout(Duration::from_secs(1), count(&admin, seen, &[])).await {
        assert_ne!(new, seen, "the broker has responded without an event");
        seen = new;
    }
    // The broker would hold the call for 20 seconds.
    timeout(Duration::from_secs(15), shell.broker.stop()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_client_that_may_describe_a_topic_or_the_cluster_counts_its_records() {
    let open = [OPEN_AUTHORIZER[0], ("allow.everyone.if.no.acl.found", "true")];
    let shell = Shell::start(&open).await;
    let admin = shell.broker.client().build().unwrap().admin();
    let deny = |resource: &str| {
        for rule in
            ["allow-principal User:* --operation All", "deny-principal User:* --operation Describe"]
        {
            let address = shell.broker.bootstrap_servers();
            shell.ok(&format!("acls --bootstrap-server {address} --add --{rule} {resource}"));
        }
    };
    deny("--topic hidden");
    assert!(count(&admin, None, &["shown", "hidden"]).await.is_some());
    deny("--cluster");
    assert!(count(&admin, None, &["shown", "hidden"]).await.is_none());
    assert!(count(&admin, None, &["shown"]).await.is_some());
}
