//! A broker that finds records missing registers a second time, and copies from its leaders meanwhile.

use std::io::Write;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::Duration;

use kalda_protocol::ErrorCode;

use crate::client::batch;
use crate::cluster::lost_responses::read_frame;
use crate::cluster::replicas::{await_leader, create_on, produce};
use crate::cluster::rig::{Cluster, free_port};

/// The API key of BrokerRegistration.
const REGISTRATION: [u8; 2] = [0, 62];
/// The time of many fetches.
const DELAY: Duration = Duration::from_millis(500);

/// Starts a proxy to the controller that delays registrations. Returns its port.
fn slow_proxy(controller_port: u16) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for node in listener.incoming().flatten() {
            if let Ok(controller) = TcpStream::connect(("127.0.0.1", controller_port)) {
                relay(&node, &controller, DELAY);
                relay(&controller, &node, Duration::ZERO);
            }
        }
    });
    port
}

fn relay(from: &TcpStream, to: &TcpStream, delay: Duration) {
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    std::thread::spawn(move || {
        while let Some(frame) = read_frame(&mut from) {
            if frame[4..6] == REGISTRATION {
                std::thread::sleep(delay);
            }
            if to.write_all(&frame).is_err() {
                break;
            }
        }
        let _gone = to.shutdown(Shutdown::Both);
    });
}

#[test]
fn idle_replicas_return_to_the_isr_with_the_second_broker_epoch() {
    let controller_port = free_port();
    let voters = format!("1@127.0.0.1:{}", slow_proxy(controller_port));
    let settings = [("controller.quorum.voters", &*voters), ("replica.fetch.wait.max.ms", "20")];
    let mut cluster = Cluster::start_at(controller_port, 2, &settings);
    for topic in ["whole", "cut"] {
        create_on(&cluster, topic, &[1, 2], &[]);
        await_leader(&cluster, 0, topic, 2);
        assert_eq!(produce(&mut cluster.client(0), topic, -1, batch(["a"])).0, ErrorCode::None);
    }
    cluster.stop_node(1);
    await_leader(&cluster, 0, "whole", 1);
    std::fs::write(cluster.log_file(1, "cut-0"), []).unwrap();
    cluster.start_node(1);
    for topic in ["whole", "cut"] {
        await_leader(&cluster, 0, topic, 2);
    }
}
