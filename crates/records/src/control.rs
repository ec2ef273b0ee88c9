//! Control records, which brokers and controllers write.
//!
//! The key is `version i16, type i16`, the value a small versioned message. Transaction markers are
//! encoded and decoded here, because storage needs them. Raft decodes the records of the metadata
//! quorum; this module only has their types.

/// The type of a control record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ControlType {
    /// The end of an aborted transaction.
    Abort,
    /// The end of a committed transaction.
    Commit,
    /// The quorum has a new leader.
    LeaderChange,
    /// The first record of a metadata snapshot.
    SnapshotHeader,
    /// The last record of a metadata snapshot.
    SnapshotFooter,
    /// The `kraft.version` of the quorum (KIP-853).
    KRaftVersion,
    /// The voters of the quorum (KIP-853).
    KRaftVoters,
    /// A type of a newer version.
    Unknown(i16),
}

impl ControlType {
    /// The number in the record key.
    #[must_use]
    pub fn id(self) -> i16 {
        match self {
            Self::Abort => 0,
            Self::Commit => 1,
            Self::LeaderChange => 2,
            Self::SnapshotHeader => 3,
            Self::SnapshotFooter => 4,
            Self::KRaftVersion => 5,
            Self::KRaftVoters => 6,
            Self::Unknown(id) => id,
        }
    }

    /// Decodes the key of a control record. `None` if it is too short or its version is negative.
    #[must_use]
    pub fn from_key(key: &[u8]) -> Option<Self> {
        let (version, id) = (key.get(..2)?, key.get(2..4)?);
        if i16::from_be_bytes([version[0], version[1]]) < 0 {
            return None;
        }
        Some(match i16::from_be_bytes([id[0], id[1]]) {
            0 => Self::Abort,
            1 => Self::Commit,
            2 => Self::LeaderChange,
            3 => Self::SnapshotHeader,
            4 => Self::SnapshotFooter,
            5 => Self::KRaftVersion,
            6 => Self::KRaftVoters,
            id => Self::Unknown(id),
        })
    }

    /// Encodes the key of the control record.
    #[must_use]
    pub fn to_key(self) -> [u8; 4] {
        let [high, low] = self.id().to_be_bytes();
        [0, 0, high, low]
    }
}

/// A transaction marker (`EndTxnMarker`, version 0).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EndTxnMarker {
    /// Whether the transaction was committed.
    pub committed: bool,
    /// The epoch of the transaction coordinator.
    pub coordinator_epoch: i32,
}

impl EndTxnMarker {
    /// The marker in a batch, if it has one.
    #[must_use]
    pub fn of(batch: &crate::BatchView<'_>) -> Option<Self> {
        let record = batch.is_control().then(|| batch.records().next())??.ok()?;
        Self::parse(record.key?, record.value?)
    }

    /// Decodes a control record. `None` if it is not a transaction marker.
    #[must_use]
    pub fn parse(key: &[u8], value: &[u8]) -> Option<Self> {
        let committed = match ControlType::from_key(key)? {
            ControlType::Commit => true,
            ControlType::Abort => false,
            _ => return None,
        };
        let version = i16::from_be_bytes(value.get(..2)?.try_into().ok()?);
        let epoch = i32::from_be_bytes(value.get(2..6)?.try_into().ok()?);
        (version >= 0).then_some(Self { committed, coordinator_epoch: epoch })
    }

    /// The record key.
    #[must_use]
    pub fn key(self) -> [u8; 4] {
        if self.committed { ControlType::Commit } else { ControlType::Abort }.to_key()
    }

    /// The record value.
    #[must_use]
    pub fn value(self) -> [u8; 6] {
        let mut value = [0; 6];
        value[2..].copy_from_slice(&self.coordinator_epoch.to_be_bytes());
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markers_round_trip_and_unknown_types_are_kept() {
        for committed in [true, false] {
            let marker = EndTxnMarker { committed, coordinator_epoch: 7 };
            assert_eq!(EndTxnMarker::parse(&marker.key(), &marker.value()), Some(marker));
        }
        assert_eq!(ControlType::from_key(&[0, 0, 0, 9]), Some(ControlType::Unknown(9)));
        assert_eq!(ControlType::from_key(&[0, 0, 0]), None);
        assert_eq!(EndTxnMarker::parse(&[0, 0, 0, 2], &[0; 6]), None);
        assert_eq!(EndTxnMarker::parse(&[0, 0, 0, 1], &[0; 5]), None);
    }
}
