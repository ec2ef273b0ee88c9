//! Apache Kafka as the broker of a test, in a process of its own.
//!
//! It starts within seconds, and takes the same settings and files.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tokio::net::TcpSocket;

/// The environment variable with the class path of Apache Kafka.
const CLASS_PATH: &str = "KALDA_TESTING_KAFKA";
const CLUSTER_ID: &str = "a2FsZGEtdGVzdGluZy1jbA";

/// A running node. Dropping it kills it.
pub(crate) struct Kafka {
    process: Child,
    /// Its listener without encryption and logins, whatever the settings of the test.
    pub(crate) nodes: SocketAddr,
    /// Java needs seconds to bind its ports, and no other test may get them in that time.
    _ports: [TcpSocket; 3],
}

impl Drop for Kafka {
    fn drop(&mut self) {
        // Both fail only if it has ended.
        let _killed = self.process.kill();
        let _ended = self.process.wait();
    }
}

impl Kafka {
    /// Starts a node on the files in `home`, if the environment names Apache Kafka. It does not serve
    /// clients yet.
    pub(crate) fn start(
        home: &Path,
        settings: &[(String, String)],
    ) -> io::Result<Option<(Self, SocketAddr)>> {
        let Ok(class_path) = std::env::var(CLASS_PATH) else { return Ok(None) };
        let ports = [reserve_port()?, reserve_port()?, reserve_port()?];
        let [clients, nodes, controllers] = ports.each_ref().map(TcpSocket::local_addr);
        let (clients, nodes, controllers) = (clients?, nodes?, controllers?);
        // The node reaches itself without the relay and its faults.
        let mut properties = format!(
            "process.roles=broker,controller\nnode.id=1\n\
             controller.quorum.voters=1@{controllers}\ncontroller.listener.names=CONTROLLER\n\
             listeners=PLAINTEXT://{clients},NODE://{nodes},CONTROLLER://{controllers}\n\
             inter.broker.listener.name=NODE\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,NODE:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
             offsets.topic.replication.factor=1\n\
             transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n\
             share.coordinator.state.topic.replication.factor=1\n\
             share.coordinator.state.topic.min.isr=1\n"
        );
        let own = ["listeners", "inter.broker.listener.name"];
        for (key, value) in settings.iter().filter(|(key, _)| !own.contains(&key.as_str())) {
            let others = if key == "advertised.listeners" {
                format!(",NODE://{nodes}")
            } else {
                String::new()
            };
            properties.push_str(&format!("{key}={value}{others}\n"));
        }
        let file = home.join("server.properties");
        fs::write(&file, properties)?;
        let log = File::options().create(true).append(true).open(home.join("broker.log"))?;
        let java = |class: &str| -> io::Result<Command> {
            let mut java = Command::new("java");
            java.args(["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp"]);
            java.args([&class_path, class]).current_dir(home);
            java.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log.try_clone()?);
            Ok(java)
        };
        if !home.join("data").exists() {
            let mut format = java("kafka.tools.StorageTool")?;
            format.args(["format", "-t", CLUSTER_ID, "-c"]).arg(&file).status()?;
        }
        let process = java("kafka.Kafka")?.arg(&file).spawn()?;
        Ok(Some((Self { process, nodes, _ports: ports }, clients)))
    }

    /// Stops the node and waits for its end.
    pub(crate) fn stop(mut self) -> io::Result<()> {
        kill_process(Pid::from_child(&self.process), Signal::TERM)?;
        self.process.wait().map(drop)
    }
}

/// Binds a free port without listening on it. Linux then assigns the port to no other socket, but a
/// listener that names it and sets `SO_REUSEADDR`, as Java does, can bind it:
/// <https://man7.org/linux/man-pages/man7/socket.7.html>
fn reserve_port() -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn only_a_listener_that_names_a_reserved_port_gets_it() {
        let reserved = reserve_port().unwrap();
        let address = reserved.local_addr().unwrap();
        // Linux chooses among about 7,000 ports, so it would hit a free one several times.
        for _ in 0..50_000 {
            let other = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            assert_ne!(other.local_addr().unwrap(), address);
        }
        TcpListener::bind(address).unwrap();
    }
}
