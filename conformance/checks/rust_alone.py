"""Runs the tests and the examples of the Rust client with Apache Kafka instead of Kalda. Each test starts its own
brokers, breaks their connections, and kills them. Then it builds the client without its features.
"""
import os
import shutil
import subprocess
import tempfile

from fixtures.cache import ROOM, install


ROOT = ROOM.parent
# The feature that the client must name for each setting.
MISSING = {
    "compression.type=gzip": "gzip", "compression.type=snappy": "snappy", "compression.type=lz4": "lz4",
    "compression.type=zstd": "zstd", "security.protocol=SSL": "tls",
    "security.protocol=SASL_PLAINTEXT sasl.mechanism=SCRAM-SHA-256": "scram",
    "security.protocol=SASL_PLAINTEXT sasl.mechanism=OAUTHBEARER": "oauthbearer",
}
MANIFEST = """[package]
name = "minimal"
version = "0.0.0"
edition = "2024"

[dependencies]
kalda-client = {{ path = "{path}", default-features = false }}

[workspace]
"""
PROGRAM = """use kalda_client::{Properties, config::ProducerConfig};

fn main() {
    for line in std::env::args().skip(1) {
        let mut properties = Properties::default();
        properties.set("bootstrap.servers", "localhost:9092");
        line.split(' ').for_each(|pair| properties.set_pair(pair).unwrap());
        println!("{}", ProducerConfig::from_properties(&properties).unwrap_err());
    }
}
"""


def with_kafka(cache, version):
    environment = {**os.environ, "KALDA_TESTING_KAFKA": f"{cache.kafka_jars(version) / 'jars'}/*"}
    command = ["cargo", "test", "--package", "kalda-client", "--package", "kalda-examples", "--no-fail-fast"]
    # Each test starts a Java process.
    return subprocess.run([*command, "--", "--test-threads", "2"], env=environment, cwd=ROOT).returncode == 0


def without_features():
    with tempfile.TemporaryDirectory(prefix="kalda-minimal-") as directory:
        os.mkdir(f"{directory}/src")
        with open(f"{directory}/Cargo.toml", "w") as manifest, open(f"{directory}/src/main.rs", "w") as program:
            manifest.write(MANIFEST.format(path=ROOT / "crates/client"))
            program.write(PROGRAM)
        shutil.copy(ROOT / "Cargo.lock", directory)
        manifest = ["--manifest-path", f"{directory}/Cargo.toml"]
        install(["cargo", "build", "--target-dir", ROOT / "target/minimal", *manifest])
        printed = subprocess.run([ROOT / "target/minimal/debug/minimal", *MISSING], capture_output=True, text=True).stdout.splitlines()
        tree = subprocess.run(["cargo", "tree", "--edges", "normal", "--prefix", "none", *manifest], capture_output=True, text=True).stdout
    others = {line.split()[0] for line in tree.splitlines() if line} - {"minimal"}
    print(f"{len([name for name in others if not name.startswith('kalda')])} external crates without features")
    held = [f"enable the feature `{feature}`" in line for line, feature in zip(printed, MISSING.values())]
    if len(held) == len(MISSING) and all(held):
        return True
    print("FAIL  an error does not name the feature:\n" + "\n".join(printed))
    return False
