//! Encodes and decodes batches of the metadata log.

use bytes::{Bytes, BytesMut};
use kalda_model::{BrokerId, LeaderEpoch, Offset, Uuid, WallMs};
use kalda_protocol::stored::metadata::MetadataRecord;
use kalda_protocol::stored::raft::voters as wire;
use kalda_protocol::stored::raft::{
    ControlRecord, KRaftVersionRecord, LeaderChangeMessage, VotersRecord, leader_change,
};
use kalda_records::{BatchBuilder, BatchIter, BatchOptions, BatchView, ControlType};

use crate::quorum::{Batch, Body, Control, ReplicaKey, Voter, VoterEndpoint, VoterSet};

/// Encodes metadata records in the record versions of `metadata_version`.
pub(crate) fn data_batch(
    records: &[MetadataRecord],
    metadata_version: i16,
    base_offset: Offset,
    epoch: LeaderEpoch,
    now_ms: WallMs,
) -> std::io::Result<Bytes> {
    let mut batch = BatchBuilder::new(BatchOptions {
        base_offset,
        leader_epoch: epoch,
        ..BatchOptions::default()
    });
    for record in records {
        let value = record.encode_value_at(metadata_version).map_err(std::io::Error::other)?;
        batch.append(now_ms.0, None, Some(&value), &[]);
    }
    batch.build()
}

/// Encodes control records.
pub(crate) fn control_batch(
    records: &[ControlRecord],
    base_offset: Offset,
    epoch: LeaderEpoch,
    now_ms: WallMs,
) -> std::io::Result<Bytes> {
    let mut batch = BatchBuilder::new(BatchOptions {
        base_offset,
        leader_epoch: epoch,
        is_control: true,
        ..BatchOptions::default()
    });
    for record in records {
        let value = record.encode_value().map_err(std::io::Error::other)?;
        batch.append(now_ms.0, Some(&record.encode_key()), Some(&value), &[]);
    }
    batch.build()
}

/// The bytes of a batch from the quorum.
pub(super) fn encode(batch: &Batch, now_ms: WallMs) -> std::io::Result<Bytes> {
    match (&batch.encoded, &batch.body) {
        (Some(bytes), _) | (None, Body::Data(bytes)) => Ok(bytes.clone()),
        (None, Body::Control(controls)) => {
            let records: Vec<_> = controls.iter().map(control_record).collect();
            control_batch(&records, batch.base_offset, batch.epoch, now_ms)
        }
    }
}

/// Decodes the batches in a part of the log. An incomplete batch at the end is ignored.
///
/// # Errors
/// A batch is damaged, or a control record cannot be decoded.
pub fn decode_batches(bytes: &Bytes) -> Result<Vec<Batch>, String> {
    let mut batches = Vec::new();
    let mut at = 0;
    for view in BatchIter::new(bytes) {
        let view = match view {
            Ok(view) => view,
            Err(kalda_records::MalformedBatch::Incomplete { .. }) => break,
            Err(error) => return Err(error.to_string()),
        };
        if !view.is_intact() {
            return Err(format!("the batch at offset {} is damaged", view.base_offset()));
        }
        let encoded = bytes.slice(at..at + view.size());
        at += view.size();
        batches.push(batch_of(&view, encoded)?);
    }
    Ok(batches)
}

/// Converts a batch to the form that the quorum uses.
pub(crate) fn batch_of(view: &BatchView<'_>, encoded: Bytes) -> Result<Batch, String> {
    let record_count = view.next_offset().0 - view.base_offset().0;
    let (body, encoded) = if view.is_control() {
        (Body::Control(controls_of(view)?), Some(encoded))
    } else {
        (Body::Data(encoded), None)
    };
    let (base_offset, epoch) = (view.base_offset(), view.leader_epoch());
    Ok(Batch { base_offset, record_count, epoch, body, encoded })
}

fn controls_of(view: &BatchView<'_>) -> Result<Vec<Control>, String> {
    control_records(view)?.into_iter().map(|record| control(&record)).collect()
}

/// The control records of a batch.
pub(crate) fn control_records(view: &BatchView<'_>) -> Result<Vec<ControlRecord>, String> {
    let mut records = Vec::new();
    for record in view.records() {
        let record = record.map_err(|error| error.to_string())?;
        let part = |bytes: Option<&[u8]>| Bytes::copy_from_slice(bytes.unwrap_or_default());
        let decoded = ControlRecord::decode(part(record.key), part(record.value));
        records.push(decoded.map_err(|error| format!("record {}: {error}", record.offset))?);
    }
    Ok(records)
}

fn control(record: &ControlRecord) -> Result<Control, String> {
    match record {
        ControlRecord::LeaderChange(change) => {
            let key = |voter: &leader_change::Voter| ReplicaKey {
                id: BrokerId(voter.voter_id),
                directory: known(voter.voter_directory_id),
            };
            Ok(Control::LeaderChange {
                leader: BrokerId(change.leader_id),
                voters: change.voters.iter().map(key).collect(),
                granting: change.granting_voters.iter().map(|it| BrokerId(it.voter_id)).collect(),
            })
        }
        ControlRecord::Voters(record) => Ok(Control::Voters(voter_set(record))),
        ControlRecord::KRaftVersion(record) => Ok(Control::KRaftVersion(record.kraft_version)),
        ControlRecord::SnapshotHeader(_) | ControlRecord::SnapshotFooter(_) => {
            Err("a record of a snapshot is in the log".to_owned())
        }
    }
}

/// Converts a control record for encoding. It always gets version 0, for every `kraft.version`,
/// because Kafka reads no other version (`ControlRecordUtils`).
pub(crate) fn control_record(control: &Control) -> ControlRecord {
    match control {
        Control::LeaderChange { leader, voters, granting } => {
            let voter = |id: &BrokerId| leader_change::Voter {
                voter_id: id.0,
                ..leader_change::Voter::default()
            };
            ControlRecord::LeaderChange(LeaderChangeMessage {
                version: 0,
                leader_id: leader.0,
                voters: voters.iter().map(|key| voter(&key.id)).collect(),
                granting_voters: granting.iter().map(voter).collect(),
            })
        }
        Control::Voters(voters) => ControlRecord::Voters(voters_record(voters)),
        Control::KRaftVersion(version) => {
            ControlRecord::KRaftVersion(KRaftVersionRecord { version: 0, kraft_version: *version })
        }
    }
}

/// Whether Kafka fails to read this batch. Earlier releases of Kalda wrote the voters' directories
/// into LeaderChange records, which needs version 1.
pub(super) fn is_unreadable_for_kafka(batch: &Batch) -> bool {
    let Body::Control(records) = &batch.body else { return false };
    batch.encoded.is_some()
        && records.iter().any(|record| match record {
            Control::LeaderChange { voters, .. } => {
                voters.iter().any(|key| key.directory.is_some())
            }
            Control::Voters(_) | Control::KRaftVersion(_) => false,
        })
}

/// Encodes a voter set.
pub(crate) fn voters_record(voters: &VoterSet) -> VotersRecord {
    let voter = |voter: &Voter| wire::Voter {
        voter_id: voter.key.id.0,
        voter_directory_id: voter.key.directory.unwrap_or(Uuid::ZERO),
        endpoints: voter.endpoints.iter().map(endpoint).collect(),
        kraft_version_feature: wire::KRaftVersionFeature {
            min_supported_version: voter.kraft_versions.0,
            max_supported_version: voter.kraft_versions.1,
        },
    };
    VotersRecord { version: 0, voters: voters.iter().map(voter).collect() }
}

fn endpoint(endpoint: &VoterEndpoint) -> wire::Endpoint {
    wire::Endpoint {
        name: endpoint.listener.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
    }
}

/// Decodes a voter set.
pub(crate) fn voter_set(record: &VotersRecord) -> VoterSet {
    let endpoint = |endpoint: &wire::Endpoint| VoterEndpoint {
        listener: endpoint.name.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
    };
    VoterSet::new(record.voters.iter().map(|voter| Voter {
        key: ReplicaKey {
            id: BrokerId(voter.voter_id),
            directory: known(voter.voter_directory_id),
        },
        endpoints: voter.endpoints.iter().map(endpoint).collect(),
        kraft_versions: (
            voter.kraft_version_feature.min_supported_version,
            voter.kraft_version_feature.max_supported_version,
        ),
    }))
}

fn known(directory: Uuid) -> Option<Uuid> {
    (directory != Uuid::ZERO).then_some(directory)
}

/// Decodes all records of a batch. An undecodable record is an error, because skipping it would
/// change the state of the cluster.
pub(crate) fn records_of(batch: &BatchView<'_>) -> Result<Vec<MetadataRecord>, String> {
    let mut records = Vec::new();
    for record in batch.records() {
        let record = record.map_err(|error| error.to_string())?;
        let value = record.value.ok_or_else(|| format!("record {} is null", record.offset))?;
        let decoded = MetadataRecord::decode_value(Bytes::copy_from_slice(value));
        records.push(decoded.map_err(|error| format!("record {}: {error}", record.offset))?);
    }
    Ok(records)
}

/// The metadata records in a batch of a Fetch response.
///
/// # Errors
/// The batch or one of its records cannot be decoded.
pub fn fetched_records(batch: &Batch) -> Result<Vec<MetadataRecord>, String> {
    let bytes = encode(batch, WallMs(0)).map_err(|error| error.to_string())?;
    let view = BatchView::new(&bytes).map_err(|error| error.to_string())?;
    if view.is_control() { Ok(Vec::new()) } else { records_of(&view) }
}

/// Joins encoded batches.
pub(crate) fn concatenate(batches: &[Bytes]) -> Bytes {
    match batches {
        [only] => only.clone(),
        several => {
            let mut all = BytesMut::new();
            several.iter().for_each(|bytes| all.extend_from_slice(bytes));
            all.freeze()
        }
    }
}

/// Whether a control batch ends a snapshot.
pub(crate) fn is_footer(view: &BatchView<'_>) -> bool {
    let keys = view.records().filter_map(Result::ok).filter_map(|record| record.key);
    keys.into_iter().any(|key| ControlType::from_key(key) == Some(ControlType::SnapshotFooter))
}
