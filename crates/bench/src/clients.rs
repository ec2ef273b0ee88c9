//! Kalda's client beside librdkafka and the Java client: the same load on one broker.
//!
//! Each client is a program that measures itself, so that the start of a process does not count. The
//! three sources are in this directory.

mod marking;
pub(crate) mod own;

use std::path::Path;
use std::process::Command;

use crate::downloads::succeed;
use crate::generators::{kafka_perf, librdkafka};
use crate::report::{Part, Row};
use crate::rounds::Measured;
use crate::subjects::{Durability, Subject, System};
use crate::{Bench, Outcome};
use own::{Role, Work};

const OWN: &str = "Kalda's client";
const LIBRDKAFKA: &str = "librdkafka";
const JAVA: &str = "Java client";

/// The sizes of the records in bytes.
const SIZES: [usize; 3] = [200, 1024, 65_536];
const RECORDS_MAX: usize = 3_000_000;
/// The size of the records that are marked.
const MARKED_BYTES: usize = 1024;
/// The rate at which the latency is measured, in records per second.
const RATE: u32 = 10_000;

/// A client, and the command that gets the arguments of the load.
struct Program {
    name: &'static str,
    command: Vec<String>,
}

/// Compares the clients.
pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let directory = tempfile::tempdir()?;
    let mut programs = vec![Program {
        name: OWN,
        command: vec![std::env::current_exe()?.display().to_string(), "client".to_owned()],
    }];
    if bench.jars.is_some() {
        programs.push(Program { name: LIBRDKAFKA, command: with_librdkafka(directory.path())? });
        programs.push(Program { name: JAVA, command: in_java(directory.path())? });
    }
    part.note(
        "One Kalda broker that acknowledges from the page cache, one partition, idempotent producers \
         with linger.ms=5, batch.size=262144 and 32 MiB of buffer; then a consumer with the defaults of \
         its client. Each client measures itself, after a warm-up of a quarter of the load. The memory is that \
         without the code of the program and its libraries. The latency \
         is that from when a record is due until its callback, with linger.ms=0.",
    );
    let broker = Subject::start(bench, System::Kalda, &[])?;
    for size in SIZES {
        let records = (bench.scale.load_bytes as usize / size).min(RECORDS_MAX);
        loads(bench, part, &programs, &broker, size, records)?;
    }
    latency(bench, part, &programs, &broker)?;
    marks(bench, part, &programs[0], &broker)
}

fn loads(
    bench: &Bench,
    part: &mut Part,
    programs: &[Program],
    broker: &Subject,
    size: usize,
    records: usize,
) -> Outcome<()> {
    let subjects: Vec<&Program> = programs.iter().collect();
    let rounds = bench.scale.rounds.writing((records * size) as u64);
    let samples = rounds.run(part, &subjects, |program, round| {
        let topic = format!("{}-{size}-{round}", program.name.replace([' ', '\''], ""));
        broker.create_topic(&topic, 1, Durability::PageCache)?;
        let produce = work(Role::Produce, broker, &topic, records, size);
        let produced = program.run(&produce)?;
        let consumed = program.run(&Work { role: Role::Consume, ..produce })?;
        broker.delete_topic(&topic)?;
        let figures = [&produced[..3], &consumed[..3]].concat();
        Ok(Measured { figures, control: produced[1] + consumed[1] })
    })?;
    for (at, figure) in ["records/s", "CPU s for a million records", "peak MiB"].iter().enumerate()
    {
        for (offset, role) in [(0, "produce"), (3, "consume")] {
            let values = programs.iter().zip(&samples);
            let values = values.map(|(program, of)| (program.name, of[offset + at].clone()));
            let name = format!("{size} B, {role}: {figure}");
            let row = if at == 0 {
                Row::rate(name, values.collect())
            } else {
                Row::cost(name, values.collect())
            };
            part.row(row);
        }
    }
    Ok(())
}

fn latency(bench: &Bench, part: &mut Part, programs: &[Program], broker: &Subject) -> Outcome<()> {
    let subjects: Vec<&Program> = programs.iter().collect();
    let records = (bench.scale.pace.time.as_secs_f64() * f64::from(RATE)) as usize;
    let samples = bench.scale.paced_rounds.run(part, &subjects, |program, round| {
        let topic = format!("{}-paced-{round}", program.name.replace([' ', '\''], ""));
        broker.create_topic(&topic, 1, Durability::PageCache)?;
        let work = Work { rate: RATE, ..work(Role::Produce, broker, &topic, records, 1024) };
        let figures = program.run(&work)?;
        broker.delete_topic(&topic)?;
        Ok(Measured { figures: vec![figures[3], figures[1]], control: 1.0 })
    })?;
    for (at, figure) in ["p99 ms", "CPU s for a million records"].iter().enumerate() {
        let values =
            programs.iter().zip(&samples).map(|(program, of)| (program.name, of[at].clone()));
        let name = format!("1024 B, {RATE} records/s: {figure}");
        part.row(Row::cost(name, values.collect()));
    }
    Ok(())
}

/// What it costs to finish records one by one and out of order.
fn marks(bench: &Bench, part: &mut Part, own: &Program, broker: &Subject) -> Outcome<()> {
    const TOPIC: &str = "marks";
    let records = (bench.scale.load_bytes as usize / MARKED_BYTES).min(RECORDS_MAX);
    broker.create_topic(TOPIC, 1, Durability::PageCache)?;
    let load = work(Role::Produce, broker, TOPIC, records, MARKED_BYTES);
    own.run(&load)?;
    let load = Work { role: Role::Mark, ..load };
    let samples = bench.scale.rounds.run(part, &[own], |own, _| {
        let figures = own.run(&load)?;
        let (plain, marking) = (figures[0], figures[1]);
        Ok(Measured { figures: vec![marking / plain], control: plain })
    })?;
    let figure =
        format!("{MARKED_BYTES} B, consume and mark out of order: CPU ÷ that without marks");
    part.row(Row::cost(figure, vec![(OWN, samples[0][0].clone())]));
    broker.delete_topic(TOPIC)
}

fn work(role: Role, broker: &Subject, topic: &str, records: usize, size: usize) -> Work {
    let address = broker.broker.address.to_string();
    Work { role, address, topic: topic.to_owned(), records, size, rate: 0 }
}

impl Program {
    /// Records per second, CPU seconds for a million records, peak MiB, p99 in ms. For marks only the CPU
    /// seconds, without and with them.
    fn run(&self, work: &Work) -> Outcome<Vec<f64>> {
        let mut command = Command::new("timeout");
        let printed = succeed(command.arg("600").args(&self.command).args(work.arguments()))?;
        let figures: Result<Vec<f64>, _> = printed.split_whitespace().map(str::parse).collect();
        let count = if work.role == Role::Mark { 2 } else { 4 };
        match figures {
            Ok(figures) if figures.len() == count => Ok(figures),
            _ => Err(format!("{} printed {printed}", self.name).into()),
        }
    }
}

fn with_librdkafka(directory: &Path) -> Outcome<Vec<String>> {
    let library = librdkafka::fetch()?.library();
    let (source, program) = (directory.join("client.c"), directory.join("client"));
    std::fs::write(&source, include_str!("clients/client.c"))?;
    // Some systems name the directory of the header after the library, and its source does not.
    std::os::unix::fs::symlink(&library, directory.join("librdkafka"))?;
    let mut compile = Command::new("cc");
    compile.args(["-std=c23", "-O2", "-Wall", "-I"]).arg(directory).arg(&source);
    compile.arg(library.join("librdkafka.a")).args(["-lm", "-lpthread", "-ldl", "-lrt", "-o"]);
    succeed(compile.arg(&program))?;
    Ok(vec![program.display().to_string()])
}

fn in_java(directory: &Path) -> Outcome<Vec<String>> {
    let jars = kafka_perf::fetch()?.class_path;
    let source = directory.join("Client.java");
    std::fs::write(&source, include_str!("clients/Client.java"))?;
    let options = ["--release=25", "-cp", &jars, "-d"];
    succeed(Command::new("javac").args(options).arg(directory).arg(&source))?;
    let class_path = format!("{}:{jars}", directory.display());
    Ok(["java", "-Xmx512M", "-cp", &class_path, "Client"].map(str::to_owned).to_vec())
}
