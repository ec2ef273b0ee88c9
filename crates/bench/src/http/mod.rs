//! The two HTTP ports, beside programs that do the same as processes of their own. Each of these gets a
//! Kalda node as its broker. They are in no package registry, so environment variables name them.

pub(crate) mod api;
pub(crate) mod client;
pub(crate) mod registry;

use std::ffi::OsString;
use std::net::SocketAddr;
use std::process::Command;

use tempfile::TempDir;

use crate::broker::{Broker, free_address};
use crate::report::Part;
use crate::subjects::KALDA;
use crate::{Bench, Outcome};

/// Another program for the same port.
struct Peer {
    name: &'static str,
    /// It names a script that takes the address of a broker and a port, and `exec`s the program.
    variable: &'static str,
    /// The setting of Kalda for this port.
    setting: &'static str,
}

/// What serves a port.
struct Served {
    name: &'static str,
    address: SocketAddr,
    setting: &'static str,
    peer: Option<(OsString, Broker)>,
    broker: Broker,
    directory: TempDir,
}

impl Served {
    /// Kalda, and the peer if its variable is set.
    fn all(bench: &Bench, part: &mut Part, peer: &Peer) -> Outcome<Vec<Self>> {
        let mut all = vec![Self::start(bench, peer, None)?];
        match std::env::var_os(peer.variable) {
            Some(script) => all.push(Self::start(bench, peer, Some(script))?),
            None => {
                part.note(format!("{} is not measured: {} is not set.", peer.name, peer.variable))
            }
        }
        Ok(all)
    }

    fn start(bench: &Bench, of: &Peer, script: Option<OsString>) -> Outcome<Self> {
        let (directory, address, setting) = (tempfile::tempdir()?, free_address()?, of.setting);
        let own = script.is_none().then(|| format!("{setting}={address}"));
        let broker = node(bench, &directory, own.as_deref())?;
        let mut served = Self { name: KALDA, address, setting, peer: None, broker, directory };
        if let Some(script) = script {
            served.name = of.name;
            served.start_peer(script)?;
        }
        Ok(served)
    }

    fn start_peer(&mut self, script: OsString) -> Outcome<()> {
        let mut command = Command::new(&script);
        command.args([self.broker.address.to_string(), self.address.port().to_string()]);
        let mut process = Broker::spawn(command, self.address, self.directory.path())?;
        process.await_listening()?;
        self.peer = Some((script, process));
        Ok(())
    }

    /// Kills the process that has the port, and starts it again.
    fn restart(&mut self, bench: &Bench) -> Outcome<()> {
        if let Some((script, mut process)) = self.peer.take() {
            process.kill()?;
            return self.start_peer(script);
        }
        self.broker.kill()?;
        self.broker =
            node(bench, &self.directory, Some(&format!("{}={}", self.setting, self.address)))?;
        Ok(())
    }

    /// The sum of a figure over the broker and the peer.
    fn total(&self, figure: fn(&Broker) -> Outcome<f64>) -> Outcome<f64> {
        self.peer.iter().map(|(_, peer)| peer).chain([&self.broker]).map(figure).sum()
    }
}

/// A node in page-cache mode, so that the disk does not hide the cost of HTTP.
fn node(bench: &Bench, directory: &TempDir, port: Option<&str>) -> Outcome<Broker> {
    let mut settings = vec![
        "log.flush.interval.messages=9223372036854775807",
        "group.initial.rebalance.delay.ms=0",
        "http.listener=",
        if port.is_some() {
            "schema.registry.listener=127.0.0.1:0"
        } else {
            "schema.registry.listener="
        },
    ];
    settings.extend(port);
    let mut broker = bench.kalda.start_with(directory.path(), &settings)?;
    broker.await_ready(|_, metadata| Ok(!metadata.brokers.is_empty()))?;
    Ok(broker)
}
