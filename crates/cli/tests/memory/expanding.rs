//! A request with one long array, for every API and from the protocol's own tables.
//!
//! `KALDA_EXPANSIONS` (default 1) is the number of seeds, and `KALDA_ENTRIES` (default 5,000) the length of the array.

use std::collections::BTreeMap;

use kalda_protocol::messages::api_versions::ApiVersionsRequest;
use kalda_protocol::testing::{Expansion, Fill, expanded};
use kalda_protocol::wire::Versioned;
use kalda_protocol::{ApiKey, Request, for_each_api, messages};

use super::Node;

const TOPIC: &str = "large";

fn from_environment(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().unwrap())
}

fn send<R: Request + Fill + Versioned>(node: &Node, served: &BTreeMap<i16, (i16, i16)>, seed: u64) {
    // With the id of this broker, it would end the service on purpose.
    let Some((first, last)) =
        served.get(&R::KEY.value()).filter(|_| R::KEY != ApiKey::UnregisterBroker)
    else {
        return;
    };
    let mut client = node.client();
    let _may_exist = client.try_create(TOPIC, 100, &[]);
    let topic_id = client.describe(TOPIC).topic_id;
    let version = last - (seed % (last - first + 1) as u64) as i16;
    for array in 0..3 {
        let len = from_environment("KALDA_ENTRIES", 5_000) as usize;
        // New names would fill the node with what they create, which is no expansion.
        let is_distinct = R::KEY != ApiKey::CreateTopics && (seed + array) % 2 == 1;
        let aim = Expansion { names: [TOPIC, "1"], topic_id, array, len, is_distinct };
        let Some(request) = expanded::<R>(seed, version, aim) else { break };
        // The broker may close the connection, and some requests get no response.
        let mut client = node.client();
        let sent = client.send(version, &request);
        let _ended = sent.and_then(|()| client.end_and_drain());
        node.check(&format!("{} v{version}, array {array} of seed {seed}", R::KEY.name()));
    }
}

macro_rules! send_all {
    ($(($name:ident, $key:literal, $module:ident, $request:ident, $response:ident),)*) => {
        fn send_all(node: &Node, served: &BTreeMap<i16, (i16, i16)>, seed: u64) {
            $(send::<messages::$module::$request>(node, served, seed);)*
        }
    };
}
for_each_api!(send_all);

#[test]
fn no_request_expands_beyond_the_memory() {
    let node = Node::start();
    let apis = node.client().call(0, &ApiVersionsRequest::default()).api_keys;
    let served = apis.iter().map(|it| (it.api_key, (it.min_version, it.max_version))).collect();
    (0..from_environment("KALDA_EXPANSIONS", 1)).for_each(|seed| send_all(&node, &served, seed));
    println!("at most {} MiB", node.broker.peak_bytes() >> 20);
}
