//! Prints records of `__consumer_offsets` as JSON, in the format of Kafka's converters: the key
//! with its type, the value with its version, and the members' subscriptions and assignments
//! decoded.

use std::fmt::Debug;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use kalda_protocol::stored::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use kalda_protocol::stored::group::group_metadata::MemberMetadata;
use kalda_protocol::stored::group::{
    self as stored, GroupKey, GroupMetadataValue, OffsetCommitValue,
};
use kalda_protocol::stored::{decode_versioned, decode_versioned_lenient};
use kalda_protocol::{DecodeError, Message};
use kalda_records::RecordView;
use serde_json::{Map, Value, json};

/// The texts for a record's key and value; `None` if nothing is printed.
pub(super) type Texts = (String, Option<String>);

/// A decoded record of a coordinator.
pub(crate) struct Decoded {
    /// The number at the beginning of the key.
    pub(crate) record_type: i16,
    pub(crate) key: Value,
    /// The version and the data; `None` for a tombstone.
    pub(crate) value: Option<(i16, Value)>,
}

impl Decoded {
    /// Decodes a key and a value with the functions of one coordinator.
    pub(super) fn read<K>(
        (key, value): (&[u8], Option<&[u8]>),
        decode_key: impl FnOnce(Bytes) -> Result<K, DecodeError>,
        key_json: impl FnOnce(&K) -> Value,
        value_json: impl FnOnce(&K, Bytes, i16) -> Result<Value, DecodeError>,
    ) -> Result<Self, DecodeError> {
        let key = Bytes::copy_from_slice(key);
        let record_type = leading_number(&key);
        let key = decode_key(key)?;
        let value = value.map(|value| {
            let value = Bytes::copy_from_slice(value);
            let version = leading_number(&value);
            Ok((version, value_json(&key, value, version)?))
        });
        Ok(Self { record_type, key: key_json(&key), value: value.transpose()? })
    }
}

/// Decodes a record of `__consumer_offsets`, and the subscriptions and assignments in it.
pub(crate) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Decoded, DecodeError> {
    Decoded::read((key, value), GroupKey::decode, key_json, value_json)
}

/// Decodes a record of `__consumer_offsets`. Subscriptions and assignments stay bytes.
pub(crate) fn decode_outside(key: &[u8], value: Option<&[u8]>) -> Result<Decoded, DecodeError> {
    Decoded::read((key, value), GroupKey::decode, key_json, |key, value, version| match key {
        GroupKey::GroupMetadata(_) => Ok(group_json(&decode_versioned(value)?, version, false)),
        _ => value_json(key, value, version),
    })
}

/// The texts for a coordinator's record, which `decode` reads.
pub(super) fn texts(
    record: &RecordView<'_>,
    decode: impl FnOnce(&[u8], Option<&[u8]>) -> Result<Decoded, DecodeError>,
) -> Texts {
    let offset = record.offset;
    match decode(record.key.unwrap_or_default(), record.value) {
        Ok(Decoded { record_type, key, value }) => {
            let key = json!({ "type": record_type.to_string(), "data": key }).to_string();
            let value = value.map_or_else(
                || "<DELETE>".to_owned(),
                |(version, data)| {
                    json!({ "version": version.to_string(), "data": data }).to_string()
                },
            );
            (key, Some(value))
        }
        Err(DecodeError::UnknownRecordType { record_type, .. }) => {
            (format!("Unknown record type {record_type} at offset {offset}, skipping."), None)
        }
        Err(other) => (format!("Error at offset {offset}, skipping. {other}"), None),
    }
}

fn leading_number(bytes: &[u8]) -> i16 {
    bytes.first_chunk().map_or(-1, |number| i16::from_be_bytes(*number))
}

fn key_json(key: &GroupKey) -> Value {
    match key {
        GroupKey::OffsetCommit(key) => {
            json!({ "group": key.group, "topic": key.topic, "partition": key.partition })
        }
        GroupKey::GroupMetadata(key) => json!({ "group": key.group }),
        other => super::metadata_json::variant(&format!("{other:?}")),
    }
}

fn value_json(key: &GroupKey, value: Bytes, version: i16) -> Result<Value, DecodeError> {
    match key {
        GroupKey::LegacyOffsetCommit(_) | GroupKey::OffsetCommit(_) => {
            Ok(offset_json(&decode_versioned(value)?, version))
        }
        GroupKey::GroupMetadata(_) => Ok(group_json(&decode_versioned(value)?, version, true)),
        GroupKey::ConsumerGroupMetadata(_) => plain::<stored::ConsumerGroupMetadataValue>(value),
        GroupKey::ConsumerGroupMemberMetadata(_) => consumer_member_json(value),
        GroupKey::ConsumerGroupTargetAssignmentMetadata(_) => {
            plain::<stored::ConsumerGroupTargetAssignmentMetadataValue>(value)
        }
        GroupKey::ConsumerGroupTargetAssignmentMember(_) => {
            plain::<stored::ConsumerGroupTargetAssignmentMemberValue>(value)
        }
        GroupKey::ConsumerGroupCurrentMemberAssignment(_) => {
            plain::<stored::ConsumerGroupCurrentMemberAssignmentValue>(value)
        }
        GroupKey::ConsumerGroupRegularExpression(_) => {
            plain::<stored::ConsumerGroupRegularExpressionValue>(value)
        }
        GroupKey::ShareGroupMetadata(_) => plain::<stored::ShareGroupMetadataValue>(value),
        GroupKey::ShareGroupMemberMetadata(_) => {
            plain::<stored::ShareGroupMemberMetadataValue>(value)
        }
        GroupKey::ShareGroupTargetAssignmentMetadata(_) => {
            plain::<stored::ShareGroupTargetAssignmentMetadataValue>(value)
        }
        GroupKey::ShareGroupTargetAssignmentMember(_) => {
            plain::<stored::ShareGroupTargetAssignmentMemberValue>(value)
        }
        GroupKey::ShareGroupCurrentMemberAssignment(_) => {
            plain::<stored::ShareGroupCurrentMemberAssignmentValue>(value)
        }
        GroupKey::ShareGroupStatePartitionMetadata(_) => {
            plain::<stored::ShareGroupStatePartitionMetadataValue>(value)
        }
        GroupKey::StreamsGroupMetadata(_) => plain::<stored::StreamsGroupMetadataValue>(value),
        GroupKey::StreamsGroupMemberMetadata(_) => {
            plain::<stored::StreamsGroupMemberMetadataValue>(value)
        }
        GroupKey::StreamsGroupTopology(_) => plain::<stored::StreamsGroupTopologyValue>(value),
        GroupKey::StreamsGroupTargetAssignmentMetadata(_) => {
            plain::<stored::StreamsGroupTargetAssignmentMetadataValue>(value)
        }
        GroupKey::StreamsGroupTargetAssignmentMember(_) => {
            plain::<stored::StreamsGroupTargetAssignmentMemberValue>(value)
        }
        GroupKey::StreamsGroupCurrentMemberAssignment(_) => {
            plain::<stored::StreamsGroupCurrentMemberAssignmentValue>(value)
        }
        _ => Ok(Value::String(base64(&value))),
    }
}

/// A value without byte fields.
pub(super) fn plain<V: Message + Debug>(value: Bytes) -> Result<Value, DecodeError> {
    let value: V = decode_versioned(value)?;
    let mut json = super::metadata_json::structure(&format!("{value:?}"));
    omit_defaults(&mut json);
    Ok(json)
}

/// Tagged fields that have their default are not printed, as are those that Kafka does not know.
fn omit_defaults(json: &mut Value) {
    let tagged = [
        ("assignmentTimestamp", json!(0)),
        ("assignmentEpochs", Value::Null),
        ("validatedTopologyEpoch", json!(-1)),
        ("lastAssignmentConfigs", Value::Null),
        ("storedDescriptionTopologyEpoch", json!(-1)),
        ("failedDescriptionTopologyEpoch", json!(-1)),
        ("deliveryCompleteCount", json!(-1)),
    ];
    match json {
        Value::Object(fields) => {
            fields.retain(|name, _| !name.starts_with("kalda"));
            fields.retain(|name, value| !tagged.iter().any(|(tag, it)| name == tag && value == it));
            fields.values_mut().for_each(omit_defaults);
        }
        Value::Array(items) => items.iter_mut().for_each(omit_defaults),
        _ => {}
    }
}

fn consumer_member_json(value: Bytes) -> Result<Value, DecodeError> {
    let member: stored::ConsumerGroupMemberMetadataValue = decode_versioned(value)?;
    let mut json = super::metadata_json::structure(&format!("{member:?}"));
    let Some(classic) = member.classic_member_metadata.as_ref() else { return Ok(json) };
    // The metadata of classic members is bytes, so the debug format cannot be used.
    let protocols = classic.supported_protocols.iter();
    let protocols = protocols
        .map(|protocol| json!({ "name": protocol.name, "metadata": base64(&protocol.metadata) }));
    json["classicMemberMetadata"] = json!({
        "sessionTimeoutMs": classic.session_timeout_ms,
        "supportedProtocols": protocols.collect::<Vec<_>>(),
    });
    Ok(json)
}

fn offset_json(value: &OffsetCommitValue, version: i16) -> Value {
    let mut data = Map::new();
    data.insert("offset".to_owned(), json!(value.offset));
    if version >= 3 {
        data.insert("leaderEpoch".to_owned(), json!(value.leader_epoch));
    }
    data.insert("metadata".to_owned(), json!(value.metadata));
    data.insert("commitTimestamp".to_owned(), json!(value.commit_timestamp));
    if version == 1 {
        data.insert("expireTimestamp".to_owned(), json!(value.expire_timestamp));
    }
    if version >= 4 && value.topic_id != kalda_model::Uuid::ZERO {
        data.insert("topicId".to_owned(), json!(value.topic_id.to_string()));
    }
    Value::Object(data)
}

fn group_json(value: &GroupMetadataValue, version: i16, is_deep: bool) -> Value {
    let mut data = Map::new();
    data.insert("protocolType".to_owned(), json!(value.protocol_type));
    data.insert("generation".to_owned(), json!(value.generation));
    data.insert("protocol".to_owned(), json!(value.protocol));
    data.insert("leader".to_owned(), json!(value.leader));
    if version >= 2 {
        data.insert("currentStateTimestamp".to_owned(), json!(value.current_state_timestamp));
    }
    let is_of_consumers = is_deep && value.protocol_type == "consumer";
    let members = value.members.iter().map(|member| member_json(member, version, is_of_consumers));
    data.insert("members".to_owned(), members.collect());
    Value::Object(data)
}

fn member_json(member: &MemberMetadata, version: i16, is_consumer: bool) -> Value {
    let mut data = Map::new();
    data.insert("memberId".to_owned(), json!(member.member_id));
    if version >= 3 {
        data.insert("groupInstanceId".to_owned(), json!(member.group_instance_id));
    }
    data.insert("clientId".to_owned(), json!(member.client_id));
    data.insert("clientHost".to_owned(), json!(member.client_host));
    if version >= 1 {
        data.insert("rebalanceTimeout".to_owned(), json!(member.rebalance_timeout));
    }
    data.insert("sessionTimeout".to_owned(), json!(member.session_timeout));
    // Data that cannot be decoded, or of another protocol type, is printed as base64.
    let read = |blob: &Bytes, decode: fn(&Bytes) -> Option<Value>| {
        let decoded = if is_consumer { decode(blob) } else { None };
        decoded.unwrap_or_else(|| Value::String(base64(blob)))
    };
    data.insert("subscription".to_owned(), read(&member.subscription, subscription_json));
    data.insert("assignment".to_owned(), read(&member.assignment, assignment_json));
    Value::Object(data)
}

fn subscription_json(blob: &Bytes) -> Option<Value> {
    let version = leading_number(blob);
    let decoded: ConsumerProtocolSubscription = decode_versioned_lenient(blob.clone()).ok()?;
    let mut data = Map::new();
    data.insert("topics".to_owned(), json!(decoded.topics));
    data.insert("userData".to_owned(), user_data(decoded.user_data.as_ref()));
    if version >= 1 {
        let owned = decoded.owned_partitions.iter();
        let owned = owned.map(|of| json!({ "topic": of.topic, "partitions": of.partitions }));
        data.insert("ownedPartitions".to_owned(), owned.collect());
    }
    if version >= 2 {
        data.insert("generationId".to_owned(), json!(decoded.generation_id));
    }
    if version >= 3 {
        data.insert("rackId".to_owned(), json!(decoded.rack_id));
    }
    Some(Value::Object(data))
}

fn assignment_json(blob: &Bytes) -> Option<Value> {
    let decoded: ConsumerProtocolAssignment = decode_versioned_lenient(blob.clone()).ok()?;
    let assigned = decoded.assigned_partitions.iter();
    let assigned = assigned.map(|of| json!({ "topic": of.topic, "partitions": of.partitions }));
    let assigned: Vec<Value> = assigned.collect();
    Some(json!({
        "assignedPartitions": assigned,
        "userData": user_data(decoded.user_data.as_ref()),
    }))
}

fn user_data(bytes: Option<&Bytes>) -> Value {
    bytes.map_or(Value::Null, |bytes| Value::String(base64(bytes)))
}

/// Base64 with padding, as Jackson encodes bytes.
fn base64(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kalda_model::Offset;
    use kalda_protocol::stored::consumer_protocol::assignment::TopicPartition;
    use kalda_protocol::stored::group::{GroupMetadataKey, OffsetCommitKey};
    use kalda_protocol::stored::{encode_key, encode_versioned};
    use kalda_records::{BatchBuilder, BatchOptions, BatchView, RecordIter};

    fn texts(key: &[u8], value: Option<&[u8]>) -> (String, Option<String>) {
        let options = BatchOptions { base_offset: Offset(7), ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        builder.append(0, Some(key), value, &[]);
        let bytes = builder.build().unwrap();
        let batch = BatchView::new(&bytes).unwrap();
        let only = RecordIter::new(batch.payload(), &batch.header()).next().unwrap().unwrap();
        super::texts(&only, decode)
    }

    fn offset_key() -> Bytes {
        let (group, topic) = ("g1".to_owned(), "foo".to_owned());
        encode_key(&OffsetCommitKey { group, topic, partition: 0 }).unwrap()
    }

    #[test]
    fn offset_commits_match_kafka() {
        let value = OffsetCommitValue {
            offset: 4,
            leader_epoch: 0,
            commit_timestamp: 1_795_223_968_984,
            ..Default::default()
        };
        let (key, payload) = texts(&offset_key(), Some(&encode_versioned(&value, 4).unwrap()));
        assert_eq!(key, r#"{"type":"1","data":{"group":"g1","topic":"foo","partition":0}}"#);
        assert_eq!(
            payload.unwrap(),
            r#"{"version":"4","data":{"offset":4,"leaderEpoch":0,"metadata":"","commitTimestamp":1795223968984}}"#
        );
        assert_eq!(texts(&offset_key(), None).1.unwrap(), "<DELETE>");
    }

    #[test]
    fn subscriptions_and_assignments_are_decoded() {
        let subscription =
            ConsumerProtocolSubscription { topics: vec!["foo".into()], ..Default::default() };
        let topic = TopicPartition { topic: "foo".into(), partitions: vec![0, 1] };
        let assignment =
            ConsumerProtocolAssignment { assigned_partitions: vec![topic], user_data: None };
        let member = MemberMetadata {
            member_id: "m".into(),
            client_id: "c".into(),
            client_host: "/h".into(),
            rebalance_timeout: 3,
            session_timeout: 4,
            subscription: encode_versioned(&subscription, 3).unwrap(),
            assignment: encode_versioned(&assignment, 3).unwrap(),
            ..Default::default()
        };
        let value = GroupMetadataValue {
            protocol_type: "consumer".into(),
            generation: 1,
            protocol: Some("range".into()),
            leader: Some("m".into()),
            current_state_timestamp: 5,
            members: vec![member],
        };
        let key = encode_key(&GroupMetadataKey { group: "g1".into() }).unwrap();
        let (key, payload) = texts(&key, Some(&encode_versioned(&value, 3).unwrap()));
        assert_eq!(key, r#"{"type":"2","data":{"group":"g1"}}"#);
        assert_eq!(
            payload.unwrap(),
            r#"{"version":"3","data":{"protocolType":"consumer","generation":1,"protocol":"range","leader":"m","currentStateTimestamp":5,"members":[{"memberId":"m","groupInstanceId":null,"clientId":"c","clientHost":"/h","rebalanceTimeout":3,"sessionTimeout":4,"subscription":{"topics":["foo"],"userData":null,"ownedPartitions":[],"generationId":-1,"rackId":null},"assignment":{"assignedPartitions":[{"topic":"foo","partitions":[0,1]}],"userData":null}}]}}"#
        );
    }

    #[test]
    fn unknown_and_damaged_records_are_reported() {
        let unknown = ("Unknown record type 99 at offset 7, skipping.".to_owned(), None);
        assert_eq!(texts(&[0, 99, 0], Some(b"x")), unknown);
        let (key, payload) = texts(&offset_key(), Some(&[0, 4, 1]));
        assert!(key.starts_with("Error at offset 7, skipping. "), "{key}");
        assert_eq!(payload, None);
    }

    #[test]
    fn bytes_are_base64() {
        let coded = ["", "f", "fo", "foo", "foob"].map(|text| base64(text.as_bytes()));
        assert_eq!(coded, ["", "Zg==", "Zm8=", "Zm9v", "Zm9vYg=="]);
    }
}
