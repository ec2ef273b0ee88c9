//! Diskless topics: the latency of records, and the requests of an idle broker.

use std::thread;
use std::time::Duration;

use super::{STORE, Tiered};
use crate::load::paced;
use crate::load::topics::create_topic;
use crate::report::{Part, Row};
use crate::subjects::KALDA;
use crate::wire::Connection;
use crate::{Bench, Outcome};

const REQUESTS: [&str; 3] = [
    "kalda_diskless_uploads_total",
    "kalda_diskless_fetches_total",
    "kalda_diskless_deletes_total",
];
/// Several rounds of every periodic task.
const IDLE: Duration = Duration::from_secs(5);

pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let kind =
        if std::env::var(STORE).is_ok() { "a server on this machine" } else { "a directory" };
    part.note(format!(
        "The store is {kind}. The load is that of the part latency at 10,000 records/s: one producer \
         with linger.ms=0 and five requests in flight, and the time until a consumer has a record."
    ));
    let (mut p99_ms, mut idle) = (Vec::new(), Vec::new());
    for _ in 0..bench.scale.paced_rounds.counted {
        let broker = Tiered::start(bench)?;
        let address = broker.subject.broker.address;
        create_topic(&mut Connection::open(address)?, "paced", 1, &[("diskless.enable", "true")])?;
        let run = paced::run(address, "paced", paced::Pace { rate: 10_000, ..bench.scale.pace })?;
        p99_ms.push(run.percentile_ms(0.99));
        let requests = || REQUESTS.iter().map(|name| broker.metric(name)).sum::<Outcome<f64>>();
        let before = requests()?;
        thread::sleep(IDLE);
        idle.push(requests()? - before);
    }
    let row = |name, values: Vec<f64>| Row::cost(name, vec![(KALDA, values.into_iter().collect())]);
    part.row(row("p99 from producer to consumer, ms", p99_ms));
    part.row(row("requests for objects in 5 idle seconds", idle));
    Ok(())
}
