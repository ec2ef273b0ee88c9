//! Breaks a secured cluster of three in several ways. Each time, the commands, the console and the metrics must all say the same.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use kalda_client::{Client, ClientBuilder, Environment, Record, TopicPartition, http};
use kalda_protocol::messages::api_versions::ApiVersionsRequest;
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::process::{Broker, free_port, pause};

/// Longer than any step takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);
const LOGIN: [(&str, &str); 3] = [
    ("security.protocol", "SASL_PLAINTEXT"),
    ("sasl.mechanism", "PLAIN"),
    (
        "sasl.jaas.config",
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret";"#,
    ),
];
const GROUPS: [&str; 3] = ["audit", "billing", "queue"];

/// The lag of each of [`GROUPS`]. `None` is unknown.
type Lags = [Option<i64>; 3];

/// Node 1 always runs, and gets the questions.
struct Cluster {
    nodes: BTreeMap<i64, Broker>,
    /// The port of each node for the console and the metrics.
    consoles: BTreeMap<i64, u16>,
    /// The cookie of the administrator's session at the console of node 1.
    session: OnceLock<String>,
    /// Another cluster, whose registry has the schemas.
    registry: Option<Broker>,
    registry_port: u16,
    runtime: Runtime,
    home: TempDir,
}

/// What all surfaces must say about the nodes and the partitions.
struct State {
    health: &'static str,
    up: &'static [i64],
    leaderless: usize,
    under_replicated: usize,
}

impl Cluster {
    fn start() -> Self {
        let home = tempfile::tempdir().unwrap();
        let [ports, voters, consoles] =
            [(); 3].map(|()| BTreeMap::from([1, 2, 3].map(|id| (id, free_port()))));
        let named =
            Vec::from_iter(voters.iter().map(|(id, port)| format!("{id}@127.0.0.1:{port}")))
                .join(",");
        let registry_port = free_port();
        let login = LOGIN.map(|(name, value)| format!("{name}={value}\n")).concat();
        std::fs::write(home.path().join("login"), login).unwrap();
        let spawn = |id: i64| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
            command.arg("start").env("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw");
            let settings = format!(
                "node.id={id} process.roles=broker,controller controller.listener.names=CONTROLLER \
                 listeners=CLIENTS://127.0.0.1:{},CONTROLLER://127.0.0.1:{} controller.quorum.voters={named} \
                 log.dirs={}/{id} metrics.listener=127.0.0.1:{} auto.create.topics.enable=false \
                 offsets.topic.num.partitions=3 share.coordinator.state.topic.num.partitions=3 \
                 group.initial.rebalance.delay.ms=0 inter.broker.listener.name=CLIENTS \
                 listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT \
                 sasl.enabled.mechanisms=PLAIN sasl.mechanism.inter.broker.protocol=PLAIN sasl.mechanism.controller.protocol=PLAIN \
                 authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer super.users=User:admin \
                 metrics.bearer.token=a-token-for-the-metrics console.schema.registry.url=http://127.0.0.1:{registry_port}",
                ports[&id],
                voters[&id],
                home.path().display(),
                consoles[&id]
            );
            command.args(settings.split(' ').flat_map(|setting| ["--override", setting]));
            for listener in ["clients", "controller"] {
                command.arg("--override").arg(format!(
                    "listener.name.{listener}.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
                     required username=\"admin\" password=\"secret\" user_admin=\"secret\";"
                ));
            }
            (
                id,
                Broker::run(
                    command,
                    ([127, 0, 0, 1], ports[&id]).into(),
                    &home.path().join(format!("{id}.log")),
                ),
            )
        };
        let mut nodes = BTreeMap::from([1, 2, 3].map(spawn));
        nodes.values_mut().for_each(Broker::wait_until_ready);
        let (session, runtime) = (OnceLock::new(), Runtime::new().unwrap());
        Self { nodes, consoles, session, registry: None, registry_port, runtime, home }
    }

    fn start_registry(&mut self) {
        let listener = format!("127.0.0.1:{}", self.registry_port);
        let settings = [("schema.registry.listener", &*listener), ("metrics.listener", "")];
        let (data, log) =
            (self.home.path().join("registry"), self.home.path().join("registry.log"));
        self.registry = Some(Broker::start(data.to_str().unwrap(), &log, &settings));
    }

    fn client(&self) -> ClientBuilder {
        let builder = Client::builder(&self.nodes[&1].address.to_string());
        LOGIN.into_iter().fold(builder, |builder, (name, value)| builder.set(name, value))
    }

    /// The library for HTTP shows no headers of a response.
    fn log_in(&self) -> Option<String> {
        let mut console = TcpStream::connect(("127.0.0.1", self.consoles[&1])).ok()?;
        let (login, mut response) = (r#"{"user":"admin","password":"secret"}"#, String::new());
        let host = console.peer_addr().ok()?;
        let head =
            format!("POST /api/login HTTP/1.0\r\nHost: {host}\r\nContent-Type: application/json");
        write!(console, "{head}\r\nContent-Length: {}\r\n\r\n{login}", login.len()).ok()?;
        console.read_to_string(&mut response).ok()?;
        Some(response.split_once("set-cookie: ")?.1.split_once(';')?.0.to_owned())
    }

    /// Whether the command and the console find the record of `orders` that has a schema, or say that they lack it.
    fn expect_search(&self, has_registry: bool) {
        let outcome =
            |is_found, text: &str| (is_found, text.contains("their schema is not available"));
        let wanted = (has_registry, !has_registry);
        expect("consume", wanted, || {
            let output = self.run(&format!(
                "consume orders -e --match $=new -r http://127.0.0.1:{}",
                self.registry_port
            ));
            outcome(
                output.status.success() && !output.stdout.is_empty(),
                &String::from_utf8_lossy(&output.stderr),
            )
        });
        expect("/api/topics/NAME/records", wanted, || {
            let lines = self.get(1, "api/topics/orders/records?q=%24%3Dnew");
            outcome(lines.contains(r#""end":"complete""#) && lines.lines().count() > 1, &lines)
        });
    }

    fn run(&self, line: &str) -> std::process::Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
        command
            .args(line.split(' '))
            .args(["--bootstrap-server", &self.nodes[&1].address.to_string()])
            .arg("--command-config")
            .arg(self.home.path().join("login"))
            .output()
            .unwrap()
    }

    fn change(&self, line: &str) {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {output:?}");
    }

    /// Null if the command prints no result.
    fn tool(&self, line: &str) -> Value {
        serde_json::from_slice(&self.run(&format!("{line} --json")).stdout).unwrap_or_default()
    }

    fn get(&self, node: i64, path: &str) -> String {
        let (net, url) = (
            Environment::default().net,
            format!("http://127.0.0.1:{}/{path}", self.consoles[&node]),
        );
        let login = match path {
            "metrics" => ("authorization", "Bearer a-token-for-the-metrics".to_owned()),
            _ => ("cookie", self.session.get().cloned().unwrap_or_default()),
        };
        self.runtime
            .block_on(http::get_with_headers(&*net, &url, None, &[login]))
            .unwrap_or_default()
    }

    fn console(&self, path: &str) -> Value {
        serde_json::from_str(&self.get(1, &format!("api/{path}"))).unwrap_or_default()
    }

    /// The sum of the series on these nodes that begin with `name`. `None` without any.
    fn metric(&self, nodes: &[i64], name: &str) -> Option<i64> {
        let pages = String::from_iter(nodes.iter().map(|node| self.get(*node, "metrics")));
        let lines = pages.lines().filter(|line| line.starts_with(name));
        lines
            .map(|line| line.rsplit(' ').next().unwrap().parse::<i64>().unwrap())
            .reduce(|a, b| a + b)
    }

    fn expect_nodes(&self, health: &str, up: &[i64]) {
        let ids = |brokers: &Value, field: &str, value: Value| {
            Vec::from_iter(
                rows(brokers).filter(|it| it[field] == value).filter_map(|it| it["id"].as_i64()),
            )
        };
        std::thread::scope(|all| {
            all.spawn(|| {
                expect("cluster health", (json!(health), up.to_vec()), || {
                    let report = self.tool("cluster health");
                    (report["health"].clone(), ids(&report["brokers"], "reachable", json!(true)))
                });
            });
            all.spawn(|| expect("doctor", json!(health), || self.tool("doctor")["health"].take()));
            all.spawn(|| {
                expect("broker list", up.to_vec(), || {
                    ids(&self.tool("broker list"), "state", json!("up"))
                })
            });
            expect("/api/health", json!(health), || self.console("health")["health"].take());
            expect("/api/cluster", up.to_vec(), || {
                ids(&self.console("cluster")["brokers"], "state", json!("up"))
            });
        });
    }

    fn expect(&self, state: &State, lags: Lags) {
        self.expect_nodes(state.health, state.up);
        let counts = [state.leaderless, state.under_replicated].map(|count| Some(count as i64));
        let length = |list: &Value| list.as_array().map(|list| list.len() as i64);
        expect("partitions of cluster health", counts, || {
            let report = self.tool("cluster health");
            ["leaderless", "underReplicated"].map(|name| length(&report[name]))
        });
        expect("partition list", counts, || {
            ["unavailable", "under-replicated"]
                .map(|name| length(&self.tool(&format!("partition list --{name}"))))
        });
        expect("partitions of /api/cluster", counts, || {
            let page = self.console("cluster");
            ["leaderless", "underReplicated"].map(|name| page["partitions"][name]["count"].as_i64())
        });
        expect("/api/topics", counts, || {
            let page = self.console("topics");
            ["leaderless", "underReplicated"]
                .map(|name| rows(&page["topics"]).map(|it| it[name].as_i64()).sum())
        });
        // As in Kafka, only a leader reports a partition as under-replicated.
        let of_leaders = [state.leaderless, state.under_replicated - state.leaderless]
            .map(|count| Some(count as i64));
        expect("partition metrics", of_leaders, || {
            ["kalda_offline_partitions ", "kalda_under_replicated_partitions "]
                .map(|name| self.metric(state.up, name))
        });
        self.expect_lags(state.up, lags);
    }

    fn expect_lags(&self, up: &[i64], lags: Lags) {
        // The outer `None` is a surface that lacks the group.
        let wanted = lags.map(Some);
        let listed = |list: &Value, key: &str| {
            GROUPS.map(|group| {
                rows(list).find(|row| row[key] == group).map(|row| row["lag"].as_i64())
            })
        };
        expect("top", wanted, || {
            listed(&self.tool("top --views 1 --interval 0")["groups"], "group")
        });
        expect("/api/groups", wanted, || listed(&self.console("groups")["groups"], "id"));
        expect("/api/groups/NAME", wanted, || {
            GROUPS
                .map(|group| self.console(&format!("groups/{group}")).get("lag").map(Value::as_i64))
        });
        expect("group describe", wanted, || {
            let total =
                |partitions: &Vec<Value>| partitions.iter().map(|row| row["lag"].as_i64()).sum();
            GROUPS.map(|group| self.tool(&format!("group describe {group}")).as_array().map(total))
        });
        expect("lag metrics", wanted, || {
            GROUPS.map(|group| {
                let of = |name| {
                    self.metric(
                        up,
                        &format!("kalda_consumergroup_lag_{name}{{consumergroup=\"{group}\""),
                    )
                };
                Some((of("unknown_partitions")? == 0).then(|| of("records")).flatten())
            })
        });
        // Each group has the threshold 3.
        let problems = lags.map(|lag| (lag > Some(3), lag.is_none()));
        expect("groups of doctor", problems, || {
            let report = self.tool("doctor").to_string();
            let has = |start: &str, group: &str| report.contains(&format!("{start} {group}"));
            GROUPS.map(|group| (has("Group", group), has("Groups whose lag is unknown:", group)))
        });
    }

    /// `audit` has only committed, `billing` has no commit in orders-0, and the workers of `queue` have left.
    async fn fill(&self) {
        let client = || self.client();
        let (admin, producer) =
            (client().build().unwrap().admin(), client().build().unwrap().producer().unwrap());
        let sharer = client().set("group.id", "queue").build().unwrap();
        let mut sharer = sharer.share_consumer(["jobs"]).unwrap();
        let has_started = async || {
            let starts = admin.list_share_group_starts("queue").await.unwrap_or_default();
            starts.iter().filter(|start| start.start_offset.is_some()).count() == 2
        };
        while !has_started().await {
            sharer.poll(Duration::from_millis(100)).await.unwrap();
        }
        sharer.close().await.unwrap();
        for (topic, partition, count) in [
            ("orders", 0, 9),
            ("orders", 1, 4),
            ("solo", 0, 2),
            ("gone", 0, 5),
            ("jobs", 0, 3),
            ("jobs", 1, 4),
        ] {
            for _ in 0..count {
                let mut record = Record::to(topic).value("v");
                record.partition = Some(partition);
                // The Avro string "new", with the first id of the registry.
                record.value = record
                    .value
                    .filter(|_| topic != "orders")
                    .or(Some(b"\0\0\0\0\x01\x06new"[..].into()));
                producer.send(record).await.unwrap().await.unwrap();
            }
        }
        self.change("group seek billing --new -t orders:1 --to 3");
        self.change("group seek audit --new -t solo -t gone --to start");
        let member = client().set("group.id", "billing").set("enable.auto.commit", "false");
        let mut member = member
            .set("auto.offset.reset", "earliest")
            .build()
            .unwrap()
            .group_consumer("orders")
            .unwrap();
        member.next().await.unwrap();
        member.close().await.unwrap();
    }
}

fn rows(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Waits until a surface says what it should. Each has its own moment.
fn expect<T: PartialEq + Debug>(surface: &str, wanted: T, look: impl Fn() -> T) {
    let begun = Instant::now();
    loop {
        let seen = look();
        if seen == wanted {
            return;
        }
        assert!(begun.elapsed() < PATIENCE, "{surface} says {seen:?} instead of {wanted:?}");
        pause(Duration::from_millis(300));
    }
}

#[test]
fn all_surfaces_agree_in_each_broken_state() {
    let mut cluster = Cluster::start();
    expect("/api/login", true, || {
        cluster.log_in().is_some_and(|cookie| cluster.session.set(cookie).is_ok())
    });
    cluster.expect_nodes("healthy", &[1, 2, 3]);
    for (topic, replicas) in
        [("orders", "3:1:2,2:3:1"), ("jobs", "1:2:3,3:2:1"), ("gone", "1:2:3"), ("solo", "3")]
    {
        cluster.change(&format!("topics --create --topic {topic} --replica-assignment {replicas}"));
    }
    cluster.runtime.block_on(cluster.fill());
    for group in GROUPS {
        cluster.change(&format!("group alter {group} -c kalda.lag.alert.records=3"));
    }
    let healthy = State { health: "healthy", up: &[1, 2, 3], leaderless: 0, under_replicated: 0 };
    cluster.expect(&healthy, [Some(7), Some(10), Some(7)]);

    // The registry is stopped, and starts. No surface has the schema in its cache.
    cluster.expect_search(false);
    cluster.expect_nodes("healthy", &[1, 2, 3]);
    cluster.start_registry();
    expect("the registry", Ok(Some(1)), || {
        let url =
            format!("http://127.0.0.1:{}/subjects/orders-value/versions", cluster.registry_port);
        let (net, schema) =
            (Environment::default().net, json!({"schema": r#""string""#}).to_string());
        let registered = cluster.runtime.block_on(http::post_json(&*net, &url, None, schema));
        registered
            .map(|text| serde_json::from_str::<Value>(&text).unwrap()["id"].as_i64())
            .map_err(|error| error.to_string())
    });
    cluster.expect_search(true);

    // Deleted records, and a deleted topic.
    cluster.runtime.block_on(async {
        let admin = cluster.client().build().unwrap().admin();
        for (topic, partition, before) in [("orders", 0, 2), ("orders", 1, 4), ("jobs", 1, 1)] {
            admin.delete_records(&TopicPartition::new(topic, partition), before).await.unwrap();
        }
        admin.delete_topic("gone").await.unwrap();
    });
    let lags = [Some(2), Some(7), Some(6)];
    cluster.expect(&healthy, lags);

    // A frozen node takes the only replica of solo-0 with it. The ten other partitions have three replicas.
    cluster.nodes[&3].signal(Signal::STOP);
    let frozen = State { health: "unavailable", up: &[1, 2], leaderless: 1, under_replicated: 11 };
    cluster.expect(&frozen, [None, lags[1], lags[2]]);
    cluster.nodes[&3].signal(Signal::CONT);
    cluster.expect(&healthy, lags);

    cluster.nodes.remove(&2);
    cluster.expect(
        &State { health: "degraded", up: &[1, 3], leaderless: 0, under_replicated: 10 },
        lags,
    );
    let alerts =
        [("BrokerDown", "2"), ("LagAboveThreshold", "billing"), ("LagAboveThreshold", "queue")];
    expect("/api/alerts", BTreeSet::from(alerts.map(|alert| json!(alert).to_string())), || {
        let page = cluster.console("alerts");
        // The disk of the machine may be nearly full.
        let own = rows(&page["alerts"]).filter(|alert| alert["rule"] != "DiskFull");
        own.map(|alert| json!([alert["rule"], alert["subject"]]).to_string()).collect()
    });
    let report = String::from_utf8(cluster.run("cluster health").stdout).unwrap();
    assert!(
        report.contains("alert: group queue is 6 records behind in jobs-0, jobs-1"),
        "{report}"
    );

    // No controller is left to fence node 3, or to replace it as a leader.
    cluster.nodes.remove(&3);
    cluster.expect_nodes("unavailable", &[1]);
    expect("/api/groups", json!(["broker 3 does not respond"]), || {
        let groups = cluster.console("groups");
        let is_right = |group: &Value| group["id"] != "audit" || group["lag"].is_null();
        assert!(rows(&groups["groups"]).all(is_right), "{groups}");
        groups["gaps"].clone()
    });
    expect("/api/alerts", json!([3]), || cluster.console("alerts")["silent"].clone());
    expect("/api/transactions", true, || {
        cluster.console("transactions?hanging=1")["gaps"].to_string().contains("solo-0")
    });
}

#[test]
fn a_broker_that_refuses_connections_is_degraded() {
    let home = tempfile::tempdir().unwrap();
    let (data, settings) =
        (home.path().join("data"), [("max.connections", "20"), ("metrics.listener", "")]);
    let broker = Broker::start(data.to_str().unwrap(), &home.path().join("log"), &settings);
    let connect = || {
        let mut client = crate::client::Client::try_connect(broker.address).ok()?;
        client.try_call(0, &ApiVersionsRequest::default()).is_ok().then_some(client)
    };
    for (tool, start) in [("cluster health", "degraded"), ("doctor", "Too many connections")] {
        expect(tool, true, || {
            assert!(Vec::from_iter(std::iter::from_fn(connect).take(21)).len() <= 20);
            let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
            let output = command
                .args(tool.split(' '))
                .args(["-b", &broker.address.to_string()])
                .output()
                .unwrap();
            let line = format!("{start}: broker 1 refuses connections: max.connections is reached");
            output.status.code() == Some(1)
                && String::from_utf8_lossy(&output.stdout).contains(&line)
        });
    }
}
