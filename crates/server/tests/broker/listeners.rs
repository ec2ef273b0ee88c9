//! Listeners that are added and removed while the broker runs.

use std::net::{SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use crate::broker::rig::Rig;
use crate::client::Client;

const BROKER: i8 = 4;
const FIRST: &str = "PLAINTEXT://127.0.0.1:0";
const PROTOCOLS: &str = "listener.security.protocol.map";

/// On an address of its own, so that no other test takes the port meanwhile.
fn free_address() -> SocketAddr {
    TcpListener::bind("127.0.0.77:0")
        .or_else(|_| TcpListener::bind("127.0.0.1:0"))
        .unwrap()
        .local_addr()
        .unwrap()
}

fn await_state(rig: &Rig, address: SocketAddr, is_open: bool) {
    let deadline = Instant::now() + Duration::from_secs(45);
    while Client::try_connect(address).is_ok() != is_open {
        assert!(Instant::now() < deadline, "{address}");
        // The round trip is the pause.
        rig.client().describe("t");
    }
}

#[test]
fn a_listener_opens_and_another_closes_also_after_a_restart() {
    let [old, new] = [free_address(), free_address()];
    let at_start = format!("{FIRST},OLD://{old}");
    let mut rig =
        Rig::start(&[("listeners", &at_start), (PROTOCOLS, "OLD:PLAINTEXT,NEW:PLAINTEXT")]);
    let mut connected = Client::connect(old);
    connected.create("t", 1, &[]);
    rig.client().alter_broker("listeners", &format!("{FIRST},NEW://{new}"));
    assert!(connected.is_closed_by_broker());
    for _ in 0..2 {
        await_state(&rig, old, false);
        await_state(&rig, new, true);
        assert_eq!(Client::connect(new).describe("t").error_code, 0);
        rig = rig.restart();
    }
    await_state(&rig, old, false);
    rig.client().alter_broker("listeners", &at_start);
    await_state(&rig, old, true);
    await_state(&rig, new, false);
}

#[test]
fn a_change_that_cannot_take_effect_is_refused() {
    let both = format!("{FIRST},SASL_PLAINTEXT://127.0.0.1:0");
    let rig = Rig::start(&[("listeners", &both), ("sasl.enabled.mechanisms", "SCRAM-SHA-256")]);
    let with_new = |address: SocketAddr| format!("{both},NEW://{address}");
    for (broker, listeners, protocols, words) in [
        ("", both.clone(), "", "for one broker"),
        ("1", both.clone(), "PLAINTEXT:SSL", "keeps its address and its security protocol"),
        ("1", "SASL_PLAINTEXT://127.0.0.1:0".to_owned(), "", "The nodes need"),
        ("1", with_new(free_address()), "NEW:PLAINTEXT", "has no login"),
        ("1", with_new(free_address()), "NEW:SASL_SSL", "ssl.keystore"),
        ("1", with_new(rig.address()), "NEW:SASL_PLAINTEXT", "cannot be opened"),
    ] {
        let (_, text) = rig.client().alter_resource(
            BROKER,
            broker,
            &[("listeners", &listeners), (PROTOCOLS, protocols)],
        );
        assert!(text.as_ref().is_some_and(|it| it.contains(words)), "{words}: {text:?}");
    }
}
