//! Turns a refused batch into an event of its topic. Errors that only send a producer to another leader are none.

use std::sync::Arc;

use kalda_extensions::events::{Event, Kind, Subject, some_of};
use kalda_metadata::TopicImage;
use kalda_partitions::hosted::AppendRefused;
use kalda_protocol::ErrorCode;

use crate::cluster::security::Caller;
use crate::requests::broker::Broker;

pub(super) fn note(
    broker: &Broker,
    caller: &Caller,
    (topic, index): (&Arc<TopicImage>, i32),
    refused: &AppendRefused,
) {
    let Some((kind, remedy)) = remedy(refused.error) else { return };
    let of_record = refused.records.first().map(ToString::to_string);
    let (why, remedy) = match (refused.error, of_record.or_else(|| refused.message.clone())) {
        (ErrorCode::NotEnoughReplicas, message) => {
            match (missing_replicas(broker, topic, index), message) {
                (Some(why), _) => (why, remedy),
                // The producer's retry succeeds, or the message says what it waits for.
                (None, Some(message)) => {
                    (format!("{}. The producer retries", message.trim_end_matches('.')), "")
                }
                (None, None) => return,
            }
        }
        (error, message) => (message.unwrap_or_else(|| error.message().to_owned()), remedy),
    };
    let (name, why) = (refused.error.name(), why.trim_end_matches('.'));
    let text = format!("got {name} for partition {index}: {why}");
    let event = Event::new(kind, Subject::topic(&topic.name, topic.id), name, &text);
    broker.node.note(event.by(caller.actor()).advising(remedy));
}

fn remedy(error: ErrorCode) -> Option<(Kind, &'static str)> {
    let remedy = match error {
        ErrorCode::NotEnoughReplicas => {
            return Some((
                Kind::WritesUnavailable,
                "`kalda cluster health` names the missing brokers.",
            ));
        }
        ErrorCode::KafkaStorageError => {
            return Some((Kind::WritesUnavailable, "`kalda doctor` says what to do."));
        }
        ErrorCode::MessageTooLarge => {
            "Send smaller batches, or raise the topic's max.message.bytes."
        }
        ErrorCode::RecordListTooLarge => {
            "Send smaller batches, or raise the topic's segment.bytes."
        }
        ErrorCode::InvalidTimestamp => {
            "Correct the producer's clock, or raise the topic's message.timestamp.before.max.ms or message.timestamp.after.max.ms."
        }
        ErrorCode::InvalidRecord => {
            "Change the producer's records. The topic's cleanup.policy and its schema checks decide what is valid."
        }
        ErrorCode::CorruptMessage => {
            "Look for a fault in the producer's library, or on the way to the broker."
        }
        ErrorCode::UnsupportedCompressionType => {
            "Upgrade the producer, or change its compression.type."
        }
        ErrorCode::InvalidRequiredAcks => "Set acks to 0, 1 or all in the producer.",
        ErrorCode::PolicyViolation | ErrorCode::InvalidTopicException => {
            "Let the producer write to another topic."
        }
        ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced => {
            "Another producer has its transactional.id, or its transaction.timeout.ms has passed. `kalda events` says which."
        }
        ErrorCode::InvalidTxnState
        | ErrorCode::TransactionAbortable
        | ErrorCode::InvalidProducerIdMapping => {
            "Its transaction has ended, another producer has fenced it, or its transactional.id has expired. The producer must abort, or start again."
        }
        _ => return None,
    };
    Some((Kind::ProducerRefused, remedy))
}

/// `None` if enough replicas are in sync. Other causes have the same error, because every producer retries after it.
fn missing_replicas(broker: &Broker, topic: &Arc<TopicImage>, index: i32) -> Option<String> {
    let hosted = broker.replicas.partitions.find(broker.node.image().source_of(topic).id, index)?;
    let isr =
        hosted.with_log(|_, state| state.isr_against_min().is_lt().then(|| some_of(state.isr())));
    Some(format!(
        "only the replicas [{}] are in sync, which is below the topic's min.insync.replicas",
        isr.ok()??
    ))
}
