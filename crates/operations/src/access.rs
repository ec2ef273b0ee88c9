//! Changes ACLs, users and quotas.

use kalda_client::admin::{QuotaEntity, ScramChange};
use kalda_client::{Admin, ErrorCode};
use kalda_extensions::state::change::command;
use kalda_security::{
    Acl, Host, Operation as Right, PatternKind, Permission, ResourceKind, UnknownName,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::error::refuse;
use crate::operation::Steps;
use crate::plan::counted;
use crate::users::{self, MECHANISMS, Role};
use crate::{Actor, Done, Error, Preview, Result, names};

const ACLS_PER_REQUEST: usize = 500;

/// An ACL with Kafka's names.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Entry {
    principal: String,
    resource: String,
    name: String,
    pattern: String,
    operation: String,
    permission: String,
    host: String,
}

/// The ACLs of a role.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Grant {
    /// The user.
    pub user: String,
    /// A [`Role`] by its name.
    pub role: String,
    /// The beginning of the names that it is for.
    pub prefix: Option<String>,
    /// In place of a prefix: the only topic.
    pub topic: Option<String>,
    /// Beside that: the only group.
    pub group: Option<String>,
}

/// Adds ACLs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AddAcls {
    /// Single ones.
    pub acls: Vec<Entry>,
    /// Those of a role.
    pub grant: Option<Grant>,
    /// Whether an ACL that allows may match nothing. That shows by itself, unlike a useless denial.
    #[serde(skip)]
    pub accepts_useless_grants: bool,
}

/// Deletes ACLs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeleteAcls {
    /// All must exist.
    pub acls: Vec<Entry>,
}

/// Creates a user.
#[derive(Clone, Serialize, Deserialize)]
#[allow(missing_debug_implementations, reason = "it has a password")]
pub struct AddUser {
    /// Its name.
    pub name: String,
    /// Its password.
    pub password: String,
    /// Its role.
    pub grant: Option<Grant>,
}

/// Changes the passwords of a user.
#[derive(Clone, Serialize, Deserialize)]
#[allow(missing_debug_implementations, reason = "it has a password")]
pub struct SetPassword {
    /// The user.
    pub name: String,
    /// The new password.
    pub password: String,
    /// The iterations by the name of the mechanism, or none to remove its password. Without any, the user must
    /// exist, and keeps its mechanisms.
    #[serde(default)]
    pub mechanisms: Vec<(String, Option<i32>)>,
}

/// Deletes a user.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeleteUser {
    /// Its name.
    pub name: String,
    /// Whether its ACLs and quotas stay.
    #[serde(default)]
    pub is_password_only: bool,
}

/// Sets and removes quotas.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetQuotas {
    /// Whose they are.
    #[serde(skip)]
    pub entity: QuotaEntity,
    /// A quota without a value is removed.
    pub values: Vec<(String, Option<f64>)>,
}

impl From<&Acl> for Entry {
    fn from(acl: &Acl) -> Self {
        Self {
            principal: acl.principal.to_string(),
            resource: acl.resource.to_string(),
            name: acl.name.to_string(),
            pattern: acl.pattern.to_string(),
            operation: acl.operation.to_string(),
            permission: acl.permission.to_string(),
            host: acl.host.text().to_owned(),
        }
    }
}

impl Entry {
    fn acl(&self) -> Result<Acl> {
        let unknown = |error: UnknownName| Error::Invalid(error.to_string());
        Ok(Acl {
            principal: users::principal(&self.principal),
            resource: self.resource.parse().map_err(unknown)?,
            name: self.name.as_str().into(),
            pattern: self.pattern.parse().map_err(unknown)?,
            operation: self.operation.parse().map_err(unknown)?,
            permission: self.permission.parse().map_err(unknown)?,
            host: Host::new(&self.host),
        })
    }
}

impl Grant {
    fn acls(&self) -> Result<Vec<Acl>> {
        let role = self.role.parse::<Role>().map_err(Error::Invalid)?;
        let Some(topic) = &self.topic else {
            return role.acls(&self.user, self.prefix.as_deref(), None).map_err(Error::Invalid);
        };
        let mut acls =
            role.acls(&self.user, Some(topic), self.group.as_deref()).map_err(Error::Invalid)?;
        acls.retain(|acl| {
            acl.resource == ResourceKind::Topic || acl.pattern == PatternKind::Literal
        });
        Ok(acls.into_iter().map(|acl| Acl { pattern: PatternKind::Literal, ..acl }).collect())
    }
}

impl AddAcls {
    fn all(&self) -> Result<Vec<Acl>> {
        let of_role = self.grant.as_ref().map_or(Ok(Vec::new()), Grant::acls)?;
        self.acls.iter().map(Entry::acl).chain(of_role.into_iter().map(Ok)).collect()
    }
}

impl Steps for AddAcls {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let all = self.all()?;
        let mut checked = all
            .iter()
            .filter(|acl| !self.accepts_useless_grants || acl.permission == Permission::Deny);
        if let Some(why) = checked.find_map(users::why_useless) {
            return Err(Error::Invalid(why));
        }
        stored_acls(&actor.admin()).await?;
        all.iter().for_each(|acl| add_effect(preview, ["Added", "add"], acl));
        preview.need_cluster(&actor.admin(), Right::Alter).await
    }

    async fn apply(&self, actor: &Actor, done: &mut Done) -> Result<()> {
        for some in self.all()?.chunks(ACLS_PER_REQUEST) {
            actor.admin().create_acls(some).await?;
            done.completed += some.len();
        }
        Ok(())
    }
}

impl Steps for DeleteAcls {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let stored = stored_acls(&actor.admin()).await?;
        preview.need_cluster(&actor.admin(), Right::Alter).await?;
        let stored =
            stored.map(|all| std::collections::BTreeSet::from_iter(all.iter().map(Entry::from)));
        for entry in &self.acls {
            // A misspelt name must not look like a right that is taken away.
            let acl = entry.acl()?;
            if stored.as_ref().is_some_and(|stored| !stored.contains(&Entry::from(&acl))) {
                return Err(Error::Missing(format!(
                    "There is no ACL to {}. `kalda acl list` shows them.",
                    text(&acl)
                )));
            }
            add_effect(preview, ["Deleted", "delete"], &acl);
        }
        preview.losses.push("The change applies to the next request of each client.".to_owned());
        Ok(())
    }

    async fn apply(&self, actor: &Actor, done: &mut Done) -> Result<()> {
        for some in self.acls.chunks(ACLS_PER_REQUEST) {
            let filters: Result<Vec<_>> =
                some.iter().map(|entry| Ok(users::filter_of(&entry.acl()?))).collect();
            actor.admin().delete_acls(&filters?).await?;
            done.completed += some.len();
        }
        Ok(())
    }
}

/// The ACLs of a cluster, or `None` if the user may not list them.
///
/// # Errors
/// The cluster has no authorizer, or does not respond.
pub async fn stored_acls(admin: &Admin) -> Result<Option<Vec<Acl>>> {
    match users::acls(admin).await {
        Ok(None) => refuse(
            "The cluster has no authorizer, so it has no ACLs. `kalda start --secure` starts one that has.",
        ),
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Ok(None),
        all => Ok(all?),
    }
}

fn add_effect(preview: &mut Preview, verbs: [&'static str; 2], acl: &Acl) {
    let data = json!({
        "principal": acl.principal.to_string(),
        "permission": acl.permission.name(),
        "operation": acl.operation.name(),
        "resourceType": acl.resource.name(),
        "name": &*acl.name,
        "patternType": acl.pattern.name(),
    });
    preview.effect(verbs, format!("the ACL to {}", text(acl)), data);
}

fn text(acl: &Acl) -> String {
    let Acl { principal, operation, name, .. } = acl;
    let [permission, kind] = [acl.permission.name(), acl.resource.name()].map(str::to_lowercase);
    let prefix = if acl.pattern == PatternKind::Prefixed { " prefix" } else { "" };
    let host = Some(acl.host.text()).filter(|it| *it != "*").map(|it| format!(" from {it}"));
    format!(
        "{permission} {principal} {operation:?} on {kind}{prefix} {name}{}",
        host.unwrap_or_default()
    )
}

impl AddUser {
    fn acls(&self) -> Result<Vec<Acl>> {
        self.grant.as_ref().map_or(Ok(Vec::new()), Grant::acls)
    }
}

impl Steps for AddUser {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let (admin, name, acls) = (actor.admin(), &self.name, self.acls()?);
        if !acls.is_empty() {
            stored_acls(&admin).await?;
        }
        preview.need_cluster(&admin, Right::Alter).await?;
        if preview.missing_rights.is_empty() {
            users::check_new(&admin, name, &self.password).await?;
        }
        preview.effect(
            ["Created", "create"],
            format!("user {name}"),
            json!({ "name": name, "acls": acls.len() }),
        );
        preview.undo.extend(
            acls.is_empty()
                .then(|| command("user delete", &[name], ["--password-only".to_owned()])),
        );
        Ok(())
    }

    async fn apply(&self, actor: &Actor, _: &mut Done) -> Result<()> {
        // First, so that no user exists who may do more than its role.
        let acls = self.acls()?;
        if !acls.is_empty() {
            actor.admin().create_acls(&acls).await?;
        }
        Ok(users::set_password(&actor.admin(), &self.name, &self.password).await?)
    }
}

impl Steps for SetPassword {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let (admin, name) = (actor.admin(), &self.name);
        preview.need_cluster(&admin, Right::Alter).await?;
        if self.mechanisms.is_empty() && preview.missing_rights.is_empty() {
            let all = users::list(&admin, &[]).await?;
            if all.iter().all(|user| user.name != *name) {
                return Err(names::unknown("user", name, all.iter().map(|user| &*user.name)));
            }
        }
        preview.effect(
            ["Changed the password of", "change the password of"],
            format!("user {name}"),
            json!({ "name": name }),
        );
        Ok(())
    }

    async fn apply(&self, actor: &Actor, _: &mut Done) -> Result<()> {
        if self.mechanisms.is_empty() {
            return Ok(users::set_password(&actor.admin(), &self.name, &self.password).await?);
        }
        // Apache Kafka takes one change of a user in a request.
        for mechanism in MECHANISMS {
            let change = match self.mechanisms.iter().find(|(name, _)| name == mechanism.name()) {
                Some((_, Some(iterations))) => ScramChange::Set {
                    mechanism,
                    iterations: *iterations,
                    password: self.password.clone(),
                },
                Some((_, None)) => ScramChange::Remove(mechanism),
                None => continue,
            };
            actor.admin().alter_scram_credentials(&self.name, &[change]).await?;
        }
        Ok(())
    }
}

impl Steps for DeleteUser {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let (admin, name) = (actor.admin(), &self.name);
        preview.need_cluster(&admin, Right::Alter).await?;
        if preview.missing_rights.is_empty() {
            let acls = users::check_removal(&admin, name, actor.user.as_deref()).await?;
            preview.losses.push(match self.is_password_only {
                true => format!("Clients can no longer log in with the password of {name}."),
                false => format!("This removes the password, the quotas and {} of {name}. Its clients stop working at once.", counted(acls.len() as i64, "ACL")),
            });
            preview.depend_on(acls);
        }
        let what = if self.is_password_only {
            format!("the password of user {name}")
        } else {
            format!("user {name}")
        };
        preview.effect(["Deleted", "delete"], what, json!({ "name": name }));
        Ok(())
    }

    async fn apply(&self, actor: &Actor, done: &mut Done) -> Result<()> {
        if !self.is_password_only {
            done.notes = users::remove(&actor.admin(), &self.name).await?;
            // The report has the effect.
            done.effects.clear();
        } else if users::remove_passwords(&actor.admin(), &self.name).await? == 0 {
            return Err(Error::Missing(format!("{} has no password in this cluster.", self.name)));
        }
        Ok(())
    }
}

impl Steps for SetQuotas {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        preview.effect(["Changed", "change"], "quotas", json!({ "quotas": self.values }));
        preview.need_cluster(&actor.admin(), Right::AlterConfigs).await
    }

    async fn apply(&self, actor: &Actor, _: &mut Done) -> Result<()> {
        Ok(actor.admin().alter_client_quotas(&self.entity, &self.values).await?)
    }
}
