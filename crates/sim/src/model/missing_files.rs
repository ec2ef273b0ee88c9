//! An operator removes files of a log while its node is down.

use super::Checked;
use super::player::{Ended, Player};
use super::script::Step;
use super::world::Order;
use crate::machine::DATA;

/// What goes together. The first kind selects the segment.
const REMOVALS: [&[&str]; 5] = [
    &["log"],
    &["log", "index", "timeindex", "txnindex", "snapshot"],
    &["txnindex"],
    &["txnindex", "snapshot"],
    &["snapshot"],
];

impl Player {
    /// The other replicas have everything, so no promise changes.
    pub(super) async fn remove_file(&self, step: &Step) -> Checked<Ended> {
        let (here, node) = (self.here.get(), step.number as usize - 1);
        if self.cluster().machines.len() == 1 {
            return Ok(Ended::Skipped);
        }
        self.mend_nodes().await?;
        self.world.order([Order::Kill(here, node)]).await;
        let disk = &self.cluster().machines[node].machine_disk;
        let mut choices = Vec::new();
        for name in disk.files_below(DATA).into_keys() {
            let Some((stem, kind)) = name.rsplit_once('.') else { continue };
            // The quorum checks its log itself, and `flip-bit` tests that.
            if !name.starts_with(kalda_model::CLUSTER_METADATA_TOPIC) {
                let removals = REMOVALS.iter().filter(|kinds| kinds[0] == kind);
                choices.extend(removals.map(|kinds| (stem.to_owned(), kinds)));
            }
        }
        if !choices.is_empty() {
            let (stem, kinds) = &choices[self.chance(step).index(choices.len())];
            kinds.iter().for_each(|kind| disk.remove(&format!("{DATA}/{stem}.{kind}")));
            self.log(format_args!("the files {kinds:?} of {stem} are removed"));
        }
        self.mend_nodes().await.map(Ended::Done)
    }
}
