//! Makes compaction wait in both clusters, while this broker has the duty.
//!
//! The source waits for the copy. The target waits until the settings have been compared, because the source may have
//! switched compaction off before the last records.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::{Admin, TopicPartition, Uuid};
use kalda_extensions::state::hold::ERASURES;
use kalda_extensions::state::mirror::is_copy;
use kalda_inspect::calls;
use kalda_inspect::polling::Polling;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::plan::{STATE, cluster_id};
use super::requests::{Topics, partitions};
use super::topics::{Changes, TargetTopics};
use super::{Host, MirrorPlan};
use crate::Result;
use crate::hold::{Hold, Needs};
use crate::leaders::Offsets;
use crate::query::{self};

const PAUSE: Duration = Duration::from_millis(250);
/// How long the end of a mirror waits for the release. Otherwise the holds expire.
const RELEASE_MAX: Duration = Duration::from_secs(3);

/// How far the mirror has got.
#[derive(Default)]
pub(super) struct Copied {
    /// Of the compacted partitions.
    positions: BTreeMap<TopicPartition, Position>,
    /// See [`Erasures::sequences`](super::erasures::Erasures::sequences).
    pub(super) erasures: Vec<(String, (Uuid, i64))>,
}

struct Position {
    source_id: Uuid,
    target_id: Uuid,
    end: i64,
    /// The end at a time before the settings were last found to be the same.
    settled: i64,
}

impl Copied {
    /// The round has read `ends` after it has found the `changes`.
    pub(super) fn on_round(
        &mut self,
        source: &Topics,
        target: &TargetTopics,
        changes: &Changes,
        ends: &Offsets,
    ) {
        let before = std::mem::take(&mut self.positions);
        for copy in target.unswitched().filter(|it| target.settings[&it.name].is_compacted()) {
            let Some(original) = source.get(&copy.name) else { continue };
            let is_same = changes.same.contains(&copy.name);
            for name in partitions(copy).take(original.partitions.len()) {
                let last = before.get(&name).filter(|it| it.target_id == copy.id);
                let end = ends.get(&name).copied().or(last.map(|it| it.end)).unwrap_or(0);
                let settled = last.map_or(0, |it| if is_same { it.end } else { it.settled });
                self.positions.insert(
                    name,
                    Position { source_id: original.id, target_id: copy.id, end, settled },
                );
            }
        }
    }

    /// For the source, and for the target.
    fn needs(&self, host: &dyn Host) -> (Needs, Needs) {
        let is_copied = |topic: &str| host.setting(topic, STATE).is_some_and(|it| is_copy(&it));
        let needs =
            self.positions.iter().filter(|(name, _)| is_copied(&name.topic)).map(|(name, it)| {
                // A cursor compares the last copied batch.
                let in_source = ((it.source_id, name.partition), (it.end - 1).max(0));
                (in_source, ((it.target_id, name.partition), it.settled))
            });
        let (mut there, here): (Needs, Needs) = needs.unzip();
        let erasures = self.erasures.iter().filter(|(topic, _)| is_copied(topic));
        there.extend(erasures.map(|(_, (id, sequence))| ((*id, ERASURES), *sequence)));
        (there, here)
    }
}

pub(super) async fn run(host: &dyn Host, plan: &MirrorPlan, copied: &Mutex<Copied>) -> Result<()> {
    let target = host.client()?;
    loop {
        sleep(PAUSE).await;
        if !host.has_duty() || copied.lock().needs(host).0.is_empty() {
            continue;
        }
        let Ok(copier) = copier(&target).await else { continue };
        // The next broker with the duty replaces both, because it uses the same names.
        let login = plan.login()?;
        let mut in_source = Hold::new(&plan.connect(host)?, copier, Hold::LONG);
        let mut in_target = Hold::new(&target, "mirror".to_owned(), Hold::SHORT);
        while host.has_duty() {
            let (there, here) = copied.lock().needs(host);
            host.report().lock().is_holding |= !there.is_empty();
            tokio::join!(in_source.update(&there), in_target.update(&here));
            host.report().lock().is_holding = !there.is_empty();
            host.announce();
            let has_changed = || copied.lock().needs(host).0 != there;
            let _due = timeout(PAUSE, host.until(&has_changed)).await;
            // The operator may have corrected the file.
            if !in_source.is_accepted() && plan.login()? != login {
                break;
            }
        }
        host.report().lock().is_holding = false;
    }
}

/// The name of the mirror's hold in the source.
pub(super) async fn copier(target: &Admin) -> Result<String> {
    let mut id = cluster_id(target).await?;
    id.retain(|it| it.is_ascii_alphanumeric());
    Ok(format!("mirror-{id}"))
}

/// The brokers release the holds of switched topics, but only while they have the plan.
pub(super) async fn await_release(target: &Admin) {
    let wait = Polling::start();
    let waiting = async {
        for node in target.nodes().await.unwrap_or_default() {
            let question = query::mirror();
            let ask = || calls::ask(target, node.id, &question);
            while ask().await.ok().flatten().is_some_and(|it| it.is_holding) {
                wait.pause().await;
            }
        }
    };
    timeout(RELEASE_MAX, waiting).await.unwrap_or_default();
}
