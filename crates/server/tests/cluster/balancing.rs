//! A broker without partitions gets its share by itself.

use kalda_protocol::messages::create_topics::CreateTopicsRequest;
use kalda_protocol::messages::list_partition_reassignments::ListPartitionReassignmentsRequest;
use serde_json::{Value, json};

use crate::client::new_topic;
use crate::cluster::replicas::{create_on, in_sync};
use crate::cluster::rig::{Cluster, await_some};

fn status(cluster: &Cluster) -> Value {
    let request =
        ListPartitionReassignmentsRequest { kalda_wants_balance: true, ..Default::default() };
    serde_json::from_str(&cluster.client(1).call(0, &request).kalda_balance).unwrap()
}

#[test]
fn a_returning_broker_gets_its_share_except_of_assigned_topics() {
    let mut cluster = Cluster::start(2, &[("balance.interval.ms", "100")]);
    cluster.stop_node(1);
    create_on(&cluster, "assigned", &[1], &[]);
    let request =
        CreateTopicsRequest { topics: vec![new_topic("t", 39, &[])], ..Default::default() };
    assert_eq!(cluster.client(0).call(7, &request).topics[0].error_code, 0);
    cluster.start_node(1);

    let settled = await_some("the end of the moves", || {
        let status = status(&cluster);
        (status["plannedCount"] == 0
            && status["brokers"][1]["before"]["leaders"].as_u64() > Some(17))
        .then_some(status)
    });
    assert_eq!((&settled["mode"], &settled["held"]), (&json!("on"), &json!(["assigned"])));
    assert!((0..39).filter(|index| cluster.has_log(1, &format!("t-{index}"))).count() > 17);
    assert_eq!(in_sync(&cluster, 0, "assigned"), [1]);
}

#[test]
fn a_broker_that_the_plan_lacks_is_named_or_waited_for() {
    let mut cluster = Cluster::start(2, &[("balance.interval.ms", "100")]);
    await_some("a plan", || status(&cluster)["waiting"].is_null().then_some(()));
    assert_eq!(status(&cluster)["leftOut"], json!([]));

    cluster.add_node();
    let joined = status(&cluster);
    assert!(joined["waiting"].is_string() || joined["brokers"][2]["id"] == 3, "{joined}");

    cluster.stop_node(2);
    await_some("the stopped broker", || (status(&cluster)["leftOut"] == json!([3])).then_some(()));
}
