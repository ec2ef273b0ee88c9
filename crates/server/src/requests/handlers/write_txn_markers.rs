//! WriteTxnMarkers (key 27, v1–2): writes the end markers of transactions to partitions that this
//! broker leads. Coordinators send it, and operators to abort a hanging transaction (KIP-664). v2
//! adds whether a marker has its own epoch (KIP-1228).
//!
//! Kalda adds [imports](super::import), which need the same rights.

use std::collections::BTreeMap;

use kalda_coordinator::TopicPartitions;
use kalda_model::{ProducerEpoch, ProducerId, WallMs};
use kalda_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use kalda_records::EndTxnMarker;

use crate::coordinators::transactions::{Marker, MarkersToWrite, Written, write_markers};
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for WriteTxnMarkersRequest {
    /// The markers are appended before the first wait, so they keep their order.
    const MAY_OVERLAP: bool = true;

    fn is_in_line(&self, _version: i16) -> bool {
        !self.kalda_imports.is_empty()
    }

    async fn handle(self, cx: &RequestContext) -> WriteTxnMarkersResponse {
        let markers: Vec<MarkersToWrite> = self.markers.into_iter().map(marker).collect();
        let written = write_markers(&cx.broker.coordinators, &markers).await;
        let results = markers
            .iter()
            .zip(written)
            .map(|(to_write, written)| result(to_write.marker.producer_id, written));
        let kalda_imports = super::import::import(&cx.broker, cx, &self.kalda_imports).await;
        WriteTxnMarkersResponse { markers: results.collect(), kalda_imports }
    }
}

fn marker(request: WritableTxnMarker) -> MarkersToWrite {
    let marker = Marker {
        producer_id: ProducerId(request.producer_id),
        producer_epoch: ProducerEpoch(request.producer_epoch),
        end: EndTxnMarker {
            committed: request.transaction_result,
            coordinator_epoch: request.coordinator_epoch,
        },
        // v1 does not have it: 0 has the weaker epoch check, so that an operator can end a hanging
        // transaction.
        transaction_version: i16::from(request.transaction_version),
        decided_ms: (request.kalda_decided_ms > 0).then_some(WallMs(request.kalda_decided_ms)),
    };
    let mut partitions = TopicPartitions::new();
    for topic in request.topics {
        partitions.entry(topic.name).or_default().extend(topic.partition_indexes);
    }
    MarkersToWrite { marker, partitions }
}

fn result(producer_id: ProducerId, written: Written) -> WritableTxnMarkerResult {
    let mut topics: BTreeMap<String, Vec<WritableTxnMarkerPartitionResult>> = BTreeMap::new();
    for (topic, partition_index, error) in written {
        topics
            .entry(topic)
            .or_default()
            .push(WritableTxnMarkerPartitionResult { partition_index, error_code: error.code() });
    }
    let topics = topics
        .into_iter()
        .map(|(name, partitions)| WritableTxnMarkerTopicResult { name, partitions });
    WritableTxnMarkerResult { producer_id: producer_id.0, topics: topics.collect() }
}
