//! Compares a partition with its source after compaction there has passed the mirror.
//!
//! Most gaps are harmless, because newer values follow. But a gap does not show whether it had a tombstone or a marker.
//! So the leader copies up to the end that the source had, and then compares. A copy that differs is paused.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::OffsetSpec::Latest;
use kalda_model::Tree as _;
use tokio::time::{Instant, sleep, timeout};

use super::findings::{self, Finding, Kind};
use super::plan::Filter;
use super::verify::Pair;
use super::{Clusters, Host, Led, MirrorPlan, requests, topics};
use crate::Result;

const PAUSE: Duration = Duration::from_secs(1);
/// After a failure, so that a wrong password does not lock the user out.
const FAILED_PAUSE: Duration = Duration::from_secs(10);
/// A partition that has failed waits this many times as long as its comparison took.
const REST_FACTOR: u32 = 20;

pub(super) async fn run(host: &dyn Host, plan: &MirrorPlan, filter: &Filter) -> Result<()> {
    let (target, mut resting) = (host.client()?, BTreeMap::new());
    loop {
        // A switch asks for a round, which ends the pause.
        let retries = host.retries();
        let _due = timeout(PAUSE, host.until(&|| host.retries() != retries)).await;
        resting.retain(|_, until| *until > Instant::now());
        let open = host.led().into_iter().filter(|led| !resting.contains_key(led)).map(|led| {
            let mut own = Finding::at(host, &led.name.topic);
            own.retain(|it| it.partition == led.name.partition && it.obstacle().is_some());
            (led, own)
        });
        let open = BTreeMap::of(open.filter(|(_, own)| !own.is_empty()));
        if open.is_empty() {
            continue;
        }
        let clusters = Clusters { source: &plan.connect(host)?, target: &target };
        if let Err(error) = round(host, clusters, (plan, filter), open, &mut resting).await {
            host.warn(&format!("compacted partitions are not compared: {error}"));
            sleep(FAILED_PAUSE).await;
        }
    }
}

async fn round(
    host: &dyn Host,
    clusters: Clusters<'_>,
    (plan, filter): (&MirrorPlan, &Filter),
    mut open: BTreeMap<Led, Vec<Finding>>,
    resting: &mut BTreeMap<Led, Instant>,
) -> Result<()> {
    let names = Vec::from_iter(open.keys().map(|led| led.name.clone()));
    let ends = requests::offsets(clusters.target, names, Latest).await?;
    open.retain(|led, own| {
        own.retain(|it| ends.get(&led.name) >= Some(&it.offset));
        !own.is_empty()
    });
    if open.is_empty() {
        return Ok(());
    }
    let source = topics::selected(clusters, plan, filter).await?;
    let target = requests::topics(clusters.target).await?;
    for (led, due) in open {
        let (name, began) = (&led.name, Instant::now());
        let original = plan.check_origin(&led.origin, source.get(&*name.topic)).ok();
        let copy = target.get(&*name.topic).filter(|it| it.id == led.topic_id);
        if let Some((original, copy)) = original.zip(copy) {
            let pair = Pair { clusters, name, original, copy, compaction_lag_ms: Some(0) };
            match pair.lasting_difference(plan.producer_ids).await {
                Ok(None) => {
                    findings::remove(clusters.target, &name.topic, &due).await?;
                    continue;
                }
                Ok(Some(_)) if due.iter().any(|it| it.kind == Kind::Differs) => {}
                Ok(Some(difference)) => {
                    host.warn(&format!("{name}: {difference}"));
                    let differs = Finding { kind: Kind::Differs, ..due[0] };
                    findings::add(clusters.target, &name.topic, differs).await?;
                    findings::remove(clusters.target, &name.topic, &due).await?;
                }
                Err(error) => {
                    host.warn(&format!("{name} is not compared: {error}"));
                    resting.insert(led, Instant::now() + FAILED_PAUSE);
                    continue;
                }
            }
        }
        resting.insert(led, Instant::now() + FAILED_PAUSE.max(REST_FACTOR * began.elapsed()));
    }
    Ok(())
}
