//! Three nodes with TLS under the loads of production: Kalda, which syncs, beside Apache Kafka, which does not.
//!
//! The clients are one Go program, in the folder `production`. Java's would take most of two cores.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::cluster::nodes::{Cluster, NODES};
use crate::downloads::{go_programs, succeed};
use crate::figures::Samples;
use crate::report::{Part, Row};
use crate::{Bench, Outcome, idle};

const GO_FILES: [(&str, &str); 4] = [
    ("go.mod", include_str!("production/go.mod")),
    ("go.sum", include_str!("production/go.sum")),
    ("main.go", include_str!("production/main.go")),
    ("loads.go", include_str!("production/loads.go")),
];

/// The name of each load in the Go program, what it counts, and the seconds of each of its three windows. The long ones
/// write more than the page cache may keep unwritten.
const LOADS: [(&str, &str, u32); 9] = [
    ("requests", "requests", 4),
    ("events", "records", 4),
    ("transactions", "transactions", 4),
    ("commits", "commits", 4),
    ("queue", "jobs", 4),
    ("replay", "records", 4),
    ("bulk", "records", 10),
    ("small", "records", 10),
    ("lz4", "records", 10),
];

pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let (program, keys) =
        (go_programs("loads", &GO_FILES, &[])?.join("loads"), tempfile::tempdir()?);
    let settings = tls_settings(keys.path())?;
    let start = |system| Cluster::start_with_tls(bench, system, &settings);
    let clusters = idle::brokers(bench).into_iter().map(start).collect::<Outcome<Vec<_>>>()?;
    let (partitions, warm_ups) =
        (bench.scale.production_partitions, if bench.scale.is_quick { 1 } else { 75 });
    part.note(format!(
        "{partitions} partitions with three replicas, `min.insync.replicas=2`, `acks=all`, and TLS for clients and between \
         brokers. Each figure is from three windows, after the CPU time for one operation has stopped falling and Java's \
         compilers have come to rest, or after five minutes. The CPU time is that of all three nodes, without those compilers."
    ));
    for (load, unit, seconds) in LOADS {
        let mut figures: [Vec<(&str, Samples)>; 5] = Default::default();
        for cluster in &clusters {
            // The disk must not still be busy with the load before.
            rustix::fs::sync();
            let mut command = Command::new(&program);
            command
                .args([load, &cluster.tls_address()?.to_string()])
                .arg(keys.path().join("ca.pem"));
            command.args(
                [partitions, warm_ups, if bench.scale.is_quick { 1 } else { seconds }]
                    .map(|it| it.to_string()),
            );
            for id in NODES {
                command.arg(cluster.broker(id)?.pid().to_string());
            }
            let numbers = succeed(&mut command)?
                .split_whitespace()
                .map(str::parse)
                .collect::<Result<Vec<f64>, _>>()?;
            let count = figures.len();
            for (at, figure) in figures.iter_mut().enumerate() {
                figure.push((
                    cluster.system.name(),
                    numbers.iter().skip(at).step_by(count).copied().collect(),
                ));
            }
        }
        let [rate, p50, p99, cpu, busiest] = figures;
        part.row(Row::rate(format!("`{load}`: {unit}/s"), rate));
        part.row(Row::cost(format!("`{load}`: p50, ms"), p50));
        part.row(Row::cost(format!("`{load}`: p99, ms"), p99));
        part.row(Row::cost(format!("`{load}`: CPU for one, µs"), cpu));
        part.row(Row::cost(format!("`{load}`: the same in the busiest thread"), busiest));
    }
    Ok(())
}

/// Makes an authority and one certificate for all nodes.
fn tls_settings(directory: &Path) -> Outcome<Vec<String>> {
    let make = |arguments: &str| {
        let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
        succeed(
            Command::new("openssl")
                .args(request.split(' ').chain(arguments.split(' ')))
                .current_dir(directory),
        )
    };
    make("-subj /CN=authority -keyout ca.key -out ca.pem")?;
    make(
        "-subj /CN=node -CA ca.pem -CAkey ca.key -keyout node.key -out node.crt \
         -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE",
    )?;
    let store = [fs::read(directory.join("node.key"))?, fs::read(directory.join("node.crt"))?];
    fs::write(directory.join("node.pem"), store.concat())?;
    Ok(vec![
        "ssl.keystore.type=PEM".to_owned(),
        format!("ssl.keystore.location={}", directory.join("node.pem").display()),
        "ssl.truststore.type=PEM".to_owned(),
        format!("ssl.truststore.location={}", directory.join("ca.pem").display()),
    ])
}
