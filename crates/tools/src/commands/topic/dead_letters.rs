//! Follows an erasure into the dead letter topics. It erases each copy by its offset, because letters from other
//! topics can have the same key.

use std::collections::BTreeSet;

use kalda_client::{Admin, Client, ConsumedRecord};
use kalda_env::{OsRng, Rng as _};
use kalda_inspect::reader::Selection;
use kalda_moves::erase::{self, Order, Wanted};
use kalda_operations::dead_letter::Origin;

use super::erase_read::read;
use super::erasure::Erasure;
use crate::failure::Outcome;

const ENABLE: &str = "errors.deadletterqueue.group.enable";
/// So many orders fit into the setting of a topic.
const ORDERS_MAX: usize = 50;

/// What a dead letter topic has of an erasure.
pub(super) struct Letters {
    pub(super) topic: String,
    /// The partition and the offset of each copy.
    pub(super) found: Vec<(i32, i64)>,
    /// Why the topic cannot be read, or why these copies cannot be erased.
    pub(super) obstacle: Option<String>,
}

/// The dead letters of one erasure.
pub(super) struct Pursuit {
    topics: Vec<String>,
    /// The topic, the partition and the offset of each letter that has got an order.
    ordered: BTreeSet<(String, i32, i64)>,
    /// The ids of the orders that [`Pursuit::open`] has returned. A broker may still list one that is closed.
    returned: BTreeSet<u64>,
}

impl Pursuit {
    pub(super) async fn new(admin: &Admin) -> Outcome<Self> {
        let names = Vec::from_iter(admin.list_topics().await?.into_iter().map(|it| it.name));
        let mut settings = admin.topic_config(&names, ENABLE).await?;
        settings.retain(|_, is_on| is_on.trim().eq_ignore_ascii_case("true"));
        Ok(Self {
            topics: settings.into_keys().collect(),
            ordered: BTreeSet::new(),
            returned: BTreeSet::new(),
        })
    }

    /// Leaves out the topics without a copy.
    pub(super) async fn find(&self, client: &Client, erasure: &Erasure) -> Vec<Letters> {
        let mut all = Vec::new();
        for topic in &self.topics {
            let mut found = Vec::new();
            let visit = |letter: &ConsumedRecord| {
                let place = (letter.partition.partition, letter.offset.0);
                found.extend(is_copy(letter, erasure).then_some(place));
            };
            let obstacle = read(client, Selection::of(topic), None, visit).await.err();
            found.sort_unstable();
            if obstacle.is_some() || !found.is_empty() {
                all.push(Letters { topic: topic.clone(), found, obstacle });
            }
        }
        all
    }

    /// Orders the erasure of as many letters as fit. Returns all that it has found.
    pub(super) async fn order(&mut self, client: &Client, erasure: &Erasure) -> Vec<Letters> {
        let (admin, random) = (client.admin(), OsRng.below(u64::MAX));
        let mut all = self.find(client, erasure).await;
        for Letters { topic, found, obstacle } in &mut all {
            let is_new = |it: &&(i32, i64)| !self.ordered.contains(&(topic.clone(), it.0, it.1));
            let new = Vec::from_iter(found.iter().filter(is_new).take(ORDERS_MAX).copied());
            for (number, (partition, offset)) in (0..).zip(new) {
                let place = async {
                    let order =
                        erase::prepare(&admin, topic, Wanted::Record { partition, offset }, &OsRng)
                            .await?;
                    let (id, set_aside) =
                        (erasure.letter_id(random, number), erasure.orders[0].set_aside);
                    erase::place(&admin, topic, &Order { id, set_aside, ..order }).await
                };
                if let Err(error) = place.await {
                    *obstacle = Some(error.to_string());
                    break;
                }
                self.ordered.insert((topic.clone(), partition, offset));
            }
        }
        all
    }

    /// The open erasures of its letters, each only once. An interrupted command may have ordered them.
    pub(super) async fn open(&mut self, admin: &Admin, erasure: &Erasure) -> Outcome<Vec<Erasure>> {
        let mut all = Vec::new();
        for topic in &self.topics {
            let mut orders = match erase::open_orders(admin, topic).await {
                // This user cannot have placed any.
                Err(kalda_moves::Error::Refused(_)) => continue,
                Err(kalda_moves::Error::Cluster(error)) if !error.is_retriable() => continue,
                orders => orders?,
            };
            orders.retain(|order| erasure.has_letter(order) && self.returned.insert(order.id));
            all.extend(Erasure::all(topic, &orders));
        }
        Ok(all)
    }
}

fn is_copy(letter: &ConsumedRecord, erasure: &Erasure) -> bool {
    Origin::of(letter).is_some_and(|it| {
        let covers = |order: &Order| order.covers(it.partition, it.offset, letter.key.as_deref());
        it.has_copy && it.topic == erasure.topic && erasure.orders.iter().any(covers)
    })
}
