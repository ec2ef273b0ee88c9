//! What encryption, logins and access control lists cost the broker.
//!
//! The load comes from Kalda's client, and the handshakes from `openssl s_time`.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use kalda_client::admin::ScramChange;
use kalda_client::{Client, Record, Seek};
use kalda_model::TopicPartition;
use kalda_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use kalda_security::sasl::ScramMechanism;

use crate::broker::{Broker, free_address};
use crate::downloads::succeed;
use crate::load::{own_cpu_seconds, tiny};
use crate::report::{Part, Row};
use crate::rounds::{Measured, of_figure};
use crate::subjects::{Durability, Subject, System};
use crate::wire::Connection;
use crate::{Bench, Outcome, apache};

const GIB: f64 = (1u64 << 30) as f64;
const RECORD_LEN: usize = 64 << 10;
/// How long each kind of handshake is repeated, in seconds.
const HANDSHAKE_SECONDS: &str = "3";
const LOGINS: usize = 100;
const ACLS: usize = 10_000;
const CONNECTIONS: usize = 64;
const PASSWORD: &str = "bench-secret";

/// A broker with a listener for each kind of protection.
struct Protected {
    subject: Subject,
    encrypted: SocketAddr,
    with_logins: SocketAddr,
}

/// Runs all measurements.
pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let certificates = tempfile::tempdir()?;
    create_certificate(certificates.path())?;
    let mut systems = vec![Protected::start(bench, System::Kalda, certificates.path())?];
    if bench.jars.is_some() {
        systems.push(Protected::start(bench, System::Kafka, certificates.path())?);
    }
    records(bench, part, &systems, certificates.path())?;
    handshakes(bench, part, &systems)?;
    drop(systems);
    rules(bench, part)
}

/// Produces and consumes over TLS 1.3.
fn records(bench: &Bench, part: &mut Part, systems: &[Protected], at: &Path) -> Outcome<()> {
    let records = bench.scale.load_bytes / RECORD_LEN as u64;
    part.note(format!(
        "{records} records of 64 KiB per round over TLS 1.3, one partition, acks=all, from the page \
         cache. Kalda's client produces and consumes them."
    ));
    let all: Vec<&Protected> = systems.iter().collect();
    let rounds = bench.scale.rounds.writing(records * RECORD_LEN as u64);
    let samples = rounds.run(part, &all, |system, round| {
        let topic = format!("encrypted-{round}");
        let broker = &system.subject.broker;
        system.subject.create_topic(&topic, 1, Durability::PageCache)?;
        let client = Client::builder(&format!("localhost:{}", system.encrypted.port()))
            .set("security.protocol", "SSL")
            .set("ssl.truststore.type", "PEM")
            .set("ssl.truststore.location", &at.join("cert.pem").display().to_string())
            .build()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (own, before) = (own_cpu_seconds(), broker.cpu_seconds()?);
        runtime.block_on(produce(&client, &topic, records))?;
        let between = broker.cpu_seconds()?;
        runtime.block_on(consume(&client, &topic, records))?;
        let after = broker.cpu_seconds()?;
        system.subject.delete_topic(&topic)?;
        let gib = (records * RECORD_LEN as u64) as f64 / GIB;
        let figures = vec![(between - before) / gib, (after - between) / gib];
        Ok(Measured { figures, control: own_cpu_seconds() - own })
    })?;
    let subjects: Vec<&Subject> = systems.iter().map(|system| &system.subject).collect();
    for (figure, name) in ["produce", "consume"].into_iter().enumerate() {
        let name = format!("TLS 1.3, {name}: broker CPU s/GiB");
        part.row(Row::cost(name, of_figure(&subjects, &samples, figure)));
    }
    Ok(())
}

async fn produce(client: &Client, topic: &str, records: u64) -> Outcome<()> {
    let producer = client.producer()?;
    let value = vec![b'x'; RECORD_LEN];
    let mut last = None;
    for _ in 0..records {
        let record = Record::to(topic).partition(0).value(value.clone());
        last = Some(producer.send(record).await?);
    }
    if let Some(last) = last {
        last.await?;
    }
    producer.close().await;
    Ok(())
}

async fn consume(client: &Client, topic: &str, records: u64) -> Outcome<()> {
    let partition = TopicPartition::new(topic, 0);
    let mut consumer = client.consumer()?;
    consumer.assign([partition.clone()]);
    consumer.seek(&partition, Seek::Earliest)?;
    let mut seen = 0;
    while seen < records {
        seen += consumer.poll(Duration::from_secs(1)).await?.len() as u64;
    }
    Ok(())
}

/// Full handshakes, and logins. `openssl s_time -reuse` cannot measure resumed ones: it closes the
/// connection before the session ticket of TLS 1.3 arrives.
fn handshakes(bench: &Bench, part: &mut Part, systems: &[Protected]) -> Outcome<()> {
    part.note(format!(
        "Handshakes use a P-256 key. A login is a new connection with SCRAM-SHA-512 and 4,096 \
         iterations; {LOGINS} per round."
    ));
    let all: Vec<&Protected> = systems.iter().collect();
    let samples = bench.scale.rounds.run(part, &all, |system, _| {
        let broker = &system.subject.broker;
        let new = per_cpu_second(broker, || connect(system.encrypted))?;
        let own = own_cpu_seconds();
        let logins = per_cpu_second(broker, || log_in(system.with_logins))?;
        Ok(Measured { figures: vec![new, logins], control: own_cpu_seconds() - own })
    })?;
    let subjects: Vec<&Subject> = systems.iter().map(|system| &system.subject).collect();
    let names = ["full TLS handshakes", "SCRAM logins"];
    for (figure, name) in names.into_iter().enumerate() {
        let name = format!("{name} per second of broker CPU");
        part.row(Row::rate(name, of_figure(&subjects, &samples, figure)));
    }
    Ok(())
}

/// The number of operations for each second of CPU time that the broker spends.
fn per_cpu_second(broker: &Broker, operations: impl FnOnce() -> Outcome<f64>) -> Outcome<f64> {
    let before = broker.cpu_seconds()?;
    let count = operations()?;
    Ok(count / (broker.cpu_seconds()? - before).max(0.01))
}

/// Connects again and again. Returns how often.
fn connect(address: SocketAddr) -> Outcome<f64> {
    let mut command = Command::new("openssl");
    command.args(["s_time", "-connect", &address.to_string(), "-new", "-time", HANDSHAKE_SECONDS]);
    let printed = succeed(&mut command)?;
    // "1234 connections in 1.23s; 1003.25 connections/user sec, bytes read 0"
    let line = printed.lines().find(|line| line.contains(" connections in ") && line.contains(';'));
    let count = line.and_then(|line| line.split_whitespace().next());
    Ok(count.ok_or("openssl printed no number of connections")?.parse()?)
}

fn log_in(address: SocketAddr) -> Outcome<f64> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let user = format!(
        "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"bench\" \
         password=\"{PASSWORD}\";"
    );
    for _ in 0..LOGINS {
        let client = Client::builder(&address.to_string())
            .set("security.protocol", "SASL_PLAINTEXT")
            .set("sasl.mechanism", "SCRAM-SHA-512")
            .set("sasl.jaas.config", &user)
            .build()?;
        runtime.block_on(client.admin().describe_cluster())?;
    }
    Ok(LOGINS as f64)
}

/// Small requests with and without many ACLs.
fn rules(bench: &Bench, part: &mut Part) -> Outcome<()> {
    const SETTINGS: &[&str] = &[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ];
    let requests = bench.scale.requests;
    part.note(format!(
        "{requests} produce requests of one record, with and without {ACLS} ACLs for other users \
         and topics."
    ));
    let open = Subject::start(bench, System::Kalda, &[])?;
    let ruled = Subject::start(bench, System::Kalda, SETTINGS)?;
    for subject in [&open, &ruled] {
        subject.create_topic("ruled", 1, Durability::PageCache)?;
    }
    add_acls(ruled.broker.address)?;
    let topics = ["ruled".to_owned()];
    let samples = bench.scale.rounds.run(part, &[&ruled, &open], |subject, _| {
        let before = subject.broker.cpu_seconds()?;
        let run = tiny::produce(subject.broker.address, &topics, CONNECTIONS, requests)?;
        let spent = subject.broker.cpu_seconds()? - before;
        let figures = vec![spent * 1e6 / run.requests as f64];
        Ok(Measured { figures, control: run.own_cpu_seconds })
    })?;
    let values = vec![("Kalda", samples[0][0].clone()), ("without ACLs", samples[1][0].clone())];
    part.row(Row::cost("10,000 ACLs: broker CPU µs per request", values));
    Ok(())
}

fn add_acls(address: SocketAddr) -> Outcome<()> {
    let acl = |name: &str, pattern, principal: String| AclCreation {
        resource_type: 2,
        resource_name: name.to_owned(),
        resource_pattern_type: pattern,
        principal,
        host: "*".to_owned(),
        operation: 4,
        permission_type: 3,
    };
    let others = (0..ACLS).map(|number| {
        // Every fourth is for all topics with a prefix.
        let pattern = if number % 4 == 0 { 4 } else { 3 };
        acl(&format!("topic-{number}"), pattern, format!("User:user-{}", number % 500))
    });
    let own = acl("ruled", 3, "User:ANONYMOUS".to_owned());
    let all: Vec<AclCreation> = others.chain([own]).collect();
    let mut connection = Connection::open(address)?;
    for some in all.chunks(1000) {
        let response = connection.call(&CreateAclsRequest { creations: some.to_vec() }, 3)?;
        if let Some(failed) = response.results.iter().find(|result| result.error_code != 0) {
            return Err(format!("an ACL was not created: {failed:?}").into());
        }
    }
    Ok(())
}

/// Creates a certificate for `localhost`, and a file with the certificate and its key.
fn create_certificate(directory: &Path) -> Outcome<()> {
    let mut command = Command::new("openssl");
    command.args([
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-nodes",
    ]);
    command.args([
        "-days",
        "30",
        "-subj",
        "/CN=localhost",
        "-keyout",
        "key.pem",
        "-out",
        "cert.pem",
    ]);
    command.args(["-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1"]);
    succeed(command.current_dir(directory))?;
    let read = |name: &str| fs::read_to_string(directory.join(name));
    Ok(fs::write(directory.join("both.pem"), read("key.pem")? + &read("cert.pem")?)?)
}

impl Protected {
    fn start(bench: &Bench, system: System, certificates: &Path) -> Outcome<Self> {
        let directory = tempfile::tempdir()?;
        let [address, encrypted, with_logins, controller] =
            [free_address()?, free_address()?, free_address()?, free_address()?];
        let settings = [
            format!(
                "listeners=PLAINTEXT://{address},SSL://{encrypted},SASL_PLAINTEXT://{with_logins},CONTROLLER://{controller}"
            ),
            "controller.listener.names=CONTROLLER".to_owned(),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned(),
            "process.roles=broker,controller".to_owned(),
            "node.id=1".to_owned(),
            format!("controller.quorum.voters=1@{controller}"),
            "sasl.enabled.mechanisms=SCRAM-SHA-512".to_owned(),
            "ssl.keystore.type=PEM".to_owned(),
            format!("ssl.keystore.location={}", certificates.join("both.pem").display()),
            "offsets.topic.replication.factor=1".to_owned(),
            format!("log.dirs={}", directory.path().join("data").display()),
        ];
        let broker = match system {
            System::Kafka => {
                let jars = bench.jars.as_deref().ok_or("Apache Kafka was not fetched")?;
                let scram = "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;";
                let properties = format!("{}\n{scram}\n", settings.join("\n"));
                let node =
                    apache::Node { address, properties: &properties, heap: "1G", wrapper: &[] };
                apache::start_node(jars, directory.path(), &node)?
            }
            _ => {
                let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
                bench.kalda.start_at(address, directory.path(), &settings)?
            }
        };
        let mut subject = Subject { system, broker, directory, ready: Duration::ZERO };
        subject.await_ready()?;
        create_user(&subject)?;
        Ok(Self { subject, encrypted, with_logins })
    }
}

fn create_user(subject: &Subject) -> Outcome<()> {
    let client = Client::builder(&subject.broker.address.to_string()).build()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let password = PASSWORD.to_owned();
    let set = ScramChange::Set { mechanism: ScramMechanism::Sha512, iterations: 4096, password };
    Ok(runtime.block_on(client.admin().alter_scram_credentials("bench", &[set]))?)
}
