//! Data of earlier releases opens. None of these files may change.
//!
//! `data` has directories that the binaries of two commits wrote, each ended by a crash (`make_data.py`). Each later
//! release has an archive (`make_release.sh`).

mod archives;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fs, io};

use crate::process::{Broker, free_port};
use kalda_client::{Environment, http};
use tempfile::TempDir;

/// The groups and transactions in the data are older than their usual retention.
const SETTINGS: [(&str, &str); 6] = [
    ("metrics.listener", ""),
    ("offsets.retention.minutes", "2147483647"),
    ("transactional.id.expiration.ms", "2147483647"),
    ("log.cleaner.enable", "false"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];

pub(crate) fn here() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released")
}

/// A broker on a copy of the data of a release.
struct Restored {
    broker: Option<Broker>,
    home: TempDir,
}

impl Restored {
    fn start(release: &str) -> Self {
        let home = tempfile::tempdir().unwrap();
        copy(&here().join("data").join(release), &home.path().join("data")).unwrap();
        let mut restored = Self { broker: None, home };
        restored.restart();
        restored
    }

    /// Ends the broker cleanly, if it runs, and starts it.
    fn restart(&mut self) {
        if let Some(broker) = self.broker.take() {
            assert!(broker.stop().status.success());
        }
        let (port, output) = (free_port(), self.home.path().join("log"));
        let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
        command.arg("start");
        let listeners = format!("PLAINTEXT://127.0.0.1:{port}");
        let data = self.home.path().join("data").display().to_string();
        let own = [("listeners", &*listeners), ("log.dirs", &data)];
        for (key, value) in own.iter().chain(&SETTINGS) {
            command.arg("--override").arg(format!("{key}={value}"));
        }
        let mut broker = Broker::run(command, ([127, 0, 0, 1], port).into(), &output);
        broker.wait_until_ready();
        self.broker = Some(broker);
    }

    /// What a tool prints, and its exit code unless it is 0.
    fn run(&self, line: &str) -> String {
        let address = self.broker.as_ref().unwrap().address;
        let server = ["--bootstrap-server".to_owned(), address.to_string()];
        let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
        let command = command.args(line.split(' ')).args(server).stdin(Stdio::null());
        let output = command.output().unwrap();
        let mut text = String::from_utf8(output.stdout).unwrap();
        if !output.status.success() {
            writeln!(text, "exit code {}", output.status.code().unwrap()).unwrap();
        }
        text
    }
}

pub(crate) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        match entry.file_type()?.is_dir() {
            true => copy(&entry.path(), &to)?,
            false => fs::copy(entry.path(), to).map(drop)?,
        }
    }
    Ok(())
}

#[test]
fn data_of_earlier_releases_is_complete() {
    let codecs = ["none", "gzip", "snappy", "lz4", "zstd"];
    let orders: Vec<String> =
        codecs.iter().flat_map(|codec| (0..4).map(move |n| format!("{codec}-{n}"))).collect();
    for release in ["656cae7", "9fd6cb1"] {
        let mut restored = Restored::start(release);
        // The first start repairs what the crash left. The second reads what the first one wrote.
        for _ in 0..2 {
            let read = |topic| restored.run(&format!("consume -t {topic} -e -q"));
            let expected = format!("{}\nafter the restart\n", orders.join("\n"));
            assert_eq!(read("orders"), expected, "{release}");
            assert_eq!(read("table").lines().count(), 9, "{release}");
            let paid = "console-consumer --topic payments --from-beginning --max-messages 3 --isolation-level";
            assert_eq!(
                restored.run(&format!("{paid} read_committed")),
                "paid-0\npaid-1\npaid-2\n",
                "{release}"
            );
            let groups = restored.run("consumer-groups --describe --all-groups");
            assert!(groups.contains("classic         orders          0          5 "), "{groups}");
            assert!(groups.contains("modern          orders          0          7 "), "{groups}");
            let settings =
                restored.run("configs --describe --entity-type topics --entity-name orders");
            assert!(settings.contains("max.message.bytes=2000000"), "{release}: {settings}");
            assert!(!restored.run("topics --list").contains("deleted"), "{release}");
            restored.restart();
        }
    }
}

#[tokio::test]
async fn every_page_is_still_there() {
    let home = tempfile::tempdir().unwrap();
    let (port, data) = (free_port(), home.path().join("data").display().to_string());
    let metrics = format!("127.0.0.1:{port}");
    let settings = [("metrics.listener", &*metrics)];
    let _broker = Broker::start(&data, &home.path().join("log"), &settings);
    let net = Environment::default().net;
    for page in [
        "/",
        "/metrics",
        "/healthz",
        "/readyz",
        "/api/alerts",
        "/api/clients",
        "/api/cluster",
        "/api/groups",
        "/api/history",
        "/api/moves",
        "/api/settings",
        "/api/topics",
        "/api/transactions",
    ] {
        let got = http::get(&*net, &format!("http://{metrics}{page}"), None).await;
        assert!(got.is_ok_and(|body| !body.is_empty()), "{page}");
    }
}
