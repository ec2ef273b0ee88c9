//! What a cluster has beside its topics: settings, quotas, users, ACLs, and the progress of share
//! groups. A restore only adds. What the target has already stays as it is.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kalda_client::admin::{
    Acl, AlterOp, ConfigChange, ConfigResource, ConfigSource, GroupListing, QuotaEntity,
    QuotaMatch, QuotaPart, Quotas, ResourceType, ShareOffset,
};
use kalda_client::{Admin, ErrorCode, OffsetSpec, Uuid};
use kalda_extensions::state::queue::Progress;
use kalda_inspect::calls;
use kalda_model::{CollectTree as _, Tree as _};
use kalda_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, RestoredScramCredential,
};
use kalda_protocol::stored::metadata::AccessControlEntryRecord;
use serde::{Deserialize, Serialize};

use crate::error::{check, refuse};
use crate::leaders::any_broker;
use crate::manifest::Settings;
use crate::query::{self, Credential};
use crate::retries::Retries;
use crate::{Error, Notes, Result};

const QUOTA_PARTS: [QuotaPart; 3] = [QuotaPart::User, QuotaPart::ClientId, QuotaPart::Ip];
/// The most ACLs or credentials in one request. A controller limits the records of a decision.
pub(crate) const CHANGES_MAX: usize = 5000;
/// A partition without a leader must not stop a backup, which reports it anyway.
const ENDS_WAIT: Duration = Duration::from_secs(10);
/// The brokers create it with all settings that decide which records stay.
const SEGMENTS_TOPIC: &str = "__remote_log_metadata";
/// How the broker settings begin that topics inherit, or that decide which records a log directory keeps.
const OF_TOPICS: &[&str] = &[
    "log.",
    "compression.",
    "message.max.bytes",
    "max.decompressed.message.bytes",
    "min.insync.replicas",
    "unclean.leader.election.enable",
];

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ClusterState {
    /// The dynamic defaults of all brokers.
    defaults: Settings,
    pub(crate) group_settings: BTreeMap<String, Settings>,
    client_metrics: BTreeMap<String, Settings>,
    quotas: Vec<(BTreeMap<String, Option<String>>, Quotas)>,
    pub(crate) credentials: Vec<Credential>,
    pub(crate) acls: Vec<SavedAcl>,
    /// Topic, partition and start offset, by group.
    pub(crate) share_offsets: BTreeMap<String, Vec<(String, i32, i64)>>,
    /// The finished, waiting and failed records of a partition, by group, topic and index.
    #[serde(default)]
    pub(crate) share_progress: BTreeMap<String, BTreeMap<String, BTreeMap<i32, Progress>>>,
    #[serde(default)]
    pub(crate) share_repeats: Vec<ShareRepeat>,
}

/// Records above its start offset that a share group has finished. Apache Kafka and Kalda 0.1 do not tell which,
/// so a copy delivers them again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ShareRepeat {
    pub(crate) group: String,
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) count: i64,
}

/// An ACL with the numbers of Kafka's protocol.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SavedAcl {
    resource_type: i8,
    resource_name: String,
    pattern_type: i8,
    principal: String,
    host: String,
    operation: i8,
    permission_type: i8,
}

impl ClusterState {
    pub(crate) async fn read(
        admin: &Admin,
        keys: Option<&[Credential]>,
        groups: &[GroupListing],
        notes: Notes<'_>,
    ) -> Result<Self> {
        let quotas = Self::of_quotas(if_offered("quotas", quotas(admin).await, notes)?).quotas;
        let acls = if_offered("ACLs", acls(admin).await, notes)?.unwrap_or_default();
        Ok(Self {
            defaults: if_offered(
                "settings of brokers",
                own_settings(admin, &defaults(), notes).await,
                notes,
            )?,
            group_settings: settings_of_all(admin, ResourceType::Group, notes).await?,
            client_metrics: settings_of_all(admin, ResourceType::ClientMetrics, notes).await?,
            quotas,
            credentials: match keys {
                Some(keys) => keys.to_vec(),
                None => if_offered("SCRAM users", credentials(admin, notes).await, notes)?,
            },
            acls: acls.iter().map(SavedAcl::of).collect(),
            ..Self::read_shares(admin, groups).await?
        })
    }

    /// A state with nothing but the share groups.
    pub(crate) async fn read_shares(admin: &Admin, groups: &[GroupListing]) -> Result<Self> {
        let mut state = Self::default();
        let groups = groups.iter().filter(|it| it.group_type.eq_ignore_ascii_case("share"));
        for group in groups.map(|it| it.group_id.clone()) {
            // The ends are older than the lags, so a new record never counts as finished.
            let with_lag = share_offsets(admin, &group).await?.into_iter();
            let with_lag =
                with_lag.filter(|(offset, progress)| offset.lag.is_some() && progress.is_empty());
            let wanted =
                with_lag.map(|(offset, _)| (offset.partition, OffsetSpec::Latest)).collect_tree();
            let ends = tokio::time::timeout(ENDS_WAIT, admin.list_offsets(&wanted)).await;
            let ends = ends.ok().and_then(|it| it.ok()).unwrap_or_default();
            for (ShareOffset { partition: name, start_offset, lag, .. }, progress) in
                share_offsets(admin, &group).await?
            {
                let Some(mut start) = start_offset.filter(|start| *start >= 0) else { continue };
                let (topic, partition) = (name.topic.to_string(), name.partition);
                match (ends.get(&name).and_then(|it| Some(it.as_ref().ok()?.offset?.0)), lag) {
                    _ if let Some(progress) = Progress::decode(&progress) => {
                        let of_group = state.share_progress.entry(group.clone()).or_default();
                        of_group.entry(topic.clone()).or_default().insert(partition, progress);
                    }
                    (Some(end), Some(0)) => start = start.max(end),
                    (Some(end), Some(lag @ 1..)) if end - start > lag => {
                        let (group, topic, count) =
                            (group.clone(), topic.clone(), end - start - lag);
                        state.share_repeats.push(ShareRepeat { group, topic, partition, count });
                    }
                    _ => {}
                }
                state
                    .share_offsets
                    .entry(group.clone())
                    .or_default()
                    .push((topic, partition, start));
            }
        }
        Ok(state)
    }

    /// A state with nothing but the quotas.
    pub(crate) fn of_quotas(quotas: BTreeMap<QuotaEntity, Quotas>) -> Self {
        let named = |entity: QuotaEntity| {
            entity.into_iter().map(|(part, name)| (part.name().to_owned(), name)).collect_tree()
        };
        let quotas = quotas.into_iter().map(|(entity, it)| (named(entity), it));
        Self { quotas: quotas.collect(), ..Self::default() }
    }

    /// A state with nothing but these ACLs.
    pub(crate) fn of_acls(acls: &[Acl]) -> Self {
        Self { acls: acls.iter().map(SavedAcl::of).collect(), ..Self::default() }
    }

    /// Leaves out all settings but those of some groups.
    pub(crate) fn keep_settings_of(&mut self, is_restored: impl Fn(&str) -> bool) {
        self.group_settings.retain(|group, _| is_restored(group));
        self.defaults.clear();
        self.client_metrics.clear();
    }

    /// The settings that a restore of these topics sets beside theirs. Names the others in `notes`.
    pub(crate) async fn plan_settings(
        &self,
        admin: &Admin,
        restored: &[String],
        notes: Notes<'_>,
    ) -> Result<Vec<(ConfigResource, Settings)>> {
        let of_kind = |kind, all: &BTreeMap<String, Settings>| -> Vec<_> {
            let resource = |name: &String| ConfigResource { kind, name: name.clone() };
            all.iter().map(|(name, settings)| (resource(name), settings.clone())).collect()
        };
        let mut of_brokers = self.defaults.clone();
        // The target must not write to the place of the source's backups, nor run its mirror.
        of_brokers.retain(|name, _| !kalda_extensions::settings::is_of_backup_or_mirror(name));
        of_brokers.remove(kalda_extensions::settings::DECOMMISSIONED);
        let mut all = [
            vec![(defaults(), of_brokers)],
            of_kind(ResourceType::Group, &self.group_settings),
            of_kind(ResourceType::ClientMetrics, &self.client_metrics),
        ]
        .concat();
        for (resource, settings) in all.iter_mut().filter(|(_, settings)| !settings.is_empty()) {
            let mut existing = own_settings(admin, resource, &|_| {}).await?;
            if *resource == defaults() && !settings.is_empty() {
                existing = static_settings(admin).await?.into_iter().chain(existing).collect_tree();
            }
            settings.retain(|name, value| {
                if existing.get(name).is_some_and(|kept| kept != value) {
                    notes(format!(
                        "{name} keeps its value in this cluster; the backup has {value}."
                    ));
                }
                !existing.contains_key(name)
            });
        }
        let of_brokers = &mut all[0].1;
        if of_brokers.keys().any(|name| reaches_topics(name)) {
            let (topics, restored) = (admin.describe_all_topics().await?, BTreeSet::of(restored));
            if let Some(other) = topics.iter().find(|it| {
                !it.is_internal && it.name != SEGMENTS_TOPIC && !restored.contains(&it.name)
            }) {
                for (name, value) in of_brokers.iter().filter(|(name, _)| reaches_topics(name)) {
                    notes(format!(
                        "{name}={value} is not restored, because it would change existing topics such as {}.",
                        other.name
                    ));
                }
                of_brokers.retain(|name, _| !reaches_topics(name));
            }
        }
        all.retain(|(_, settings)| !settings.is_empty());
        Ok(all)
    }

    pub(crate) fn has_quotas(&self) -> bool {
        !self.quotas.is_empty()
    }

    pub(crate) async fn restore_quotas(&self, admin: &Admin) -> Result<()> {
        let existing = quotas(admin).await?;
        for (named, quotas) in &self.quotas {
            let part = |part: QuotaPart| Some((part, named.get(part.name())?.clone()));
            let entity: QuotaEntity = QUOTA_PARTS.into_iter().filter_map(part).collect_tree();
            let is_new = |name: &str| existing.get(&entity).is_none_or(|it| !it.contains_key(name));
            let new = quotas.iter().filter(|(name, _)| is_new(name));
            let changes: Vec<_> = new.map(|(name, value)| (name.clone(), Some(*value))).collect();
            if !changes.is_empty() {
                admin
                    .alter_client_quotas(&entity, &changes)
                    .await
                    .map_err(Error::about("quotas"))?;
            }
        }
        Ok(())
    }

    pub(crate) async fn restore_users(&self, admin: &Admin, notes: Notes<'_>) -> Result<()> {
        let existing =
            admin.describe_scram_credentials(None).await.map_err(Error::about("users"))?;
        let mut new = Vec::new();
        for saved in &self.credentials {
            if existing.iter().any(|user| user.name == saved.name) {
                notes(format!("The user {} exists and keeps its password.", saved.name));
                continue;
            }
            let decode = |text: &str| STANDARD.decode(text).unwrap_or_default().into();
            new.push(RestoredScramCredential {
                name: saved.name.clone(),
                mechanism: saved.mechanism,
                iterations: saved.iterations,
                salt: decode(&saved.salt),
                stored_key: decode(&saved.stored_key),
                server_key: decode(&saved.server_key),
            });
        }
        for some in new.chunks(CHANGES_MAX) {
            let request = AlterUserScramCredentialsRequest {
                kalda_restored: some.to_vec(),
                ..Default::default()
            };
            Retries::default().repeat(|| send_credentials(admin, &request)).await?;
        }
        Ok(())
    }

    pub(crate) fn saved_acls(&self) -> Result<Vec<Acl>> {
        self.acls.iter().map(SavedAcl::acl).collect()
    }

    pub(crate) async fn restore_acls(&self, admin: &Admin) -> Result<()> {
        for some in self.saved_acls()?.chunks(CHANGES_MAX) {
            admin.create_acls(some).await.map_err(Error::about("ACLs"))?;
        }
        Ok(())
    }
}

impl SavedAcl {
    fn of(acl: &Acl) -> Self {
        let record = acl.to_record(Uuid::default());
        Self {
            resource_type: record.resource_type,
            resource_name: record.resource_name,
            pattern_type: record.pattern_type,
            principal: record.principal,
            host: record.host,
            operation: record.operation,
            permission_type: record.permission_type,
        }
    }

    fn acl(&self) -> Result<Acl> {
        let record = AccessControlEntryRecord {
            id: Uuid::default(),
            resource_type: self.resource_type,
            resource_name: self.resource_name.clone(),
            pattern_type: self.pattern_type,
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: self.operation,
            permission_type: self.permission_type,
        };
        Acl::from_record(&record).or_else(|error| refuse(format!("an ACL is not valid: {error}")))
    }
}

/// Old and managed clusters lack some APIs. A missing right stays an error, because the operator can grant it.
fn if_offered<T: Default>(what: &str, read: Result<T>, notes: Notes<'_>) -> Result<T> {
    match read {
        Err(Error::Cluster(error))
            if matches!(error, kalda_client::Error::UnsupportedApi { .. })
                || error.code() == Some(ErrorCode::UnsupportedVersion) =>
        {
            notes(format!("The cluster cannot list {what}, so none are saved ({error})."));
            Ok(T::default())
        }
        read => read,
    }
}

pub(crate) async fn set(
    admin: &Admin,
    resource: &ConfigResource,
    settings: &Settings,
) -> Result<()> {
    if settings.is_empty() {
        return Ok(());
    }
    admin.alter_configs(resource, &changes(settings)).await.map_err(Error::about(subject(resource)))
}

/// Whether a cluster takes this setting of a group depends on its other settings, its topics and its features.
pub(crate) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// Like [`set`], but a refused dead letter topic keeps out no other setting. Returns that refusal.
pub(crate) async fn set_possible(
    admin: &Admin,
    resource: &ConfigResource,
    settings: &mut Settings,
) -> Result<Option<Error>> {
    match set(admin, resource, settings).await {
        Err(error) if !error.is_retriable() && settings.remove(DEAD_LETTER_TOPIC).is_some() => {
            set(admin, resource, settings).await.map(|()| Some(error))
        }
        done => done.map(|()| None),
    }
}

/// Fails if [`set`] would.
pub(crate) async fn check_set(
    admin: &Admin,
    resource: &ConfigResource,
    settings: &Settings,
) -> Result<()> {
    if settings.is_empty() {
        return Ok(());
    }
    admin.check_configs(resource, &changes(settings)).await.map_err(Error::about(subject(resource)))
}

fn changes(settings: &Settings) -> Vec<ConfigChange> {
    let change = |(name, value): (&String, &String)| ConfigChange {
        name: name.clone(),
        value: Some(value.clone()),
        op: AlterOp::Set,
    };
    settings.iter().map(change).collect()
}

async fn send_credentials(admin: &Admin, request: &AlterUserScramCredentialsRequest) -> Result<()> {
    let response = any_broker(admin).await?.call(request).await?;
    if response.results.is_empty() {
        return refuse(
            "users can be restored only if all nodes run this release of Kalda or a later one",
        );
    }
    for result in response.results {
        check(result.error_code, result.error_message).map_err(Error::about(&result.user))?;
    }
    Ok(())
}

pub(crate) fn defaults() -> ConfigResource {
    ConfigResource { kind: ResourceType::Broker, name: String::new() }
}

fn reaches_topics(setting: &str) -> bool {
    OF_TOPICS.iter().any(|start| setting.starts_with(start))
}

/// What any broker has in its file. A dynamic default would override it.
async fn static_settings(admin: &Admin) -> Result<Settings> {
    let mut settings = Settings::new();
    for node in admin.nodes().await? {
        let resource = ConfigResource { kind: ResourceType::Broker, name: node.id.to_string() };
        let entries =
            admin.describe_configs(&resource).await.map_err(Error::about(subject(&resource)))?;
        for entry in entries.into_iter().filter(|it| it.source == ConfigSource::StaticBroker) {
            let value = entry.value.unwrap_or_default();
            // `log.retention.ms` would also override `log.retention.hours`.
            for (unit, ms) in [(".hours", 3_600_000), (".minutes", 60_000)] {
                if let Some((stem, count)) =
                    entry.name.strip_suffix(unit).zip(value.trim().parse::<i64>().ok())
                {
                    settings
                        .entry(format!("{stem}.ms"))
                        .or_insert(count.saturating_mul(ms).max(-1).to_string());
                }
            }
            settings.insert(entry.name, value);
        }
    }
    Ok(settings)
}

fn subject(resource: &ConfigResource) -> String {
    format!(
        "the settings of {}",
        if resource.name.is_empty() { "all brokers" } else { &resource.name }
    )
}

pub(crate) async fn own_settings(
    admin: &Admin,
    resource: &ConfigResource,
    notes: Notes<'_>,
) -> Result<Settings> {
    let entries =
        admin.describe_configs(resource).await.map_err(Error::about(subject(resource)))?;
    let mut settings = Settings::new();
    for entry in entries {
        use ConfigSource::{ClientMetrics, DynamicDefaultBroker, Group};
        let is_own = match resource.kind {
            ResourceType::Broker => entry.source == DynamicDefaultBroker,
            _ => matches!(entry.source, Group | ClientMetrics),
        };
        match entry.value.filter(|_| !entry.is_sensitive) {
            Some(value) if is_own => drop(settings.insert(entry.name, value)),
            None if is_own => {
                notes(format!("The setting {} is secret and is not saved.", entry.name))
            }
            _ => {}
        }
    }
    Ok(settings)
}

pub(crate) async fn settings_of_all(
    admin: &Admin,
    kind: ResourceType,
    notes: Notes<'_>,
) -> Result<BTreeMap<String, Settings>> {
    let resources = match admin.list_config_resources(kind).await {
        // Apache Kafka lists them from 4.1 on.
        Err(
            kalda_client::Error::UnsupportedApi { .. } | kalda_client::Error::InvalidArgument(_),
        ) => Vec::new(),
        Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => Vec::new(),
        listed => listed.map_err(Error::about("settings"))?,
    };
    let mut all = BTreeMap::new();
    for resource in resources {
        all.insert(resource.name.clone(), own_settings(admin, &resource, notes).await?);
    }
    Ok(all)
}

pub(crate) async fn quotas(admin: &Admin) -> Result<BTreeMap<QuotaEntity, Quotas>> {
    use QuotaPart::{ClientId, Ip, User};
    let mut all = BTreeMap::new();
    for parts in [&[User][..], &[ClientId], &[User, ClientId], &[Ip]] {
        let parts: Vec<_> = parts.iter().map(|part| (*part, QuotaMatch::Any)).collect();
        all.extend(admin.describe_client_quotas(&parts).await.map_err(Error::about("quotas"))?);
    }
    Ok(all)
}

async fn credentials(admin: &Admin, notes: Notes<'_>) -> Result<Vec<Credential>> {
    let users = admin.describe_scram_credentials(None).await.map_err(Error::about("users"))?;
    if users.is_empty() {
        return Ok(Vec::new());
    }
    let saved = calls::ask_any(admin, &query::credentials()).await?;
    if saved.is_none() {
        let names: Vec<_> = users.into_iter().map(|user| user.name).collect();
        notes(format!("No broker shows the keys of users. Not saved: {}.", names.join(", ")));
        notes("Without an authorizer, Kalda shows them only with this line in server.properties: scram.key.export.enable=true".to_owned());
    }
    Ok(saved.unwrap_or_default())
}

async fn share_offsets(admin: &Admin, group: &str) -> Result<Vec<(ShareOffset, Bytes)>> {
    match admin.list_share_group_progress(group).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(Vec::new()),
        listed => listed.map_err(Error::about(group)),
    }
}

/// All ACLs, or `None` if the cluster has no authorizer.
pub(crate) async fn acls(admin: &Admin) -> Result<Option<Vec<Acl>>> {
    kalda_operations::users::acls(admin).await.map_err(Error::about("ACLs"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_api_is_left_out_and_a_missing_right_is_not() {
        let read = |code: ErrorCode| {
            if_offered("ACLs", check(code.code(), None).map_err(Error::from), &drop)
        };
        assert!(read(ErrorCode::UnsupportedVersion).is_ok());
        assert!(read(ErrorCode::ClusterAuthorizationFailed).is_err());
    }
}
