//! Small input that expands, sent to a node with 256 MiB. The node stays below that, and serves another client.

mod coordinators;
mod expanding;
mod http;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use kalda_protocol::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use kalda_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use kalda_records::{BatchBuilder, BatchOptions, Compression, HEADERS_MAX, NewHeader};

use crate::client::{Client, NOON, batch, fetch_request};
use crate::process::{Broker, free_port, pause};

const LIMIT: usize = 256 << 20;
const COMPACTED: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("segment.ms", "1"),
    ("min.cleanable.dirty.ratio", "0"),
    ("delete.retention.ms", "0"),
];

struct Node {
    broker: Broker,
    /// The console and the HTTP API.
    console: SocketAddr,
    api: SocketAddr,
    home: tempfile::TempDir,
}

impl Node {
    fn start() -> Self {
        let node = Self::start_in(tempfile::tempdir().unwrap(), LIMIT);
        node.client().create("calm", 1, &[]);
        node
    }

    fn start_in(home: tempfile::TempDir, limit: usize) -> Self {
        let [console, api] = [(); 2].map(|()| SocketAddr::from(([127, 0, 0, 1], free_port())));
        let settings = [
            ("memory.max.bytes", &*limit.to_string()),
            ("metrics.listener", &console.to_string()),
            ("http.listener", &api.to_string()),
            ("auto.create.topics.enable", "false"),
            ("log.cleaner.backoff.ms", "100"),
            ("group.initial.rebalance.delay.ms", "0"),
            ("offsets.topic.num.partitions", "1"),
        ];
        let data = home.path().join("data").display().to_string();
        let broker = Broker::start(&data, &home.path().join("output"), &settings);
        Self { broker, console, api, home }
    }

    fn client(&self) -> Client {
        self.broker.client()
    }

    /// Checks the node after `what` was sent.
    fn check(&self, what: &str) {
        let mut client = self.client();
        let offset = client.produce_ok("calm", 0, batch(["v"]));
        assert_eq!(client.read_all("calm", 0, offset).len(), 1, "after {what}");
        let peak = self.broker.peak_bytes();
        assert!(peak < LIMIT, "{} MiB after {what}", peak >> 20);
    }
}

/// A zstd batch with `count` records, whose values have `len` blanks.
fn expanding(count: usize, len: usize, headers: usize) -> Bytes {
    let options = BatchOptions { compression: Compression::Zstd, ..BatchOptions::default() };
    let (mut builder, value) = (BatchBuilder::new(options), vec![b' '; len]);
    let headers = vec![NewHeader { key: "", value: None }; headers];
    for index in 0..count {
        let key = index.to_string();
        builder.append(NOON + index as i64, Some(key.as_bytes()), Some(&value), &headers);
    }
    builder.build().unwrap()
}

#[test]
fn what_the_node_could_not_work_on_is_refused_with_its_limit() {
    let node = Node::start();
    let mut client = node.client();
    client.create("t", 200, &[]);
    for (records, named) in [
        (expanding(17, 1 << 20, 0), "memory.max.bytes"),
        (expanding(1, 0, HEADERS_MAX + 1), "The limit is 10000"),
    ] {
        let refused = client.produce("t", 0, records);
        assert_eq!(refused.error_code, ErrorCode::InvalidRecord.code());
        assert!(refused.error_message.as_ref().unwrap().contains(named), "{refused:?}");
    }
    let mut grow = |name: &str| {
        let topic = CreatePartitionsTopic { name: name.to_owned(), count: 9000, assignments: None };
        let mut request = CreatePartitionsRequest { topics: vec![topic], ..Default::default() };
        request.validate_only = true;
        client.call(3, &request).results.remove(0)
    };
    assert_eq!(grow("t").error_code, 0);
    let topic = MetadataRequestTopic { name: Some("t".to_owned()), ..Default::default() };
    let repeated =
        |count| MetadataRequest { topics: Some(vec![topic.clone(); count]), ..Default::default() };
    assert_eq!(client.call(12, &repeated(100_000)).topics.len(), 1);
    assert!(client.try_call(12, &repeated(200_000)).is_err());
    assert_eq!(
        node.client().call(13, &repeated(200_000)).error_code,
        ErrorCode::PolicyViolation.code()
    );
    let names = Some(vec!["t".to_owned(); 200_000]);
    let joining =
        ConsumerGroupHeartbeatRequest { subscribed_topic_names: names, ..Default::default() };
    let why = node.client().call(1, &joining).error_message.unwrap();
    assert!(why.contains("an eighth of memory.max.bytes"), "{why}");
    node.check("the refused requests");
    assert!(node.broker.stop().output.contains("an eighth of memory.max.bytes"));
}

#[test]
fn a_batch_that_a_larger_node_has_accepted_is_compacted_and_searched() {
    let large = Node::start_in(tempfile::tempdir().unwrap(), 16 * LIMIT);
    let mut client = large.client();
    client.create("calm", 1, &[]);
    client.create("t", 1, &COMPACTED[..1]);
    client.produce_ok("t", 0, expanding(240, 1_000_000, 0));
    large.broker.stop();

    let node = Node::start_in(large.home, LIMIT);
    let mut client = node.client();
    client.alter("t", &COMPACTED);
    assert_eq!(client.list_offset("t", 0, NOON + 239).offset, 239);
    let deadline = Instant::now() + Duration::from_secs(90);
    while client.list_offset("t", 0, NOON).offset == 0 {
        assert!(Instant::now() < deadline, "the first key is not replaced");
        client.produce_ok("t", 0, expanding(1, 1, 0));
        pause(Duration::from_millis(200));
    }
    node.check("the compaction");
    for (address, path) in
        [(node.api, "/topics/t/records"), (node.console, "/api/topics/t/records?from=oldest")]
    {
        let response = http::call(address, "GET", path, "");
        assert!(response.contains("larger than 16777216 bytes"), "{path}: {response:.300}");
    }
    node.check("its readers");
}

#[test]
fn stalled_readers_of_old_formats_keep_no_client_from_its_records() {
    let node = Node::start();
    let mut client = node.client();
    client.create("t", 1, &[]);
    (0..4).for_each(|_| _ = client.produce_ok("t", 0, expanding(15, 1 << 20, 0)));
    let stalled = Vec::from_iter((0..40).map(|_| {
        let mut client = node.client();
        client.send(3, &fetch_request("t", 0, 0)).unwrap();
        client
    }));
    // It waits behind them, so each of them has had its response by then.
    let deadline = Instant::now() + Duration::from_secs(120);
    let has_records = || {
        let response = node.client().try_call(3, &fetch_request("t", 0, 0));
        response.is_ok_and(|it| crate::client::only(it).records.is_some_and(|it| !it.is_empty()))
    };
    while !has_records() {
        assert!(Instant::now() < deadline, "an old client gets no records");
    }
    drop(stalled);
    node.check("the stalled readers");
}
