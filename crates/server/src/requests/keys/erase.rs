//! Places and closes the orders of erasures. The broker adds the client's principal,
//! and changes the topic's setting in its own name.

use std::collections::BTreeSet;

use kalda_extensions::calls::erase::LetterTopic;
use kalda_extensions::calls::erase::{Query, Reply};
use kalda_extensions::settings::ERASE_ORDERS;
use kalda_extensions::state::erasure::Order;
use kalda_extensions::state::ledger::{Mirrors, WITHDRAWAL};
use kalda_metadata::Notes;
use kalda_metadata::{ConfigMap, Level, VIEW_SOURCE};
use kalda_metadata::{ConfigResource, Image};
use kalda_model::{TopicId, Tree as _};
use kalda_protocol::ErrorCode;
use serde_json::json;

use crate::cluster::notes::Change;
use crate::config::settings::InternalTopic;
use crate::coordinators::shares::dead_letters::dead_letter_prefix;
use crate::replicas::keys::orders_of;
use crate::requests::broker::Broker;
use crate::requests::dispatch::RequestContext;

pub(crate) async fn select(
    cx: &RequestContext,
    topic: &str,
    query: Query,
) -> Result<String, ErrorCode> {
    Ok(json!(respond(cx, topic, query).await?).to_string())
}

async fn respond(cx: &RequestContext, topic: &str, query: Query) -> Result<Reply, ErrorCode> {
    let (broker, image) = (&cx.broker, cx.broker.node.image());
    let Some(known) = image.topics.by_name(topic) else {
        return Ok(Reply::Refused(format!(
            "there is no topic {topic}. To erase from the tables or backups of a deleted topic, create it again"
        )));
    };
    // A coordinator would keep the state that it has built from the records.
    if InternalTopic::named(topic).is_some() || topic == kalda_tier::METADATA_TOPIC {
        return Ok(Reply::Refused(format!("{topic} is an internal topic")));
    }
    let refusal = match query {
        Query::List => None,
        Query::Letters => return Ok(Reply::Letters(letter_topics(cx, &image))),
        Query::Status { id, are_backups_due } => {
            if are_backups_due && has(&image, topic, id) {
                broker.backups.erasures.request(topic, id);
                broker.tables.request_erasure(topic, id);
            }
            return super::status::of(broker, &image, known, id).await.map(Reply::Places);
        }
        Query::Place(text) => {
            let mut order = Order::parse(&text).ok_or(ErrorCode::InvalidRequest)?;
            if order.bounds.keys().any(|index| !known.partitions.contains_key(index)) {
                return Err(ErrorCode::UnknownTopicOrPartition);
            }
            // Such a controller would purge the deleted topics, and such a broker would remove their logs.
            if let Some(id) = image.node_below(Level::RELEASE_0_3, broker.node.id)
                && image.kept_named(topic).next().is_some()
            {
                return Ok(Reply::Refused(format!(
                    "node {id} runs an earlier release, and would destroy the deleted topic {topic}. Upgrade it, or purge that topic"
                )));
            }
            order.by = cx.caller.principal.to_string();
            order.time_ms = broker.node.clock.wall_ms().0;
            let refusal = match has(&image, topic, order.id) {
                true => None,
                false => alter(broker, topic, Change::Append, order.to_string()).await?,
            };
            if refusal.is_none() {
                tracing::info!("{} has ordered the erasure {:016x} in {topic}", order.by, order.id);
                broker.node.until_seen(|image| has(image, topic, order.id)).await;
            }
            refusal
        }
        Query::Close(id) | Query::Withdraw(id) => {
            if matches!(query, Query::Withdraw(_)) && has(&image, topic, id) {
                forget(broker, id).await?;
            }
            close(broker, topic, id, &cx.caller.principal.to_string()).await?
        }
        Query::Mirrors => {
            let mut followers = image.erasure_followers(broker.node.clock.wall_ms());
            followers.retain(|follower| follower.topic_id == known.id.to_string());
            let sequence = |order: &Order| Some((order.id, image.remembered_erasure(order.id)?.0));
            let sequences = orders_of(&image, topic).iter().filter_map(sequence).collect();
            return Ok(Reply::Mirrors(Mirrors { followers, sequences }));
        }
    };
    let orders = orders_of(&broker.node.image(), topic);
    Ok(refusal.map_or(Reply::Orders(orders.iter().map(Order::to_string).collect()), Reply::Refused))
}

/// A topic keeps its letters when it no longer takes any, so each one with a name or a setting for them counts.
fn letter_topics(cx: &RequestContext, image: &Image) -> Vec<LetterTopic> {
    let prefix = dead_letter_prefix(&cx.broker.node, image);
    let named = BTreeSet::of(
        image
            .configs
            .iter()
            .filter_map(|(_, settings)| settings.get("errors.deadletterqueue.topic.name"))
            .map(String::as_str),
    );
    let may_have_letters = |name: &str, settings: Option<&ConfigMap>| {
        let has = |setting| settings.is_some_and(|settings| settings.contains_key(setting));
        !has(VIEW_SOURCE)
            && (has("errors.deadletterqueue.group.enable")
                || named.contains(name)
                || !prefix.is_empty() && name.starts_with(&prefix))
    };
    let shown = |name: &str, is_deleted| {
        let is_shown = cx.broker.cluster.access_control.shows_topic(&cx.caller, name);
        LetterTopic { name: is_shown.then(|| name.to_owned()), is_deleted }
    };
    let mut all = Vec::new();
    for topic in image.topics.iter() {
        let settings = image.configs.of(&ConfigResource::topic(&topic.name));
        all.extend(
            may_have_letters(&topic.name, settings.map(|settings| &**settings))
                .then(|| shown(&topic.name, false)),
        );
    }
    for (id, head) in
        image.kept_from(TopicId::ZERO).filter_map(|id| Some((id, image.deletion(id)?)))
    {
        all.extend(
            may_have_letters(&head.name, Some(&image.deleted_settings(id)))
                .then(|| shown(&head.name, true)),
        );
    }
    all
}

fn has(image: &Image, topic: &str, id: u64) -> bool {
    orders_of(image, topic).iter().any(|order| order.id == id)
}

/// Removes a withdrawn order from the ledger.
async fn forget(broker: &Broker, id: u64) -> Result<(), ErrorCode> {
    if broker.node.image().remembered_erasure(id).is_none() {
        return Ok(());
    }
    let ledger = Notes::Erasures.resource();
    let noted = broker.cluster.note(&ledger, WITHDRAWAL, Change::Set, id.to_string()).await;
    noted.map_err(|_| ErrorCode::RequestTimedOut)
}

/// Removes an order. Returns why the controller refuses, if it does.
pub(crate) async fn close(
    broker: &Broker,
    topic: &str,
    id: u64,
    by: &str,
) -> Result<Option<String>, ErrorCode> {
    let image = broker.node.image();
    let setting = image.configs.value(&ConfigResource::topic(topic), ERASE_ORDERS);
    let is_it = |text: &&str| Order::parse(text).is_some_and(|order| order.id == id);
    let texts: Vec<&str> = setting.unwrap_or_default().split(',').filter(is_it).collect();
    let refusal = match texts.is_empty() {
        true => None,
        false => alter(broker, topic, Change::Subtract, texts.join(",")).await?,
    };
    if refusal.is_none() {
        tracing::info!("{by} has closed the erasure {id:016x} in {topic}");
        broker.node.until_seen(|image| !has(image, topic, id)).await;
    }
    Ok(refusal)
}

/// Changes the list of orders. Returns why the controller refuses, if it does.
async fn alter(
    broker: &Broker,
    topic: &str,
    change: Change,
    items: String,
) -> Result<Option<String>, ErrorCode> {
    if i16::try_from(items.len()).is_err() {
        return Ok(Some(format!("{topic} has too many partitions for one erasure; name one")));
    }
    let noted =
        broker.cluster.note(&ConfigResource::topic(topic), ERASE_ORDERS, change, items).await;
    let Err((code, why)) = noted else { return Ok(None) };
    match code {
        ErrorCode::InvalidConfig if why.contains(ERASE_ORDERS) => Ok(Some(
            "the controller cannot store an erasure: it runs Apache Kafka or an earlier release of Kalda"
                .to_owned(),
        )),
        ErrorCode::InvalidConfig => Ok(Some(why)),
        ErrorCode::NotController => Err(ErrorCode::RequestTimedOut),
        error => Err(error),
    }
}
