//! The work of coordinators: transactions, offset commits, rebalances, and loading a partition with
//! many offsets. Kalda and Apache Kafka get the same requests in alternation.

mod commits;
mod rebalance;
mod transactions;

use std::time::{Duration, Instant};

use kalda_protocol::messages::find_coordinator::FindCoordinatorRequest;

use crate::broker::Broker;
use crate::figures::Samples;
use crate::report::{Part, Row};
use crate::rounds::{Measured, Rounds, of_figure};
use crate::subjects::{Subject, System};
use crate::wire::Connection;
use crate::{Bench, Outcome, idle};

/// How much to measure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scale {
    pub(crate) transactions: usize,
    pub(crate) commits: usize,
    /// The records in the partition that is loaded.
    pub(crate) reloaded: usize,
}

/// The pause before a request to a coordinator that is not ready is repeated.
const RETRY: Duration = Duration::from_millis(2);
const TIMEOUT: Duration = Duration::from_secs(120);

/// When a coordinator's records are durable, with the settings of both systems.
struct Durability {
    name: &'static str,
    kalda: &'static [&'static str],
    kafka: &'static [&'static str],
}

const DURABILITIES: [Durability; 2] = [
    Durability { name: "Fsync", kalda: &[], kafka: &["log.flush.interval.messages=1"] },
    Durability {
        name: "PageCache",
        kalda: &["log.flush.interval.messages=9223372036854775807"],
        kafka: &[],
    },
];

/// For both systems: no wait for further members, and internal topics with one replica.
const COMMON: [&str; 4] = [
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.replication.factor=1",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
];

/// A timed measurement and its figures.
struct Work {
    figures: &'static [Figure],
    how: String,
    run: fn(&Broker, round: usize, scale: Scale) -> Outcome<Vec<f64>>,
}

struct Figure {
    name: &'static str,
    /// Whether the figure is a rate, where more is better, or a time.
    is_rate: bool,
}

const fn rate(name: &'static str) -> Figure {
    Figure { name, is_rate: true }
}

const fn time(name: &'static str) -> Figure {
    Figure { name, is_rate: false }
}

fn works(scale: Scale) -> Vec<Work> {
    vec![
        Work {
            figures: const { &[rate("transactions/s, 1 partition")] },
            how: format!("{} of one record, KIP-890, one producer", scale.transactions),
            run: |broker, round, scale| {
                Ok(vec![transactions::rate(broker, round, 1, scale.transactions)?])
            },
        },
        Work {
            figures: const { &[rate("transactions/s, 50 partitions")] },
            how: format!("{} of one record a partition", scale.transactions / 4),
            run: |broker, round, scale| {
                Ok(vec![transactions::rate(broker, round, 50, scale.transactions / 4)?])
            },
        },
        Work {
            figures: const { &[rate("offset commits/s"), time("broker CPU s for a million commits")] },
            how: format!("{} of one partition, 16 connections, a group each", scale.commits),
            run: |broker, round, scale| commits::run(broker, round, scale.commits),
        },
        Work {
            figures: const {
                &[
                    time("classic group, first join to all assigned, ms"),
                    time("classic group, one leaves, to all assigned, ms"),
                ]
            },
            how: "100 members, 1,000 partitions, range, members beat every 50 ms".to_owned(),
            run: |broker, round, _| rebalance::classic(broker, round),
        },
        Work {
            figures: const {
                &[
                    time("consumer group, first join to all assigned, ms"),
                    time("consumer group, one leaves, to all assigned, ms"),
                ]
            },
            how: "100 members, 1,000 partitions, uniform (KIP-848), beats every 50 ms".to_owned(),
            run: |broker, round, _| rebalance::consumer(broker, round),
        },
    ]
}

/// Measures both systems with both durabilities.
pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let scale = bench.scale.coordinators;
    for work in works(scale) {
        part.note(work.how.clone());
    }
    for durability in &DURABILITIES {
        let subjects: Vec<Subject> = idle::brokers(bench)
            .into_iter()
            .map(|system| Subject::start(bench, system, &settings(durability, system)))
            .collect::<Outcome<_>>()?;
        let subjects: Vec<&Subject> = subjects.iter().collect();
        for work in works(scale) {
            let rounds = Rounds { warm_up: 1, ..bench.scale.paced_rounds };
            let samples = rounds.run(part, &subjects, |subject, round| {
                // Generators that mostly wait have no meaningful CPU time as a control.
                Ok(Measured { figures: (work.run)(&subject.broker, round, scale)?, control: 1.0 })
            })?;
            for (at, figure) in work.figures.iter().enumerate() {
                let values = of_figure(&subjects, &samples, at);
                let name = format!("{}: {}", durability.name, figure.name);
                part.row(if figure.is_rate {
                    Row::rate(name, values)
                } else {
                    Row::cost(name, values)
                });
            }
        }
    }
    Ok(())
}

fn settings(durability: &Durability, system: System) -> Vec<&'static str> {
    let own = if system == System::Kafka { durability.kafka } else { durability.kalda };
    COMMON.iter().chain(own).copied().collect()
}

/// Measures a partition of `__consumer_offsets` with many records, from the start of the broker to
/// the first response about its group.
pub(crate) fn measure_load(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let durability = &DURABILITIES[1];
    let records = bench.scale.coordinators.reloaded;
    part.note(format!("A partition of {records} commits for 1,000 keys, after a clean stop."));
    let (mut from_start, mut from_ready) = (Vec::new(), Vec::new());
    for system in idle::brokers(bench) {
        let settings = settings(durability, system);
        let mut subject = Subject::start(bench, system, &settings)?;
        commits::fill(&subject.broker, records)?;
        let (mut to_ready, mut to_response) = (Samples::default(), Samples::default());
        for _ in 0..bench.scale.kills {
            subject.stop()?;
            let started = Instant::now();
            subject.respawn(bench, &settings)?;
            subject.broker.await_ready(|_, metadata| Ok(!metadata.brokers.is_empty()))?;
            let ready = started.elapsed();
            commits::await_fetched(&subject.broker)?;
            to_response.push_ms(started.elapsed());
            to_ready.push_ms(started.elapsed().saturating_sub(ready));
        }
        subject.stop()?;
        from_start.push((system.name(), to_response));
        from_ready.push((system.name(), to_ready));
    }
    part.row(Row::cost("start to the first fetched offset, ms", from_start));
    part.row(Row::cost("ready to the first fetched offset, ms", from_ready));
    Ok(())
}

/// Waits until the coordinator of a key is available. The key type is 0 for a group and 1 for a
/// transactional id.
fn find(connection: &mut Connection, key_type: i8, key: &str) -> Outcome<()> {
    let request = FindCoordinatorRequest {
        key: key.to_owned(),
        key_type,
        ..FindCoordinatorRequest::default()
    };
    until(|| Ok(connection.call(&request, 3)?.error_code == 0))
}

/// Repeats an attempt until it returns true.
fn until(mut attempt: impl FnMut() -> Outcome<bool>) -> Outcome<()> {
    let deadline = Instant::now() + TIMEOUT;
    while !attempt()? {
        if Instant::now() > deadline {
            return Err("a coordinator was not ready in time".into());
        }
        std::thread::sleep(RETRY);
    }
    Ok(())
}
