//! Whether a follower copies with all its cores.
//!
//! A small machine cannot show the rate of a large one. It can show the work of the busiest thread,
//! which limits that rate.

use super::nodes::{Cluster, NODES};
use super::{GIB, loads};
use crate::broker::Kalda;
use crate::report::{Part, Row};
use crate::subjects::{Durability, KALDA, System};
use crate::{Bench, Outcome};

const CORES: [usize; 3] = [1, 4, 16];
const TOPICS_PER_LEADER: usize = 16;

/// Measures one follower of two leaders.
pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let bytes = bench.scale.cluster.load_bytes;
    part.note(format!(
        "Two nodes lead {TOPICS_PER_LEADER} partitions each and get {} MiB, synced on three replicas. \
         The third node only follows. Each node runs the threads of a machine with the given cores.",
        bytes >> 20
    ));
    for cores in CORES {
        let kalda = Kalda { binary: bench.kalda.binary.clone(), cores: Some(cores) };
        let bench = Bench { kalda, jars: None, scale: bench.scale };
        let cluster = Cluster::start(&bench, System::Kalda)?;
        let mut topics = Vec::new();
        for number in 0..TOPICS_PER_LEADER {
            let name = format!("copied-{number}");
            topics.extend(loads::topics_of_each(&cluster, &name, &NODES[..2], Durability::Fsync)?);
        }
        let _touched = cluster.settle()?;
        let follower = cluster.broker(NODES[2])?;
        let before = follower.cpu_ns_by_thread()?;
        let run = loads::produce(&topics, bytes)?;
        let after = follower.cpu_ns_by_thread()?;
        let spent = after.iter().map(|(thread, ns)| ns - before.get(thread).unwrap_or(&0));
        let busiest = spent.clone().max().unwrap_or(0);
        for (threads, ns) in [("all threads", spent.sum()), ("busiest thread", busiest)] {
            let per_gib = ns as f64 / 1e9 * GIB / run.bytes as f64;
            let values = vec![(KALDA, [per_gib].into_iter().collect())];
            part.row(Row::cost(format!("cores: {cores}, {threads}, CPU s/GiB"), values));
        }
    }
    Ok(())
}
