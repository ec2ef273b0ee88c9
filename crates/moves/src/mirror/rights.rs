//! Follows the ACLs and quotas of the source while the mirror runs.
//!
//! The broker copies only changes of the source, so the target keeps what it has added or deleted by itself. A digest of
//! each copied ACL and quota is in the settings, for the next broker with the duty.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kalda_client::Admin;
use kalda_client::admin::{Acl, AclFilter, PatternFilter, QuotaEntity, Quotas, ResourceKind};
use kalda_model::{CollectTree as _, Tree as _};
use ring::digest::SHA256;

use super::plan::{Filter, ORIGIN};
use super::reach::Reach;
use super::topics::{self, TargetTopics};
use super::views::Views;
use super::{Clusters, MirrorPlan, progress, source};
use crate::cluster_state::{self, ClusterState};
use crate::error::refuse;
use crate::{Error, Result};

/// So many digests fit into one setting.
const STORED_MAX: usize = 3600;

/// The digests that only this broker knows.
#[derive(Default)]
pub(super) struct Rights(Vec<String>);

/// What one comparison changes in the target.
#[derive(Default)]
struct Changes {
    new_acls: Vec<Acl>,
    removed_acls: Vec<Acl>,
    quotas: BTreeMap<QuotaEntity, Vec<(String, Option<f64>)>>,
    /// The digests afterwards.
    copied: BTreeSet<String>,
    /// The number of changes in the source that concern what is switched.
    ignored: usize,
}

impl Rights {
    /// Returns notes for the operator.
    pub(super) async fn follow(
        &mut self,
        clusters: Clusters<'_>,
        (plan, filter): (&MirrorPlan, &Filter),
    ) -> Result<Vec<String>> {
        let (Clusters { source, target }, mut quotas, mut acls) = (clusters, None, None);
        if plan.has("quotas") {
            quotas = shown(cluster_state::quotas(source).await)?;
        }
        if plan.has("acls") {
            acls = shown(cluster_state::acls(source).await)?.flatten();
        }
        // All else is read later, so it shows each switch or accident before a change of the rights.
        let selected = topics::selected(clusters, plan, filter).await?;
        let here = TargetTopics::read(target).await?;
        let (known, stored) = (here.progress.stamp.as_ref(), &here.progress.rights);
        if let Some(stamp) =
            source::check_history(source, known).await?.filter(|it| known != Some(it))
        {
            progress::write_stamp(target, &stamp).await?;
        }
        let before: BTreeSet<_> = stored
            .iter()
            .chain(self.0.iter().filter(|_| !stored.is_empty()))
            .cloned()
            .collect_tree();
        let mut changes = Changes::default();
        if let Some(quotas) = quotas {
            changes.add_quotas(&quotas, &cluster_state::quotas(target).await?, &before);
        }
        if here.has_switched() {
            changes.ignored += std::mem::take(&mut changes.quotas).len();
        }
        if let Some(acls) = acls {
            let (acls, by_tool): (Vec<_>, _) = acls.into_iter().partition(is_followed);
            let own = cluster_state::acls(target).await?;
            if own.is_none() && !acls.is_empty() {
                return refuse("the source has ACLs, and this cluster has no authorizer");
            }
            let reach = Reach::new(plan, &selected, &here, &Views::in_both(source, &here).await?);
            let own = by_digest(own.unwrap_or_default());
            // A switch must not copy these again after the target has deleted them.
            changes.copied.extend(
                by_digest(by_tool)
                    .into_keys()
                    .filter(|it| own.contains_key(it) || before.contains(it)),
            );
            changes.add_acls(acls, own, &before, &reach);
        }
        // Apache Kafka shows in no other way that it has started on empty disks.
        let is_gone = |name: &&String| {
            plan.check_origin(here.own(name, ORIGIN).unwrap_or_default(), selected.get(*name))
                .is_err()
        };
        if let Some(name) = here.unswitched().map(|it| &it.name).find(is_gone)
            && changes.removes()
        {
            return refuse(format!(
                "the source lacks some of them, and also {name}, so it may have lost its disks; switch that topic with --force, or delete it here"
            ));
        }
        changes.perform(target).await?;
        let mut digests = Vec::from_iter(changes.copied);
        self.0 = digests.split_off(digests.len().min(STORED_MAX));
        if digests.iter().ne(stored) {
            progress::write_rights(target, &digests).await?;
        }
        let unstored = (!self.0.is_empty()).then(|| {
            format!("{} of the ACLs and quotas would stay here if the source deleted them while this broker restarts", self.0.len())
        });
        Ok(ignored(changes.ignored).into_iter().chain(unstored).collect())
    }
}

impl Changes {
    fn add_acls(
        &mut self,
        source: Vec<Acl>,
        here: BTreeMap<String, Acl>,
        before: &BTreeSet<String>,
        reach: &Reach,
    ) {
        let is_new = |digest: &String| !here.contains_key(digest) && !before.contains(digest);
        for (digest, acl) in by_digest(source) {
            let copies = if is_new(&digest) { reach.narrow(&acl) } else { vec![acl.clone()] };
            self.ignored += usize::from(copies.is_empty() && reach.is_switched(&acl));
            for (digest, copy) in by_digest(copies) {
                if self.copied.insert(digest.clone()) && is_new(&digest) {
                    self.new_acls.push(copy);
                }
            }
        }
        for (digest, acl) in here {
            if !is_followed(&acl) || !before.contains(&digest) || self.copied.contains(&digest) {
                continue;
            }
            if reach.is_switched(&acl) {
                self.ignored += 1;
                self.copied.insert(digest);
            } else {
                self.removed_acls.push(acl);
            }
        }
    }

    fn add_quotas(
        &mut self,
        source: &BTreeMap<QuotaEntity, Quotas>,
        here: &BTreeMap<QuotaEntity, Quotas>,
        before: &BTreeSet<String>,
    ) {
        let all = source
            .iter()
            .chain(here)
            .flat_map(|(entity, it)| it.keys().map(move |name| (entity, name)));
        for (entity, name) in BTreeSet::of(all) {
            let [is, own] = [source, here].map(|it| it.get(entity)?.get(name).copied());
            let [of_name, of_value] = quota_digests(entity, name, is);
            let has_changed = before.contains(&of_name) && !before.contains(&of_value);
            if is != own && (own.is_none() && !before.contains(&of_name) || has_changed) {
                self.quotas.entry(entity.clone()).or_default().push((name.clone(), is));
            }
            if is.is_some() {
                self.copied.extend([of_name, of_value]);
            }
        }
    }

    fn removes(&self) -> bool {
        !self.removed_acls.is_empty() || self.quotas.values().flatten().any(|it| it.1.is_none())
    }

    async fn perform(&self, target: &Admin) -> Result<()> {
        for (entity, values) in &self.quotas {
            target.alter_client_quotas(entity, values).await.map_err(Error::about("quotas"))?;
        }
        ClusterState::of_acls(&self.new_acls).restore_acls(target).await?;
        for some in self.removed_acls.chunks(1000) {
            let filters = Vec::from_iter(some.iter().map(exactly));
            target.delete_acls(&filters).await.map_err(Error::about("ACLs"))?;
        }
        Ok(())
    }
}

/// With a right on the cluster, an operator of the source could take over the target.
fn is_followed(acl: &Acl) -> bool {
    [ResourceKind::Topic, ResourceKind::Group, ResourceKind::TransactionalId]
        .contains(&acl.resource)
}

/// The digests of a quota without and with its value.
pub(super) fn quota_digests(entity: &QuotaEntity, name: &str, value: Option<f64>) -> [String; 2] {
    let parts = Vec::from_iter(entity.iter().map(|(part, it)| (part.name(), it)));
    [digest(&(&parts, name)), digest(&(&parts, name, value))]
}

pub(super) fn ignored(count: usize) -> Option<String> {
    (count > 0).then(|| format!("{count} of the ACLs and quotas no longer follow the source, because they may concern switched topics or groups"))
}

/// Later releases must compute the same digests.
fn digest(fields: &impl serde::Serialize) -> String {
    let text = serde_json::json!(fields).to_string();
    URL_SAFE_NO_PAD.encode(&ring::digest::digest(&SHA256, text.as_bytes()).as_ref()[..6])
}

pub(super) fn by_digest(acls: Vec<Acl>) -> BTreeMap<String, Acl> {
    let named = |acl: Acl| {
        let it = acl.to_record(kalda_client::Uuid::default());
        let codes = [it.resource_type, it.pattern_type, it.operation, it.permission_type];
        (digest(&(codes, it.resource_name, it.principal, it.host)), acl)
    };
    acls.into_iter().map(named).collect_tree()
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
