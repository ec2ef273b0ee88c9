//! Gets records whose object is missing or damaged from a replica that still has them on its disk.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use kalda_model::{LeaderEpoch, Offset, ProducerId};
use kalda_partitions::hosted::Records;
use kalda_protocol::ErrorCode;
use kalda_storage::AbortedTxn;
use kalda_tier::{Block, Urgency};

use super::TierError;
use super::loads::{BlockKey, Decided, Loaded, Reader, Want};
use super::peers::{ANY_REPLICA, FETCH_BYTES, Position, Replica};

/// The isolation level with which a response lists aborted transactions.
const READ_COMMITTED: i8 = 1;

impl Reader {
    /// The batches from `from` on, or CORRUPT_MESSAGE if no replica has them.
    pub(super) fn rescued(
        &self,
        key: BlockKey,
        from: Offset,
    ) -> Result<Option<Arc<Loaded>>, ErrorCode> {
        let weight = self.weight_in_memory(FETCH_BYTES.unsigned_abs().into());
        let want = Want { cache: |it| &it.blocks, key, weight, urgency: Urgency::Now };
        self.get(
            want,
            |_| true,
            async move |this| {
                let image = this.tier.node.image();
                let topic = image.topics.by_id(this.hosted.topic_id);
                let known = topic.and_then(|topic| topic.partitions.get(&this.hosted.index));
                let others =
                    known.iter().flat_map(|it| it.isr.iter().map(|id| (*id, it.leader_epoch)));
                for (broker, leader_epoch) in others.filter(|(id, _)| *id != this.tier.node.id) {
                    let replica = Replica {
                        cluster: &this.tier.cluster,
                        broker,
                        topic: Arc::clone(&this.hosted.topic),
                        topic_id: this.hosted.topic_id,
                        index: this.hosted.index,
                        leader_epoch,
                    };
                    if let Ok(Some(loaded)) = read_local(&replica, from, leader_epoch).await {
                        return Ok(Arc::new(loaded));
                    }
                }
                Err(ErrorCode::CorruptMessage.into())
            },
        )
    }
}

async fn read_local(
    replica: &Replica<'_>,
    from: Offset,
    leader_epoch: LeaderEpoch,
) -> Result<Option<Loaded>, TierError> {
    // Otherwise it would read the same object.
    if replica.offset(Position::EarliestLocal, ANY_REPLICA).await? > from {
        return Ok(None);
    }
    let found = replica.fetch(from, READ_COMMITTED).await?;
    let (bytes, below) = (found.records.unwrap_or_default(), Offset(found.last_stable_offset));
    let block = Block::check(&bytes, &(Offset::ZERO..below), usize::MAX);
    // The response lists only transactions that reach `from`.
    let aborted = found.aborted_transactions.into_iter().flatten().map(|txn| AbortedTxn {
        producer_id: ProducerId(txn.producer_id),
        first_offset: Offset(txn.first_offset),
        last_offset: below,
        last_stable_offset: below,
    });
    let decided = Some(Arc::new(Decided { aborted: aborted.collect(), below, leader_epoch }));
    let has_records = block.end() > Some(from);
    let (records, reads) = (Records::Bytes(bytes), AtomicU32::new(0));
    Ok(has_records.then_some(Loaded { block, records, reads, decided }))
}
