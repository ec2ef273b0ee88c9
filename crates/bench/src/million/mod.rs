//! A cluster beyond this machine: the pure controller and quorum serve 100 simulated brokers. Two sizes show
//! whether the work grows faster than the number of changed partitions.

mod voters;
mod world;

use world::{BROKERS, PER_TOPIC, RACKS, Work, World};

use crate::report::{Part, Row};
use crate::subjects::KALDA;
use crate::{Bench, Outcome};

type Step = fn(&mut World, usize) -> Outcome<()>;

const STEPS: [(&str, Step); 4] = [
    ("creation", World::create),
    ("rolling restart", |world, _| world.restart_all()),
    ("death of a rack", |world, _| world.lose_rack()),
    ("new controller", |world, _| world.replace_controller()),
];

pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    part.note(format!(
        "{BROKERS} brokers in {RACKS} racks, topics with {PER_TOPIC} partitions and three replicas, \
         and three voters in one process. The time is that of the active controller: it decides, \
         encodes, appends and replays. Networks and syncs take no time."
    ));
    for partitions in if bench.scale.is_quick { [10_000, 100_000] } else { [100_000, 1_000_000] } {
        let mut world = World::start()?;
        for (name, step) in STEPS {
            world.work = Work::default();
            step(&mut world, partitions)?;
            world.check(partitions)?;
            let Work { decisions, records, bytes, time, longest } = world.work;
            for (figure, value) in [
                ("decisions", decisions as f64),
                ("records", records as f64),
                ("MiB of metadata", bytes as f64 / f64::from(1 << 20)),
                ("all decisions, ms", time.as_secs_f64() * 1e3),
                ("the longest, ms", longest.as_secs_f64() * 1e3),
            ] {
                let values = vec![(KALDA, [value].into_iter().collect())];
                part.row(Row::cost(format!("{partitions} partitions, {name}: {figure}"), values));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_writes_one_record_for_each_change_and_few_more() {
        let mut world = World::start().unwrap();
        // A restart takes each replica out of the ISR and back, and elects each preferred leader.
        for ((name, step), expected) in STEPS.into_iter().zip([1_000, 7_000, 600, 0]) {
            world.work = Work::default();
            step(&mut world, 1_000).unwrap();
            world.check(1_000).unwrap();
            let records = world.work.records;
            assert!((expected..=expected * 11 / 10).contains(&records), "{name}: {records}");
        }
    }
}
