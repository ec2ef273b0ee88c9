//! DescribeProducers (key 61, v0, KIP-664): the producers with state in a partition. Every replica
//! serves it.

use kalda_metadata::Image;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, ProducerState,
    TopicResponse,
};
use kalda_storage::Log;

use super::repeats::keep_few;
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for DescribeProducersRequest {
    fn normalize(&mut self, _version: i16, _: &Image) {
        keep_few(&mut self.topics, |topic| topic.name.clone());
        self.topics.iter_mut().for_each(|topic| keep_few(&mut topic.partition_indexes, |it| *it));
    }

    async fn handle(self, cx: &RequestContext) -> DescribeProducersResponse {
        let image = cx.broker.node.image();
        let topics = self.topics.into_iter().map(|topic| {
            let known = image.source_by_name(&topic.name);
            // A coordinator knows only the source, so a transaction in a view would look hanging.
            let is_view = known.is_some_and(|it| *it.name != *topic.name);
            let describe = |index: i32| {
                let known = known.ok_or(ErrorCode::UnknownTopicOrPartition)?;
                let hosted = cx.broker.replicas.partitions.find(known.id, index);
                let hosted = hosted.ok_or_else(|| cx.broker.node.why_not_hosted(known, index))?;
                hosted.with_log(|log, _| if is_view { Vec::new() } else { producers(log) })
            };
            let partitions = topic.partition_indexes.iter().map(|index| match describe(*index) {
                Ok(active_producers) => PartitionResponse {
                    partition_index: *index,
                    active_producers,
                    error_message: None,
                    ..PartitionResponse::default()
                },
                Err(error) => PartitionResponse {
                    partition_index: *index,
                    error_code: error.code(),
                    error_message: Some(error.message().to_owned()),
                    active_producers: Vec::new(),
                },
            });
            TopicResponse { partitions: partitions.collect(), name: topic.name }
        });
        let topics = topics.collect();
        DescribeProducersResponse { topics, ..DescribeProducersResponse::default() }
    }
}

fn producers(log: &Log) -> Vec<ProducerState> {
    let producers = log.producers().iter().map(|(id, entry)| ProducerState {
        producer_id: id.own().0,
        producer_epoch: i32::from(entry.epoch.0),
        last_sequence: entry.last_sequence(),
        last_timestamp: entry.last_timestamp,
        coordinator_epoch: entry.coordinator_epoch,
        current_txn_start_offset: entry.current_txn_first_offset.map_or(-1, |offset| offset.0),
    });
    producers.collect()
}
