//! Tansu: a broker with Kafka's protocol from the crate registry, driven with the same load as
//! Kalda. Of its storage engines, SQLite needs no other server.

use std::process::Command;
use std::time::Instant;

use tempfile::TempDir;

use super::{Done, Peer, produce_batches};
use crate::broker::{Broker, free_address};
use crate::downloads::{is_complete, once, succeed};
use crate::load::{Run, fetch_frame, fetched, large, own_cpu_seconds, topics};
use crate::report::Part;
use crate::wire::Connection;
use crate::{Bench, Outcome};

/// Its name in the report.
pub(super) const NAME: &str = "Tansu";
const VERSION: &str = "0.6.0";
/// The fraction of the load of the other systems: it stores each record as a row.
const SHARE: u64 = 16;
/// `fetch.max.wait.ms`.
const WAIT_MS: i32 = 500;

struct Tansu {
    broker: Broker,
    _directory: TempDir,
}

/// Builds the broker if it is missing, and starts it.
pub(super) fn start(_: &Bench, part: &mut Part) -> Outcome<Box<dyn Peer>> {
    let name = format!("tansu-{VERSION}");
    if std::env::var_os("KALDA_BENCH_TANSU").is_none() && !is_complete(&name)? {
        return Err(
            "building it takes a quarter of an hour; `KALDA_BENCH_TANSU=1` allows that".into()
        );
    }
    let root = once(&name, |directory| {
        let mut install = Command::new("cargo");
        install.args(["install", "--locked", "--version", VERSION, "--root"]).arg(directory);
        install.args(["--no-default-features", "--features", "libsql", "tansu"]);
        let target = directory.join("target");
        succeed(install.env("CARGO_TARGET_DIR", &target))?;
        Ok(std::fs::remove_dir_all(target)?)
    })?;
    let (directory, address) = (tempfile::tempdir()?, free_address()?);
    let mut command = Command::new(root.join("bin/tansu"));
    let listener = format!("tcp://{address}");
    command.args(["broker", "--storage-engine", "sqlite:///tansu.db"]);
    command.args(["--listener-url", &listener, "--advertised-listener-url", &listener]);
    let mut broker = Broker::spawn(command, address, directory.path())?;
    broker.await_ready(|_, metadata| Ok(!metadata.brokers.is_empty()))?;
    part.note(format!(
        "{NAME} {VERSION}, which stores records in SQLite (libsql; write-ahead log, \
         synchronous=normal: committed to the page cache, synced at checkpoints): the load of \
         Kalda with 1/{SHARE} of the bytes per round, which is too little for a control."
    ));
    Ok(Box::new(Tansu { broker, _directory: directory }))
}

impl Peer for Tansu {
    fn name(&self) -> &'static str {
        NAME
    }

    fn broker(&self) -> &Broker {
        &self.broker
    }

    fn has_control(&self) -> bool {
        false
    }

    fn produce(&self, stream: &str, bytes: u64) -> Outcome<Done> {
        topics::create_topic(&mut Connection::open(self.broker.address)?, stream, 1, &[])?;
        produce_batches(&self.broker, stream, bytes / SHARE)
    }

    fn consume(&self, stream: &str, produced: &Done) -> Outcome<Done> {
        let mut connection = Connection::open(self.broker.address)?;
        let mut run = Run::default();
        let mut response = Vec::new();
        let mut offset = 0;
        let (started, own_before) = (Instant::now(), own_cpu_seconds());
        // It builds its own batches from the stored records, so the number of bytes does not show
        // when all have arrived.
        while offset < produced.records.cast_signed() {
            let frame = fetch_frame(stream, offset, large::FETCH_LEN, WAIT_MS)?;
            connection.send(&frame)?;
            connection.receive_into(&mut response)?;
            let fetched = fetched(&response, stream)?;
            let next = fetched.next_offset.filter(|next| *next > offset);
            offset = next.ok_or_else(|| format!("nothing was fetched from offset {offset} on"))?;
            run.bytes += fetched.bytes;
            run.requests += 1;
        }
        run.seconds = started.elapsed().as_secs_f64();
        run.own_cpu_seconds = own_cpu_seconds() - own_before;
        Ok(Done { records: produced.records, run })
    }

    fn delete(&self, stream: &str) -> Outcome<()> {
        topics::delete_topic(&mut Connection::open(self.broker.address)?, stream)
    }
}
