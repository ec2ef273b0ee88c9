//! The producer ids of restored batches.
//!
//! A leader drops a batch as a duplicate if it knows its producer id and sequence. So no producer of
//! the target may ever have the id of a restored batch. The ids stay the same if the target has not
//! given out any of them. Otherwise they move to ids that it reserves.

use std::collections::BTreeSet;

use bytes::Bytes;
use kalda_client::Admin;
use kalda_model::ProducerId;
use kalda_records::{BatchView, Producer, with_producer};

use crate::Result;
use crate::error::refuse;
use crate::manifest::PRODUCER_BLOCK;
use crate::producer_ids;

pub(super) struct ProducerIds {
    /// The blocks of ids in the backup, in order.
    blocks: Vec<i64>,
    /// The id at which the blocks begin in the target, one after the other, if they move.
    pub(super) moved_to: Option<i64>,
}

impl ProducerIds {
    pub(super) fn new(blocks: BTreeSet<i64>, moved_to: Option<i64>) -> Self {
        Self { blocks: blocks.into_iter().collect(), moved_to }
    }

    pub(super) async fn reserve(admin: &Admin, blocks: BTreeSet<i64>) -> Result<Self> {
        let Some((&lowest, &highest)) = blocks.first().zip(blocks.last()) else {
            producer_ids::retire(admin, 0).await?;
            return Ok(Self::new(blocks, None));
        };
        let reserve = async |first, blocks: i64| {
            producer_ids::reserve(admin, first, blocks.saturating_mul(PRODUCER_BLOCK)).await
        };
        let kept =
            reserve(Some(lowest.saturating_mul(PRODUCER_BLOCK)), highest - lowest + 1).await?;
        producer_ids::retire(admin, highest.saturating_mul(PRODUCER_BLOCK)).await?;
        if kept.is_some() {
            return Ok(Self::new(blocks, None));
        }
        match reserve(None, blocks.len() as i64).await? {
            None => refuse("the cluster has no producer ids left"),
            moved_to => Ok(Self::new(blocks, moved_to)),
        }
    }

    pub(super) fn apply(&self, batch: Bytes) -> std::result::Result<Bytes, String> {
        let view = BatchView::new(&batch).map_err(|error| error.to_string())?;
        let id = view.producer_id().own().0;
        let Some(first) = self.moved_to.filter(|_| id >= 0) else { return Ok(batch) };
        let rank = self.blocks.binary_search(&(id / PRODUCER_BLOCK));
        let rank = rank.map_err(|_| "its manifest lacks a producer")? as i64;
        let moved = ProducerId(first + rank * PRODUCER_BLOCK + id % PRODUCER_BLOCK);
        let id = view.producer_id().with_own(moved).ok_or("its new producer id is too high")?;
        let producer =
            Producer { id, epoch: view.producer_epoch(), base_sequence: view.base_sequence() };
        Ok(with_producer(&batch, producer))
    }
}
