//! Clients that leave a new group behind with each run, as serverless functions do.

use std::collections::BTreeMap;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::find_coordinator::FindCoordinatorRequest;
use kalda_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};

use super::{LIMIT, Node, http};
use crate::client::Client;
use crate::process::pause;

/// The smallest `memory.max.bytes`.
const SMALL: usize = 32 << 20;
/// So many commits share a sync.
const CONNECTIONS: usize = 32;

/// The offsets of the first partitions, each with a text of this length.
fn commit_request(group: String, (count, text_len): (i32, usize)) -> OffsetCommitRequest {
    let partitions = (0..count).map(|partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_metadata: Some("m".repeat(text_len)),
        ..Default::default()
    });
    let partitions = partitions.collect();
    let topic =
        OffsetCommitRequestTopic { name: "calm".to_owned(), partitions, ..Default::default() };
    OffsetCommitRequest { group_id: group, topics: vec![topic], ..Default::default() }
}

fn commit(client: &mut Client, group: &str) -> ErrorCode {
    let response = client.call(8, &commit_request(group.to_owned(), (1, 0)));
    ErrorCode::from_code(response.topics[0].partitions[0].error_code).unwrap()
}

/// Retries as a consumer does.
fn commit_in_the_end(node: &Node, group: &str) {
    let deadline = Instant::now() + Duration::from_secs(90);
    let mut client = node.client();
    client.call(2, &FindCoordinatorRequest { key: group.to_owned(), ..Default::default() });
    while commit(&mut client, group) != ErrorCode::None {
        assert!(Instant::now() < deadline, "{group} cannot commit");
        pause(Duration::from_millis(50));
    }
}

/// Commits under new ids. Returns how many of them the node has taken.
fn abandon(node: &Node, count: usize, offsets: (i32, usize)) -> usize {
    let mut clients = Vec::from_iter((0..CONNECTIONS).map(|_| node.client()));
    let mut taken = 0;
    for round in 0..count / CONNECTIONS {
        for (index, client) in clients.iter_mut().enumerate() {
            client.send(8, &commit_request(format!("run-{index}-{round}"), offsets)).unwrap();
        }
        for client in &mut clients {
            let response = client.receive::<OffsetCommitRequest>(8).unwrap();
            match ErrorCode::from_code(response.topics[0].partitions[0].error_code).unwrap() {
                ErrorCode::None => taken += 1,
                error => assert_eq!(error, ErrorCode::CoordinatorNotAvailable),
            }
        }
    }
    taken
}

/// `kalda_memory_used_bytes` by share.
fn shares(node: &Node) -> BTreeMap<String, usize> {
    let page = http::call(node.console, "GET", "/metrics", "");
    let lines =
        page.lines().filter_map(|line| line.strip_prefix("kalda_memory_used_bytes{share=\""));
    let pairs = lines.map(|line| line.split_once("\"} ").unwrap());
    pairs.map(|(share, bytes)| (share.to_owned(), bytes.parse().unwrap())).collect()
}

/// The exit code and all output.
fn kalda(node: &Node, line: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    command.args(line.split_whitespace()).arg("-b").arg(node.broker.address.to_string());
    let Output { status, stdout, stderr } = command.output().unwrap();
    (status.code().unwrap(), String::from_utf8([stdout, stderr].concat()).unwrap())
}

#[test]
fn abandoned_groups_are_refused_at_their_limit_and_their_client_is_named() {
    let node = Node::start_in(tempfile::tempdir().unwrap(), 2 * SMALL);
    node.client().create("calm", 1, &[]);
    commit_in_the_end(&node, "billing");
    let before = shares(&node);
    let taken = abandon(&node, 4_160, (1, 2_000));
    assert!((3_400..4_160).contains(&taken), "{taken}");
    let after = shares(&node);
    let unexplained = after["other"].saturating_sub(before["other"]);
    assert!(unexplained < after["groups"] / 2, "{before:?} {after:?}");

    assert_eq!(commit(&mut node.client(), "billing"), ErrorCode::None);
    assert_eq!(kalda(&node, "group describe billing").0, 0);
    let (code, said) = kalda(&node, "cluster health");
    assert!(code != 0 && said.contains("refuses new groups"), "{said}");
    assert!(said.contains("\"ANONYMOUS\" at 127.0.0.1") && said.contains("\"run-"), "{said}");

    let deleted = format!("Deleted {taken} groups that begin with run-.\n");
    assert_eq!(kalda(&node, "group delete --prefix run-"), (0, deleted));
    assert_eq!(commit(&mut node.client(), "new"), ErrorCode::None);
    assert!(shares(&node)["groups"] < 1_000);
    assert!(node.broker.stop().output.contains("this broker refuses new groups"));
}

#[test]
fn a_node_with_more_groups_than_fit_starts_and_lets_the_operator_delete_them() {
    let large = Node::start_in(tempfile::tempdir().unwrap(), 2 * LIMIT);
    large.client().create("calm", 8, &[]);
    commit_in_the_end(&large, "early");
    let count = abandon(&large, 1_600, (8, 4_000));
    commit_in_the_end(&large, "late");
    assert!(shares(&large)["groups"] > 3 * SMALL / 2);
    large.broker.stop();

    let node = Node::start_in(large.home, SMALL);
    commit_in_the_end(&node, "early");
    commit_in_the_end(&node, "late");
    assert!(shares(&node)["groups"] < SMALL / 2);
    assert!(node.broker.peak_bytes() < SMALL, "{}", node.broker.peak_bytes());
    let (code, said) = kalda(&node, "group list");
    assert!(code != 0 && said.contains("The list is incomplete"), "{said:.300}");
    assert!(kalda(&node, "doctor").1.contains("has not loaded"));

    let deleted = format!("Deleted {count} groups that begin with run-.\n");
    assert_eq!(kalda(&node, "group delete --prefix run-"), (0, deleted));
    let (code, said) = kalda(&node, "group list");
    assert!(code == 0 && said.lines().count() == 3, "{said:.300}");
}
