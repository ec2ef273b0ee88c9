//! Uploads the batches of a restore into a diskless topic. Each import is large, and gets an object of its own.

use std::sync::Arc;

use bytes::Bytes;
use kalda_net::task::spawn_local;
use kalda_partitions::HostedPartition;
use kalda_records::ImportedBatches;
use kalda_records::placeholder::{Keeps, ObjectId};
use kalda_tier::diskless::Expected;

use super::{UPLOAD_TIME_MAX, at_end, upload};
use crate::replicas::tier::Tier;

/// An object that may still get placeholders.
pub(crate) struct Unsettled {
    tier: Arc<Tier>,
    id: ObjectId,
}

impl Tier {
    /// Stores the batches that have records, and puts placeholders in their place. The caller must append them before
    /// it drops the result. After an error, the import can be repeated.
    pub(crate) async fn upload_import(
        self: &Arc<Self>,
        hosted: &HostedPartition,
        batches: &mut ImportedBatches,
    ) -> Result<Option<Unsettled>, String> {
        let end = at_end(hosted).ok_or("the partition waits for its disk")?;
        let stored =
            batches.views().enumerate().filter(|(_, it)| !it.is_control() && it.count() > 0);
        let stored: Vec<_> = stored
            .map(|(at, it)| {
                (
                    Expected { offset: it.base_offset(), ..end },
                    at,
                    Bytes::copy_from_slice(it.bytes()),
                )
            })
            .collect();
        if stored.is_empty() {
            return Ok(None);
        }
        let is_compacted = hosted.log_config().cleanup_policy.compact;
        let keeps = if is_compacted { Keeps::Keys } else { Keeps::Nothing };
        let unsettled = self.begin_object().ok_or("the broker is starting or stopping")?;
        let (tier, contents) = (Arc::clone(self), vec![(unsettled.id, keeps, stored)]);
        let uploaded = spawn_local(async move {
            tokio::time::timeout(UPLOAD_TIME_MAX, upload(&tier, contents)).await
        });
        let Ok(Ok(placeholders)) = uploaded.await else {
            return Err("the object store does not respond in time".to_owned());
        };
        let mut placeholders = placeholders.map_err(|error| error.to_string())?;
        // After a failed upload of producers, all objects count as settled.
        if !self.diskless.queue.lock().unsettled.contains(&unsettled.id) || !hosted.is_diskless() {
            return Err("the upload was given up".to_owned());
        }
        // A batch that can have no placeholder, such as one without keys in a compacted topic, goes to the disk.
        batches.replace(|at| Some(placeholders.remove(&at)?.ok()?.0.to_bytes()));
        Ok(Some(unsettled))
    }

    fn begin_object(self: &Arc<Self>) -> Option<Unsettled> {
        let mut queue = self.diskless.queue.lock();
        if queue.is_closed || self.node.epoch().0 < 0 {
            return None;
        }
        let id = self.object(queue.next_number);
        queue.next_number += 1;
        queue.unsettled.insert(id);
        Some(Unsettled { tier: Arc::clone(self), id })
    }
}

impl Drop for Unsettled {
    fn drop(&mut self) {
        self.tier.diskless.queue.lock().unsettled.remove(&self.id);
    }
}
