//! The time from when a record is due until a consumer has it, at fixed rates.

use crate::load::paced;
use crate::report::{Part, Row};
use crate::rounds::{Measured, of_figure};
use crate::subjects::{Durability, Subject};
use crate::{Bench, Outcome, idle};

/// Measures both systems with both durabilities.
pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let pace = bench.scale.pace;
    part.note(format!(
        "Records of 100 bytes at a fixed rate for {} s after a warm-up of {} s, one partition, \
         acks=all, linger.ms=0, at most 5 requests in flight (records that become due in the \
         meantime go into the next batch), one consumer with fetch.min.bytes=1. Latencies count \
         from when a record was due. A run is repeated if the host took processors from this \
         virtual machine.",
        pace.time.as_secs(),
        pace.warm_up.as_secs()
    ));
    let subjects: Vec<Subject> = idle::brokers(bench)
        .into_iter()
        .map(|system| Subject::start(bench, system, &[]))
        .collect::<Outcome<_>>()?;
    let subjects: Vec<&Subject> = subjects.iter().collect();
    for durability in [Durability::PageCache, Durability::Fsync] {
        for &rate in bench.scale.rates {
            let pace = paced::Pace { rate, ..pace };
            let samples = bench.scale.paced_rounds.run(part, &subjects, |subject, round| {
                let mut cpu = 0.0;
                let (run, stolen) = paced::undisturbed(|attempt| {
                    let topic = format!("paced-{durability:?}-{rate}-{round}-{attempt}");
                    subject.create_topic(&topic, 1, durability)?;
                    let before = subject.broker.cpu_seconds()?;
                    let run = paced::run(subject.broker.address, &topic, pace)?;
                    cpu = (subject.broker.cpu_seconds()? - before) / run.seconds;
                    subject.delete_topic(&topic)?;
                    Ok(run)
                })?;
                let latencies = [0.5, 0.99, 0.999].map(|part| run.percentile_ms(part));
                let figures = [&latencies[..], &[cpu * 100.0, stolen * 100.0]].concat();
                // The CPU time of a sleeping generator depends on its wake-ups, and so on the
                // broker: it cannot be the control.
                Ok(Measured { figures, control: 1.0 })
            })?;
            let of = |figure| of_figure(&subjects, &samples, figure);
            let case = format!("{}, {rate}/s", durability.name());
            part.row(Row::cost(format!("{case}: p50 ms"), of(0)));
            part.row(Row::cost(format!("{case}: p99 ms"), of(1)));
            part.row(Row::cost(format!("{case}: p99.9 ms"), of(2)));
            part.row(Row::cost(format!("{case}: broker CPU, % of a core"), of(3)));
            part.row(Row::cost(format!("{case}: taken by the host, % (the control)"), of(4)));
        }
    }
    Ok(())
}
