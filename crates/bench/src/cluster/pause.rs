//! Kills a node that has a replica of very many partitions, and measures for how long the active
//! controller does not respond.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::nodes::{Cluster, NODES};
use super::topics::{active_controller, await_led_by, describe_quorum};
use crate::Outcome;

/// The pause between requests to the controller.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// How long the controller is measured before the kill.
const BEFORE: Duration = Duration::from_secs(1);

/// The effects of a kill on the active controller.
pub(super) struct Death {
    /// The longest response times before the kill, and until all partitions had new leaders.
    pub(super) before_ms: f64,
    pub(super) pause_ms: f64,
    /// The time until the live nodes led all partitions.
    pub(super) led_ms: f64,
}

/// Kills a node that is not the active controller, and does not restart it. Returns its id.
pub(super) fn kill(
    cluster: &mut Cluster,
    names: &[&str],
    partitions: usize,
) -> Outcome<(i32, Death)> {
    let controller = active_controller(cluster, NODES[0])?;
    // The third node is asked for the leaders. Such large responses would delay the controller's node.
    let [victim, third] = [0, 1].map(|at| cluster.others(controller)[at].0);
    let (is_killed, is_over) = (AtomicBool::new(false), AtomicBool::new(false));
    let mut connection = cluster.dial(controller)?;
    let (is_killed, is_over) = (&is_killed, &is_over);
    thread::scope(|scope| {
        let watch = scope.spawn(move || {
            let mut longest = [Duration::ZERO; 2];
            while !is_over.load(Ordering::Acquire) {
                let started = Instant::now();
                let described = describe_quorum(&mut connection).map_err(|error| error.to_string());
                let longest = &mut longest[usize::from(is_killed.load(Ordering::Acquire))];
                described?;
                *longest = (*longest).max(started.elapsed());
                thread::sleep(POLL_INTERVAL);
            }
            Ok::<_, String>(longest.map(|time| time.as_secs_f64() * 1e3))
        });
        thread::sleep(BEFORE);
        is_killed.store(true, Ordering::Release);
        let killed = Instant::now();
        let led = cluster.kill(victim).and_then(|()| {
            let alive: Vec<i32> = NODES.into_iter().filter(|id| *id != victim).collect();
            await_led_by(cluster, third, names, partitions, &alive)
        });
        let led_ms = killed.elapsed().as_secs_f64() * 1e3;
        is_over.store(true, Ordering::Release);
        let [before_ms, pause_ms] = watch.join().map_err(|_| "the watch panicked")??;
        led.map(|()| (victim, Death { before_ms, pause_ms, led_ms }))
    })
}
