//! The rights of Kalda's own calls, which are a tagged field of DescribeCluster.

use kalda_extensions::calls::erase::{Reply, acl_resource};
use kalda_extensions::calls::{Call, Right};
use kalda_protocol::messages::describe_cluster::DescribeClusterResponse;
use kalda_security::{Operation, ResourceKind};
use serde_json::json;

use crate::cluster::security::Access;

/// The response if the client may not send the call with this text.
pub(super) fn refusal(text: &str, access: &Access<'_>) -> Option<DescribeClusterResponse> {
    let call = Call::parse(text)?;
    let access = &access.in_call(call.name());
    let error = match call.right() {
        Right::DescribeCluster => access.cluster(Operation::Describe),
        Right::AlterCluster => access.cluster(Operation::Alter),
        Right::DescribeAll if access.shows_all() => Ok(()),
        Right::DescribeAll => access.cluster(Operation::Alter),
        Right::ClusterAction => access.cluster(Operation::ClusterAction),
        Right::DescribeTopic(topic) => access.topic(Operation::Describe, topic),
        Right::ReadTopic(topic) => access.topic(Operation::Read, topic),
        Right::DescribeGroup(group) => access.group(Operation::Describe, group),
        Right::Erase(topic) => return of_erasure(access, topic, false),
        Right::WatchErasure(topic) => return of_erasure(access, topic, true),
        Right::OfEachItem => Ok(()),
    }
    .err()?;
    Some(DescribeClusterResponse {
        error_code: error.code(),
        error_message: Some(error.message().to_owned()),
        ..DescribeClusterResponse::default()
    })
}

/// With `allow.everyone.if.no.acl.found`, the right of its own alone would protect no topic.
fn of_erasure(access: &Access<'_>, topic: &str, is_look: bool) -> Option<DescribeClusterResponse> {
    let (own, kind) = (acl_resource(topic), ResourceKind::Topic);
    // The audit log needs no line for each look at the progress.
    let may_delete = |name| {
        is_look && access.shows(Operation::Delete, kind, name)
            || access.allows(Operation::Delete, kind, name)
    };
    if may_delete(topic) && may_delete(&own) {
        return None;
    }
    let user = &access.caller.principal;
    let why = format!(
        "{user} may not erase records of {topic}: it needs Delete on the topics {topic} and {own}"
    );
    Some(DescribeClusterResponse {
        kalda_result: json!(Reply::Refused(why)).to_string(),
        ..Default::default()
    })
}
