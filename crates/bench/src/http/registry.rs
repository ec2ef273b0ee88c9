//! The part `registry`: memory, start and lookups with many subjects, and the cost of idle ports.

use std::thread;
use std::time::{Duration, Instant};

use super::client::Http;
use super::{Peer, Served, node};
use crate::broker::Broker;
use crate::figures::Samples;
use crate::report::{Part, Row};
use crate::subjects::KALDA;
use crate::{Bench, Outcome};

const KARAPACE: Peer = Peer {
    name: "Karapace",
    variable: "KALDA_BENCH_KARAPACE",
    setting: "schema.registry.listener",
};
const KIND: &str = "application/vnd.schemaregistry.v1+json";
const FIELDS: usize = 10;
const READY_WITHIN: Duration = Duration::from_secs(180);
const SETTLE: Duration = Duration::from_secs(1);

struct Found {
    registered_per_s: f64,
    grown_mib: f64,
    resident_mib: f64,
    lookup_cpu_us: Samples,
    ready_s: Samples,
}

pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let subjects = if bench.scale.is_quick { 200 } else { 10_000 };
    part.note(format!(
        "{subjects} subjects, each with an Avro record of {FIELDS} fields, over one connection, in \
         page-cache mode. CPU and memory include the broker. Ready is from `kill -9` to the last subject; \
         for Kalda that includes the start of the broker. 200 µs are 5,000 lookups per CPU second."
    ));
    let mut all = Vec::new();
    for mut served in Served::all(bench, part, &KARAPACE)? {
        all.push((served.name, one(bench, &mut served, subjects)?));
    }
    let of =
        |figure: fn(&Found) -> Samples| all.iter().map(|(name, it)| (*name, figure(it))).collect();
    part.row(Row::rate("new subjects/s", of(|it| single(it.registered_per_s))));
    part.row(Row::cost("more resident MiB than empty", of(|it| single(it.grown_mib))));
    part.row(Row::cost("resident MiB", of(|it| single(it.resident_mib))));
    part.row(Row::cost("CPU µs per lookup by id", of(|it| it.lookup_cpu_us.clone())));
    part.row(Row::cost("start to ready, s", of(|it| it.ready_s.clone())));
    let more = |_| Ok(idle_mib(bench, Some("http.listener=127.0.0.1:0"))? - idle_mib(bench, None)?);
    let more = (0..bench.scale.kills).map(more).collect::<Outcome<_>>()?;
    part.row(Row::cost("idle: more resident MiB with both ports", vec![(KALDA, more)]));
    Ok(())
}

fn one(bench: &Bench, served: &mut Served, subjects: usize) -> Outcome<Found> {
    when_ready(served, |http| http.call("GET /subjects", KIND, ""))?;
    let empty_mib = served.total(Broker::resident_mib)?;
    when_ready(served, |http| register(http, 1))?;
    let (mut http, started) = (Http::open(served.address)?, Instant::now());
    for number in 2..=subjects {
        register(&mut http, number)?;
    }
    let registered_per_s = (subjects - 1) as f64 / started.elapsed().as_secs_f64();
    let (mut lookup_cpu_us, mut ready_s) = (Samples::default(), Samples::default());
    for _ in 0..bench.scale.kills {
        let before = served.total(Broker::fine_cpu_seconds)?;
        for id in 1..=subjects {
            http.call(&format!("GET /schemas/ids/{id}"), KIND, "")?;
        }
        lookup_cpu_us
            .push((served.total(Broker::fine_cpu_seconds)? - before) * 1e6 / subjects as f64);
    }
    let resident_mib = served.total(Broker::resident_mib)?;
    for _ in 0..bench.scale.kills {
        let started = Instant::now();
        served.restart(bench)?;
        when_ready(served, |http| {
            http.call(&format!("GET /subjects/t{subjects}-value/versions/1"), KIND, "")
        })?;
        ready_s.push(started.elapsed().as_secs_f64());
    }
    Ok(Found {
        registered_per_s,
        grown_mib: resident_mib - empty_mib,
        resident_mib,
        lookup_cpu_us,
        ready_s,
    })
}

fn register(http: &mut Http, number: usize) -> Outcome<String> {
    let fields: Vec<_> =
        (0..FIELDS).map(|it| format!(r#"{{"name":"field_{it}","type":"string"}}"#)).collect();
    let schema =
        format!(r#"{{"type":"record","name":"R{number}","fields":[{}]}}"#, fields.join(","));
    http.call(
        &format!("POST /subjects/t{number}-value/versions"),
        KIND,
        &format!(r#"{{"schema":{schema:?}}}"#),
    )
}

fn when_ready(served: &Served, request: impl Fn(&mut Http) -> Outcome<String>) -> Outcome<()> {
    let started = Instant::now();
    loop {
        match Http::open(served.address).and_then(|mut http| request(&mut http)) {
            Err(_) if started.elapsed() < READY_WITHIN => thread::sleep(Duration::from_millis(20)),
            outcome => return outcome.map(drop),
        }
    }
}

fn idle_mib(bench: &Bench, port: Option<&str>) -> Outcome<f64> {
    let directory = tempfile::tempdir()?;
    let broker = node(bench, &directory, port)?;
    thread::sleep(SETTLE);
    broker.resident_mib()
}

fn single(figure: f64) -> Samples {
    Samples::from_iter([figure])
}
