//! Writes what a broker needs to judge a volume that returns: how new each log directory was, and when records were
//! erased (decision 55).

use std::cmp::Reverse;

use kalda_extensions::settings::ERASE_ORDERS;
use kalda_metadata::{ConfigResource, PartitionRegistration, ResourceType, VolumeNote};
use kalda_model::{BrokerId, Offset};
use kalda_protocol::messages::broker_heartbeat::BrokerHeartbeatRequest;
use kalda_protocol::stored::metadata::MetadataRecord;

use crate::Controller;

/// How many missing directories of a broker are remembered. Each start without a volume can add one.
const MISSING_MAX: usize = 32;
/// The stamps of a broker must fit into one setting.
const STAMPS_MAX: usize = 512;

impl Controller<'_> {
    /// The record for the stamps in a heartbeat, if one of them is new.
    pub(crate) fn store_stamps(&self, request: &BrokerHeartbeatRequest) -> Option<MetadataRecord> {
        // A controlled shutdown waits until all brokers have the newest record. They repeat their stamps.
        if self.image.brokers.values().any(|it| it.in_controlled_shutdown && !it.fenced) {
            return None;
        }
        let id = BrokerId(request.broker_id);
        let (mut stamps, mut has_new) = (self.image.directory_stamps(id), false);
        for stamp in request.kalda_stamps.iter().take(STAMPS_MAX - MISSING_MAX) {
            let offset = Offset(stamp.metadata_offset);
            // A stamp beyond the metadata is of another history.
            if stamps.get(&stamp.directory_id) < Some(&offset) && offset <= self.image.end_offset {
                stamps.insert(stamp.directory_id, offset);
                has_new = true;
            }
        }
        let mut stamps = Vec::from_iter(stamps);
        stamps.sort_by_key(|(_, offset)| Reverse(*offset));
        stamps.truncate(STAMPS_MAX.min(request.kalda_stamps.len() + MISSING_MAX));
        has_new.then(|| VolumeNote::stamps(id, &stamps))
    }

    /// Whether broker `id` can tell the log directory of its replica from an old copy of it.
    pub(crate) fn is_stamped(&self, partition: &PartitionRegistration, id: BrokerId) -> bool {
        self.image.directory_stamps(id).contains_key(&partition.directory_of(id))
    }

    /// The records for a topic that keeps only the erasures `orders`. A volume that is away has missed the others.
    pub(crate) fn remember_closed_erasures(
        &self,
        resource: &ConfigResource,
        orders: Option<&str>,
    ) -> Vec<MetadataRecord> {
        let stays = |order: &str| orders.unwrap_or_default().split(',').any(|it| it == order);
        let before = self.image.configs.value(resource, ERASE_ORDERS);
        let closes = resource.kind == ResourceType::Topic
            && before.is_some_and(|before| !before.split(',').all(stays));
        let Some(topic) = self.image.topics.by_name(&resource.name).filter(|_| closes) else {
            return Vec::new();
        };
        let of_deleted = self.image.volume_notes().filter(
            |note| matches!(note, VolumeNote::Erased(id) if self.image.topics.by_id(*id).is_none()),
        );
        let closed = VolumeNote::Erased(topic.id).record(Some(self.image.end_offset.to_string()));
        of_deleted.map(|note| note.record(None)).chain([closed]).collect()
    }
}
