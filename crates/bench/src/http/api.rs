//! The part `http`: writes and reads records through version 2 of the API, in each format.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::client::Http;
use super::{Peer, Served};
use crate::broker::Broker;
use crate::figures::Samples;
use crate::load::topics::{create_topic, delete_topic};
use crate::report::{Part, Row};
use crate::wire::Connection;
use crate::{Bench, Outcome};

const BRIDGE: Peer =
    Peer { name: "Strimzi's bridge", variable: "KALDA_BENCH_BRIDGE", setting: "http.listener" };
const V2: &str = "application/vnd.kafka.v2+json";
const CONNECTIONS: usize = 8;
const BATCH: usize = 100;
const VALUE_BYTES: usize = 300;
const READ_TIME_MAX: Duration = Duration::from_secs(120);

/// The formats with their schemas. The bridge has those without one.
const FORMATS: [(&str, Option<&str>); 6] = [
    ("binary", None),
    ("json", None),
    ("text", None),
    (
        "avro",
        Some(
            r#"{"type":"record","name":"R","fields":[{"name":"id","type":"int"},{"name":"text","type":"string"}]}"#,
        ),
    ),
    (
        "jsonschema",
        Some(
            r#"{"type":"object","properties":{"id":{"type":"integer"},"text":{"type":"string"}}}"#,
        ),
    ),
    ("protobuf", Some(r#"syntax = "proto3"; message R { int32 id = 1; string text = 2; }"#)),
];

const FIGURES: [&str; 6] = [
    "write, records/s",
    "write, MB/s",
    "write, p99 ms",
    "write, CPU µs per record",
    "read, records/s",
    "read, MB/s",
];

struct Load {
    format: &'static str,
    kind: String,
    body: String,
    /// On each connection.
    requests: usize,
}

pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let (requests, rounds) = (if bench.scale.is_quick { 10 } else { 250 }, bench.scale.rounds);
    part.note(format!(
        "{CONNECTIONS} connections each write {requests} requests with {BATCH} values of about \
         {VALUE_BYTES} bytes to one partition, with acks=all, in page-cache mode. Then one session reads \
         them. MB count the values. CPU and memory include the broker."
    ));
    let all = Served::all(bench, part, &BRIDGE)?;
    for (format, schema) in FORMATS {
        let load = Load::new(format, schema, requests);
        let able = &all[..if schema.is_some() { 1 } else { all.len() }];
        let mut found = vec![Vec::new(); able.len()];
        for round in 0..rounds.warm_up + rounds.counted {
            for (served, found) in able.iter().zip(&mut found) {
                found.push(load.run(served, &format!("{format}-{round}"))?);
            }
        }
        for (index, figure) in FIGURES.iter().enumerate() {
            let samples =
                found.iter().map(|all| all[rounds.warm_up..].iter().map(|it| it[index]).collect());
            let values = able.iter().map(|served| served.name).zip(samples).collect();
            let row = if figure.ends_with("/s") { Row::rate } else { Row::cost };
            part.row(row(format!("{format}: {figure}"), values));
        }
    }
    let resident =
        |it: &Served| Ok((it.name, Samples::from_iter([it.total(Broker::resident_mib)?])));
    part.row(Row::cost(
        "resident MiB at the end",
        all.iter().map(resident).collect::<Outcome<_>>()?,
    ));
    Ok(())
}

impl Load {
    fn new(format: &'static str, schema: Option<&str>, requests: usize) -> Self {
        let value = match format {
            "binary" => format!("{:?}", "eHh4".repeat(VALUE_BYTES / 3)),
            "text" => format!("{:?}", "x".repeat(VALUE_BYTES)),
            _ => format!(r#"{{"id":7,"text":"{}"}}"#, "x".repeat(VALUE_BYTES - 10)),
        };
        let records = vec![format!(r#"{{"value":{value}}}"#); BATCH].join(",");
        let schema = schema.map(|text| format!(r#""value_schema":{text:?},"#)).unwrap_or_default();
        let kind = format!("application/vnd.kafka.{format}.v2+json");
        Self { format, kind, body: format!(r#"{{{schema}"records":[{records}]}}"#), requests }
    }

    fn run(&self, served: &Served, topic: &str) -> Outcome<[f64; FIGURES.len()]> {
        let (address, mut kafka) = (served.address, Connection::open(served.broker.address)?);
        create_topic(&mut kafka, topic, 1, &[])?;
        // The first request finds the topic and registers the schema.
        self.write(address, topic, 1)?;
        let (cpu_before, started) = (served.total(Broker::cpu_seconds)?, Instant::now());
        let times = std::thread::scope(|scope| {
            let write = || self.write(address, topic, self.requests).map_err(|it| it.to_string());
            let threads: Vec<_> = (0..CONNECTIONS).map(|_| scope.spawn(write)).collect();
            threads
                .into_iter()
                .map(|it| it.join().expect("it does not panic"))
                .collect::<Result<Vec<_>, _>>()
        });
        let (seconds, mut times) = (started.elapsed().as_secs_f64(), times?.concat());
        let cpu = served.total(Broker::cpu_seconds)? - cpu_before;
        times.sort();
        let (records, p99) = (times.len() * BATCH, times[times.len() * 99 / 100].as_secs_f64());
        let (written, read) =
            (records as f64 / seconds, self.read(address, topic, records + BATCH)?);
        delete_topic(&mut kafka, topic)?;
        let megabytes = VALUE_BYTES as f64 / 1e6;
        Ok([
            written,
            written * megabytes,
            p99 * 1e3,
            cpu * 1e6 / records as f64,
            read,
            read * megabytes,
        ])
    }

    fn write(&self, address: SocketAddr, topic: &str, requests: usize) -> Outcome<Vec<Duration>> {
        let (mut http, request) = (Http::open(address)?, format!("POST /topics/{topic}"));
        let timed = |_| {
            let started = Instant::now();
            http.call(&request, &self.kind, &self.body).map(|_| started.elapsed())
        };
        (0..requests).map(timed).collect()
    }

    /// Records per second after the first ones, which wait for the group. Fails unless all were stored.
    fn read(&self, address: SocketAddr, topic: &str, records: usize) -> Outcome<f64> {
        let (mut http, base) = (Http::open(address)?, format!("/consumers/{topic}/instances/one"));
        let settings = format!(
            r#"{{"name":"one","format":"{}","auto.offset.reset":"earliest"}}"#,
            self.format
        );
        http.call(&format!("POST /consumers/{topic}"), V2, &settings)?;
        http.call(
            &format!("POST {base}/subscription"),
            V2,
            &format!(r#"{{"topics":["{topic}"]}}"#),
        )?;
        let (mut read, mut first, mut started) = (0, 0, Instant::now());
        while read < records {
            if started.elapsed() > READ_TIME_MAX {
                return Err(format!("{topic}: only {read} of {records} records were read").into());
            }
            read += http
                .call(&format!("GET {base}/records"), &self.kind, "")?
                .matches("\"offset\"")
                .count();
            if first == 0 && read > 0 {
                (first, started) = (read, Instant::now());
            }
        }
        let rate = (read - first) as f64 / started.elapsed().as_secs_f64();
        http.call(&format!("DELETE {base}"), V2, "")?;
        Ok(rate)
    }
}
