//! How late a tool that has waited for seconds sees a new topic, or a new record.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kalda_client::{Admin, OffsetSpec, Record, TopicPartition};
use kalda_inspect::wait::Wait;
use tokio::time::{Instant, sleep};

use super::{create, run_clusters};
use crate::Options;
use crate::lines::producer_of;
use crate::shape::Shape;
use crate::workload::Phase;

const ROUNDS: u64 = 6;

/// The longest time from the response to a change until the tool has seen it, in a cluster without faults.
///
/// # Panics
/// A request fails.
#[must_use]
pub fn longest_delay(seed: u64) -> Duration {
    let (longest, options) = (Rc::new(Cell::default()), Options { seed, ..Options::default() });
    let result = Rc::clone(&longest);
    let shape = Shape { sync_ms: 0, ..Shape::of(seed) };
    run_clusters(
        options,
        &[shape],
        |_| {},
        async move |workloads| {
            let (client, tool) =
                (workloads[0].client("user", 1), workloads[0].client("tool", 2).admin());
            let producer = producer_of(&client);
            for round in 0..ROUNDS {
                // The changes fall between the ticks of any timer.
                let (topic, idle) =
                    (format!("t{round}"), Duration::from_millis(3_000 + 83 * round));
                let has_topic = async || {
                    tool.describe_all_topics().await.unwrap().iter().any(|it| it.name == topic)
                };
                let change = create(&client, &topic, 1);
                let of_topic = delay(&tool, Wait::start(), idle, change, has_topic).await;

                let latest =
                    BTreeMap::from([(TopicPartition::new(&*topic, 0), OffsetSpec::Latest)]);
                let has_record = async || {
                    let ends = tool.list_offsets(&latest).await.unwrap();
                    ends.values().flatten().any(|it| it.offset.is_some_and(|end| end.0 > 0))
                };
                let change = async {
                    producer.send(Record::to(&topic).value("v")).await.unwrap().await.unwrap();
                };
                let wait = Wait::for_records([&topic]);
                let of_record = delay(&tool, wait, idle, change, has_record).await;
                longest.set(of_topic.max(of_record).max(longest.get()));
            }
            workloads[0].phase.set(Phase::Done);
        },
    );
    result.get()
}

async fn delay(
    tool: &Admin,
    mut wait: Wait,
    idle: Duration,
    change: impl Future<Output = ()>,
    is_seen: impl AsyncFn() -> bool,
) -> Duration {
    let changed = async {
        sleep(idle).await;
        change.await;
        Instant::now()
    };
    let seen = async {
        while !is_seen().await {
            wait.until_event(tool).await;
        }
        Instant::now()
    };
    let (changed, seen) = tokio::join!(biased; changed, seen);
    seen - changed
}
