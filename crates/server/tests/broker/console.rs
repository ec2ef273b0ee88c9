//! What the web console uses of a node beside Kafka's requests. The conformance suite tests its pages.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use kalda_protocol::messages::fetch::FetchRequest;

use crate::broker::rig::Rig;
use crate::client::{batch, fetch_request, only, records};

#[test]
fn the_leader_leaves_out_batches_without_a_match() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("t", 1, &[]);
    for values in [["open", "open"], ["open", "paid"], ["open", "open"]] {
        client.produce_ok("t", 0, batch(values));
    }
    let mut search = |terms: &str| {
        let request = FetchRequest {
            kalda_search: kalda_inspect::LeaderSearch::request(terms),
            ..fetch_request("t", 0, 0)
        };
        only(client.call(12, &request)).records.unwrap()
    };
    let all = search("");
    assert_eq!(records(&all).len(), 6);
    let found = search("paid");
    assert!(found.len() < all.len());
    assert_eq!(records(&found).len(), 2);
}

#[test]
fn clients_that_do_not_read_keep_no_others_away() {
    let rig = Rig::start(&[]);
    let address = rig.server().metrics_address().unwrap();
    let request = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    let silent: Vec<TcpStream> = (0..200)
        .map(|_| {
            let mut stream = TcpStream::connect(address).unwrap();
            stream.write_all(request).unwrap();
            stream
        })
        .collect();
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(request).unwrap();
    let mut page = String::new();
    stream.read_to_string(&mut page).unwrap();
    assert!(page.starts_with("HTTP/1.1 200") && page.contains("kalda_requests_total"));
    drop(silent);
}
