//! Users and ACLs. The brokers decide who may see and change them.

use kalda_operations::users::{self, Role};
use kalda_security::{Acl, Host, Operation, PatternKind, Principal, ResourceKind, UnknownName};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Call, Failure};

/// An ACL with Kafka's names.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Entry {
    principal: String,
    resource: String,
    name: String,
    pattern: String,
    operation: String,
    permission: String,
    host: String,
}

impl Entry {
    fn of(acl: &Acl) -> Self {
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

    fn acl(&self) -> Result<Acl, Failure> {
        let unknown = |error: UnknownName| Failure::input(error.to_string());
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

/// The name is not in the path, where browsers would change `..`.
#[derive(Deserialize)]
struct UserForm {
    name: String,
    #[serde(default)]
    password: String,
    #[serde(default)]
    role: String,
    prefix: Option<String>,
    /// In place of a prefix: the only topic, and the only group.
    topic: Option<String>,
    group: Option<String>,
    /// The number of the user's ACLs on the page that asks about its removal.
    acls: Option<usize>,
}

impl UserForm {
    fn acls(&self) -> Result<Vec<Acl>, Failure> {
        let role = self.role.parse::<Role>().map_err(Failure::input)?;
        let Some(topic) = &self.topic else {
            return role.acls(&self.name, self.prefix.as_deref(), None).map_err(Failure::input);
        };
        let mut acls =
            role.acls(&self.name, Some(topic), self.group.as_deref()).map_err(Failure::input)?;
        acls.retain(|acl| {
            acl.resource == ResourceKind::Topic || acl.pattern == PatternKind::Literal
        });
        Ok(acls.into_iter().map(|acl| Acl { pattern: PatternKind::Literal, ..acl }).collect())
    }
}

/// `GET /api/access`
pub(super) async fn list(call: &Call<'_>) -> Result<Value, Failure> {
    let admin = call.admin();
    let allowed = admin.allowed_operations(ResourceKind::Cluster, "").await?;
    if !allowed.contains(&Operation::Describe) {
        return Err(Failure::refused("Users and ACLs need the right Describe on the cluster."));
    }
    let acls = users::acls(&admin).await?;
    let mut entries: Vec<Entry> = acls.iter().flatten().map(Entry::of).collect();
    entries.sort();
    let users = users::list(&admin, acls.as_deref().unwrap_or_default()).await?;
    Ok(json!({
        "users": users,
        "acls": entries,
        "hasAuthorizer": acls.is_some(),
        "mayChange": call.check_changes().is_ok() && allowed.contains(&Operation::Alter),
    }))
}

/// `POST /api/users/{action}`
pub(super) async fn change_user(call: &Call<'_>, action: &str) -> Result<Value, Failure> {
    call.check_changes()?;
    let (admin, form) = (call.admin(), call.input::<UserForm>()?);
    let (name, password) = (&form.name, &form.password);
    match action {
        "add" if form.role.is_empty() => users::add(&admin, name, password, &[]).await?,
        "add" => users::add(&admin, name, password, &form.acls()?).await?,
        "password" => users::set_password(&admin, name, password).await?,
        "grant" => admin.create_acls(&form.acls()?).await?,
        "remove" => {
            let all = users::acls(&admin).await?.unwrap_or_default();
            let count = all.iter().filter(|acl| acl.principal == Principal::user(name)).count();
            if form.acls.is_some_and(|seen| seen != count) {
                let why = format!(
                    "nothing was removed, because the ACLs of {name} have changed; look at them again"
                );
                return Err(Failure::conflict(why));
            }
            let report = users::remove(&admin, name, call.account.user.as_deref()).await?;
            return Ok(json!({ "report": report.join(" ") }));
        }
        _ => return Err(Failure::missing("there is no such action")),
    }
    Ok(json!({}))
}

/// `POST /api/acls/{action}`
pub(super) async fn change_acl(call: &Call<'_>, action: &str) -> Result<Value, Failure> {
    call.check_changes()?;
    let acl = call.input::<Entry>()?.acl()?;
    match action {
        "add" => match users::why_useless(&acl) {
            Some(why) => return Err(Failure::input(why)),
            None => call.admin().create_acls(&[acl]).await?,
        },
        "remove" => drop(call.admin().delete_acls(&[users::filter_of(&acl)]).await?),
        _ => return Err(Failure::missing("there is no such action")),
    }
    Ok(json!({}))
}
