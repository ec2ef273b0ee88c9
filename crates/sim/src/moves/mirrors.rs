//! One cluster mirrors another and takes over with a fence, while a client writes and commits.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kalda_client::{Admin, CommittedOffset, Record, TopicPartition};
use kalda_moves::mirror::{self, Clusters, MirrorPlan, Scope, StartOptions, SwitchOptions};
use tokio::time::{Instant, sleep, timeout};

use super::{Moves, create, number, read_all, run_clusters, soon};
use crate::Options;
use crate::chance::Chance;
use crate::lines::producer_of;
use crate::shape::Shape;
use crate::workload::{Phase, Workload};

const TOPICS: [&str; 2] = ["left", "right"];
const GROUP: &str = "readers";

struct Mirror {
    target: Rc<Workload>,
    source: Rc<Workload>,
    moves: Rc<Cell<Moves>>,
    /// The values that the source has acknowledged, by topic, partition and offset.
    acknowledged: RefCell<BTreeMap<(&'static str, i32, i64), u64>>,
    /// The last acknowledged commit in the first partition of the first topic.
    committed: Cell<i64>,
    is_switched: Cell<bool>,
}

/// Runs a mirror with a seed. Both clusters have faults.
///
/// # Panics
/// The target lacks an acknowledged record or commit of the source, or has other records.
#[must_use]
pub fn run_mirror(options: Options) -> Moves {
    let moves = Rc::new(Cell::default());
    let shapes = [Shape::of(options.seed), Shape::of_source()];
    // The watch compares the replicas of this cluster.
    run_clusters(
        options,
        &shapes,
        |_| {},
        |workloads| {
            let (target, source) = (Rc::clone(&workloads[0]), Rc::clone(&workloads[1]));
            let (moves, (acknowledged, committed, is_switched)) =
                (Rc::clone(&moves), Default::default());
            Rc::new(Mirror { target, source, moves, acknowledged, committed, is_switched })
                .run(options.seconds)
        },
    );
    moves.get()
}

impl Mirror {
    async fn run(self: Rc<Self>, seconds: u64) {
        let (here, there) = (self.target.client("checker", 1), self.source.client("checker", 2));
        for topic in TOPICS {
            create(&there, topic, 2).await;
        }
        // The mirror gives topics as many replicas as it finds brokers.
        create(&here, "own", 1).await;
        let (source, target) = (&there.admin(), &here.admin());
        let start = async || {
            let plan = MirrorPlan {
                servers: Shape::of_source().open_bootstrap(),
                ..MirrorPlan::default()
            };
            mirror::start(
                Clusters { source, target },
                StartOptions { plan, is_dry_run: false },
                &drop,
            )
            .await
        };
        soon("the start", start).await;
        self.target.phase.set(Phase::Faults);
        let writer = tokio::task::spawn_local(Rc::clone(&self).write());
        let committed =
            self.keep_switching(Instant::now() + Duration::from_secs(seconds / 3)).await;
        self.is_switched.set(true);
        writer.await.unwrap();
        while self.target.phase.get() == Phase::Faults {
            sleep(Duration::from_millis(100)).await;
        }
        for topic in TOPICS {
            let values = |all: BTreeMap<_, Vec<_>>| -> BTreeMap<_, _> {
                let records = all.into_values().flatten();
                records
                    .map(|it: kalda_client::ConsumedRecord| {
                        ((topic, it.partition.partition, it.offset.0), number(&it))
                    })
                    .collect()
            };
            let copied = values(read_all(&here, topic).await);
            assert_eq!(copied, values(read_all(&there, topic).await), "{topic} differs");
            for (at, value) in self.acknowledged.borrow().iter().filter(|(at, _)| at.0 == topic) {
                assert_eq!(copied.get(at), Some(value), "at {at:?}");
            }
            let producer = producer_of(&here);
            soon("a record", async || producer.send(Record::to(topic).value("0")).await?.await)
                .await;
        }
        let offsets = soon("offsets", async || target.list_group_offsets(GROUP).await).await;
        let offset = offsets.values().next().map_or(0, |it| it.offset);
        assert!(offset >= committed, "the group is at {offset}, and had committed {committed}");
        self.moves.set(Moves {
            acknowledged: self.acknowledged.borrow().len() as u64,
            ..self.moves.get()
        });
        self.target.phase.set(Phase::Done);
    }

    /// Returns the last commit before the first attempt.
    async fn keep_switching(&self, from: Instant) -> i64 {
        let chance = Chance::of(self.target.seed, 13_000_000);
        tokio::time::sleep_until(from).await;
        let (committed, mut moves) = (self.committed.get(), Moves::default());
        for attempt in 0.. {
            let target = self.target.client("switch", 100 + attempt).admin();
            let source = self.source.client("switch", 500 + attempt).admin();
            if self.target.phase.get() != Phase::Faults {
                soon("the last switch", async || switch(&target, &source).await).await;
                break;
            }
            let life_ms = if chance.percent(60) { chance.between(100, 3000) } else { 20_000 };
            let outcome = timeout(Duration::from_millis(life_ms), switch(&target, &source)).await;
            self.target.trace.log(&format!("switch {attempt}: {outcome:?}"));
            match outcome {
                Ok(Ok(())) => moves.done += 1,
                Ok(Err(_)) => moves.failed += 1,
                Err(_) => moves.killed += 1,
            }
            if moves.done > 0 {
                break;
            }
            sleep(Duration::from_millis(chance.between(100, 2000))).await;
        }
        self.moves.set(moves);
        committed
    }

    async fn write(self: Rc<Self>) {
        let (chance, client) =
            (Chance::of(self.source.seed, 14_000_000), self.source.client("writer", 10));
        let mut producer = producer_of(&client);
        for value in (1..).take_while(|_| !self.is_switched.get()) {
            let (topic, index) = (TOPICS[chance.index(2)], chance.index(2) as i32);
            let record = Record::to(topic).partition(index).value(value.to_string());
            match async { producer.send(record).await?.await }.await.map(|it| it.offset) {
                Ok(Some(offset)) => {
                    self.acknowledged.borrow_mut().insert((topic, index, offset), value);
                    let offsets =
                        [(TopicPartition::new(topic, 0), CommittedOffset::at(offset + 1))];
                    if (topic, index) == (TOPICS[0], 0)
                        && client.admin().alter_group_offsets(GROUP, &offsets.into()).await.is_ok()
                    {
                        self.committed.set(offset + 1);
                    }
                }
                Ok(None) => {}
                Err(_) => producer = producer_of(&client),
            }
            sleep(Duration::from_millis(chance.between(2, 60))).await;
        }
    }
}

async fn switch(target: &Admin, source: &Admin) -> Result<(), kalda_moves::Error> {
    let (quiet, timeout) = (Duration::from_millis(500), Duration::from_secs(10));
    let options = SwitchOptions { scope: Scope::All, quiet, timeout, is_fenced: true };
    match mirror::switch(target, Some(source), &options, &drop).await {
        // The tool was killed after it had ended the mirror.
        Err(kalda_moves::Error::Refused(text)) if text == "this cluster has no mirror" => Ok(()),
        switched => switched.map(drop),
    }
}
