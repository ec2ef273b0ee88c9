//! The traffic of each topic on this broker, for `kalda top`.

use kalda_partitions::hosted::Count;
use serde_json::{Value, json};

use crate::cluster::security::Caller;
use crate::requests::broker::Broker;

/// A row for each topic that the client may describe: name, bytes in, bytes out.
pub(crate) fn json(broker: &Broker, caller: &Caller) -> String {
    let (image, partitions) = (broker.node.image(), &broker.replicas.partitions);
    let access = &broker.cluster.access_control;
    let rows = image.topics.iter().filter(|it| access.shows_topic(caller, &it.name)).map(|topic| {
        let mut sums = partitions.removed_traffic(topic.id);
        for hosted in topic.partitions.keys().filter_map(|index| partitions.find(topic.id, *index))
        {
            sums.iter_mut().zip(hosted.traffic.values()).for_each(|(sum, count)| *sum += count);
        }
        json!([&*topic.name, sums[Count::BytesIn as usize], sums[Count::BytesOut as usize]])
    });
    rows.collect::<Value>().to_string()
}
