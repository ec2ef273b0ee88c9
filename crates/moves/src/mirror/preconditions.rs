//! What a switch needs, and no waiting brings about. The switch and its preview make the same checks.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::{
    AlterOp, ConfigChange, ConfigResource, Operation, ResourceKind, TopicDescription,
};
use kalda_client::{Admin, OffsetSpec, TopicPartition};
use kalda_model::Tree as _;

use super::plan::{ORIGIN, STATE, SWITCHING};
use super::requests::{self, partitions};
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

/// Once the source has deleted records, a replica may be the only one that knows an open transaction. If the switch
/// did not abort that, the replica would hold back its consumers when it leads again.
pub(super) async fn check_replicas(target: &Admin, topics: &[&TopicDescription]) -> Result<()> {
    let brokers = target.endpoints(true).await?.nodes;
    let down = BTreeSet::of(brokers.iter().filter(|it| it.is_fenced).map(|it| it.node.id.0));
    let mut affected = BTreeMap::new();
    for topic in topics {
        for partition in &topic.partitions {
            let broker = partition.replicas.iter().find(|id| down.contains(id));
            affected.extend(
                broker.map(|id| (TopicPartition::new(topic.name.as_str(), partition.index), id)),
            );
        }
    }
    let starts = requests::offsets(target, affected.keys().cloned(), OffsetSpec::Earliest).await?;
    match starts.iter().find(|(_, start)| **start > 0) {
        Some((name, _)) => refuse(format!(
            "nothing was switched, because broker {} is down, and only its replica of {name} may know an open transaction. Start that broker, or move its partitions",
            affected[name]
        )),
        None => Ok(()),
    }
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
    /// Compares the topics with an erasure since the last call. The source may have forgotten its order.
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
                        "nothing was switched, because the source has erased records in {topic}. Wait until the mirror has erased them too, or delete the topic here to copy it again.\n  {name}: {difference}"
                    ));
                }
            }
        }
        self.0.append(&mut new);
        Ok(())
    }
}
