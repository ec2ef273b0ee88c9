//! The measured systems: Kalda and Apache Kafka, each a process with its own directory.

use std::time::Duration;

use tempfile::TempDir;

use crate::broker::Broker;
use crate::load::topics;
use crate::wire::Connection;
use crate::{Bench, Outcome, apache};

/// A measured system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum System {
    Kalda,
    Kafka,
}

/// Kalda's name in the report.
pub(crate) const KALDA: &str = "Kalda";
/// Kafka's name in the report.
pub(crate) const KAFKA: &str = "Apache Kafka";

impl System {
    /// Its name in the report.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Kalda => KALDA,
            Self::Kafka => KAFKA,
        }
    }
}

/// A running system.
pub(crate) struct Subject {
    pub(crate) system: System,
    pub(crate) broker: Broker,
    pub(crate) directory: TempDir,
    /// The time from the first start of its process to its first responses.
    pub(crate) ready: Duration,
}

impl Subject {
    /// Starts it on an empty directory and waits until it is ready.
    pub(crate) fn start(bench: &Bench, system: System, settings: &[&str]) -> Outcome<Self> {
        Self::start_in(bench, system, tempfile::tempdir()?, settings)
    }

    /// The same in this directory.
    pub(crate) fn start_in(
        bench: &Bench,
        system: System,
        directory: TempDir,
        settings: &[&str],
    ) -> Outcome<Self> {
        let broker = spawn(bench, system, &directory, settings)?;
        let mut subject = Self { system, broker, directory, ready: Duration::ZERO };
        subject.ready = subject.await_ready()?;
        Ok(subject)
    }

    /// Starts it again on its directory, after it was stopped or killed.
    pub(crate) fn respawn(&mut self, bench: &Bench, settings: &[&str]) -> Outcome<()> {
        self.broker = spawn(bench, self.system, &self.directory, settings)?;
        Ok(())
    }

    /// Stops it with SIGTERM. It can be started again.
    pub(crate) fn stop(&mut self) -> Outcome<Duration> {
        self.broker.stop_process()
    }

    /// Waits until it responds. Returns the time since its start.
    pub(crate) fn await_ready(&mut self) -> Outcome<Duration> {
        self.broker.await_ready(|_, metadata| Ok(!metadata.brokers.is_empty()))
    }

    /// Creates a topic with one partition, whose records are acknowledged from the page cache.
    pub(crate) fn create_unsynced_topic(&self, name: &str) -> Outcome<()> {
        let configs: &[_] = match self.system {
            System::Kalda => &[("flush.messages", "9223372036854775807")],
            System::Kafka => &[],
        };
        topics::create_topic(&mut Connection::open(self.broker.address)?, name, 1, configs)
    }
}

fn spawn(bench: &Bench, system: System, directory: &TempDir, settings: &[&str]) -> Outcome<Broker> {
    let path = directory.path();
    match system {
        System::Kalda => bench.kalda.start_with(path, settings),
        System::Kafka => {
            let jars = bench.jars.as_deref().ok_or("Apache Kafka was not fetched")?;
            let settings: Vec<&str> =
                settings.iter().copied().chain(["offsets.topic.replication.factor=1"]).collect();
            apache::start_with(jars, path, &settings)
        }
    }
}
