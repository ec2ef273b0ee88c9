//! The ACLs, quotas, users and settings of groups of the source.
//!
//! The tool copies all of them at the start and at a switch, with the rights of its user. In
//! between, the brokers follow [a part](super::rights).

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::{Acl, ConfigResource, ResourceType};
use kalda_model::{CollectTree as _, Tree as _};

use super::reach::Reach;
use super::rights::{by_digest, ignored, quota_digests};
use super::topics::{self, TargetTopics};
use super::views::Views;
use super::{Clusters, MirrorPlan};
use crate::cluster_state::{self, ClusterState};
use crate::error::refuse;
use crate::manifest::Settings;
use crate::{Notes, Result};

/// What the source shows.
#[derive(Default)]
pub(super) struct Access {
    /// Those that the target lacks.
    pub(super) acls: Vec<Acl>,
    quotas: ClusterState,
    group_settings: BTreeMap<String, Settings>,
}

impl Access {
    /// Changes nothing, and notes what cannot be copied.
    pub(super) async fn read(
        clusters: Clusters<'_>,
        plan: &MirrorPlan,
        notes: Notes<'_>,
    ) -> Result<Self> {
        let (source, mut access) = (clusters.source, Self::default());
        let target = TargetTopics::read(clusters.target).await?;
        if plan.has("acls") {
            access.acls =
                shown("ACLs", cluster_state::acls(source).await, notes)?.unwrap_or_default();
        }
        if !access.acls.is_empty() {
            let Some(here) = cluster_state::acls(clusters.target).await? else {
                return refuse(
                    "the source has ACLs, and this cluster has no authorizer: set one, or start with --skip acls",
                );
            };
            access.acls = narrowed(clusters, plan, &target, access.acls, &here, notes).await?;
            let only_here = here.iter().filter(|acl| !access.acls.contains(acl)).count();
            if only_here > 0 {
                notes(format!("{only_here} of the ACLs here are not in the source. They stay."));
            }
            access.acls.retain(|acl| !here.contains(acl));
            let (deleted, new): (BTreeMap<_, _>, _) = by_digest(access.acls)
                .into_iter()
                .partition(|it| target.progress.rights.contains(&it.0));
            if !deleted.is_empty() {
                notes(format!(
                    "{} of the copied ACLs were deleted here. They stay deleted.",
                    deleted.len()
                ));
            }
            access.acls = new.into_values().collect();
        }
        if plan.has("quotas") && !target.has_switched() {
            let mut quotas = shown("quotas", cluster_state::quotas(source).await, notes)?;
            for (entity, values) in &mut quotas {
                // The target may have deleted a quota that was copied.
                values.retain(|name, value| {
                    let [_, of_value] = quota_digests(entity, name, Some(*value));
                    !target.progress.rights.contains(&of_value)
                });
            }
            access.quotas = ClusterState::of_quotas(quotas);
        }
        if plan.has("groups") {
            let groups = source.list_groups().await.unwrap_or_default();
            let shares = ClusterState::read_shares(source, &groups).await.unwrap_or_default();
            for it in shares.share_repeats {
                notes(format!(
                    "Share group {} has finished {} records of {}-{} above its start offset. It gets them again if it is switched before it has caught up.",
                    it.group, it.count, it.topic, it.partition
                ));
            }
            let read = cluster_state::settings_of_all(source, ResourceType::Group, notes).await;
            access.group_settings = shown("settings of groups", read, notes)?;
            access.group_settings.retain(|name, _| !target.progress.switched_groups.contains(name));
        }
        let users = source.describe_scram_credentials(None).await.map_err(Into::into);
        let mut users: BTreeSet<_> =
            shown("SCRAM users", users, notes)?.into_iter().map(|it| it.name).collect_tree();
        if !users.is_empty() {
            for known in clusters.target.describe_scram_credentials(None).await? {
                users.remove(&known.name);
            }
        }
        if !users.is_empty() {
            notes(format!(
                "These users need a new password: {}.",
                Vec::from_iter(users).join(", ")
            ));
        }
        Ok(access)
    }

    /// Adds what the target lacks. ACLs are last, because they may take rights from the user.
    pub(super) async fn copy(&self, clusters: Clusters<'_>, notes: Notes<'_>) -> Result<()> {
        let target = clusters.target;
        for (name, settings) in &self.group_settings {
            let group = ConfigResource { kind: ResourceType::Group, name: name.clone() };
            let here = cluster_state::own_settings(target, &group, notes).await?;
            let mut new = settings.clone();
            new.retain(|name, _| !here.contains_key(name));
            if let Err(error) | Ok(Some(error)) =
                cluster_state::set_possible(target, &group, &mut new).await
            {
                notes(format!("Not copied: {error}"));
            }
        }
        self.quotas.restore_quotas(target).await?;
        ClusterState::of_acls(&self.acls).restore_acls(target).await
    }
}

/// The ACLs of the source as the target gets them. One that it has already stays as it is.
async fn narrowed(
    clusters: Clusters<'_>,
    plan: &MirrorPlan,
    target: &TargetTopics,
    acls: Vec<Acl>,
    here: &[Acl],
    notes: Notes<'_>,
) -> Result<Vec<Acl>> {
    let selected = topics::selected(clusters, plan, &plan.filter()?).await?;
    let views = Views::in_both(clusters.source, target).await?;
    let reach = Reach::new(plan, &selected, target, &views);
    let (mut all, new): (Vec<_>, Vec<_>) = acls.into_iter().partition(|acl| here.contains(acl));
    let names = BTreeSet::of(new.iter().filter(|it| reach.is_exceeded_by(it)).map(|it| &*it.name));
    if !names.is_empty() {
        notes(format!(
            "The ACLs for {} would also cover this cluster's own topics. They are copied for each mirrored topic alone.",
            Vec::from_iter(names).join(", ")
        ));
    }
    let left_out = new.iter().filter(|it| reach.is_switched(it) && reach.narrow(it).is_empty());
    if let Some(note) = ignored(left_out.count()) {
        notes(format!("{note}."));
    }
    all.extend(new.iter().flat_map(|acl| reach.narrow(acl)));
    Ok(by_digest(all).into_values().collect())
}

/// Old and managed clusters hide some things from every client.
fn shown<T: Default>(what: &str, read: Result<T>, notes: Notes<'_>) -> Result<T> {
    match read {
        Err(error) if !error.is_retriable() => {
            notes(format!(
                "The source does not show its {what}, so they are not copied ({error})."
            ));
            Ok(T::default())
        }
        read => read,
    }
}
