//! The service with orders, while its processes start, end and are killed, and while the broker is killed.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::admin::NewTopic;
use kalda_client::{Admin, Client, OffsetSpec, Properties, TopicPartition};
use kalda_security::tls::authority::{Authority, Validity};
use kalda_testing::Broker;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::{Example, Process, start};

/// Longer than any step takes on a busy machine.
const LONG: Duration = Duration::from_secs(40);
const IN_FLIGHT_MAX: usize = 16;
/// The orders while one thing happens.
const ORDERS: u32 = 400;

/// A member is removed this long after its process was killed.
fn session_ms() -> &'static str {
    // After a kill, Apache Kafka starts the timers of the members at once. But it accepts no client for ten more
    // seconds, until its own `broker.session.timeout.ms` has passed. It would remove all members with shorter sessions.
    if std::env::var_os("KALDA_TESTING_KAFKA").is_some() { "20000" } else { "5000" }
}

/// What all processes of the service have printed.
#[derive(Default)]
struct Seen {
    /// The processes that began to handle each record, by partition and offset. A customer without a response
    /// repeats an order, so two records can have the same text.
    begun: BTreeMap<String, Vec<usize>>,
    /// The position of each order that was begun last.
    open: BTreeMap<u32, String>,
    finished: BTreeSet<u32>,
    repeated: usize,
}

impl Seen {
    fn note(&mut self, process: usize, line: &str) {
        match *line.split(' ').collect::<Vec<_>>() {
            ["begins", position, order] => {
                self.open.insert(order.parse().unwrap(), position.to_owned());
                let processes = self.begun.entry(position.to_owned()).or_default();
                self.repeated += usize::from(!processes.is_empty());
                processes.push(process);
            }
            ["finished", order] => drop(self.finished.insert(order.parse().unwrap())),
            _ => {}
        }
    }

    fn has_worked(&self, process: usize) -> bool {
        self.begun.values().any(|processes| processes.contains(&process))
    }
}

/// The service: its processes, and its customers.
struct Service<'a> {
    broker: &'a mut Broker,
    admin: Admin,
    /// The file with the settings of the clients.
    properties: &'a str,
    seen: Arc<watch::Sender<Seen>>,
    /// Where customers go, and the process there.
    open: watch::Sender<Option<(usize, SocketAddr)>>,
    processes: BTreeMap<usize, Process>,
    ordered: u32,
}

impl Service<'_> {
    /// Starts a process, to which customers go from now on.
    fn start(&mut self, process: usize) {
        let environment =
            [("CLIENT_PROPERTIES", self.properties), ("ORDERS_ADDRESS", "127.0.0.1:0")];
        let mut example = start(self.broker, "concurrent", &environment);
        let address = example.lines(1)[0].replace("http://", "").parse().unwrap();
        let Example { process: running, output } = example;
        let seen = Arc::clone(&self.seen);
        std::thread::spawn(move || {
            for line in output.lines() {
                let line = line.unwrap();
                seen.send_modify(|seen| seen.note(process, &line));
            }
        });
        self.processes.insert(process, running);
        self.open.send_replace(Some((process, address)));
    }

    fn kill(&mut self, process: usize) {
        drop(self.processes.remove(&process).unwrap());
    }

    /// Presses Ctrl-C, and waits for the end.
    async fn interrupt(&mut self, process: usize) {
        let mut process = self.processes.remove(&process).unwrap();
        process.interrupt();
        let ended = tokio::task::spawn_blocking(move || process.has_succeeded());
        assert!(timeout(LONG, ended).await.unwrap().unwrap());
    }

    async fn until(&self, what: &str, is_true: impl Fn(&Seen) -> bool) {
        let mut seen = self.seen.subscribe();
        if timeout(LONG, seen.wait_for(|seen| is_true(seen))).await.is_err() {
            let committed = self.admin.list_group_offsets("order_handlers").await;
            let ends = (0..4).map(|at| (TopicPartition::new("orders", at), OffsetSpec::Latest));
            let ends = self.admin.list_offsets(&ends.collect()).await;
            let seen = self.seen.borrow();
            let missing = (0..self.ordered).filter(|order| !seen.finished.contains(order));
            let missing: Vec<_> = missing.map(|order| (order, seen.open.get(&order))).collect();
            panic!("{what}: {missing:?} are not finished; committed {committed:?} of {ends:?}");
        }
    }

    /// Lets `happen` happen while customers order. Then all orders must be finished, and few repeated.
    async fn during(&mut self, what: &str, happen: impl AsyncFnOnce(&mut Self)) {
        let (first, before) = (self.ordered, self.seen.borrow().repeated);
        self.ordered += ORDERS;
        let mut customers = JoinSet::new();
        for customer in 0..8 {
            let open = self.open.subscribe();
            let orders = (first..self.ordered).filter(move |order| order % 8 == customer);
            customers.spawn(order_all(orders, open));
        }
        let some = first as usize + 100;
        self.until(what, |seen| seen.finished.len() >= some).await;
        happen(self).await;
        timeout(LONG, customers.join_all()).await.unwrap_or_else(|_| panic!("{what}: no response"));
        let all = self.ordered as usize;
        self.until(what, |seen| seen.finished.len() == all).await;
        let repeated = self.seen.borrow().repeated - before;
        assert!(repeated <= IN_FLIGHT_MAX, "{what}: {repeated} records were repeated");
    }
}

/// Orders until each order is stored. A customer without a response goes to the next process.
async fn order_all(
    orders: impl Iterator<Item = u32>,
    mut open: watch::Receiver<Option<(usize, SocketAddr)>>,
) {
    for order in orders {
        loop {
            let at = *open.borrow_and_update();
            let (_, address) = at.unwrap();
            match post(address, order).await {
                Ok(response) if response.contains(" 201 ") => break,
                Ok(refusal) => eprintln!("{refusal}"),
                Err(_killed) => drop(open.wait_for(|now| *now != at).await.unwrap()),
            }
        }
    }
}

async fn post(address: SocketAddr, order: u32) -> io::Result<String> {
    let (order, mut response) = (order.to_string(), String::new());
    let mut connection = TcpStream::connect(address).await?;
    let length = order.len();
    let head = format!(
        "POST / HTTP/1.1\r\nHost: orders\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n"
    );
    connection.write_all((head + &order).as_bytes()).await?;
    connection.read_to_string(&mut response).await?;
    Ok(response)
}

/// The settings of a broker with TLS and logins, and those of its clients.
fn secured(home: &Path) -> (Vec<(&'static str, String)>, String) {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap();
    let validity = Validity { now_ms: now.as_millis() as u64, days: 2 };
    let (authority, own) = Authority::create("authority", validity).unwrap();
    let node = authority.issue("node", &["127.0.0.1".to_owned()], validity).unwrap();
    let [trusted, store] = ["ca.pem", "node.pem"].map(|name| home.join(name).display().to_string());
    std::fs::write(&trusted, own.certificate).unwrap();
    std::fs::write(&store, node.key + &node.certificate).unwrap();
    let login = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let map = "PLAINTEXT:SASL_SSL,NODE:PLAINTEXT,CONTROLLER:PLAINTEXT";
    let broker = vec![
        ("listener.security.protocol.map", map.to_owned()),
        ("ssl.keystore.type", "PEM".to_owned()),
        ("ssl.keystore.location", store),
        ("sasl.enabled.mechanisms", "PLAIN".to_owned()),
        (
            "listener.name.plaintext.plain.sasl.jaas.config",
            format!("{login} user_shop=\"secret\";"),
        ),
    ];
    let clients = format!(
        "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={trusted}\n\
         sasl.mechanism=PLAIN\nsasl.jaas.config={login} username=\"shop\" password=\"secret\";\n"
    );
    (broker, clients)
}

/// Nothing is lost, and at most the records in flight are repeated.
async fn serves(protocol: &str, is_secured: bool) {
    let home = tempfile::tempdir().unwrap();
    let (security, mut properties) = match is_secured {
        true => secured(home.path()),
        false => Default::default(),
    };
    properties += &format!("group.protocol={protocol}\n");
    if protocol == "classic" {
        properties += &format!("session.timeout.ms={}\nheartbeat.interval.ms=500\n", session_ms());
    }
    let file = home.path().join("client.properties").display().to_string();
    std::fs::write(&file, &properties).unwrap();
    let settings = security.iter().map(|(key, value)| (*key, value.as_str()));
    let sessions = [
        ("group.min.session.timeout.ms", "1000"),
        ("group.consumer.min.session.timeout.ms", "1000"),
        ("group.consumer.session.timeout.ms", session_ms()),
    ];
    let settings: Vec<_> = sessions.into_iter().chain(settings).collect();
    let mut broker = Broker::start_with(&settings).await;
    let client = Client::builder(&broker.bootstrap_servers());
    let client = client.properties(Properties::parse(&properties)).build().unwrap();
    let admin = client.admin();
    admin.create_topic(&NewTopic::new("orders", 4), false).await.unwrap();

    let mut service = Service {
        broker: &mut broker,
        admin,
        properties: &file,
        seen: Arc::default(),
        open: watch::Sender::new(None),
        processes: BTreeMap::new(),
        ordered: 0,
    };
    service.start(1);
    let joins = async |service: &mut Service| service.start(2);
    service.during("another process joins", joins).await;
    // The assignment can take longer than the orders.
    while !service.seen.borrow().has_worked(2) {
        service.during("both processes work", async |_| {}).await;
    }
    let killed = async |service: &mut Service| {
        service.kill(2);
        service.start(3);
    };
    service.during("a process is killed", killed).await;
    service.during("the broker is killed", async |service| service.broker.crash().await).await;
    let replaced = async |service: &mut Service| {
        service.start(4);
        service.interrupt(3).await;
    };
    service.during("a process is replaced", replaced).await;
    service.interrupt(1).await;
    service.interrupt(4).await;
}

#[tokio::test]
async fn orders_with_the_classic_protocol() {
    serves("classic", false).await;
}

#[tokio::test]
async fn orders_with_the_consumer_protocol() {
    serves("consumer", false).await;
}

#[tokio::test]
async fn orders_with_the_classic_protocol_and_a_login_over_tls() {
    serves("classic", true).await;
}

#[tokio::test]
async fn orders_with_the_consumer_protocol_and_a_login_over_tls() {
    serves("consumer", true).await;
}
