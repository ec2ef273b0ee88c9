//! What a switch needs, and no waiting brings about. The switch and its preview make the same checks.

use std::collections::BTreeMap;

use kalda_client::Admin;
use kalda_client::admin::{
    AlterOp, ConfigChange, ConfigResource, Operation, ResourceKind, TopicDescription,
};

use super::plan::{ORIGIN, STATE, SWITCHING};
use super::requests::partitions;
use super::topics::{self, TargetTopics};
use super::verify::Pair;
use super::{Clusters, MirrorPlan, Scope, source};
use crate::error::refuse;
use crate::{Error, Notes, Result};

/// The erasures of the source that the target is known to have too.
#[derive(Default)]
pub(super) struct Erasures(BTreeMap<String, i64>);

/// A right that is missing later would leave the topics closed in both clusters.
pub(super) async fn check_rights(target: &Admin, topics: &[&TopicDescription]) -> Result<()> {
    MirrorPlan::check_right(target).await?;
    let change =
        [ConfigChange { name: STATE.into(), value: Some(SWITCHING.into()), op: AlterOp::Set }];
    for TopicDescription { name, .. } in topics {
        let checked = target.check_configs(&ConfigResource::topic(name), &change).await;
        checked.map_err(Error::about(format!("the settings of {name}")))?;
        let allowed = target.allowed_operations(ResourceKind::Topic, name).await?;
        if let Some(right) =
            [Operation::Read, Operation::Write].iter().find(|it| !allowed.contains(it))
        {
            return refuse(format!("a switch needs the right {right:?} on {name} in this cluster"));
        }
    }
    Ok(())
}

pub(super) async fn check_source(
    clusters: Clusters<'_>,
    plan: &MirrorPlan,
    here: &TargetTopics,
    scope: &Scope,
    notes: Notes<'_>,
) -> Result<()> {
    source::check_identity(clusters, plan).await?;
    source::check_history(clusters.source, here.progress.stamp.as_ref()).await?;
    if *scope == Scope::All
        && let Some(hidden) = source::hidden_topics(clusters.source, plan, notes).await?
    {
        return refuse(format!("nothing was switched. {hidden}"));
    }
    Ok(())
}

impl Erasures {
    /// Compares the topics with an erasure since the last call. A closed erasure leaves no trace of its key.
    pub(super) async fn check(
        &mut self,
        clusters: Clusters<'_>,
        plan: &MirrorPlan,
        scope: &Scope,
        notes: Notes<'_>,
    ) -> Result<()> {
        let mut new = source::facts(clusters.source).await?.erasures;
        new.retain(|topic, last| scope.has_topic(topic) && self.0.get(topic) != Some(last));
        if new.is_empty() {
            return Ok(());
        }
        let selected = topics::selected(clusters, plan, &plan.filter()?).await?;
        let here = TargetTopics::read(clusters.target).await?;
        for copy in here.unswitched().filter(|it| new.contains_key(&it.name)) {
            let topic = &copy.name;
            let origin = here.own(topic, ORIGIN).unwrap_or_default();
            let Ok(original) = plan.check_origin(origin, selected.get(topic)) else { continue };
            notes(format!("Comparing {topic}, because the source has erased records in it."));
            let compaction_lag_ms = here.settings[topic].is_compacted().then_some(0);
            for name in partitions(copy).take(original.partitions.len()) {
                let pair = Pair { clusters, name: &name, original, copy, compaction_lag_ms };
                if let Some(difference) = pair.lasting_difference(plan.producer_ids).await? {
                    return refuse(format!(
                        "nothing was switched, because the source has erased records in {topic}. Erase them here too, or delete the topic here to copy it again.\n  {name}: {difference}"
                    ));
                }
            }
        }
        self.0.append(&mut new);
        Ok(())
    }
}
