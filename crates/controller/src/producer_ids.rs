//! AllocateProducerIds (key 67): brokers get producer ids in blocks, so that only one id in a
//! thousand needs a record (KIP-730).

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::allocate_producer_ids::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse,
};
use kalda_protocol::stored::metadata::{MetadataRecord, ProducerIdsRecord};

use crate::{Controller, Decision};

/// The number of ids in a block.
pub const PRODUCER_ID_BLOCK_LEN: i32 = 1000;
/// Imports leave half of all ids to producers.
const RESERVED_ID_MAX: i64 = i64::MAX / 2;

impl Controller<'_> {
    /// Allocates the next block to a broker.
    #[must_use]
    pub fn allocate_producer_ids(
        &self,
        request: &AllocateProducerIdsRequest,
    ) -> Decision<AllocateProducerIdsResponse> {
        let (first, count) = match wanted(request, self.image.next_producer_id) {
            Ok(wanted) => wanted,
            Err(code) => return refused(code),
        };
        let checked = self.check_broker_epoch(request.broker_id, request.broker_epoch);
        let next = first.checked_add(count);
        let next_producer_id = match (checked, next) {
            (Ok(()), Some(next)) => next,
            (Err(code), _) => return refused(code),
            (Ok(()), None) => return refused(ErrorCode::UnknownServerError),
        };
        let record = ProducerIdsRecord {
            broker_id: request.broker_id,
            broker_epoch: request.broker_epoch,
            next_producer_id,
        };
        let response = AllocateProducerIdsResponse {
            producer_id_start: first,
            producer_id_len: i32::try_from(count).unwrap_or(i32::MAX),
            kalda_count: request.kalda_count,
            ..AllocateProducerIdsResponse::default()
        };
        Decision { records: vec![MetadataRecord::ProducerIds(record)], response }
    }
}

/// The first id and the number of ids. An import can keep its ids only if none of them is in use.
fn wanted(request: &AllocateProducerIdsRequest, unused: i64) -> Result<(i64, i64), ErrorCode> {
    let first = if request.kalda_first < 0 { unused } else { request.kalda_first };
    match request.kalda_count {
        0 => Ok((unused, i64::from(PRODUCER_ID_BLOCK_LEN))),
        count if count < 0 || first.saturating_add(count) > RESERVED_ID_MAX => {
            Err(ErrorCode::InvalidRequest)
        }
        _ if first < unused => Err(ErrorCode::DuplicateResource),
        count => Ok((first, count)),
    }
}

fn refused(code: ErrorCode) -> Decision<AllocateProducerIdsResponse> {
    let response = AllocateProducerIdsResponse {
        error_code: code.code(),
        ..AllocateProducerIdsResponse::default()
    };
    Decision { records: Vec::new(), response }
}
