//! How long the balancer plans for a very large cluster. No broker runs: the planner is a pure function.

use std::time::Instant;

use kalda_controller::balance::{Freedom, Host, Layout, Load, Placed, plan};

use crate::report::{Part, Row};
use crate::subjects::KALDA;
use crate::{Bench, Outcome};

const BROKERS: usize = 1_000;
/// The others are new and empty.
const USED: usize = 900;
const RACKS: usize = 5;
const TOPICS: usize = 50_000;
const PER_TOPIC: usize = 20;

/// Plans three times.
pub(crate) fn measure(_: &Bench, part: &mut Part) -> Outcome<()> {
    part.note(format!(
        "{BROKERS} brokers in {RACKS} racks, with disks of three sizes; {} are new. {} partitions \
         with three replicas, whose traffic differs by a factor of 1,000.",
        BROKERS - USED,
        TOPICS * PER_TOPIC
    ));
    let mut seconds = Vec::new();
    for _ in 0..3 {
        let (mut layout, begun) = (uneven(), Instant::now());
        plan(&mut layout);
        seconds.push(begun.elapsed().as_secs_f64());
        if !plan(&mut layout).is_empty() {
            return Err("one plan did not balance the cluster".into());
        }
    }
    part.row(Row::cost("one plan, s", vec![(KALDA, seconds.into_iter().collect())]));
    Ok(())
}

fn uneven() -> Layout {
    let mut state: u64 = 1;
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % bound
    };
    let mut layout = Layout::default();
    for broker in 0..BROKERS {
        let bytes = (2 + below(3)) as f64 * 1e13;
        layout.brokers.push(Host {
            rack: broker % RACKS,
            capacity_bytes: bytes,
            room_bytes: bytes,
            takes_part: true,
        });
    }
    for _ in 0..TOPICS {
        let rate_in = f64::from(1_000 << below(11));
        let (bytes, rate_out) = (rate_in * f64::from(1_000 << below(5)), rate_in * below(4) as f64);
        for _ in 0..PER_TOPIC {
            let first = below(RACKS);
            let replicas =
                (first..first + 3).map(|rack| below(USED / RACKS) * RACKS + rack % RACKS);
            let load = Load { bytes, rate_in, rate_out };
            layout.partitions.push(Placed {
                replicas: replicas.collect(),
                load,
                freedom: Freedom::Replicas,
            });
        }
    }
    layout
}
