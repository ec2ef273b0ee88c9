//! Kafka's formatters for internal topics: `OffsetsMessageFormatter` and others print the records of
//! one coordinator as JSON, and those of MirrorMaker print its records as Java does. Pure.

use bytes::Buf;
use kalda_client::ConsumedRecord;
use kalda_protocol::DecodeError;
use serde_json::{Value, json};

use crate::kafka::dump_log::group_json::Decoded;
use crate::kafka::dump_log::{group_json, remote_log, share_json, transaction_json};

/// A formatter for an internal topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum InternalTopic {
    /// The committed offsets in `__consumer_offsets`.
    Offsets,
    /// The classic groups in `__consumer_offsets`.
    GroupMetadata,
    /// The share groups in `__consumer_offsets`.
    ShareGroups,
    /// All records of `__transaction_state`.
    Transactions,
    /// All records of `__share_group_state`.
    ShareState,
    /// All records of `__remote_log_metadata`.
    RemoteLog,
    /// The translated offsets of MirrorMaker.
    MirrorCheckpoints,
    /// The heartbeats of MirrorMaker.
    MirrorHeartbeats,
    /// The pairs of offsets of MirrorMaker.
    MirrorOffsetSyncs,
}

impl InternalTopic {
    /// The formatter with this Java class, without its package.
    pub(crate) fn by_class(name: &str) -> Option<Self> {
        Some(match name {
            "OffsetsMessageFormatter" => Self::Offsets,
            "GroupMetadataMessageFormatter" => Self::GroupMetadata,
            "ShareGroupMessageFormatter" => Self::ShareGroups,
            "TransactionLogMessageFormatter" => Self::Transactions,
            "ShareGroupStateMessageFormatter" => Self::ShareState,
            "RemoteLogMetadataFormatter" => Self::RemoteLog,
            "CheckpointFormatter" => Self::MirrorCheckpoints,
            "HeartbeatFormatter" => Self::MirrorHeartbeats,
            "OffsetSyncFormatter" => Self::MirrorOffsetSyncs,
            _ => return None,
        })
    }

    /// Appends the record, or nothing if it is of another type.
    pub(crate) fn write(self, record: &ConsumedRecord, out: &mut Vec<u8>) -> Result<(), String> {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        if let Self::MirrorCheckpoints | Self::MirrorHeartbeats | Self::MirrorOffsetSyncs = self {
            let line = self.mirrored(key.unwrap_or_default(), value.unwrap_or_default());
            let line = line.ok_or_else(|| {
                format!("the record at offset {} was not written by MirrorMaker", record.offset)
            })?;
            out.extend_from_slice(line.as_bytes());
            out.push(b'\n');
            return Ok(());
        }
        if self == Self::RemoteLog {
            let (partition, offset) = (record.partition.partition, record.offset);
            let text = remote_log::text(value.unwrap_or_default()).map_err(|error| {
                format!("Could not read record at offset {offset} due to: {error}")
            })?;
            out.extend(
                format!("partition: {partition}, offset: {offset}, value: {text}\n").bytes(),
            );
            return Ok(());
        }
        let Some(key) = key else { return Ok(()) };
        let decoded = match self {
            Self::Transactions => transaction_json::decode(key, value),
            Self::ShareState => share_json::decode(key, value),
            _ => group_json::decode_outside(key, value),
        };
        let Decoded { record_type, key, value } = match decoded {
            Ok(decoded) => decoded,
            Err(DecodeError::UnknownRecordType { .. }) => return Ok(()),
            Err(error) => {
                let offset = record.offset;
                return Err(format!("Could not read record at offset {offset} due to: {error}"));
            }
        };
        let is_wanted = match self {
            Self::Offsets => matches!(record_type, 0 | 1),
            Self::GroupMetadata => record_type == 2,
            Self::ShareGroups => matches!(record_type, 10..=15),
            _ => true,
        };
        if is_wanted {
            let value = value
                .map_or(Value::Null, |(version, data)| json!({ "version": version, "data": data }));
            let json = json!({ "key": { "type": record_type, "data": key }, "value": value });
            // Kafka's formatters write no line separator.
            out.extend_from_slice(json.to_string().as_bytes());
        }
        Ok(())
    }

    /// `None` if the record is too short.
    fn mirrored(self, mut key: &[u8], mut value: &[u8]) -> Option<String> {
        let number = |from: &mut &[u8]| from.try_get_i64().ok();
        Some(match self {
            Self::MirrorCheckpoints => {
                let (group, partition) = (text(&mut key)?, partition(&mut key)?);
                // The version of the value.
                value.try_get_i16().ok()?;
                format!(
                    "Checkpoint{{consumerGroupId={group}, topicPartition={partition}, upstreamOffset={}, downstreamOffset={}, metadata={}}}",
                    number(&mut value)?,
                    number(&mut value)?,
                    text(&mut value)?
                )
            }
            Self::MirrorHeartbeats => {
                let (source, target) = (text(&mut key)?, text(&mut key)?);
                value.try_get_i16().ok()?;
                format!(
                    "Heartbeat{{sourceClusterAlias={source}, targetClusterAlias={target}, timestamp={}}}",
                    number(&mut value)?
                )
            }
            _ => format!(
                "OffsetSync{{topicPartition={}, upstreamOffset={}, downstreamOffset={}}}",
                partition(&mut key)?,
                number(&mut value)?,
                number(&mut value)?
            ),
        })
    }
}

fn text(from: &mut &[u8]) -> Option<String> {
    let length = usize::try_from(from.try_get_i16().ok()?).ok()?;
    let (text, rest) = from.split_at_checked(length)?;
    *from = rest;
    Some(String::from_utf8_lossy(text).into_owned())
}

fn partition(from: &mut &[u8]) -> Option<String> {
    let topic = text(from)?;
    Some(format!("{topic}-{}", from.try_get_i32().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kalda_model::{LeaderEpoch, Offset, TopicPartition};
    use kalda_protocol::stored::group::{GroupMetadataKey, OffsetCommitKey, OffsetCommitValue};
    use kalda_protocol::stored::share::ShareSnapshotKey;
    use kalda_protocol::stored::{encode_key, encode_versioned};
    use kalda_records::TimestampType;

    fn shown(formatter: &str, key: &[u8], value: Option<&[u8]>) -> Result<String, String> {
        let record = ConsumedRecord {
            partition: TopicPartition::new("t", 0),
            offset: Offset(7),
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            leader_epoch: LeaderEpoch(0),
            key: Some(key.to_vec().into()),
            value: value.map(|value| value.to_vec().into()),
            headers: Vec::new(),
        };
        let mut out = Vec::new();
        let formatter = InternalTopic::by_class(formatter).unwrap();
        formatter.write(&record, &mut out).map(|()| String::from_utf8(out).unwrap())
    }

    #[test]
    fn offsets_match_kafka() {
        let key = OffsetCommitKey { group: "g".to_owned(), topic: "t".to_owned(), partition: 0 };
        let key = encode_key(&key).unwrap();
        let value = OffsetCommitValue { offset: 4, commit_timestamp: 9, ..Default::default() };
        let value = encode_versioned(&value, 3).unwrap();
        assert_eq!(
            shown("OffsetsMessageFormatter", &key, Some(&value)).unwrap(),
            r#"{"key":{"type":1,"data":{"group":"g","topic":"t","partition":0}},"value":{"version":3,"data":{"offset":4,"leaderEpoch":-1,"metadata":"","commitTimestamp":9}}}"#
        );
        let deleted = shown("OffsetsMessageFormatter", &key, None).unwrap();
        assert!(deleted.ends_with(r#","value":null}"#), "{deleted}");
        assert_eq!(shown("GroupMetadataMessageFormatter", &key, Some(&value)).unwrap(), "");
        let error = shown("OffsetsMessageFormatter", &key, Some(&value[..5])).unwrap_err();
        assert!(error.starts_with("Could not read record at offset 7 due to: "), "{error}");
        assert_eq!(shown("OffsetsMessageFormatter", &[0, 99, 0], None).unwrap(), "");
    }

    #[test]
    fn every_formatter_selects_its_records() {
        let group = encode_key(&GroupMetadataKey { group: "g".to_owned() }).unwrap();
        let json = r#"{"key":{"type":2,"data":{"group":"g"}},"value":null}"#;
        assert_eq!(shown("GroupMetadataMessageFormatter", &group, None).unwrap(), json);
        assert_eq!(shown("ShareGroupMessageFormatter", &group, None).unwrap(), "");
        let topic_id = kalda_model::Uuid::ONE;
        let share = ShareSnapshotKey { group_id: "g".to_owned(), topic_id, partition: 1 };
        assert_eq!(
            shown("ShareGroupStateMessageFormatter", &encode_key(&share).unwrap(), None).unwrap(),
            r#"{"key":{"type":0,"data":{"groupId":"g","topicId":"AAAAAAAAAAAAAAAAAAAAAQ","partition":1}},"value":null}"#
        );
    }

    #[test]
    fn records_of_mirror_maker_match_java() {
        let key = b"\0\x01g\0\x01t\0\0\0\x02";
        let value = [&[0, 0][..], &5_i64.to_be_bytes(), &6_i64.to_be_bytes(), b"\0\0"].concat();
        assert_eq!(
            shown("CheckpointFormatter", key, Some(&value)).unwrap(),
            "Checkpoint{consumerGroupId=g, topicPartition=t-2, upstreamOffset=5, downstreamOffset=6, metadata=}\n"
        );
        let error = shown("CheckpointFormatter", key, Some(b"x")).unwrap_err();
        assert!(error.contains("offset 7 was not written by MirrorMaker"), "{error}");
    }
}
