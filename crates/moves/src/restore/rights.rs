//! Checks the rights for the steps of a restore that have no trial, before anything changes.

use std::collections::BTreeMap;

use kalda_client::admin::{Operation, ResourceKind};
use kalda_client::{Admin, ErrorCode};
use kalda_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};

use super::point::History;
use super::{Part, RestoreOptions};
use crate::cluster_state::ClusterState;
use crate::error::refuse;
use crate::leaders::any_broker;
use crate::retries::Retries;
use crate::{Error, Result};
use kalda_operations::denials::{self, Denials, Names};

/// What the user needs to fill a topic.
pub(super) fn to_fill(histories: &[History]) -> Vec<Operation> {
    let moves_start = histories.iter().any(|it| it.start > 0).then_some(Operation::Delete);
    [Operation::Read, Operation::Write, Operation::AlterConfigs]
        .into_iter()
        .chain(moves_start)
        .collect()
}

/// What protects the originals, in this cluster or in the backup, and would not protect the restored topics.
pub(super) async fn denials(
    admin: &Admin,
    state: &ClusterState,
    names: &BTreeMap<String, String>,
    options: &RestoreOptions<'_>,
) -> Result<Denials> {
    let mut acls = denials::visible_acls(admin).await?.unwrap_or_default();
    if !options.skipped.contains(&Part::Acls) {
        acls.extend(state.saved_acls()?);
    }
    let names = names.iter().map(|(original, copy)| Names { original, copy });
    for names in names.clone().filter(|names| names.original != names.copy) {
        denials::check_readers(&acls, names)?;
    }
    // A whole restore brings the ACLs of the old names back by itself.
    let names = names.filter(|names| names.original != names.copy || !options.has(Part::Acls));
    Ok(Denials::plan(admin, &acls, &Vec::from_iter(names)).await?)
}

/// The topics need not exist.
pub(super) async fn check_topics(
    admin: &Admin,
    needed: &BTreeMap<&str, Vec<Operation>>,
) -> Result<()> {
    let named =
        |name: &&str| MetadataRequestTopic { name: Some((*name).to_owned()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(needed.keys().map(named).collect()),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let ask = || async { Ok::<_, Error>(any_broker(admin).await?.call(&request).await?) };
    for topic in Retries::default().repeat(ask).await?.topics {
        let name = topic.name.unwrap_or_default();
        let is_allowed = |it: &Operation| topic.topic_authorized_operations & (1 << it.code()) != 0;
        demand(&format!("the topic {name}"), needed.get(&*name).map_or(&[], |it| it), is_allowed)?;
    }
    Ok(())
}

pub(super) async fn check_group(admin: &Admin, group: &str) -> Result<()> {
    let allowed = match admin.allowed_operations(ResourceKind::Group, group).await {
        Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => Vec::new(),
        allowed => allowed.map_err(Error::about(group))?,
    };
    demand(&format!("the group {group}"), &[Operation::Read], |it| allowed.contains(it))
}

pub(super) async fn check_cluster(admin: &Admin, needed: &[Operation]) -> Result<()> {
    let allowed = admin.allowed_operations(ResourceKind::Cluster, "").await?;
    demand("the cluster", needed, |it| allowed.contains(it))
}

fn demand(
    resource: &str,
    needed: &[Operation],
    is_allowed: impl Fn(&Operation) -> bool,
) -> Result<()> {
    let lacking =
        Vec::from_iter(needed.iter().filter(|it| !is_allowed(it)).map(|it| format!("{it:?}")));
    if lacking.is_empty() {
        return Ok(());
    }
    refuse(format!(
        "nothing was changed, because the user lacks {} on {resource}",
        lacking.join(", ")
    ))
}
