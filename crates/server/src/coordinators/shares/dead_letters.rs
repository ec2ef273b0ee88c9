//! Writes the dead letters of a share partition (KIP-1191): records that a member rejected, or that
//! were delivered too often.
//!
//! Kafka archives a record even if its dead letter cannot be written. Here a task repeats the write
//! until it succeeds, and the log says what to change. A letter that the topic refuses because of the
//! record's content is written without it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kalda_coordinator::share::partition::DeadLetters;
use kalda_filter::Filter;
use kalda_metadata::config::broker_key;
use kalda_metadata::{ConfigResource, Image, TopicImage};
use kalda_model::{BrokerId, Offset, validate_topic_name};
use kalda_operations::dead_letter::ABOUT;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use kalda_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kalda_records::{BatchBuilder, BatchIter, BatchOptions, NewHeader, RecordStream};
use kalda_registry::{Age, TopicSchemas};
use kalda_schemas::{Catalog, NoCatalog};

use super::partition::LivePartition;
use super::rules::{DEAD_LETTER_TOPIC, DEAD_LETTERS, GroupRules, dead_letter_topic};
use crate::coordinators::Coordinators;
use crate::node::Node;
use crate::node::pauses::Pauses;
use crate::replicas::Replicas;

/// The maximum number of dead letters in one batch.
const AT_ONCE_MAX: i64 = 100;
/// A larger batch is divided, because brokers refuse requests above `socket.request.max.bytes`.
const BATCH_BYTES_MAX: usize = 1024 * 1024;
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Allows share groups to use a topic for dead letters.
const ENABLE: &str = "errors.deadletterqueue.group.enable";
/// The broker setting for the beginning of their names.
const PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";

/// Writes dead letters until there are none.
pub(super) async fn write_dead_letters(
    coordinators: &Arc<Coordinators>,
    partition: &Arc<LivePartition>,
) {
    let mut pauses = Pauses::new(FIRST_PAUSE, PAUSE_MAX);
    let group = partition.key().group.clone();
    while !coordinators.node.is_stopping() {
        let image = coordinators.node.image();
        let rules = GroupRules::of(coordinators, &image, &group);
        let letters = partition.next_dead_letters(coordinators, &rules, AT_ONCE_MAX);
        if letters.is_empty() {
            return;
        }
        let Err(reason) = write(coordinators, &image, partition, &rules, letters).await else {
            pauses = Pauses::new(FIRST_PAUSE, PAUSE_MAX);
            continue;
        };
        let (topic, index) = (&partition.hosted().topic, partition.hosted().index);
        tracing::warn!(
            "dead letters of share group {group} from {topic}-{index} cannot be written: {reason}. Their records are kept, and the broker tries again"
        );
        tokio::select! {
            () = coordinators.node.stopping() => return,
            () = tokio::time::sleep(pauses.next()) => {}
        }
        if !partition.is_led() {
            return;
        }
    }
}

/// Why records cannot be written.
enum Refusal {
    /// Because of at least one of them: the topic may accept the others.
    Record(String),
    /// Because of the topic or its leader.
    All(String),
}

async fn write(
    coordinators: &Arc<Coordinators>,
    image: &Image,
    partition: &Arc<LivePartition>,
    rules: &GroupRules,
    letters: Vec<DeadLetters>,
) -> Result<(), String> {
    let group = &partition.key().group;
    let name = dead_letter_topic(image, group).ok_or("the group has no dead letter topic")?;
    let topic = match image.topics.by_name(name) {
        Some(topic) => topic,
        None => return Err(create(coordinators, name).await),
    };
    check(&coordinators.node, image, name)?;
    let index = partition.key().partition % i32::try_from(topic.partitions.len()).unwrap_or(1);
    let reader = coordinators
        .cluster
        .access_control
        .new_reader(&partition.hosted().topic, name)
        .filter(|_| rules.copies_dead_letters);
    let withheld =
        reader.map(|reader| format!("an ACL denies {reader} its topic, and none denies it {name}"));
    // One record that the topic refuses fails its whole batch. So halves are tried, down to one record.
    let mut parts = vec![letters];
    while let Some(letters) = parts.pop() {
        let records =
            batch(&coordinators.replicas, partition, rules, &letters, withheld.as_deref()).await?;
        let halves = DeadLetters::halves(&letters);
        let outcome = match halves.is_some() && records.len() > BATCH_BYTES_MAX {
            true => Err(Refusal::Record("the batch is too large".to_owned())),
            false => produce(coordinators, topic, index, records).await,
        };
        match (outcome, halves) {
            (Ok(()), _) => partition.on_dead_letters(coordinators, &letters),
            (Err(Refusal::Record(_)), Some((first, second))) => parts.extend([second, first]),
            (Err(Refusal::Record(reason)), None) => {
                let records =
                    batch(&coordinators.replicas, partition, rules, &letters, Some(&reason))
                        .await?;
                match produce(coordinators, topic, index, records).await {
                    Ok(()) => partition.on_dead_letters(coordinators, &letters),
                    Err(Refusal::Record(reason) | Refusal::All(reason)) => return Err(reason),
                }
            }
            (Err(Refusal::All(reason)), _) => return Err(reason),
        }
    }
    Ok(())
}

/// What the name of each dead letter topic must begin with.
pub(crate) fn dead_letter_prefix(node: &Node, image: &Image) -> String {
    let value = broker_key(PREFIX).and_then(|key| node.config_sources(image).broker(key).value);
    value.unwrap_or_default().trim().to_owned()
}

/// Refuses a group's settings if they name a topic that could take no dead letter. Only brokers know their prefix.
pub(crate) fn check_settings<'a>(
    node: &Node,
    mut settings: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<(), String> {
    let name = settings.find_map(|(setting, value)| value.filter(|_| setting == DEAD_LETTER_TOPIC));
    let Some(name) = name.map(str::trim).filter(|name| !name.is_empty()) else { return Ok(()) };
    let image = node.image();
    check(node, &image, name).map_err(|why| format!("{DEAD_LETTER_TOPIC}: {why}."))?;
    if image.feature("share.version") < DEAD_LETTERS {
        return Err(format!(
            "{DEAD_LETTER_TOPIC} needs `kalda feature upgrade share.version={DEAD_LETTERS}`."
        ));
    }
    Ok(())
}

/// Whether share groups may use the topic, or a new one with this name.
fn check(node: &Node, image: &Image, name: &str) -> Result<(), String> {
    validate_topic_name(name).map_err(|why| why.to_string().trim_end_matches('.').to_owned())?;
    let prefix = dead_letter_prefix(node, image);
    if name.starts_with("__") {
        return Err(format!("the name of the topic {name} must not start with `__`"));
    } else if !name.starts_with(&prefix) {
        return Err(format!(
            "the name of the topic {name} must start with `{prefix}`, the brokers' {PREFIX}"
        ));
    }
    let enabled = image.configs.value(&ConfigResource::topic(name), ENABLE);
    let is_enabled = enabled.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    if !is_enabled && image.topics.by_name(name).is_some() {
        return Err(format!("the topic {name} needs {ENABLE}=true"));
    }
    Ok(())
}

/// Creates the topic if the broker may. Returns why the letters cannot be written yet.
async fn create(coordinators: &Arc<Coordinators>, name: &str) -> String {
    if !coordinators.node.dynamic().creates_dead_letter_topics {
        return format!("the topic {name} does not exist; create it with {ENABLE}=true");
    }
    let enable = CreatableTopicConfig { name: ENABLE.to_owned(), value: Some("true".to_owned()) };
    let topic = CreatableTopic {
        name: name.to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        configs: vec![enable],
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    match coordinators.cluster.controller_channel.call(&coordinators.cluster, &request).await {
        Ok(_) => format!("the topic {name} is being created"),
        Err(error) => format!("the topic {name} cannot be created: {error}"),
    }
}

/// A record that goes to the dead letter topic with its content.
#[derive(Default)]
struct Original {
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Vec<(String, Option<Bytes>)>,
}

/// The letters. If the topic has refused one, it contains that reason and no copy of its record.
async fn batch(
    replicas: &Replicas,
    partition: &LivePartition,
    rules: &GroupRules,
    letters: &[DeadLetters],
    refused: Option<&str>,
) -> Result<Bytes, String> {
    let now_ms = replicas.node.clock.wall_ms();
    let from = format!("{}-{}", partition.hosted().topic, partition.key().partition);
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for letters in letters {
        let mut originals = match rules.copies_dead_letters && refused.is_none() {
            true => originals(replicas, partition, letters.first, letters.last).await?,
            false => BTreeMap::new(),
        };
        // The state does not say why a record is dead.
        let message = match letters.deliveries >= rules.partition.deliveries_max {
            true => "Offset delivery count exceeded the threshold.",
            false => "Offset rejected by client.",
        };
        for offset in letters.first.0..=letters.last.0 {
            let original = match refused {
                // A compacted topic needs a key. `redrive` knows this one.
                Some(reason) => Original {
                    key: Some(format!("{from}-{offset}").into()),
                    value: Some(format!("No copy of the record: {reason}").into()),
                    headers: Vec::new(),
                },
                None => originals.remove(&offset).unwrap_or_default(),
            };
            let (key, value) = (original.key, original.value);
            let about = [
                ("__dlq.errors.topic", partition.hosted().topic.to_string()),
                ("__dlq.errors.topic.id", partition.hosted().topic_id.to_string()),
                ("__dlq.errors.partition", partition.key().partition.to_string()),
                ("__dlq.errors.offset", offset.to_string()),
                ("__dlq.errors.group", partition.key().group.clone()),
                ("__dlq.errors.delivery.count", letters.deliveries.to_string()),
                ("__dlq.errors.message", message.to_owned()),
            ];
            let about = about.iter().map(|(key, value)| (*key, Some(value.as_bytes())));
            // Most clients read the last header of a name, so a producer could choose where its record is sent back.
            let own = original.headers.iter().filter(|(key, _)| !key.starts_with(ABOUT));
            let own = own.map(|(key, value)| (&**key, value.as_deref()));
            let headers = about.chain(own).map(|(key, value)| NewHeader { key, value });
            let headers: Vec<NewHeader<'_>> = headers.collect();
            batch.append(now_ms.0, key.as_deref(), value.as_deref(), &headers);
        }
    }
    batch.build().map_err(|error| error.to_string())
}

/// Reads the records of the log that the group may see.
async fn originals(
    replicas: &Replicas,
    partition: &LivePartition,
    first: Offset,
    last: Offset,
) -> Result<BTreeMap<i64, Original>, String> {
    let mut found = BTreeMap::new();
    // A member that leaves during a fetch from a view also releases the records that do not match.
    let image = replicas.node.image();
    let Some(topic) = image.topics.by_id(partition.key().topic_id) else { return Ok(found) };
    let Ok(filter) = topic.filter().map(Filter::parse).transpose() else { return Ok(found) };
    let mut from = first;
    while from <= last {
        let bytes = replicas.read_batch(partition.hosted(), from).await;
        let bytes = bytes.map_err(|error| error.message().to_owned())?;
        // The records may be deleted by now.
        let Some(Ok(batch)) = BatchIter::new(&bytes).next() else { break };
        from = batch.next_offset();
        // Letters without a copy are better than none.
        let record_bytes_max = partition.hosted().log_config().record_bytes_max();
        let Ok(mut records) = RecordStream::new(&batch, record_bytes_max) else { continue };
        let (registry, source) = (partition.registry(), &partition.hosted().topic);
        let schemas = registry.as_ref().map(|it| TopicSchemas::new(it, Age::Current, source));
        let catalog: &dyn Catalog = schemas.as_ref().map_or(&NoCatalog, |it| it);
        while let Ok(Some(record)) = records.read() {
            if !(first..=last).contains(&record.offset) {
                continue;
            }
            match filter.as_ref().map(|it| it.matches(&record, catalog)) {
                None | Some(Ok(true)) => {}
                Some(Ok(false)) => continue,
                Some(Err(lack)) => {
                    partition.on_lack_of_schema();
                    return Err(format!("the filter of the view waits for {lack}"));
                }
            }
            let copy = Bytes::copy_from_slice;
            let headers = record.headers().map_while(Result::ok);
            let original = Original {
                key: record.key.map(copy),
                value: record.value.map(copy),
                headers: headers
                    .map(|it| (String::from_utf8_lossy(it.key).into_owned(), it.value.map(copy)))
                    .collect(),
            };
            found.insert(record.offset.0, original);
        }
    }
    Ok(found)
}

async fn produce(
    coordinators: &Arc<Coordinators>,
    topic: &TopicImage,
    index: i32,
    records: Bytes,
) -> Result<(), Refusal> {
    let leader = topic.partitions.get(&index).map_or(BrokerId::NONE, |partition| partition.leader);
    if leader == BrokerId::NONE {
        return Err(Refusal::All(format!("{}-{index} has no leader", topic.name)));
    }
    let timeout = coordinators.node.config.settings.peers.request_timeout.as_millis();
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: i32::try_from(timeout).unwrap_or(i32::MAX),
        topic_data: vec![TopicProduceData {
            name: topic.name.to_string(),
            topic_id: topic.id,
            partition_data: vec![PartitionProduceData { index, records: Some(records) }],
        }],
    };
    let response = coordinators.cluster.peers.call(&coordinators.cluster, leader, &request).await;
    let response = response.map_err(|error| Refusal::All(error.to_string()))?;
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let code = partitions.map(|partition| partition.error_code).next();
    match code.and_then(ErrorCode::from_code) {
        Some(ErrorCode::None) => Ok(()),
        Some(
            error @ (ErrorCode::MessageTooLarge
            | ErrorCode::RecordListTooLarge
            | ErrorCode::InvalidRecord
            | ErrorCode::InvalidTimestamp),
        ) => Err(Refusal::Record(error.message().to_owned())),
        error => {
            let error = error.unwrap_or(ErrorCode::UnknownServerError);
            Err(Refusal::All(error.message().to_owned()))
        }
    }
}
