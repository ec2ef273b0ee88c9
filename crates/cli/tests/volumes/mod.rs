//! Volumes that come back empty, old or late, and nodes that are restarted after they have ended.

mod behind;
mod nodes;
mod refusals;

pub(crate) use nodes::eventually;
use nodes::{BOTH, CLUSTER_ID, Nodes};

const SEPARATE: [&str; 4] = ["controller", "broker", "broker", "broker"];
const OTHER_HISTORY: [&str; 2] = ["another history", "kalda storage rejoin"];

/// A healthy cluster with the records `a` to `f` in the topic `t`.
fn with_records(roles: &[&str], volumes: &str, replicas: &str) -> Nodes {
    let mut nodes = Nodes::new(roles, volumes);
    nodes.start(&Vec::from_iter(1..=roles.len()));
    nodes.tool(&format!("topics --create --topic t --replica-assignment {replicas}"));
    nodes.write("abcdef");
    nodes.expect("abcdef");
    nodes
}

fn rejoin(nodes: &Nodes, id: usize, options: &str) {
    let said = nodes.kalda(&format!("storage rejoin -c {id}.properties {options}"), "");
    assert!(said.is_ok, "{}", said.text);
}

/// The intact replica may have left the ISR before the others showed what they had lost.
fn elect_until_healthy(nodes: &Nodes) {
    eventually("a healthy cluster", || {
        nodes.try_tool("leader-election --election-type unclean --all-topic-partitions");
        nodes.try_tool("cluster accept-loss --all");
        nodes.try_tool("cluster health").is_ok
    });
}

#[test]
fn two_empty_voters_join_the_third() {
    let mut nodes = with_records(&[BOTH; 3], "a", "1:2:3,3:2:1");
    nodes.kill(&[1, 2]);
    ["1a", "2a"].iter().for_each(|volume| nodes.rename(volume, "lost"));
    nodes.start(&[1, 2]);
    nodes.expect("abcdef");
}

#[test]
fn the_third_voter_refuses_the_cluster_of_two_empty_ones_at_every_start() {
    let mut nodes = with_records(&[BOTH; 3], "a", "1:2:3,3:2:1");
    nodes.stop(&[3]);
    nodes.kill(&[1, 2]);
    ["1a", "2a"].iter().for_each(|volume| nodes.rename(volume, "lost"));
    nodes.start(&[1, 2]);
    for _ in 0..2 {
        nodes.spawn(3).wait().assert_failed_saying(&OTHER_HISTORY);
    }
    assert!(!nodes.try_tool("cluster health").is_ok);
    assert!(!nodes.kalda("storage rejoin -c 1.properties --metadata fetch", "").is_ok, "it runs");
    nodes.kill(&[1, 2]);
    assert!(!nodes.kalda("storage rejoin -c 1.properties --metadata 3a/t-0", "").is_ok);
    rejoin(&nodes, 1, "--metadata 3a/__cluster_metadata-0");
    rejoin(&nodes, 2, "--metadata fetch");
    nodes.start(&[3, 1, 2]);
    elect_until_healthy(&nodes);
    nodes.expect("abcdef");
}

#[test]
fn voters_of_two_histories_elect_nobody() {
    let mut nodes = with_records(&[BOTH; 3], "a", "2:3");
    nodes.await_text("2a/kalda-stamp", r#""topics":1"#);
    nodes.await_text("3a/kalda-stamp", r#""topics":1"#);
    nodes.kill(&[1, 2, 3]);
    nodes.rename("1a", "lost");
    nodes.rename("2a", "volume");
    nodes.start(&[1, 2]);
    nodes.await_text("1a/kalda-stamp", "terms");
    nodes.kill(&[1, 2]);
    let wrong = nodes.spawn(1);
    let _intact = nodes.spawn(3);
    ["1.log", "3.log"].iter().for_each(|log| nodes.await_text(log, "neither votes for the other"));
    nodes.rename("volume", "2a");
    nodes.start(&[2]);
    wrong.wait().assert_failed_saying(&OTHER_HISTORY);
    eventually("the records", || nodes.read() == "abcdef");
}

#[test]
fn brokers_refuse_a_controller_without_its_volume() {
    let mut nodes = with_records(&SEPARATE, "a", "2:3:4");
    nodes.await_text("2a/kalda-stamp", r#""topics":1"#);
    nodes.kill(&[1]);
    nodes.rename("1a", "volume");
    nodes.start(&[1]);
    for id in 2..=4 {
        assert!(nodes.wait(id).output.contains(OTHER_HISTORY[0]));
        nodes.spawn(id).wait().assert_failed_saying(&OTHER_HISTORY);
    }
    // The partitions know their history without the metadata log.
    nodes.rename("2a/__cluster_metadata-0", "removed");
    nodes.spawn(2).wait().assert_failed_saying(&["rejoin --partitions"]);
    assert!(nodes.path("2a/t-0").exists());
    // The operator overrules one broker, and then finds the volume.
    rejoin(&nodes, 2, "--partitions keep");
    nodes.start(&[2]);
    assert!(!nodes.path("2a/t-0").exists());
    let health = nodes.try_tool("cluster health");
    assert!(!health.is_ok && health.text.contains("node 3 has another history"), "{health:?}");
    nodes.kill(&[1, 2]);
    nodes.rename("volume", "1a");
    rejoin(&nodes, 2, "--metadata fetch");
    nodes.start(&[1, 2, 3, 4]);
    nodes.await_text("2.log", "it is t-0 again");
    nodes.expect("abcdef");
}

#[test]
fn a_broker_from_a_snapshot_does_not_lead() {
    let mut nodes = with_records(&SEPARATE, "a", "2:3:4");
    nodes.snapshot(4, "snapshot");
    nodes.write("gh");
    nodes.stop(&[2, 3, 4]);
    nodes.rename("snapshot", "4a");
    nodes.start(&[4]);
    let described = nodes.tool("topics --describe --topic t");
    assert!(described.contains("Leader: none"), "{described}");
    nodes.start(&[2, 3]);
    nodes.expect("abcdefgh");
}

#[test]
fn an_only_replica_from_a_snapshot_reports_its_loss() {
    let mut nodes = with_records(&SEPARATE, "a", "4");
    nodes.snapshot(4, "snapshot");
    nodes.write("gh");
    nodes.stop(&[2, 3, 4]);
    nodes.rename("snapshot", "4a");
    nodes.start(&[2, 3, 4]);
    eventually("the loss", || {
        nodes.try_tool("cluster health").text.contains("t-0 (any offsets from 6 on)")
    });
}

#[test]
fn second_volumes_that_were_not_mounted_lead_again() {
    let mut nodes = with_records(&SEPARATE, "ab", "2:3:4,3:4:2");
    nodes.tool("topics --create --topic alone --replica-assignment 2,2");
    nodes.expect("abcdef");
    for (from, to) in [("b", "away"), ("away", "b")] {
        nodes.stop(&[2, 3, 4]);
        (2..=4).for_each(|id| nodes.rename(&format!("{id}{from}"), &format!("{id}{to}")));
        nodes.start(&[2, 3, 4]);
    }
    nodes.expect("abcdef");
}

#[test]
fn a_volume_that_has_missed_an_erasure_does_not_serve_its_records() {
    let mut nodes = with_records(&SEPARATE, "ab", "2:3:4,2:3:4");
    nodes.stop(&[2]);
    nodes.rename("2b", "away");
    nodes.start(&[2]);
    nodes.expect("abcdef");
    // One key of each partition.
    ["a", "d"].iter().for_each(|key| drop(nodes.tool(&format!("topic erase t --key {key} --yes"))));
    nodes.stop(&[2]);
    nodes.rename("away", "2b");
    nodes.start(&[2]);
    nodes.expect("bcef");
    nodes.stop(&[3, 4]);
    eventually("the records of broker 2", || nodes.read() == "bcef");
}

#[test]
fn a_decommissioned_broker_stays_out_until_it_is_taken_back() {
    let mut nodes = with_records(&[BOTH, "broker", "broker"], "a", "3");
    nodes.tool("broker decommission 3");
    assert!(nodes.wait(3).status.success());
    nodes.spawn(3).wait().assert_failed_saying(&["kalda broker undrain 3"]);
    nodes.tool("broker decommission 1");
    nodes.stop(&[1]);
    let _controller = nodes.spawn(1);
    nodes.await_text("1.log", "This node continues as a controller");
    nodes.tool("broker undrain 3");
    nodes.start(&[3]);
    nodes.expect("abcdef");
    assert!(nodes.try_tool("cluster health").text.contains("2 of 2 up"));
}

#[test]
fn health_and_doctor_fail_for_the_addresses_of_two_clusters() {
    let mut one = Nodes::new(&[BOTH], "a");
    one.start(&[1]);
    let others =
        [(CLUSTER_ID, "different histories"), ("MkU3OEVBNTcwNTJENDM2Qg", "belongs to cluster")];
    for (cluster_id, words) in others {
        let mut other = Nodes::new(&[BOTH], "a");
        other.cluster_id = cluster_id;
        other.start(&[1]);
        for tool in ["cluster health", "doctor"] {
            let line = format!("{tool} --bootstrap-server {},{}", one.servers(), other.servers());
            // On a busy machine, an address can count as down.
            eventually(words, || {
                let said = one.kalda(&line, "");
                !said.is_ok && said.text.contains(words)
            });
        }
    }
}

#[test]
fn a_second_quorum_does_not_begin_while_the_first_is_down() {
    let mut nodes = Nodes::new(&[BOTH, BOTH], "a");
    for id in [1, 2] {
        let path = nodes.path(&format!("{id}.properties"));
        let text = std::fs::read_to_string(&path).unwrap();
        let text = text.replace("voters=1@", "bootstrap.servers=").replace(",2@", ",");
        // A slow response must not look like none.
        let patience = if id == 2 { "\ncontroller.quorum.election.timeout.ms=10000" } else { "" };
        std::fs::write(path, text + patience).unwrap();
        assert!(
            nodes.kalda(&format!("storage format -c {id}.properties -s -t {CLUSTER_ID}"), "").is_ok
        );
    }
    nodes.start(&[1]);
    nodes.spawn(2).wait().assert_failed_saying(&["has controllers already"]);
    nodes.kill(&[1]);
    nodes.spawn(2).wait().assert_failed_saying(&["has controllers already"]);
}

#[test]
#[cfg(target_os = "linux")]
fn a_topic_in_page_cache_mode_costs_no_other_topic_its_leader() {
    let mut nodes = with_records(&[BOTH; 3], "a", "1:2:3,3:2:1");
    nodes.tool("topics --create --topic relaxed --replication-factor 3 --config flush.ms=60000");
    let stamps = ["1a", "2a", "3a"].map(|volume| format!("{volume}/kalda-stamp"));
    stamps.iter().for_each(|stamp| nodes.await_text(stamp, r#""topics":2"#));
    nodes.kill(&[1, 2, 3]);
    nodes.start(&[1, 2, 3]);
    nodes.expect("abcdef");

    // The machines go down too.
    nodes.kill(&[1, 2, 3]);
    for path in stamps.map(|stamp| nodes.path(&stamp)) {
        let stamp = std::fs::read_to_string(&path).unwrap();
        std::fs::write(path, stamp.replace(r#""boot_id":""#, r#""boot_id":"other"#)).unwrap();
    }
    nodes.start(&[1, 2, 3]);
    eventually("a leader for every partition but the relaxed one", || {
        let without = nodes.tool("topics --describe --unavailable-partitions");
        without.contains("relaxed") && without.trim().lines().count() == 1
    });
    assert_eq!(nodes.read(), "abcdef");
}

#[test]
fn a_partition_without_any_replica_starts_empty_when_the_operator_allows_it() {
    let mut nodes = with_records(&SEPARATE, "a", "2:3");
    nodes.kill(&[2, 3]);
    ["2a", "3a"].iter().for_each(|volume| nodes.rename(volume, "lost"));
    nodes.start(&[2, 3]);
    assert!(!nodes.path("2a/t-0").exists());
    nodes.tool("topic alter t -c unclean.leader.election.enable=true");
    nodes.stop(&[2]);
    nodes.start(&[2]);
    nodes.write("g");
    eventually("the loss", || nodes.try_tool("cluster losses").text.contains("t-0"));
    nodes.tool("cluster accept-loss --all");
    nodes.expect("g");
}
