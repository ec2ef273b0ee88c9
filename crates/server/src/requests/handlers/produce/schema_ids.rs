//! Checks the schema ids of a request before its first append, because that may need the leader of the
//! registry's topic.

use std::collections::BTreeMap;

use kalda_partitions::hosted::AppendRefused;
use kalda_protocol::produce::ProduceView;
use kalda_security::{Operation, ResourceKind};

use super::{hosted, known};
use crate::requests::broker::Broker;
use crate::requests::dispatch::RequestContext;
use crate::requests::registry::check_batch;

/// The refused batches by their position in the request.
pub(super) type Refusals = BTreeMap<usize, AppendRefused>;

pub(super) fn are_checked(broker: &Broker, version: i16, request: &ProduceView<'_>) -> bool {
    let checks = &broker.clients.schema_checks;
    checks.has_topics() && {
        let image = broker.node.image();
        let is_checked = |topic| checks.of(&image.source_of(topic).name).is_some();
        request.topics().any(|it| known(version, &image, &it).is_ok_and(is_checked))
    }
}

pub(super) async fn refusals(cx: &RequestContext, request: &ProduceView<'_>) -> Refusals {
    let (image, mut refusals) = (cx.broker.node.image(), Refusals::new());
    let mut slots = 0..;
    for topic in request.topics() {
        for (data, slot) in topic.partitions().zip(&mut slots) {
            // What is unknown or forbidden now stays refused, or it could be appended without a check.
            let check = async {
                let named = known(cx.version, &image, &topic)?;
                let topic = image.source_of(named);
                let Some(checks) = cx.broker.clients.schema_checks.of(&topic.name) else {
                    return Ok(());
                };
                if !cx.access().shows(Operation::Write, ResourceKind::Topic, &named.name) {
                    return Err(kalda_protocol::ErrorCode::TopicAuthorizationFailed.into());
                }
                let partition = hosted(&cx.broker, topic, data.index)?;
                check_batch(&cx.broker, &partition, &checks, data.records.unwrap_or_default()).await
            };
            refusals.extend(check.await.err().map(|refused| (slot, refused)));
        }
    }
    refusals
}
