//! Each kind of writer fills the disks of a cluster in turn, with segments of the default size. Producers come back by
//! themselves or after the command that `doctor` advises, without a restart.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::{Duration, Instant};

use kalda_client::admin::NewTopic;
use kalda_client::{Client, CommittedOffset, Record, Seek};
use kalda_model::TopicPartition;
use kalda_moves::hold::{Hold, Needs};
use serde_json::Value;

use super::nodes::{DISK_MIB, Nodes};
use super::{client_of, runtime};

const RECORD_BYTES: usize = 500_000;
/// Fills a disk several times.
const RECORDS_MAX: usize = DISK_MIB as usize * 4;

struct Writers {
    nodes: Nodes,
    client: Client,
    /// The records that the topic `kept` has acknowledged.
    kept: i64,
}

impl Writers {
    async fn create(&self, name: &str, policy: &str) {
        let configs = [("segment.bytes", "1073741824"), ("cleanup.policy", policy)];
        let configs = configs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let topic =
            NewTopic { name: name.to_owned(), partitions: Some(1), configs, ..NewTopic::default() };
        self.client.admin().create_topic(&topic, false).await.unwrap();
    }

    /// Sends a record for each key, and gives up after `patience_s` without progress. Returns how many were taken.
    async fn produce(
        &self,
        topic: &str,
        keys: impl Iterator<Item = usize>,
        patience_s: u32,
    ) -> usize {
        let timeout = (patience_s * 1000).to_string();
        let settings = [("delivery.timeout.ms", &*timeout), ("request.timeout.ms", "2500")];
        let (producer, mut taken) =
            (client_of(&self.nodes.bootstrap(), &settings).producer().unwrap(), 0);
        for key in keys {
            let record = Record::to(topic).key(key.to_string()).value(vec![b'x'; RECORD_BYTES]);
            if producer.send(record).await.unwrap().await.is_err() {
                break;
            }
            taken += 1;
        }
        taken
    }

    async fn fill(&self, topic: &str) -> usize {
        let taken = self.produce(topic, 0..RECORDS_MAX, 4).await;
        assert!((100..RECORDS_MAX).contains(&taken), "{taken}");
        taken
    }

    /// Producers are served, and every record that they were promised is there.
    async fn check(&mut self, after: &str) {
        let (begun, producer) = (Instant::now(), self.client.producer().unwrap());
        producer.send(Record::to("kept").value("v")).await.unwrap().await.unwrap();
        println!("producers are served {:?} after {after}", begun.elapsed());
        self.kept += 1;
        self.nodes.wait_until_whole().await;
        assert_eq!(self.keys("kept").await.len() as i64, self.kept);
    }

    async fn keys(&self, topic: &str) -> Vec<Option<bytes::Bytes>> {
        let (mut consumer, at) = (self.client.consumer().unwrap(), TopicPartition::new(topic, 0));
        consumer.assign([at.clone()]);
        consumer.seek(&at, Seek::Earliest).unwrap();
        let mut keys = Vec::new();
        while consumer.lag(&at) != Some(0) {
            let records = consumer.poll(Duration::from_millis(100)).await.unwrap();
            keys.extend(
                records.iter().map(|it| it.key.as_deref().map(bytes::Bytes::copy_from_slice)),
            );
        }
        keys
    }

    fn kalda(&self, words: &str) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
        command.args(words.split_whitespace());
        if !words.contains("--bootstrap-server") {
            command.args(["-b", &self.nodes.bootstrap()]);
        }
        let output = command.output().unwrap();
        assert!(output.status.success() || words.starts_with("doctor"), "{words}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs the first command that `doctor` prints for the disks.
    fn follow_doctor(&self, expected: &str) {
        let report: Value = serde_json::from_str(&self.kalda("doctor --json")).unwrap();
        let mut findings = report["findings"].as_array().unwrap().iter();
        let disk = findings.find(|it| it["problem"].as_str().unwrap().starts_with("The disk of"));
        let fix = disk.unwrap()["fix"].as_str().unwrap();
        assert!(fix.starts_with(expected), "{report:#}");
        self.kalda(fix.strip_prefix("kalda ").unwrap());
    }

    /// Commits as many bytes as a disk has, with the largest metadata.
    async fn commit_much(&self) {
        let (admin, metadata) = (self.client.admin(), "m".repeat(4000));
        let offset = CommittedOffset { metadata, ..CommittedOffset::at(0) };
        let offsets = BTreeMap::from_iter(
            (0..100).map(|it| (TopicPartition::new("wide", it), offset.clone())),
        );
        for _ in 0..DISK_MIB {
            admin.alter_group_offsets("busy", &offsets).await.unwrap();
        }
    }

    async fn run(&mut self) {
        let admin = self.client.admin();
        let wide =
            NewTopic { name: "wide".to_owned(), partitions: Some(100), ..NewTopic::default() };
        admin.create_topic(&wide, false).await.unwrap();
        self.create("kept", "delete").await;
        self.create("bulk", "delete").await;
        self.check("the start").await;

        self.fill("bulk").await;
        self.commit_much().await;
        self.follow_doctor("kalda topic empty");
        self.check("producers and commits").await;

        let taken = self.fill("bulk").await as i64;
        let start = self.client.consumer().unwrap();
        let at = TopicPartition::new("bulk", 0);
        let ends =
            start.list_offsets(std::slice::from_ref(&at), kalda_client::OffsetSpec::Latest).await;
        let end = ends.unwrap()[&at].offset.unwrap().0;
        admin.delete_records(&at, end - taken / 2).await.unwrap();
        self.check("the deletion of half a segment").await;
        assert!(self.keys("bulk").await.len() as i64 >= taken / 2);

        self.kalda("broker alter --all -c log.retention.total.bytes=50%");
        assert_eq!(self.produce("bulk", 0..RECORDS_MAX * 2 / 3, 30).await, RECORDS_MAX * 2 / 3);
        self.kalda("broker alter --all --unset log.retention.total.bytes");
        self.kalda("topic delete bulk");
        self.check("the limit of the disk").await;

        self.create("table", "compact").await;
        let id = admin.describe_topic(&"table".into(), 0).await.unwrap().id;
        Hold::new(&admin, "dead".to_owned(), Hold::LONG).update(&Needs::from([((id, 0), 0)])).await;
        assert!(self.kalda("jobs").contains("dead"));
        // Half of the disk are live keys, and a tenth of them are replaced again and again.
        let live = DISK_MIB as usize;
        let keys = (0..live).chain((0..RECORDS_MAX / 2).map(|it| it % (live / 10) * 10));
        assert_eq!(self.produce("table", keys, 60).await, live + RECORDS_MAX / 2);
        let found = std::collections::BTreeSet::from_iter(self.keys("table").await);
        assert_eq!(found.len(), live);
        self.kalda("jobs --release dead");
        while self.kalda("jobs").contains("dead") {}
        self.check("a dead copier").await;

        self.produce("table", live..RECORDS_MAX, 4).await;
        self.follow_doctor("kalda topic delete");
        self.check("live keys").await;
    }
}

#[test]
#[ignore = "needs root, to mount small disks"]
fn producers_return_whoever_has_filled_the_disks() {
    let home = tempfile::tempdir().unwrap();
    let nodes = Nodes::start(home.path(), 3);
    runtime().block_on(async {
        let client = client_of(&nodes.bootstrap(), &[]);
        let mut writers = Writers { nodes, client, kept: 0 };
        writers.run().await;
        writers.nodes.stop_all();
    });
}
