//! Follows an erasure into the dead letter topics. It erases each copy by its offset, because letters from other
//! topics can have the same key.

use std::collections::BTreeMap;
use std::collections::BTreeSet;

use kalda_client::{Admin, Client, ConsumedRecord};
use kalda_env::{OsRng, Rng as _};
use kalda_extensions::state::lineage::{Lineage, Offsets};
use kalda_inspect::reader::Selection;
use kalda_model::{TopicId, Tree as _};
use kalda_moves::erase::LetterTopic;
use kalda_moves::erase::{self, ErasureTarget, Order, Wanted};
use kalda_operations::dead_letter::Origin;
use kalda_operations::names;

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
    /// The topics that may have letters and cannot be searched, each with the reason.
    unseen: Vec<(String, String)>,
    /// The ids of all topics that the user may describe, by name.
    ids: BTreeMap<String, TopicId>,
    /// The earlier ids of the topic of the erasure.
    lineage: Lineage,
    /// The topic, the partition and the offset of each letter that has got an order.
    ordered: BTreeSet<(String, i32, i64)>,
    /// The ids of the orders that [`Pursuit::open`] has returned. A broker may still list one that is closed.
    returned: BTreeSet<u64>,
}

impl Pursuit {
    pub(super) async fn new(admin: &Admin, topic: &str) -> Outcome<Self> {
        let ids = BTreeMap::of(
            admin.list_topics().await?.into_iter().map(|topic| (topic.name, topic.id)),
        );
        let (mut topics, mut unseen) = (Vec::new(), Vec::new());
        match erase::letter_topics(admin, topic).await? {
            Some(all) => {
                for LetterTopic { name, is_deleted } in all {
                    match (name, is_deleted) {
                        (Some(name), false) => topics.push(name),
                        (Some(name), true) => unseen.push((
                            name,
                            "it is deleted. Undelete or purge it, and repeat the command"
                                .to_owned(),
                        )),
                        (None, _) => unseen.push((
                            "another topic".to_owned(),
                            "this user may not describe it".to_owned(),
                        )),
                    }
                }
            }
            // Kalda 0.2 does not list them.
            None => {
                let settings =
                    admin.topic_config(&Vec::from_iter(ids.keys().cloned()), ENABLE).await?;
                topics.extend(
                    settings
                        .into_iter()
                        .filter(|(_, is_on)| is_on.trim().eq_ignore_ascii_case("true"))
                        .map(|(name, _)| name),
                );
            }
        }
        unseen.dedup();
        let lineage = names::lineage(admin, topic).await?;
        Ok(Self {
            topics,
            unseen,
            ids,
            lineage,
            ordered: BTreeSet::new(),
            returned: BTreeSet::new(),
        })
    }

    /// Whether a letter has a copy of an erased record, or why that cannot be known.
    fn is_copy(&self, letter: &ConsumedRecord, erasure: &Erasure) -> Result<bool, String> {
        let Some(origin) = Origin::of(letter).filter(|origin| origin.has_copy) else {
            return Ok(false);
        };
        let key = letter.key.as_deref();
        let is_covered =
            erasure.orders.iter().any(|order| order.covers(origin.partition, origin.offset, key));
        let has_key = erasure.orders.iter().any(|order| order.names_key(key));
        let has_name = origin.topic == erasure.topic;
        let Some(id) = origin.topic_id else {
            if has_key && !has_name && !self.ids.contains_key(&origin.topic) {
                return Err(format!(
                    "a letter with this key has no topic id, and its topic {} may have come back under this name",
                    origin.topic
                ));
            }
            return Ok(has_name && (is_covered || has_key));
        };
        if self.ids.get(&erasure.topic) == Some(&id) {
            return Ok(is_covered);
        }
        // It is of another topic, which may have had this name.
        if self.ids.values().any(|other| *other == id) {
            return Ok(false);
        }
        let is_by_offset = erasure.orders[0].target == ErasureTarget::Offset;
        Ok(match self.lineage.offsets_since(id) {
            Some(Offsets::Other) if is_by_offset => {
                return Err("some are from before a shrink, and have other offsets. Erase by key to reach them".to_owned());
            }
            Some(Offsets::Same) => is_covered || has_key,
            Some(Offsets::Other) => has_key,
            None => has_name && has_key,
        })
    }

    /// Leaves out the topics without a copy.
    pub(super) async fn find(&self, client: &Client, erasure: &Erasure) -> Vec<Letters> {
        let unseen = |(topic, why): &(String, String)| Letters {
            topic: topic.clone(),
            found: Vec::new(),
            obstacle: Some(why.clone()),
        };
        let mut all = Vec::from_iter(self.unseen.iter().map(unseen));
        for topic in &self.topics {
            let (mut found, mut doubt) = (Vec::new(), None);
            let visit = |letter: &ConsumedRecord| {
                let place = (letter.partition.partition, letter.offset.0);
                match self.is_copy(letter, erasure) {
                    Ok(is_copy) => found.extend(is_copy.then_some(place)),
                    Err(why) => doubt = Some(why),
                }
            };
            let obstacle = read(client, Selection::of(topic), None, visit).await.err().or(doubt);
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
