//! Repeated `kill -9` under load, on one growing directory, with and without a power cut. No acknowledged
//! record is lost, duplicated or incomplete.
//!
//! `KALDA_KILL_ROUNDS` (default 50) sets the number of kills, `KALDA_KILL_SEED` (default: the
//! clock) the seed. A failure prints both.

mod power;

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use kalda_env::{Rng, SeededRng};
use kalda_protocol::messages::produce::ProduceRequest;

use crate::client::{Batch, Client, batch, produce_request};
use crate::process::{Broker, Ended, check_logs, pause};
use power::PowerDisk;

/// The largest number of requests in flight, as in the Java client.
const IN_FLIGHT_MAX: usize = 5;
/// The limit for the whole test on a slow machine.
const TIME_MAX: Duration = Duration::from_secs(60);
/// Small segments, so that logs roll during the test.
const SETTINGS: [(&str, &str); 1] = [("segment.bytes", "1048576")];
/// A small journal, so that it needs checkpoints.
const BROKER_SETTINGS: [(&str, &str); 1] = [("log.journal.bytes", "2097152")];

/// The load on one partition, through all rounds.
struct Load {
    topic: &'static str,
    index: i32,
    acks: i16,
    /// The producer id of an idempotent producer.
    producer_id: Option<i64>,
    /// The number of the next batch. It is also its sequence number.
    next: i32,
    /// Batches without a response.
    in_flight: VecDeque<i32>,
    /// The acknowledged batches: offset to number.
    acknowledged: BTreeMap<i64, i32>,
    /// The log was complete up to this offset at the last check.
    checked: i64,
    numbers: SeededRng,
}

impl Load {
    /// The content of batch `number`. It contains the number, and the bytes can be verified.
    fn value(&self, number: i32) -> Vec<u8> {
        let mut value = format!("{}-{} {number} ", self.topic, self.index).into_bytes();
        let numbers = SeededRng::new(number as u64);
        for _ in 0..numbers.below(800) {
            value.extend(numbers.next().to_le_bytes());
        }
        value
    }

    fn records(&self, number: i32) -> Bytes {
        match self.producer_id {
            Some(id) => Batch::of(id, 0, number).build([self.value(number)]),
            None => batch([self.value(number)]),
        }
    }

    fn request(&self, number: i32) -> ProduceRequest {
        produce_request(self.topic, self.index, self.acks, self.records(number))
    }

    /// Sends batches until the connection breaks.
    fn run(&mut self, broker: std::net::SocketAddr) {
        let Ok(mut client) = Client::try_connect(broker) else { return };
        loop {
            let depth = 1 + self.numbers.below(IN_FLIGHT_MAX as u64) as usize;
            while self.in_flight.len() < depth {
                // A batch may have arrived even if sending it failed.
                self.in_flight.push_back(self.next);
                self.next += 1;
                let number = self.next - 1;
                if client.send(9, &self.request(number)).is_err() {
                    return;
                }
            }
            let Ok(response) = client.receive::<ProduceRequest>(9) else { return };
            let result = &response.responses[0].partition_responses[0];
            assert_eq!(result.error_code, 0, "{}-{}", self.topic, self.index);
            self.on_acknowledged(result.base_offset);
        }
    }

    fn on_acknowledged(&mut self, offset: i64) {
        let number = self.in_flight.pop_front().unwrap();
        let known = self.acknowledged.insert(offset, number);
        assert_eq!(known, None, "offset {offset} was assigned twice");
    }

    /// An idempotent producer sends the batches without a response again. Other producers drop
    /// them.
    fn resend(&mut self, client: &mut Client) {
        if self.producer_id.is_none() {
            return self.in_flight.clear();
        }
        while let Some(number) = self.in_flight.front() {
            let response = client.call(9, &self.request(*number));
            let result = &response.responses[0].partition_responses[0];
            assert_eq!(result.error_code, 0, "batch {number} is a duplicate or the next one");
            self.on_acknowledged(result.base_offset);
        }
        // Send the last batches again: they are duplicates and have the same offsets.
        let last: Vec<_> = self.acknowledged.iter().rev().take(IN_FLIGHT_MAX).collect();
        for (offset, number) in last {
            let response = client.call(9, &self.request(*number));
            let result = &response.responses[0].partition_responses[0];
            assert_eq!((result.error_code, result.base_offset), (0, *offset), "{number} again");
        }
    }

    /// Checks the log from offset `from` on. Every acknowledged batch is complete and at its
    /// offset, nothing is duplicated, and an idempotent producer's batches have no gaps.
    fn check(&mut self, client: &mut Client, from: i64) {
        let name = format!("{}-{}", self.topic, self.index);
        let read = client.read_all(self.topic, self.index, from);
        let mut last = -1;
        for (record, offset) in read.iter().zip(from..) {
            assert_eq!(record.offset, offset, "{name}: no offset is missing");
            let text = String::from_utf8_lossy(&record.value);
            let number: i32 = text.split(' ').nth(1).unwrap().parse().unwrap();
            assert!(record.value == self.value(number), "{name}: {offset} is damaged");
            if let Some(acknowledged) = self.acknowledged.get(&offset) {
                assert_eq!(*acknowledged, number, "{name}: {offset}");
            }
            assert!(number > last, "{name}: {number} after {last}: in order, and once");
            last = number;
            if self.producer_id.is_some() {
                assert_eq!(i64::from(number), offset, "{name}: without a gap");
            }
        }
        let end = from + read.len() as i64;
        let last = self.acknowledged.last_key_value().map_or(-1, |(offset, _)| *offset);
        assert!(last < end, "{name}: {last} was acknowledged, {end} are there");
        self.checked = end;
    }
}

/// Creates topics until the connection breaks. Collects the acknowledged ones.
fn make_topics(broker: std::net::SocketAddr, round: u64, made: &mut Vec<String>) {
    let Ok(mut client) = Client::try_connect(broker) else { return };
    for number in 0..3 {
        let name = format!("made-{round}-{number}");
        match client.try_create(&name, 2, &[]) {
            Ok(result) => assert_eq!(result.error_code, 0, "{name}"),
            Err(_) => return,
        }
        made.push(name);
    }
}

struct Test {
    /// If set, it has the data, and loses its power after each kill.
    disk: Option<PowerDisk>,
    /// How often a log has taken records from a journal.
    replays: usize,
    home: tempfile::TempDir,
    seed: u64,
    numbers: SeededRng,
    loads: Vec<Load>,
    made: Vec<String>,
    kills: u64,
    /// What the broker logged before the last kill.
    last_output: String,
}

impl Drop for Test {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("before the last kill:\n{}", self.last_output);
            eprintln!("after it:\n{}", std::fs::read_to_string(self.output()).unwrap_or_default());
            eprintln!("KALDA_KILL_SEED={} failed after {} kills", self.seed, self.kills);
        }
    }
}

impl Test {
    fn root(&self) -> PathBuf {
        self.disk.as_ref().map_or_else(|| self.home.path().to_owned(), PowerDisk::path)
    }

    fn data(&self) -> String {
        // Two directories, so that there are two flushers.
        let dir = |name: &str| self.root().join(name).display().to_string();
        format!("{},{}", dir("a"), dir("b"))
    }

    fn output(&self) -> PathBuf {
        self.home.path().join("output")
    }

    fn start(&self) -> Broker {
        Broker::start(&self.data(), &self.output(), &BROKER_SETTINGS)
    }

    fn set_up(&mut self) {
        let broker = self.start();
        let mut client = broker.client();
        for (topic, acks, is_idempotent) in
            [("idempotent", -1, true), ("all", -1, false), ("leader", 1, false)]
        {
            client.create(topic, 2, &SETTINGS);
            for index in 0..2 {
                self.loads.push(Load {
                    topic,
                    index,
                    acks,
                    producer_id: is_idempotent.then(|| client.producer_id()),
                    next: 0,
                    in_flight: VecDeque::new(),
                    acknowledged: BTreeMap::new(),
                    checked: 0,
                    numbers: SeededRng::new(self.numbers.next()),
                });
            }
        }
        drop(client);
        self.kill(broker);
    }

    fn kill(&mut self, broker: Broker) {
        self.on_killed(&broker.kill());
    }

    fn on_killed(&mut self, ended: &Ended) {
        self.kills += 1;
        self.last_output.clone_from(&ended.output);
        self.replays += ended.output.matches("from the journal").count();
        self.disk.iter().for_each(PowerDisk::cut_power);
        assert_eq!(ended.errors(), Vec::<&str>::new());
        assert!(!ended.output.contains("panicked"), "{}", ended.output);
    }

    fn round(&mut self, round: u64) {
        if self.numbers.below(5) == 0 {
            // Also kill the broker while it starts.
            let broker = Broker::spawn(&self.data(), &self.output(), &BROKER_SETTINGS);
            pause(Duration::from_millis(self.numbers.below(150)));
            self.kill(broker);
        }
        let broker = self.start();
        let mut client = broker.client();
        for load in &mut self.loads {
            load.resend(&mut client);
            let from = if round.is_multiple_of(10) { 0 } else { load.checked };
            load.check(&mut client, from);
        }
        for name in &self.made {
            let topic = client.describe(name);
            assert_eq!((topic.error_code, topic.partitions.len()), (0, 2), "{name}");
        }
        drop(client);
        // A journal opens only under load, and on a slow disk that takes longer than a short round.
        let awaits_journal = self.disk.is_some() && self.replays == 0;
        let factor = if awaits_journal { 1 << (round / 2).min(4) } else { 1 };
        let time = Duration::from_millis(factor * (30 + self.numbers.below(400)));
        let address = broker.address;
        let (loads, made) = (&mut self.loads, &mut self.made);
        let killed = std::thread::scope(|scope| {
            for load in loads {
                scope.spawn(|| load.run(address));
            }
            scope.spawn(move || make_topics(address, round, made));
            pause(time);
            broker.kill()
        });
        self.on_killed(&killed);
    }

    /// Starts once more, stops cleanly, and checks all log files.
    fn finish(&mut self) -> usize {
        let broker = self.start();
        let mut client = broker.client();
        for load in &mut self.loads {
            load.resend(&mut client);
            load.check(&mut client, 0);
        }
        drop(client);
        let ended = broker.stop();
        assert!(ended.status.success(), "{ended:?}");
        assert_eq!(ended.errors(), Vec::<&str>::new());
        check_logs(&self.root())
    }
}

fn from_environment(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap())
}

fn has_quarantine(dir: &Path) -> bool {
    std::fs::read_dir(dir).unwrap().any(|entry| {
        let path = entry.unwrap().path();
        if path.is_dir() {
            has_quarantine(&path)
        } else {
            path.extension().is_some_and(|extension| extension == "quarantine")
        }
    })
}

#[test]
fn fifty_kills_lose_nothing_that_was_acknowledged() {
    let replays = run(50, |_| None);
    assert_eq!(replays, 0, "the page cache has all records, so Kafka could start on the directory");
}

#[test]
#[ignore = "needs root, to mount a disk that can lose its power"]
fn power_cuts_lose_nothing_that_was_acknowledged() {
    assert!(run(15, |home| Some(PowerDisk::mount(home))) > 0, "no record was only in a journal");
}

/// Returns how often a log has taken records from a journal.
fn run(usual_rounds: u64, disk: fn(&Path) -> Option<PowerDisk>) -> usize {
    let start = Instant::now();
    let clock = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    let seed = from_environment("KALDA_KILL_SEED").unwrap_or(clock.as_nanos() as u64);
    let rounds = from_environment("KALDA_KILL_ROUNDS");
    let home = tempfile::tempdir().unwrap();
    let (loads, made) = (Vec::new(), Vec::new());
    let (disk, numbers) = (disk(home.path()), SeededRng::new(seed));
    let last_output = String::new();
    let mut test =
        Test { disk, replays: 0, home, seed, numbers, loads, made, kills: 0, last_output };
    test.set_up();
    for round in 0..rounds.unwrap_or(usual_rounds) {
        test.round(round);
        // With `KALDA_KILL_ROUNDS` there is no time limit.
        if rounds.is_none() && start.elapsed() > TIME_MAX {
            break;
        }
    }
    let batches = test.finish();
    let acknowledged: usize = test.loads.iter().map(|load| load.acknowledged.len()).sum();
    assert!(batches > acknowledged);
    assert!(!has_quarantine(&test.root()), "a kill causes no damage");
    println!(
        "seed {seed}: {} kills, {acknowledged} batches acknowledged, {} topics made, {batches} batches on disk, {:?}",
        test.kills,
        test.made.len(),
        start.elapsed()
    );
    test.replays
}
