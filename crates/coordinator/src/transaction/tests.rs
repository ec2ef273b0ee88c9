//! Runs the scripts in `testdata/transactions`. Lines without indentation are events. The indented
//! lines after an event are its expected results; `KALDA_REWRITE=1 cargo test` updates them. After
//! every script, a shard that loads the log must equal the live one.
//!
//! A request names its producer as `PRODUCER:EPOCH`, as in `add a 1000:0 logs-0`. `v2` marks a
//! client that has a new epoch for every transaction.

use std::any::Any;
use std::fmt::Write as _;
use std::path::Path;

use kalda_metadata::{Delta, Image};
use kalda_model::{LeaderEpoch, MonotonicMs, Offset, ProducerEpoch, ProducerId, WallMs};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_transactions::TransactionState;
use kalda_protocol::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use kalda_protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use kalda_protocol::messages::list_transactions::{
    ListTransactionsRequest, TransactionState as Listed,
};
use kalda_protocol::stored::MetadataRecord;
use kalda_protocol::stored::metadata::FeatureLevelRecord;

use super::records::Replayed;
use super::state::State;
use super::{
    AddPartitions, DescribeTransaction, EndTransaction, InitProducer, NeedsProducerId,
    TransactionSettings, TransactionShard, records,
};
use crate::contract::Coordinator;
use crate::decision::{
    Context, CoordinatorRecord, Decision, Token, TopicPartitions, TransactionEnding,
};
use crate::request::{Asked, Caller, ReplyTo, ShardRequest, ShardResponse};

#[test]
fn scripts_produce_the_expected_results() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/transactions");
    let mut scripts: Vec<_> =
        std::fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    scripts.sort();
    assert!(!scripts.is_empty());
    for path in scripts {
        let written = std::fs::read_to_string(&path).unwrap();
        let actual = Run::new().all(&written);
        if std::env::var_os("KALDA_REWRITE").is_some() {
            std::fs::write(&path, actual).unwrap();
        } else {
            let name = path.display();
            assert_eq!(actual, written, "{name}; KALDA_REWRITE=1 updates the expected results");
        }
    }
}

#[test]
fn a_value_of_an_unknown_version_or_state_is_an_error() {
    let mut shard = TransactionShard::new(TransactionSettings::default(), 0);
    let record = |value: &'static [u8]| CoordinatorRecord {
        key: b"\0\0\0\x01a".as_slice().into(),
        value: Some(value.into()),
    };
    assert!(shard.replay(Offset(0), &record(b"\0\x02")).is_err());
    assert!(shard.replay(Offset(0), &record(b"\xff\xff")).is_err());
    let state_9 = b"\0\0\0\0\0\0\0\0\x03\xe8\0\0\0\0\xea\x60\x09\xff\xff\xff\xff\
        \0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
    let error = shard.replay(Offset(0), &record(state_9)).unwrap_err().to_string();
    assert_eq!(error, "the transaction of a is in the unknown state 9");
}

#[test]
fn transaction_records_match_kafka() {
    let begun = super::Transaction::begin(ProducerId(1000), 60_000, 0, WallMs(7));
    let written = records::encode("a", &begun, 0);
    assert_eq!(&written.key[..], b"\0\0\0\x01a");
    let expected = b"\0\0\0\0\0\0\0\0\x03\xe8\0\0\0\0\xea\x60\0\xff\xff\xff\xff\
        \0\0\0\0\0\0\0\x07\xff\xff\xff\xff\xff\xff\xff\xff";
    assert_eq!(written.value.as_deref(), Some(expected.as_slice()));
    // From transaction.version 1 on: the flexible version, with only the tagged fields that are
    // set.
    let partitions = TopicPartitions::from([("t".to_owned(), [0, 2].into())]);
    let ended = begun.add(&partitions, 2, WallMs(8)).end(true, 2, None, WallMs(9));
    let expected = b"\0\x01\0\0\0\0\0\0\x03\xe8\0\x01\0\0\xea\x60\x02\
        \x02\x02t\x03\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x08\
        \x01\x02\x02\0\x02";
    assert_eq!(records::encode("a", &ended, 2).value.as_deref(), Some(expected.as_slice()));
}

struct Run {
    shard: TransactionShard,
    log: Vec<CoordinatorRecord>,
    endings: Vec<TransactionEnding>,
    image: Image,
    now_ms: i64,
    /// How far the wall clock is ahead of the monotonic clock.
    ahead_ms: i64,
    next_id: i64,
    requests: Vec<String>,
    fail_next: Option<ErrorCode>,
    out: String,
}

impl Run {
    fn new() -> Self {
        let mut run = Self {
            shard: TransactionShard::new(settings(), 7),
            log: Vec::new(),
            endings: Vec::new(),
            image: image(2),
            now_ms: 0,
            ahead_ms: 0,
            next_id: 1000,
            requests: Vec::new(),
            fail_next: None,
            out: String::new(),
        };
        run.event(|shard, cx| shard.on_loaded(cx));
        run
    }

    fn all(mut self, script: &str) -> String {
        self.out.clear();
        for line in script.lines().filter(|line| !line.starts_with("  ")) {
            self.out += line;
            self.out += "\n";
            if !line.is_empty() && !line.starts_with('#') {
                self.line(&line.split_whitespace().collect::<Vec<_>>());
            }
        }
        let mut loaded = TransactionShard::new(settings(), 7);
        for (offset, record) in (0..).zip(&self.log) {
            loaded.replay(Offset(offset), record).unwrap();
        }
        assert_eq!(self.shard.logged(), loaded.logged(), "the loaded state equals the live one");
        if self.ahead_ms != 0 {
            return self.out;
        }
        let _endings = loaded.on_loaded(&context(self.clocks(), &self.image));
        assert_eq!(self.shard.timers, loaded.timers);
        self.out
    }

    fn line(&mut self, words: &[&str]) {
        match *words {
            ["version", level] => self.image = image(level.parse().unwrap()),
            ["fail", "append"] => self.fail_next = Some(ErrorCode::NotEnoughReplicas),
            // Sets the wall clock.
            ["wall", ms] => self.ahead_ms = ms.parse::<i64>().unwrap() - self.now_ms,
            ["pass", ms] => self.pass(ms.parse().unwrap()),
            ["markers"] => {
                let ending = self.endings.remove(0);
                self.event(|shard, cx| shard.on_markers_written(&ending, cx));
            }
            ["again", "markers"] => {
                let ending = self.endings[0].clone();
                self.event(|shard, cx| shard.on_markers_written(&ending, cx));
            }
            ["lose", "markers"] => drop(self.endings.remove(0)),
            ["load"] => self.load(),
            ["unload"] => {
                for (token, response) in self.shard.unload() {
                    self.show_response(token, &*response);
                }
            }
            // Sets the epoch of an id, to test the last epochs without many transactions.
            ["at", id, producer] => {
                let (producer_id, epoch) = producer_of(producer);
                let mut transaction = self.shard.ids[id].clone();
                (transaction.producer_id, transaction.epoch) = (producer_id, epoch);
                self.replay(vec![records::encode(id, &transaction, 2)]);
            }
            ["init", id, ref rest @ ..] => {
                let request = init(id, rest);
                self.request_with_id(words, |spare| InitProducer {
                    request: request.clone(),
                    spare,
                });
            }
            ["add" | "verify", id, producer, ref rest @ ..] => {
                let (producer_id, producer_epoch) = producer_of(producer);
                let request = AddPartitions {
                    transactional_id: id.to_owned(),
                    producer_id,
                    producer_epoch,
                    partitions: partitions(rest),
                    verify_only: words[0] == "verify",
                    client_version: client_version(rest),
                };
                self.request(words, request);
            }
            ["commit" | "abort", id, producer, ref rest @ ..] => {
                let (producer_id, producer_epoch) = producer_of(producer);
                let request = EndTxnRequest {
                    transactional_id: id.to_owned(),
                    producer_id: producer_id.0,
                    producer_epoch: producer_epoch.0,
                    committed: words[0] == "commit",
                };
                let client_version = client_version(rest);
                self.request_with_id(words, |spare| EndTransaction {
                    request: request.clone(),
                    spare,
                    client_version,
                });
            }
            ["describe", id] => self.request(words, DescribeTransaction(id.to_owned())),
            ["list", ref filters @ ..] => {
                let mut request = ListTransactionsRequest::default();
                for filter in filters {
                    match filter.split_once('=').unwrap() {
                        ("state", state) => request.state_filters.push(state.to_owned()),
                        ("producer", id) => request.producer_id_filters.push(id.parse().unwrap()),
                        ("longer", ms) => request.duration_filter = ms.parse().unwrap(),
                        ("like", pattern) => {
                            request.transactional_id_pattern = Some(pattern.to_owned());
                        }
                        other => panic!("{other:?}"),
                    }
                }
                self.request(words, request);
            }
            ref other => panic!("unknown event: {other:?}"),
        }
    }

    fn request<R: ShardRequest<TransactionShard>>(&mut self, words: &[&str], request: R) {
        let token = self.next_token(words);
        let decision = self.decide(token, request);
        self.carry_out(decision);
        self.go_on();
    }

    /// Sends the request again with an unused producer id if it needs one.
    fn request_with_id<R, T>(&mut self, words: &[&str], request: impl Fn(Option<ProducerId>) -> R)
    where
        R: ShardRequest<TransactionShard, Response = Result<T, NeedsProducerId>>,
        R::Response: ShardResponse,
        T: 'static,
    {
        let token = self.next_token(words);
        let mut decision = self.decide(token, request(None));
        let first = decision.responses.first().map(|(_, response)| &**response as &dyn Any);
        let first = first.and_then(|response| response.downcast_ref::<R::Response>());
        if matches!(first, Some(Err(NeedsProducerId))) {
            let spare = ProducerId(self.next_id);
            self.next_id += 1;
            decision = self.decide(token, request(Some(spare)));
        }
        self.carry_out(decision);
        self.go_on();
    }

    fn next_token(&mut self, words: &[&str]) -> Token {
        self.requests.push(words.iter().take(2).copied().collect::<Vec<_>>().join(" "));
        Token(self.requests.len() as u64 - 1)
    }

    fn decide<R: ShardRequest<TransactionShard>>(&mut self, token: Token, request: R) -> Decision {
        let caller = Caller {
            connected_ms: Default::default(),
            user: "u".into(),
            client_id: String::new(),
            client_host: String::new(),
            api_version: 0,
            topics: None,
        };
        let cx = context(self.clocks(), &self.image);
        request.decide(&mut self.shard, Asked { to: ReplyTo::new(token), caller: &caller, cx: &cx })
    }

    fn clocks(&self) -> (i64, i64) {
        (self.now_ms, self.now_ms + self.ahead_ms)
    }

    fn event(&mut self, event: impl FnOnce(&mut TransactionShard, &Context<'_>) -> Decision) {
        let image = self.image.clone();
        let clocks = self.clocks();
        let decision = event(&mut self.shard, &context(clocks, &image));
        self.carry_out(decision);
        self.go_on();
    }

    /// Handles the timers that are due, as the server does.
    fn go_on(&mut self) {
        while self.shard.next_timer_ms().is_some_and(|due_ms| due_ms <= MonotonicMs(self.now_ms)) {
            let image = self.image.clone();
            let clocks = self.clocks();
            let decision = self.shard.on_timer(&context(clocks, &image));
            self.carry_out(decision);
        }
    }

    fn carry_out(&mut self, decision: Decision) {
        let image = self.image.clone();
        let decision = match self.fail_next.take_if(|_| !decision.records.is_empty()) {
            Some(error) => {
                let cx = context(self.clocks(), &image);
                self.shard.on_append_failed(decision, error, &cx)
            }
            None => decision,
        };
        self.replay(decision.records);
        for (token, response) in &decision.responses {
            self.show_response(*token, &**response);
        }
        for ending in decision.endings {
            let end = if ending.commit { "commit" } else { "abort" };
            let _infallible = writeln!(
                self.out,
                "  markers {end} {} {}:{} v{} {}",
                ending.transactional_id,
                ending.producer_id,
                ending.producer_epoch,
                ending.transaction_version,
                names(&ending.partitions)
            );
            assert_eq!(ending.coordinator_epoch, 7);
            self.endings.push(ending);
        }
    }

    fn replay(&mut self, written: Vec<CoordinatorRecord>) {
        for record in written {
            let text = match records::decode(&record).unwrap() {
                Replayed::Id(id, None) => format!("  log {id} deleted\n"),
                Replayed::Id(id, Some(step)) => {
                    let mut text =
                        format!("  log {id} {:?} {}:{}", step.state, step.producer_id, step.epoch);
                    if step.previous_producer_id.0 >= 0 {
                        let _infallible = write!(text, " previous={}", step.previous_producer_id);
                    }
                    if step.next_producer_id.0 >= 0 {
                        let _infallible = write!(text, " next={}", step.next_producer_id);
                    }
                    if !step.partitions.is_empty() {
                        let _infallible = write!(text, " {}", names(&step.partitions));
                    }
                    text + "\n"
                }
                Replayed::Skipped => panic!("an unknown record type"),
            };
            self.out += &text;
            self.shard.replay(Offset(self.log.len() as i64), &record).unwrap();
            self.log.push(record);
        }
    }

    fn show_response(&mut self, token: Token, response: &dyn ShardResponse) {
        let name = &self.requests[token.0 as usize];
        let _infallible = writeln!(self.out, "  {name}: {}", show(response));
    }

    fn pass(&mut self, ms: i64) {
        let until_ms = self.now_ms + ms;
        while let Some(at_ms) =
            self.shard.next_timer_ms().filter(|at_ms| *at_ms <= MonotonicMs(until_ms))
        {
            self.now_ms = self.now_ms.max(at_ms.0);
            self.go_on();
        }
        self.now_ms = until_ms;
    }

    fn load(&mut self) {
        self.endings.clear();
        self.shard = TransactionShard::new(settings(), 7);
        for (offset, record) in (0..).zip(&self.log) {
            self.shard.replay(Offset(offset), record).unwrap();
        }
        self.event(|shard, cx| shard.on_loaded(cx));
    }
}

fn show(response: &dyn ShardResponse) -> String {
    let code = |code: i16| ErrorCode::from_code(code).unwrap();
    let response: &dyn Any = response;
    let texts = [
        response.downcast_ref().map(
            |response: &Result<InitProducerIdResponse, _>| match response {
                Ok(it) => {
                    format!("{} {}:{}", code(it.error_code), it.producer_id, it.producer_epoch)
                }
                Err(NeedsProducerId) => "needs a producer id".to_owned(),
            },
        ),
        response.downcast_ref().map(|response: &Result<EndTxnResponse, _>| match response {
            Ok(it) => format!("{} {}:{}", code(it.error_code), it.producer_id, it.producer_epoch),
            Err(NeedsProducerId) => "needs a producer id".to_owned(),
        }),
        response.downcast_ref().map(|added: &Vec<(String, i32, ErrorCode)>| {
            let one = |(topic, index, error): &(String, i32, ErrorCode)| {
                format!("{topic}-{index}={error}")
            };
            added.iter().map(one).collect::<Vec<_>>().join(" ")
        }),
        response.downcast_ref().map(|described: &TransactionState| {
            format!(
                "{} {} {}:{} timeout={} start={} {:?}",
                code(described.error_code),
                described.transaction_state,
                described.producer_id,
                described.producer_epoch,
                described.transaction_timeout_ms,
                described.transaction_start_time_ms,
                described.topics.iter().map(|topic| &topic.partitions).collect::<Vec<_>>()
            )
        }),
        response.downcast_ref().map(|listed: &Result<Vec<Listed>, ErrorCode>| match listed {
            Ok(listed) => {
                let one = |it: &Listed| format!("{} {}", it.transactional_id, it.transaction_state);
                listed.iter().map(one).collect::<Vec<_>>().join(", ")
            }
            Err(error) => error.to_string(),
        }),
    ];
    texts.into_iter().flatten().next().unwrap()
}

fn settings() -> TransactionSettings {
    TransactionSettings { id_expiration_ms: 3_600_000 * 24, ..TransactionSettings::default() }
}

fn context((now_ms, wall_ms): (i64, i64), image: &Image) -> Context<'_> {
    Context {
        now_ms: MonotonicMs(now_ms),
        wall_ms: WallMs(wall_ms),
        image,
        new_member_id: &|| panic!("transactions have no members"),
    }
}

fn image(transaction_version: i16) -> Image {
    let mut delta = Delta::new(&Image::default());
    let level = FeatureLevelRecord {
        name: "transaction.version".to_owned(),
        feature_level: transaction_version,
    };
    delta.replay(&MetadataRecord::FeatureLevel(level)).unwrap();
    delta.finish(Offset(1), LeaderEpoch(1)).0
}

fn init(id: &str, rest: &[&str]) -> InitProducerIdRequest {
    let mut request = InitProducerIdRequest {
        transactional_id: Some(id.to_owned()),
        transaction_timeout_ms: 60_000,
        ..InitProducerIdRequest::default()
    };
    for word in rest {
        match word.split_once('=') {
            Some(("timeout", ms)) => request.transaction_timeout_ms = ms.parse().unwrap(),
            Some(("as", producer)) => {
                let (producer_id, epoch) = producer_of(producer);
                (request.producer_id, request.producer_epoch) = (producer_id.0, epoch.0);
            }
            _ => panic!("{word}"),
        }
    }
    request
}

fn producer_of(word: &str) -> (ProducerId, ProducerEpoch) {
    let (id, epoch) = word.split_once(':').unwrap();
    (ProducerId(id.parse().unwrap()), ProducerEpoch(epoch.parse().unwrap()))
}

fn client_version(words: &[&str]) -> i16 {
    if words.contains(&"v2") { 2 } else { 0 }
}

fn partitions(words: &[&str]) -> TopicPartitions {
    let mut partitions = TopicPartitions::new();
    for word in words.iter().filter(|word| **word != "v2") {
        let (topic, index) = word.rsplit_once('-').unwrap();
        partitions.entry(topic.to_owned()).or_default().insert(index.parse().unwrap());
    }
    partitions
}

fn names(partitions: &TopicPartitions) -> String {
    let one = |(topic, indexes): (&String, &std::collections::BTreeSet<i32>)| {
        indexes.iter().map(|index| format!("{topic}-{index}")).collect::<Vec<_>>().join(" ")
    };
    partitions.iter().map(one).collect::<Vec<_>>().join(" ")
}

mod property;
