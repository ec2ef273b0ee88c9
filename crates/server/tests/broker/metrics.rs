//! The metrics, as Prometheus reads them, and the health of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use kalda_protocol::messages::api_versions::ApiVersionsRequest;
use kalda_protocol::messages::find_coordinator::FindCoordinatorRequest;
use kalda_server::{BrokerConfig, Server};

use crate::broker::groups::commit;
use crate::broker::rig::Rig;
use crate::client::{NOON, batch, produce_request};

const OPEN_METRICS: &str = "application/openmetrics-text";

/// The status and the body of a response.
fn http(address: SocketAddr, method: &str, path: &str, accept: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "{method} {path} HTTP/1.1\r\nHost: x\r\nAccept: {accept}\r\n").unwrap();
    stream.write_all(b"Connection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

/// All series with their values. Checks the format on the way.
pub(crate) fn scrape(rig: &Rig) -> BTreeMap<String, f64> {
    let address = rig.server().metrics_address().unwrap();
    let (status, page) = http(address, "GET", "/metrics", OPEN_METRICS);
    assert_eq!(status, 200);
    parse(&page)
}

fn parse(page: &str) -> BTreeMap<String, f64> {
    let page = page.strip_suffix("# EOF\n").expect("the page is complete");
    let (mut series, mut families) = (BTreeMap::new(), BTreeSet::new());
    let (mut family, mut kind) = ("", "");
    for line in page.lines() {
        if let Some(help) = line.strip_prefix("# HELP ") {
            let (name, text) = help.split_once(' ').unwrap();
            assert!(families.insert(name), "{name} is there twice");
            assert!(!text.is_empty());
            family = name;
        } else if let Some(typed) = line.strip_prefix("# TYPE ") {
            kind = typed.strip_prefix(family).unwrap().trim();
        } else if let Some(unit) = line.strip_prefix("# UNIT ") {
            let (name, unit) = unit.split_once(' ').unwrap();
            assert!(name == family && name.ends_with(&format!("_{unit}")), "{line}");
        } else {
            let (name, value) = line.rsplit_once(' ').unwrap();
            let suffix = name.split('{').next().unwrap().strip_prefix(family).unwrap();
            let allowed: &[&str] = match kind {
                "counter" => &["_total"],
                "gauge" | "unknown" => &[""],
                "histogram" => &["_bucket", "_count", "_sum"],
                other => panic!("{other} is not a type"),
            };
            assert!(allowed.contains(&suffix), "{line}");
            let before = series.insert(name.to_owned(), value.parse().unwrap());
            assert_eq!(before, None, "{name} is there twice");
        }
    }
    series
}

#[test]
fn requests_and_offsets_are_counted() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("t", 2, &[]);
    client.produce_ok("t", 1, batch(["a", "b", "c"]));
    let before = scrape(&rig);
    let produced = "kalda_requests_total{api=\"Produce\"}";
    assert_eq!(before["kafka_topic_partitions{topic=\"t\"}"], 2.0);
    let end = "kafka_topic_partition_current_offset{topic=\"t\",partition=\"1\"}";
    assert_eq!((before[produced], before[end]), (1.0, 3.0));
    assert!(!before.contains_key("kalda_requests_total{api=\"Fetch\"}"));

    client.produce_ok("t", 1, batch(["d"]));
    client.read_all("t", 1, 0);
    let after = scrape(&rig);
    assert_eq!((after[produced], after[end]), (2.0, 4.0));
    assert!(after["kalda_requests_total{api=\"Fetch\"}"] >= 1.0);
    assert_eq!(after["kalda_request_duration_seconds_count{api=\"Produce\"}"], 2.0);
    let bytes = "kalda_request_bytes_total{api=\"Produce\"}";
    assert!(after[bytes] > before[bytes]);
}

#[test]
fn errors_stages_and_clients_are_counted() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    let named = ApiVersionsRequest {
        client_software_name: "a-client".into(),
        client_software_version: "1.2".into(),
        ..ApiVersionsRequest::default()
    };
    assert_eq!(client.call(3, &named).error_code, 0);
    client.create("t", 1, &[]);
    client.produce_ok("t", 0, batch(["a", "b"]));
    client.read_all("t", 0, 0);
    let refused = client.call(9, &produce_request("t", 7, 1, batch(["a"])));
    assert_ne!(refused.responses[0].partition_responses[0].error_code, 0);
    let series = scrape(&rig);
    let error = "kalda_request_errors_total{api=\"Produce\",error=\"UNKNOWN_TOPIC_OR_PARTITION\"}";
    assert_eq!(series[error], 1.0);
    let is_error = |name: &&String| name.starts_with("kalda_request_errors_total");
    assert_eq!(series.keys().filter(is_error).count(), 1);
    assert!(series["kalda_request_stage_seconds_total{api=\"Produce\",stage=\"local\"}"] > 0.0);
    let flushes =
        format!("kalda_log_flush_duration_seconds_count{{path=\"{}\"}}", rig.path("a").display());
    assert!(series[&flushes] >= 1.0);
    let connections =
        "kalda_connections{listener=\"PLAINTEXT\",software=\"a-client\",version=\"1.2\"}";
    assert_eq!(series[connections], 1.0);
    let traffic = [("records_in", 2.0), ("produced_batches", 1.0), ("refused_batches", 0.0)];
    for (name, count) in traffic {
        assert_eq!(series[&format!("kalda_topic_{name}_total{{topic=\"t\"}}")], count, "{name}");
    }
    let bytes = |name: &str| series[&format!("kalda_topic_bytes_{name}_total{{topic=\"t\"}}")];
    assert!(bytes("in") > 0.0 && bytes("in") == bytes("out"));
    // The same numbers under the names for existing dashboards.
    let compat = "kafka_server_brokertopicmetrics_messagesin_total";
    assert_eq!((series[compat], series[&format!("{compat}{{topic=\"t\"}}")]), (2.0, 2.0));
    drop(client);
    while scrape(&rig)[connections] > 0.0 {}
}

#[test]
fn the_lag_of_a_group_is_shown_in_records_and_seconds() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("t", 1, &[]);
    (0..5).for_each(|_| assert!(client.produce_ok("t", 0, batch(["a", "b"])) >= 0));
    let find = FindCoordinatorRequest { key: "g".into(), ..FindCoordinatorRequest::default() };
    assert_eq!(client.call(3, &find).error_code, 0);
    assert_eq!(commit(&mut client, "g", 4), 0);
    let now = || std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    let age = || now().as_secs_f64() - NOON as f64 / 1e3;
    let of = |series: &BTreeMap<String, f64>, name: &str| {
        series[&format!("{name}{{consumergroup=\"g\",topic=\"t\",partition=\"0\"}}")]
    };
    let youngest = age();
    let behind = scrape(&rig);
    assert_eq!(of(&behind, "kafka_consumergroup_current_offset"), 4.0);
    assert_eq!(of(&behind, "kafka_consumergroup_lag"), 6.0);
    assert_eq!(behind["kafka_consumergroup_lag_sum{consumergroup=\"g\",topic=\"t\"}"], 6.0);
    assert_eq!(behind["kafka_consumergroup_members{consumergroup=\"g\"}"], 0.0);
    assert_eq!(
        behind["kalda_consumergroup_state{consumergroup=\"g\",type=\"classic\",state=\"Empty\"}"],
        1.0
    );
    let seconds = of(&behind, "kalda_consumergroup_lag_seconds");
    assert!((youngest - 1.0..=age()).contains(&seconds), "{seconds}");

    assert_eq!(commit(&mut client, "g", 10), 0);
    let done = scrape(&rig);
    assert_eq!(of(&done, "kafka_consumergroup_lag"), 0.0);
    assert_eq!(of(&done, "kalda_consumergroup_lag_seconds"), 0.0);
}

#[test]
fn the_state_of_the_cluster_is_shown() {
    let rig = Rig::start(&[]);
    rig.client().create("t", 3, &[]);
    let series = scrape(&rig);
    let expected = [
        ("kafka_brokers", 1.0),
        ("kalda_fenced_brokers", 0.0),
        ("kalda_leaders", 3.0),
        ("kalda_under_replicated_partitions", 0.0),
        ("kalda_offline_partitions", 0.0),
        ("kalda_preferred_leader_imbalance", 0.0),
        ("kalda_active_controller", 1.0),
        ("kalda_quorum_leader", 1.0),
        ("kalda_open_transactions", 0.0),
        ("kalda_quorum_role{role=\"leader\"}", 1.0),
        ("kafka_topic_partition_leader{topic=\"t\",partition=\"2\"}", 1.0),
        ("kafka_topic_partition_leader_is_preferred{topic=\"t\",partition=\"2\"}", 1.0),
        ("kafka_topic_partition_in_sync_replica{topic=\"t\",partition=\"2\"}", 1.0),
    ];
    for (name, value) in expected {
        assert_eq!(series[name], value, "{name}");
    }
    let who = series.keys().find(|name| name.starts_with("kalda_client_requests_total{"));
    let who = who.unwrap().trim_start_matches("kalda_client_requests_total");
    assert!(who.contains("user=\"User:ANONYMOUS\"") && who.contains("127.0.0.1"), "{who}");
    assert!(series[&format!("kalda_client_received_bytes_total{who}")] > 0.0);
    let path = rig.path("a").display().to_string();
    let free = series[&format!("kalda_log_dir_free_bytes{{path=\"{path}\"}}")];
    assert!(free > 0.0 && free < series[&format!("kalda_log_dir_total_bytes{{path=\"{path}\"}}")]);
    assert!(series["process_open_fds"] > 3.0 && series["process_cpu_seconds_total"] > 0.0);
}

#[test]
fn the_number_of_series_has_a_limit() {
    let rig = Rig::start(&[("metrics.series.max", "10")]);
    rig.client().create("t", 100, &[]);
    let series = scrape(&rig);
    assert!(series["kalda_series_left_out"] > 100.0);
    assert!(series.keys().filter(|name| name.contains('{')).count() <= 10);
}

#[test]
fn clients_that_do_not_read_harm_no_others() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("t", 1, &[]);
    let request = |_| {
        let mut stream = TcpStream::connect(rig.server().metrics_address().unwrap()).unwrap();
        // The node may close the connection.
        let _closed = stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n");
        stream
    };
    let silent: Vec<TcpStream> = (0..100).map(request).collect();
    client.produce_ok("t", 0, batch(["a"]));
    drop(silent);
    assert_eq!(scrape(&rig)["kalda_topic_records_in_total{topic=\"t\"}"], 1.0);
}

#[test]
fn a_node_reports_its_health() {
    let rig = Rig::start(&[]);
    let address = rig.server().metrics_address().unwrap();
    for path in ["/healthz", "/readyz", "/readyz?replicas=in-sync"] {
        assert_eq!(http(address, "GET", path, "*/*"), (200, "ok\n".to_owned()));
    }
    assert_eq!(http(address, "POST", "/metrics", "*/*").0, 405);
    assert_eq!(http(address, "HEAD", "/metrics", "*/*"), (200, String::new()));
    let (_, older) = http(address, "GET", "/metrics", "text/plain");
    assert!(older.starts_with("# HELP") && !older.contains("# EOF"));
}

#[test]
fn the_endpoint_can_be_moved_and_turned_off() {
    let (one, two) = (Rig::start(&[]), Rig::start(&[]));
    let address = |rig: &Rig| rig.server().metrics_address();
    assert!(address(&one).is_some() && address(&two).is_some() && address(&one) != address(&two));
    for off in ["", "localhost:0"] {
        assert_eq!(address(&Rig::start(&[("metrics.listener", off)])), None);
    }
    let taken = address(&one).unwrap().to_string();
    let home = tempfile::tempdir().unwrap();
    let settings = [
        ("metrics.listener".to_owned(), taken.clone()),
        ("log.dirs".to_owned(), home.path().join("a").display().to_string()),
    ];
    let (config, _) = BrokerConfig::load(None, [], &settings).unwrap();
    let error = Server::start(config).err().unwrap().to_string();
    assert!(error.starts_with(&format!("metrics.listener: cannot listen on {taken}")), "{error}");
    assert!(!home.path().join("a").exists(), "it starts only if it can do everything it should");
}

#[test]
fn a_node_with_acls_serves_its_metrics_without_a_token_only_on_request() {
    let acls = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    for (anonymous, expected) in [("false", 401), ("true", 200)] {
        let rig = Rig::start(&[acls, ("metrics.anonymous.enable", anonymous)]);
        let address = rig.server().metrics_address().unwrap();
        assert_eq!(http(address, "GET", "/metrics", "*/*").0, expected);
        assert_eq!(http(address, "GET", "/healthz", "*/*").0, 200);
    }
}
