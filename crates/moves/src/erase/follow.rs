//! The client of an erasure. It places the order, and asks every broker until no copy is left.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::{Admin, Boxed, BrokerId, OffsetSpec, TopicPartition};
use kalda_env::Rng;
use kalda_extensions::calls::questions;
use kalda_inspect::calls;
use kalda_inspect::polling::Polling;
use kalda_model::CollectTree as _;

use super::LetterTopic;
use super::{Bound, ErasurePlace, ErasureTarget, Kind, Mirrors, Order, Query, Reply, SetAside};
use crate::error::{refuse, waiting_for};
use crate::retries::Retries;
use crate::{Error, Result};

/// The longest wait for the response of one broker.
const RESPONSE_MAX: Duration = Duration::from_secs(10);
/// The longest wait until a broker has a new order in its metadata.
const ORDER_WAIT: Duration = Duration::from_secs(30);
/// Brokers are asked one after the other. The second round sees all that has happened before the end of
/// the first, such as an upload of a deposed leader.
const CLEAN_ROUNDS: u32 = 2;
/// After the clean rounds, one asks for the backups, and one finds them done.
const ROUNDS_MAX: u32 = CLEAN_ROUNDS + 2;
/// Longer than the controller needs to replace a frozen leader.
const LEADER_WAIT: Duration = Duration::from_secs(30);

/// The records that a user wants to erase.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wanted<'a> {
    /// All with a key, in one partition or in all.
    Key(&'a [u8], Option<i32>),
    /// One record.
    Record {
        /// Its partition.
        partition: i32,
        /// Its offset.
        offset: i64,
    },
}

/// What the brokers have reported about an order.
#[derive(Debug)]
pub struct ErasureReport {
    /// The topic.
    pub topic: String,
    /// The order.
    pub order: Order,
    /// The places of the last round, each with the broker that has reported it.
    pub places: Vec<(i32, ErasurePlace)>,
    /// The most that a broker has reported as removed. It forgets some of it at a restart.
    removed: BTreeMap<(Kind, Option<i32>, i32), ErasurePlace>,
    clean_rounds: u32,
    wait: Polling,
    /// Whether the last round has asked for the backups.
    were_backups_due: bool,
}

/// The orders of a topic that are not closed. It fails unless every running broker can erase.
///
/// # Errors
/// The topic does not exist, the client may not erase, or a broker cannot.
pub async fn open_orders(admin: &Admin, topic: &str) -> Result<Vec<Order>> {
    let mut texts = BTreeSet::new();
    let mut outcome = Err(waiting_for("a broker"));
    for broker in admin.nodes().await? {
        match ask(admin, broker.id, topic, &Query::List).await {
            Ok(Reply::Orders(orders)) => {
                texts.extend(orders);
                outcome = Ok(());
            }
            Err(error) if !error.is_retriable() => return Err(error),
            // It has just gone down. The erasure will wait for it.
            _ => {}
        }
    }
    outcome?;
    let mut orders = Order::list(&Vec::from_iter(texts).join(","));
    orders.sort_by_key(|order| order.time_ms);
    Ok(orders)
}

/// An order for the records that are committed now. It changes nothing.
///
/// # Errors
/// The partition or the offset does not exist, or a partition has no leader.
pub async fn prepare(
    admin: &Admin,
    topic: &str,
    wanted: Wanted<'_>,
    rng: &dyn Rng,
) -> Result<Order> {
    let count = admin.partition_counts(&[topic.to_owned()]).await?.remove(topic);
    let Some(count) = count else {
        return refuse(format!(
            "there is no topic {topic}. To erase from the table of a deleted topic, create the topic again"
        ));
    };
    let only = match wanted {
        Wanted::Key(_, partition) => partition,
        Wanted::Record { partition, .. } => Some(partition),
    };
    if only.is_some_and(|only| !(0..count).contains(&only)) {
        return refuse(format!("{topic} has the partitions 0 to {}", count - 1));
    }
    let partitions = only.map_or(0..count, |only| only..only + 1);
    let latest = partitions.map(|index| (TopicPartition::new(topic, index), OffsetSpec::Latest));
    let latest = latest.collect_tree();
    let list = || async {
        let all = admin.list_offsets(&latest).await?.into_iter();
        all.map(|(at, listed)| Ok((listed.map_err(Error::about(&at))?, at))).collect::<Result<_>>()
    };
    let ends: Vec<_> = Retries::new(LEADER_WAIT).repeat(list).await?;
    let mut bounds = BTreeMap::new();
    for (listed, at) in ends {
        let mut end = listed.offset.map_or(0, |offset| offset.0);
        if let Wanted::Record { offset, .. } = wanted {
            if !(0..end).contains(&offset) {
                return refuse(format!("{at} has no offset {offset}: its next offset is {end}"));
            }
            end = offset + 1;
        }
        let epoch = Some(listed.leader_epoch.0).filter(|epoch| *epoch >= 0).unwrap_or(i32::MAX);
        bounds.extend((end > 0).then_some((at.partition, Bound { end, epoch })));
    }
    let target = match wanted {
        Wanted::Key(key, _) => ErasureTarget::key(key, kalda_env::random_uuid_bytes(rng)),
        Wanted::Record { .. } => ErasureTarget::Offset,
    };
    let (id, by) = (rng.below(u64::MAX), String::new());
    Ok(Order { id, time_ms: 0, by, target, bounds, set_aside: SetAside::Await })
}

/// Stores an order in the metadata, and returns it with its time and its author. A repetition changes
/// nothing.
///
/// # Errors
/// The cluster refuses, or does not respond. In the second case the order may be stored.
pub async fn place(admin: &Admin, topic: &str, order: &Order) -> Result<Order> {
    let (mut query, wait) = (Query::Place(order.to_string()), Polling::start());
    while wait.waited() < ORDER_WAIT {
        let Reply::Orders(texts) = ask_any(admin, topic, &query).await? else {
            return refuse("the broker has not stored the order");
        };
        let mut orders = texts.iter().filter_map(|text| Order::parse(text));
        if let Some(stored) = orders.find(|it| it.id == order.id) {
            return Ok(stored);
        }
        // The controller has stored it, but the metadata of the broker is behind.
        if std::mem::replace(&mut query, Query::List) == Query::List {
            wait.pause().await;
        }
    }
    Err(waiting_for("a broker to show the erasure. It is ordered; follow it with --resume"))
}

/// Removes an order from the metadata. Copies that are not erased yet stay.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn close(admin: &Admin, topic: &str, id: u64) -> Result<()> {
    ask_any(admin, topic, &Query::Close(id)).await.map(drop)
}

/// As [`close`]. Mirrors that have not begun, and restores, will not apply the order.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn withdraw(admin: &Admin, topic: &str, id: u64) -> Result<()> {
    ask_any(admin, topic, &Query::Withdraw(id)).await.map(drop)
}

/// The mirrors that follow a topic. `None` if no broker can tell.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn mirrors(admin: &Admin, topic: &str) -> Result<Option<Mirrors>> {
    match calls::ask_any(admin, &questions::erase(topic, &Query::Mirrors)).await? {
        Some(Reply::Mirrors(mirrors)) => Ok(Some(mirrors)),
        Some(Reply::Refused(why)) => refuse(why),
        _ => Ok(None),
    }
}

/// The topics that may have dead letters of a topic. `None` if no broker can tell.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn letter_topics(admin: &Admin, topic: &str) -> Result<Option<Vec<LetterTopic>>> {
    match calls::ask_any(admin, &questions::erase(topic, &Query::Letters)).await? {
        Some(Reply::Letters(all)) => Ok(Some(all)),
        Some(Reply::Refused(why)) => refuse(why),
        _ => Ok(None),
    }
}

async fn ask(admin: &Admin, broker: BrokerId, topic: &str, query: &Query) -> Result<Reply> {
    try_ask(admin, broker, topic, query).await?.map_or_else(|| unable(broker), Ok)
}

/// `None` if the broker does not know the query.
async fn try_ask(
    admin: &Admin,
    broker: BrokerId,
    topic: &str,
    query: &Query,
) -> Result<Option<Reply>> {
    let query = questions::erase(topic, query);
    let asked = tokio::time::timeout(RESPONSE_MAX, calls::ask(admin, broker, &query)).await;
    match asked.map_err(|_| waiting_for(format!("broker {broker}")))?? {
        Some(Reply::Refused(why)) => refuse(why),
        reply => Ok(reply),
    }
}

fn unable<T>(broker: BrokerId) -> Result<T> {
    Err(calls::unknown_to(format_args!("broker {broker}")).into())
}

async fn ask_any(admin: &Admin, topic: &str, query: &Query) -> Result<Reply> {
    let mut failure = Err(waiting_for("a broker"));
    for broker in admin.nodes().await? {
        failure = match try_ask(admin, broker.id, topic, query).await {
            Ok(Some(reply)) => return Ok(reply),
            Ok(None) => unable(broker.id),
            Err(error) if error.is_retriable() => Err(error),
            Err(error) => return Err(error),
        };
    }
    failure
}

impl ErasureReport {
    /// The report before the first round.
    #[must_use]
    pub fn new(topic: &str, order: Order) -> Self {
        let (topic, removed) = (topic.to_owned(), BTreeMap::new());
        Self {
            topic,
            order,
            places: Vec::new(),
            removed,
            clean_rounds: 0,
            wait: Polling::start(),
            were_backups_due: false,
        }
    }

    /// Whether the last copy is gone.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.clean_rounds >= CLEAN_ROUNDS && self.open().next().is_none()
    }

    /// The places that are not done.
    pub fn open(&self) -> impl Iterator<Item = &(i32, ErasurePlace)> {
        self.places.iter().filter(|(_, place)| place.done_ms.is_none())
    }

    /// What keeps the erasure from its end.
    #[must_use]
    pub fn waits_for(&self) -> String {
        // Backups and tables wait for every other place, so they are the cause only if nothing else is open.
        let open = self.open().min_by_key(|(_, place)| place.kind.comes_last());
        open.map(|(at, place)| format!("waits for {}: {}", place.name(*at), place.waits_for))
            .unwrap_or_default()
    }

    /// Asks until the erasure is complete, or has to wait for a place.
    ///
    /// # Errors
    /// As [`ErasureReport::ask_all`].
    pub fn advance<'a>(&'a mut self, admin: &'a Admin) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            let wait = Polling::start();
            for _ in 0..ROUNDS_MAX {
                if self.is_complete() {
                    break;
                }
                if self.is_waiting() {
                    wait.pause().await;
                }
                self.round(admin).await?;
                if self.open().any(|(_, place)| !place.kind.comes_last()) {
                    break;
                }
            }
            Ok(())
        })
    }

    /// Asks every registered broker once, also those without a replica. After an open round, it first pauses.
    ///
    /// # Errors
    /// A broker refuses. One that does not respond is a place that is not done.
    pub async fn ask_all(&mut self, admin: &Admin) -> Result<()> {
        if self.is_waiting() {
            self.wait.pause().await;
        }
        self.round(admin).await
    }

    /// Whether the next round would repeat the last one, which has found an open place.
    fn is_waiting(&self) -> bool {
        let are_backups_due = self.clean_rounds >= CLEAN_ROUNDS;
        are_backups_due == self.were_backups_due
            && self.open().any(|(_, place)| are_backups_due || !place.kind.comes_last())
    }

    async fn round(&mut self, admin: &Admin) -> Result<()> {
        let are_backups_due = self.clean_rounds >= CLEAN_ROUNDS;
        self.were_backups_due = are_backups_due;
        let query = Query::Status { id: self.order.id, are_backups_due };
        let mut places = Vec::new();
        // The first request gives the client the addresses of brokers that have returned.
        let brokers = async { admin.nodes().await.and(admin.endpoints(true).await) };
        match brokers.await.map_err(Error::from) {
            Err(error) if !error.is_retriable() => return Err(error),
            Err(error) => places.push((-1, ErasurePlace::obstacle(error.to_string()))),
            Ok(brokers) => {
                for broker in brokers.nodes {
                    let id = broker.node.id;
                    let own = match broker.is_fenced {
                        true => {
                            vec![ErasurePlace::obstacle("it is down; start it, or unregister it")]
                        }
                        false => self.ask(admin, id, &query).await?,
                    };
                    places.extend(own.into_iter().map(|place| (id.0, place)));
                }
            }
        }
        self.on_round(places);
        Ok(())
    }

    async fn ask(
        &self,
        admin: &Admin,
        broker: BrokerId,
        query: &Query,
    ) -> Result<Vec<ErasurePlace>> {
        match ask(admin, broker, &self.topic, query).await {
            Ok(Reply::Places(places)) => Ok(places),
            Err(error) if !error.is_retriable() => Err(error),
            _ => Ok(vec![ErasurePlace::obstacle("it does not respond")]),
        }
    }

    fn on_round(&mut self, mut places: Vec<(i32, ErasurePlace)>) {
        let of = |is: fn(&ErasurePlace) -> bool| -> BTreeSet<i32> {
            places.iter().filter(|(_, it)| is(it)).filter_map(|(_, it)| it.partition).collect_tree()
        };
        let (tiered, led) =
            (of(|it| it.is_tiered), of(|it| it.kind == Kind::Tier && !it.is_earlier));
        let hosted = of(|it| it.kind == Kind::Replica);
        let is_known = |partition: &&i32| {
            hosted.contains(partition) && (led.contains(partition) || !tiered.contains(partition))
        };
        let unknown = self.order.bounds.keys().filter(|partition| !is_known(partition));
        places.extend(
            unknown.map(|it| (-1, ErasurePlace::obstacle(format!("partition {it} has no leader")))),
        );
        let is_shown = |it: &mut (i32, ErasurePlace)| it.1.kind == Kind::Tables && it.1.is_earlier;
        if places.extract_if(.., is_shown).count() > 0
            && places.iter().all(|it| it.1.kind != Kind::Tables)
        {
            places.push((-1, ErasurePlace::obstacle("no leader of partition 0 writes the tables")));
        }
        for (broker, place) in &mut places {
            let most = self.removed.entry((place.kind, place.partition, *broker)).or_default();
            if place.count >= most.count {
                most.clone_from(place);
            }
            (place.count, place.offsets) = (most.count, most.offsets.clone());
        }
        places.sort_by_key(|(broker, place)| (place.kind, place.partition, *broker));
        self.places = places;
        let is_clean = self.open().all(|(_, place)| place.kind.comes_last());
        self.clean_rounds = if is_clean { self.clean_rounds + 1 } else { 0 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn done(kind: Kind, count: u64) -> (i32, ErasurePlace) {
        let (partition, is_tiered) = (Some(0), kind == Kind::Replica);
        (
            1,
            ErasurePlace {
                kind,
                partition,
                is_tiered,
                count,
                done_ms: Some(1),
                ..ErasurePlace::default()
            },
        )
    }

    #[test]
    fn it_takes_two_clean_rounds_with_a_leader_of_the_tier() {
        let mut report =
            ErasureReport::new("t", Order::parse("1:7:0::await:offset:0/1/0;").unwrap());
        let (replica, tier) = (|| done(Kind::Replica, 1), |count| done(Kind::Tier, count));
        let rounds = [
            (vec![], false),
            (vec![], false),
            (vec![replica(), tier(1)], false),
            (vec![replica(), (1, ErasurePlace { is_earlier: true, ..tier(1).1 })], false),
            (vec![replica(), tier(0)], false),
            (vec![replica(), tier(0)], true),
        ];
        for (number, (places, is_complete)) in rounds.into_iter().enumerate() {
            report.on_round(places);
            assert_eq!(report.is_complete(), is_complete, "round {number}");
        }
        assert_eq!(report.places, [replica(), tier(1)]);
    }
}
