//! Follows the ACLs and quotas of the source while the mirror runs.
//!
//! The broker adds what the target lacks. It changes or removes only what it has seen change in the
//! source, so the target keeps what it has of its own.

use std::collections::BTreeMap;

use kalda_client::admin::{Acl, AclFilter, PatternFilter, QuotaEntity, Quotas, ResourceKind};

use super::reach::Reach;
use super::{Clusters, MirrorPlan};
use crate::cluster_state::{self, ClusterState};
use crate::error::refuse;
use crate::{Error, Result};

/// What the source had at the last look.
#[derive(Default)]
pub(super) struct Rights {
    /// Each ACL with those that stand for it in the target.
    acls: BTreeMap<String, BTreeMap<String, Acl>>,
    quotas: BTreeMap<QuotaEntity, Quotas>,
}

impl Rights {
    pub(super) async fn follow(
        &mut self,
        clusters: Clusters<'_>,
        plan: &MirrorPlan,
        reach: &Reach,
    ) -> Result<()> {
        if plan.has("quotas")
            && let Some(quotas) = shown(cluster_state::quotas(clusters.source).await)?
        {
            self.follow_quotas(clusters, quotas).await?;
        }
        if plan.has("acls")
            && let Some(acls) = shown(cluster_state::acls(clusters.source).await)?.flatten()
        {
            self.follow_acls(clusters, acls, reach).await?;
        }
        Ok(())
    }

    async fn follow_acls(
        &mut self,
        clusters: Clusters<'_>,
        mut acls: Vec<Acl>,
        reach: &Reach,
    ) -> Result<()> {
        // With a right on the cluster, an operator of the source could take over the target.
        let kinds = [ResourceKind::Topic, ResourceKind::Group, ResourceKind::TransactionalId];
        acls.retain(|acl| kinds.contains(&acl.resource));
        if acls.is_empty() && self.acls.is_empty() {
            return Ok(());
        }
        let Some(here) = cluster_state::acls(clusters.target).await? else {
            return refuse("the source has ACLs, and this cluster has no authorizer");
        };
        let (here, mut wanted, mut seen) = (by_text(here), BTreeMap::new(), BTreeMap::new());
        for (text, acl) in by_text(acls) {
            let copies =
                by_text(if here.contains_key(&text) { vec![acl] } else { reach.narrow(&acl) });
            wanted.extend(copies.clone());
            let mut all = self.acls.get(&text).cloned().unwrap_or_default();
            all.extend(copies);
            seen.insert(text, all);
        }
        let new = wanted.iter().filter(|(text, _)| !here.contains_key(*text));
        let new: Vec<_> = new.map(|(_, acl)| acl.clone()).collect();
        ClusterState::of_acls(&new).restore_acls(clusters.target).await?;
        let removed = self.acls.iter().filter(|(text, _)| !seen.contains_key(*text));
        let removed = removed.flat_map(|(_, copies)| copies);
        let removed = removed.filter(|(text, _)| !wanted.contains_key(*text));
        let removed: Vec<_> = removed.map(|(_, acl)| exactly(acl)).collect();
        for some in removed.chunks(1000) {
            clusters.target.delete_acls(some).await.map_err(Error::about("ACLs"))?;
        }
        self.acls = seen;
        Ok(())
    }

    async fn follow_quotas(
        &mut self,
        clusters: Clusters<'_>,
        quotas: BTreeMap<QuotaEntity, Quotas>,
    ) -> Result<()> {
        let here = cluster_state::quotas(clusters.target).await?;
        let mut changes: BTreeMap<&QuotaEntity, BTreeMap<String, Option<f64>>> = BTreeMap::new();
        for (entity, values) in quotas.iter().chain(&self.quotas) {
            for name in values.keys() {
                let [was, is, own] =
                    [&self.quotas, &quotas, &here].map(|it| it.get(entity)?.get(name).copied());
                if is != own && (own.is_none() || was.is_some() && was != is) {
                    changes.entry(entity).or_default().insert(name.clone(), is);
                }
            }
        }
        for (entity, values) in changes {
            let altered =
                clusters.target.alter_client_quotas(entity, &Vec::from_iter(values)).await;
            altered.map_err(Error::about("quotas"))?;
        }
        self.quotas = quotas;
        Ok(())
    }
}

pub(super) fn by_text(acls: Vec<Acl>) -> BTreeMap<String, Acl> {
    acls.into_iter().map(|acl| (format!("{:?}", exactly(&acl)), acl)).collect()
}

fn exactly(acl: &Acl) -> AclFilter {
    let texts = acl.to_record(kalda_client::Uuid::default());
    AclFilter {
        resource: Some(acl.resource),
        name: Some(acl.name.to_string()),
        pattern: PatternFilter::Exactly(acl.pattern),
        principal: Some(texts.principal),
        host: Some(texts.host),
        operation: Some(acl.operation),
        permission: Some(acl.permission),
    }
}

/// `None` if the source hides it. The tool has told that at the start.
fn shown<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(error) if !error.is_retriable() => Ok(None),
        read => read.map(Some),
    }
}
