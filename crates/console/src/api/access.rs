//! Users and ACLs. The brokers decide who may see and change them.

use kalda_operations::access::Entry;
use kalda_operations::users::{self};
use kalda_security::{Operation, ResourceKind};
use serde_json::{Value, json};

use super::{Call, Failure};

/// `GET /api/access`
pub(super) async fn list(call: &Call<'_>) -> Result<Value, Failure> {
    let admin = call.admin();
    let allowed = admin.allowed_operations(ResourceKind::Cluster, "").await?;
    if !allowed.contains(&Operation::Describe) {
        return Err(Failure::refused("Users and ACLs need the right Describe on the cluster."));
    }
    let acls = users::acls(&admin).await?;
    let mut entries: Vec<Entry> = acls.iter().flatten().map(Entry::from).collect();
    entries.sort();
    let users = users::list(&admin, acls.as_deref().unwrap_or_default()).await?;
    Ok(json!({
        "users": users,
        "acls": entries,
        "hasAuthorizer": acls.is_some(),
        "mayChange": call.check_changes().is_ok() && allowed.contains(&Operation::Alter),
    }))
}
