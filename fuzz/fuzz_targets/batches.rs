//! Record batches within the inputs of other targets.

use kalda_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use kalda_records::compression::compress;
use kalda_records::{
    BATCH_OVERHEAD, BatchBuilder, BatchOptions, Compression, EndTxnMarker, LOG_OVERHEAD, NewHeader,
    Producer, crc32c,
};

const LENGTH_AT: usize = 8;
const CRC_AT: usize = 17;
const ATTRIBUTES_AT: usize = 21;

/// Two batches of a transaction and its marker, with seven offsets from `base` on.
pub fn samples(base: i64) -> [Vec<u8>; 3] {
    [(0, 0), (3, 3), (6, -1)].map(|(delta, base_sequence)| {
        let is_control = base_sequence < 0;
        let mut batch = BatchBuilder::new(BatchOptions {
            producer: Producer { id: ProducerId(7), epoch: ProducerEpoch(1), base_sequence },
            base_offset: Offset(base + delta),
            leader_epoch: LeaderEpoch(0),
            is_transactional: true,
            is_control,
            ..BatchOptions::default()
        });
        if is_control {
            let marker = EndTxnMarker { committed: false, coordinator_epoch: 0 };
            batch.append(9, Some(&marker.key()), Some(&marker.value()), &[]);
        } else {
            let header = [NewHeader { key: "h", value: Some(b"a 1") }];
            batch.append(5, Some(b"eu-1"), Some(br#"{"a":[1,{"b":"X"}],"n":12.5e1}"#), &header);
            batch.append(7, Some(b"eu-2"), None, &[]);
            batch.append(6, Some(b"us"), Some(b"\0\0\0\0\x01{\"n\":7}"), &header);
        }
        batch.build().expect("nothing is compressed").to_vec()
    })
}

/// Compresses the payload with the codec in the attributes, and corrects length and CRC.
pub fn repair(plain: &[u8]) -> Vec<u8> {
    let Some((header, payload)) = plain.split_at_checked(BATCH_OVERHEAD) else {
        return plain.to_vec();
    };
    let mut batch = header.to_vec();
    match Compression::from_id(header[ATTRIBUTES_AT + 1] & 7) {
        None | Some(Compression::None) => batch.extend_from_slice(payload),
        Some(codec) => compress(codec, None, payload, &mut batch).expect("any bytes compress"),
    }
    let length = (batch.len() - LOG_OVERHEAD) as u32;
    batch[LENGTH_AT..][..4].copy_from_slice(&length.to_be_bytes());
    let crc = crc32c(&batch[ATTRIBUTES_AT..]);
    batch[CRC_AT..][..4].copy_from_slice(&crc.to_be_bytes());
    batch
}
