//! Prints records of `__transaction_state` as JSON, in the format of Kafka's converters: the key
//! with its type and the value with its version. Optional fields are omitted if they have their
//! default value.

use kalda_protocol::DecodeError;
use kalda_protocol::stored::decode_versioned;
use kalda_protocol::stored::transaction::{TransactionKey, TransactionLogValue};
use serde_json::{Map, Value, json};

use super::group_json::Decoded;

/// Decodes a record of `__transaction_state`.
pub(crate) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Decoded, DecodeError> {
    Decoded::read((key, value), TransactionKey::decode, key_json, |_, value, version| {
        Ok(value_json(&decode_versioned(value)?, version))
    })
}

fn key_json(key: &TransactionKey) -> Value {
    match key {
        TransactionKey::TransactionLog(key) => json!({ "transactionalId": key.transactional_id }),
    }
}

/// The names of the states, in the order of their numbers (`TransactionState`).
const STATUSES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

fn value_json(value: &TransactionLogValue, _version: i16) -> Value {
    let mut data = Map::new();
    let mut put = |name: &str, value: Value| {
        data.insert(name.to_owned(), value);
    };
    put("producerId", json!(value.producer_id));
    if value.previous_producer_id != -1 {
        put("previousProducerId", json!(value.previous_producer_id));
    }
    if value.next_producer_id != -1 {
        put("nextProducerId", json!(value.next_producer_id));
    }
    put("producerEpoch", json!(value.producer_epoch));
    if value.next_producer_epoch != -1 {
        put("nextProducerEpoch", json!(value.next_producer_epoch));
    }
    put("transactionTimeoutMs", json!(value.transaction_timeout_ms));
    let status = usize::try_from(value.transaction_status).ok().and_then(|at| STATUSES.get(at));
    let status = status.map_or_else(|| value.transaction_status.to_string(), ToString::to_string);
    put("transactionStatus", json!(status));
    let partitions = value.transaction_partitions.as_ref().map(|topics| {
        let one = |entry: &kalda_protocol::stored::transaction::transaction_log::PartitionsSchema| {
            json!({ "topic": entry.topic, "partitionIds": entry.partition_ids })
        };
        topics.iter().map(one).collect::<Vec<_>>()
    });
    put("transactionPartitions", json!(partitions));
    put("transactionLastUpdateTimestampMs", json!(value.transaction_last_update_timestamp_ms));
    put("transactionStartTimestampMs", json!(value.transaction_start_timestamp_ms));
    if value.client_transaction_version != 0 {
        put("clientTransactionVersion", json!(value.client_transaction_version));
    }
    Value::Object(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_values_are_omitted() {
        let value = TransactionLogValue { producer_id: 7, ..TransactionLogValue::default() };
        assert_eq!(
            value_json(&value, 1).to_string(),
            r#"{"producerId":7,"producerEpoch":0,"transactionTimeoutMs":0,"transactionStatus":"Empty","transactionPartitions":[],"transactionLastUpdateTimestampMs":0,"transactionStartTimestampMs":0}"#
        );
        let value = TransactionLogValue {
            previous_producer_id: 5,
            client_transaction_version: 2,
            transaction_partitions: None,
            ..value
        };
        let text = value_json(&value, 1).to_string();
        assert!(text.starts_with(r#"{"producerId":7,"previousProducerId":5,"#), "{text}");
        assert!(text.contains(r#""transactionPartitions":null"#), "{text}");
        assert!(text.ends_with(r#""clientTransactionVersion":2}"#), "{text}");
    }
}
