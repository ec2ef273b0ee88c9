//! Connections: invalid requests, limits, idle connections, advertised addresses, and the shutdown
//! of the broker.

use std::io::{ErrorKind, Read as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use kalda_protocol::messages::api_versions::ApiVersionsRequest;
use kalda_protocol::messages::fetch::FetchRequest;
use kalda_protocol::messages::metadata::MetadataRequest;
use kalda_protocol::messages::produce::ProduceRequest;

use crate::broker::rig::Rig;
use crate::client::{Client, batch, fetch_request, produce_request};

fn hello(client: &mut Client) -> bool {
    client.try_call(0, &ApiVersionsRequest::default()).is_ok()
}

#[test]
fn an_invalid_request_closes_only_its_connection() {
    let rig = Rig::start(&[("socket.request.max.bytes", "100000")]);
    let mut other = rig.client();
    let frames: [&[u8]; 9] = [
        b"GET / HTTP/1.1\r\n\r\n",
        b"\x7f\xff\xff\xff",
        b"\xff\xff\xff\xff",
        b"\x00\x01\x86\xa1",                 // one byte more than the maximum
        b"\x00\x00\x00\x00",                 // an empty frame
        b"\x00\x00\x00\x04\x00\x12\x00\x00", // half a header
        b"\x00\x00\x00\x0a\x03\xe7\x00\x00\x00\x00\x00\x01\xff\xff", // an unknown key
        b"\x00\x00\x00\x0a\x00\x03\x00\x63\x00\x00\x00\x01\xff\xff", // an unknown version
        b"\x00\x00\x00\x0e\x00\x03\x00\x01\x00\x00\x00\x01\xff\xff\x7f\xff\xff\xff", // a huge array
    ];
    for frame in frames {
        let mut client = rig.client();
        client.write(frame).unwrap();
        assert!(client.is_closed_by_broker(), "{frame:x?}");
        assert!(hello(&mut other));
    }
    // A too new version of ApiVersions gets a response with the supported versions (KIP-511).
    let mut stream = TcpStream::connect(rig.address()).unwrap();
    std::io::Write::write_all(&mut stream, b"\0\0\0\x0a\0\x12\0\x63\0\0\0\x07\xff\xff").unwrap();
    let mut response = [0; 10];
    stream.read_exact(&mut response).unwrap();
    assert_eq!(response[4..], [0, 0, 0, 7, 0, 35]);
}

#[test]
fn pipelined_and_fragmented_requests_all_get_responses() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("t", 1, &[]);
    for _ in 0..300 {
        client.send(9, &produce_request("t", 0, -1, batch(["x"]))).unwrap();
    }
    client.send(0, &ApiVersionsRequest::default()).unwrap();
    for offset in 0..300 {
        let response = client.receive::<ProduceRequest>(9).unwrap();
        assert_eq!(response.responses[0].partition_responses[0].base_offset, offset);
    }
    client.receive::<ApiVersionsRequest>(0).unwrap();
    let mut stream = TcpStream::connect(rig.address()).unwrap();
    stream.set_nodelay(true).unwrap();
    for byte in b"\0\0\0\x0a\0\x12\0\0\0\0\0\x07\xff\xff" {
        std::io::Write::write_all(&mut stream, &[*byte]).unwrap();
    }
    let mut response = [0; 10];
    stream.read_exact(&mut response).unwrap();
    assert_eq!(response[4..], [0, 0, 0, 7, 0, 0]);
}

/// The offsets in partition 0 show the order in which the broker serves the two clients.
#[test]
fn a_client_does_not_wait_for_all_pipelined_requests_of_another() {
    let rig = Rig::start(&[("num.io.threads", "1")]);
    let [mut starter, mut busy, mut other] = [(); 3].map(|()| rig.client());
    // The metadata of so many partitions takes longer than a turn.
    starter.create("t", 1000, &[("flush.messages", "1000000")]);
    other.produce_ok("t", 0, batch(["first"]));
    let waiting = |index, offset| FetchRequest {
        max_wait_ms: 50_000,
        min_bytes: 1,
        ..fetch_request("t", index, offset)
    };
    let produce = produce_request("t", 0, -1, batch(["x"]));
    // The first record of the busy client releases the other client.
    other.send(11, &waiting(0, 1)).unwrap();
    other.send(9, &produce).unwrap();
    // The busy client is released when all its requests are at the broker.
    busy.send(11, &waiting(1, 0)).unwrap();
    for _ in 0..100 {
        busy.send(9, &produce).unwrap();
        busy.send(9, &MetadataRequest { topics: None, ..MetadataRequest::default() }).unwrap();
    }
    starter.produce_ok("t", 1, batch(["go"]));
    busy.receive::<FetchRequest>(11).unwrap();
    for _ in 0..100 {
        busy.receive::<ProduceRequest>(9).unwrap();
        busy.receive::<MetadataRequest>(9).unwrap();
    }
    other.receive::<FetchRequest>(11).unwrap();
    let produced = other.receive::<ProduceRequest>(9).unwrap();
    let offset = produced.responses[0].partition_responses[0].base_offset;
    // Each of its two requests takes a turn, and the connections that wait for one can swap their places.
    assert!((2..=4).contains(&offset), "{offset}");
}

#[test]
fn connections_per_ip_are_limited() {
    let rig = Rig::start(&[("max.connections.per.ip", "3")]);
    let mut clients: Vec<_> = (0..3).map(|_| rig.client()).collect();
    assert!(clients.iter_mut().all(hello));
    assert!(!hello(&mut rig.client()), "the fourth is closed");
    assert!(clients.iter_mut().all(hello), "the others stay");
    drop(clients);
    let mut is_in = false;
    for _ in 0..10_000 {
        is_in = is_in || hello(&mut rig.client());
    }
    assert!(is_in, "a closed connection makes room for another");
}

#[test]
fn an_address_and_a_listener_have_limits_of_their_own() {
    let overrides = "10.0.0.1:1,127.0.0.1:4";
    let mut rig = Rig::start(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,OTHER://127.0.0.1:0"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT"),
        ("max.connections.per.ip", "2"),
        ("max.connections.per.ip.overrides", overrides),
        ("listener.name.other.max.connections", "1"),
        ("listener.name.other.max.connection.creation.rate", "1000"),
    ]);
    let other = rig.addresses()[1];
    let mut clients: Vec<_> = (0..3).map(|_| rig.client()).collect();
    clients.push(Client::connect(other));
    assert!(clients.iter_mut().all(hello));
    assert!(!hello(&mut rig.client()), "the override is reached");
    clients.remove(0);
    assert!(!hello(&mut Client::connect(other)), "the listener is full");
    // The limits can change while the broker runs.
    clients[0].alter_broker("listener.name.other.max.connections", "2");
    assert!(hello(&mut Client::connect(other)));
    clients[0].alter_broker("max.connections.per.ip.overrides", "");
    assert!(!hello(&mut rig.client()), "the limit of all addresses holds again");
    assert!(clients.iter_mut().all(hello));
    drop(clients);
    rig = rig.restart();
    assert!(hello(&mut rig.client()));
}

/// The listener pauses, and then accepts the clients that wait.
#[test]
fn a_listener_keeps_to_its_rate_of_new_connections() {
    let rate = ("max.connection.creation.rate", "20");
    let others = ("listeners", "PLAINTEXT://127.0.0.1:0,OTHER://127.0.0.1:0");
    let protocols = ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT");
    let rig = Rig::start(&[rate, others, protocols, ("quota.window.num", "2")]);
    let other = rig.addresses()[1];
    let begun = Instant::now();
    (0..30).for_each(|_| assert!(hello(&mut Client::connect(other))));
    // 20 connections at once, then one every 50 ms.
    assert!(begun.elapsed() >= Duration::from_millis(300), "{:?}", begun.elapsed());
}

#[test]
fn idle_connections_are_closed_but_not_waiting_ones() {
    let rig = Rig::start(&[("connections.max.idle.ms", "1000")]);
    rig.client().create("t", 1, &[]);
    let mut waiting = rig.client();
    let request = FetchRequest { max_wait_ms: 3000, min_bytes: 1, ..fetch_request("t", 0, 0) };
    waiting.send(11, &request).unwrap();
    let mut idle = rig.client();
    assert!(hello(&mut idle));
    let mut half = rig.client();
    half.write(b"\0\0\0\x0a\0\x12").unwrap();
    assert!(idle.is_closed_by_broker());
    assert!(half.is_closed_by_broker());
    assert!(waiting.receive::<FetchRequest>(11).is_ok());
}

#[test]
fn clients_get_the_configured_address_or_the_one_that_they_connected_to() {
    let advertised = |rig: &Rig, listener: usize| {
        let mut client = Client::connect(rig.addresses()[listener]);
        let response = client.call(9, &MetadataRequest::default());
        (response.brokers[0].host.clone(), response.brokers[0].port)
    };
    let port = |rig: &Rig, listener: usize| i32::from(rig.addresses()[listener].port());
    let rig = Rig::start(&[("listeners", "PLAINTEXT://:0")]);
    let dialled = ("127.0.0.1", rig.address().port());
    let mut client = Client::connect(
        std::net::ToSocketAddrs::to_socket_addrs(&dialled).unwrap().next().unwrap(),
    );
    let broker = client.call(9, &MetadataRequest::default()).brokers.remove(0);
    assert_eq!((&*broker.host, broker.port), ("localhost", port(&rig, 0)));
    let rig = Rig::start(&[
        ("listeners", "IN://127.0.0.1:0,OUT://127.0.0.1:0"),
        ("listener.security.protocol.map", "IN:PLAINTEXT,OUT:PLAINTEXT"),
        ("inter.broker.listener.name", "IN"),
        ("advertised.listeners", "OUT://broker.example:29092"),
    ]);
    assert_eq!(advertised(&rig, 0), ("127.0.0.1".to_owned(), port(&rig, 0)));
    assert_eq!(advertised(&rig, 1), ("broker.example".to_owned(), 29092));
}

#[test]
fn a_shutdown_completes_pending_requests_and_ends_waiting_fetches() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("t", 4, &[]);
    let mut waiting = rig.client();
    let request =
        FetchRequest { max_wait_ms: 50_000, min_bytes: 1 << 20, ..fetch_request("t", 0, 0) };
    waiting.send(11, &request).unwrap();
    let mut producers: Vec<_> = (0..4).map(|_| rig.client()).collect();
    for (index, producer) in producers.iter_mut().enumerate() {
        for _ in 0..50 {
            let request = produce_request("t", index as i32, -1, batch([vec![b'x'; 2000]]));
            producer.send(9, &request).unwrap();
        }
    }
    // The first response shows that the broker is serving the requests of this producer.
    let mut acknowledged = vec![1_i64; 4];
    for producer in &mut producers {
        producer.receive::<ProduceRequest>(9).unwrap();
    }
    rig.server().stop();
    for (producer, acknowledged) in producers.iter_mut().zip(&mut acknowledged) {
        let end = loop {
            match producer.receive::<ProduceRequest>(9) {
                Ok(response) => {
                    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
                    *acknowledged += 1;
                }
                Err(error) => break error,
            }
        };
        // A reset could discard responses.
        assert_eq!(end.kind(), ErrorKind::UnexpectedEof);
    }
    assert!(waiting.receive::<FetchRequest>(11).is_ok(), "a waiting fetch gets a response");
    let rig = rig.restart();
    let mut client = rig.client();
    client.produce_ok("t", 0, batch(["after"]));
    for (index, acknowledged) in acknowledged.iter().enumerate() {
        let there = client.list_offset("t", index as i32, -1).offset;
        assert!(there >= *acknowledged, "{there} of {acknowledged} acknowledged");
        let unacknowledged = there - acknowledged - i64::from(index == 0);
        assert_eq!(unacknowledged, 0, "all appended records were acknowledged");
    }
}

#[test]
fn a_client_that_does_not_read_its_responses_does_not_delay_a_shutdown() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("t", 1, &[]);
    for _ in 0..10 {
        client.produce_ok("t", 0, batch([vec![b'x'; 900_000]]));
    }
    let mut stuck = rig.client();
    for _ in 0..20 {
        let mut request = fetch_request("t", 0, 0);
        request.topics[0].partitions[0].partition_max_bytes = 10 << 20;
        stuck.send(11, &request).unwrap();
    }
    let start = std::time::Instant::now();
    rig.stop();
    assert!(start.elapsed() < Duration::from_secs(30));
    drop(stuck);
}
