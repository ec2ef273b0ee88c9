//! Keeps the leader epochs of the target above those of the source.
//!
//! A client ignores metadata with a lower epoch than it has seen. A leader also learns from the raised
//! epoch which records were copied, and so can tell a consumer of the source that its position holds.

use std::collections::BTreeMap;

use kalda_client::{Admin, Uuid};
use kalda_model::CollectTree as _;
use kalda_protocol::messages::elect_leaders::{ElectLeadersRequest, RaisedEpoch};
use kalda_protocol::messages::metadata::MetadataRequest;

use crate::Result;
use crate::error::{check, refuse};
use crate::leaders::any_broker;

/// The lowest and the highest epoch of a topic's partitions.
struct Epochs {
    topic_id: Uuid,
    lowest: i32,
    highest: i32,
}

/// What the new epochs must be above.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Above {
    Source,
    /// At a switch: the records of producers begin a new epoch.
    Both,
}

pub(super) async fn raise(
    source: Option<&Admin>,
    target: &Admin,
    topics: &[&str],
    above: Above,
) -> Result<()> {
    let there = match source {
        Some(source) => read(source).await?,
        None => BTreeMap::new(),
    };
    let here = read(target).await?;
    let raised = topics.iter().filter_map(|name| {
        let (own, other) = (here.get(*name)?, there.get(*name).map_or(0, |it| it.highest));
        let highest = if above == Above::Both { other.max(own.highest) } else { other };
        let leader_epoch = RaisedEpoch::above(highest);
        (own.lowest < leader_epoch).then_some(RaisedEpoch { topic_id: own.topic_id, leader_epoch })
    });
    // A decision of the controller holds up its other work, so each has few topics.
    for some in raised.collect::<Vec<_>>().chunks(100) {
        let request = ElectLeadersRequest { kalda_raised: some.to_vec(), ..Default::default() };
        let response = any_broker(target).await?.call(&request).await?;
        check(response.error_code, None)?;
        if response.replica_election_results.is_empty() {
            return refuse(
                "a node of this cluster runs Apache Kafka, and cannot raise leader epochs",
            );
        }
    }
    Ok(())
}

async fn read(admin: &Admin) -> Result<BTreeMap<String, Epochs>> {
    let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
    let topics = any_broker(admin).await?.call(&request).await?.topics.into_iter();
    let epochs = topics.filter_map(|topic| {
        let all = || topic.partitions.iter().map(|it| it.leader_epoch);
        let epochs =
            Epochs { topic_id: topic.topic_id, lowest: all().min()?, highest: all().max()? };
        Some((topic.name?, epochs))
    });
    Ok(epochs.collect_tree())
}
