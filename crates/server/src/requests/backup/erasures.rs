//! The erasures in the scheduled backups. The broker that makes the backups does them between two
//! backups, when a tool or a broker has seen that the cluster has no other copy.

use std::collections::BTreeMap;

use kalda_extensions::calls::erase::{ErasurePlace, Kind};
use kalda_moves::erase::{ErasedInBackups, ErasedTopic};
use kalda_moves::{Error, Repository};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::node::Node;
use crate::replicas::keys::orders_of;

/// The requested erasures, by topic and id.
#[derive(Debug, Default)]
pub(crate) struct Erasures {
    places: Mutex<BTreeMap<(String, u64), ErasurePlace>>,
    pub(crate) requested: Notify,
}

impl Erasures {
    pub(crate) fn request(&self, topic: &str, id: u64) {
        let mut places = self.places.lock();
        let new = || ErasurePlace {
            kind: Kind::Backups,
            ..ErasurePlace::obstacle("they are being rewritten")
        };
        if places.entry((topic.to_owned(), id)).or_insert_with(new).done_ms.is_none() {
            self.requested.notify_one();
        }
    }

    pub(super) fn status(&self, topic: &str, id: u64) -> ErasurePlace {
        let known = self.places.lock().get(&(topic.to_owned(), id)).cloned();
        known.unwrap_or(ErasurePlace {
            kind: Kind::Backups,
            ..ErasurePlace::obstacle("they come last")
        })
    }

    /// Forgets all, because the backups are somewhere else now.
    pub(crate) fn clear(&self) {
        self.places.lock().clear();
    }

    /// Forgets the closed erasures. Returns whether an open one is not done.
    pub(crate) fn are_due(&self, node: &Node) -> bool {
        let (image, mut places) = (node.image(), self.places.lock());
        places.retain(|(topic, id), _| orders_of(&image, topic).iter().any(|it| it.id == *id));
        places.values().any(|place| place.done_ms.is_none())
    }

    /// Does the requested erasures. One that fails reports why.
    pub(crate) async fn perform(&self, node: &Node, repository: Result<Repository, Error>) {
        let (image, places) = (node.image(), self.places.lock().clone());
        for ((name, id), mut place) in places.into_iter().filter(|(_, it)| it.done_ms.is_none()) {
            let order = orders_of(&image, &name).into_iter().find(|order| order.id == id);
            let (Some(order), Some(topic)) = (order, image.topics.by_name(&name)) else { continue };
            let ids = (node.cluster_id.to_string(), topic.id.to_string());
            let earlier_ids = &image.past(&name).ids_before(topic.id);
            let topic = ErasedTopic { cluster_id: &ids.0, name: &name, id: &ids.1, earlier_ids };
            match async { repository.clone()?.erase(topic, &order).await }.await {
                Ok(ErasedInBackups { count, unreached }) => {
                    tracing::info!(
                        "the erasure {id:016x} has removed {count} records from the backups"
                    );
                    (place.count, place.done_ms) = (count, Some(node.clock.wall_ms().0));
                    if let Some((first, last)) = unreached.first().zip(unreached.last()) {
                        place.unreached = format!(
                            "backups {first} to {last} have an earlier topic of this name, whose offsets may differ. Erase by key to reach it"
                        );
                    }
                }
                Err(error) => place.waits_for = error.to_string(),
            }
            self.places.lock().entry((name, id)).and_modify(|known| *known = place);
            node.announce();
        }
    }
}
