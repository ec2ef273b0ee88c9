//! Access control entries in v3.

use std::str::FromStr;

use hyper::StatusCode;
use kalda_client::admin::{Acl, AclFilter, Host, PatternFilter};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Resource, list};
use crate::call::{Call, Reply, escaped, invalid};
use crate::failure::{Failure, code};
use crate::json::{empty, ok};

const KIND: &str = "KafkaAcl";
const FIELDS: [&str; 7] = [
    "resource_type",
    "resource_name",
    "pattern_type",
    "principal",
    "host",
    "operation",
    "permission",
];

#[derive(Deserialize)]
struct Batch {
    data: Vec<Value>,
}

pub(crate) async fn search(call: Call<'_>) -> Reply {
    let found = call.admin().describe_acls(&filter(&call)?).await?;
    list(&call, KIND, objects(&call, &found))
}

pub(crate) async fn create(mut call: Call<'_>) -> Reply {
    let acl = acl(&call.body().await?)?;
    call.admin().create_acls(&[acl]).await?;
    Ok(empty(StatusCode::CREATED))
}

pub(crate) async fn create_all(mut call: Call<'_>) -> Reply {
    let Batch { data } = call.body().await?;
    call.admin().create_acls(&data.iter().map(acl).collect::<Result<Vec<_>, _>>()?).await?;
    Ok(empty(StatusCode::CREATED))
}

/// A request without parameters must not delete all entries.
pub(crate) async fn delete(call: Call<'_>) -> Reply {
    let needed = ["resource_type", "pattern_type", "operation", "permission"];
    if let Some(name) = needed.iter().find(|name| call.text(name).is_none()) {
        return Err(Failure::new(code::MALFORMED, format!("{name} is missing; ANY matches all.")));
    }
    let deleted = call.admin().delete_acls(&[filter(&call)?]).await?;
    ok(&json!({ "data": objects(&call, &deleted) }))
}

fn acl(entry: &Value) -> Result<Acl, Failure> {
    fn field<T: FromStr>(entry: &Value, name: &str) -> Result<T, Failure> {
        let text = entry[name].as_str();
        let text =
            text.ok_or_else(|| Failure::new(code::MALFORMED, format!("{name} is missing.")))?;
        text.parse().map_err(|_| invalid(name, text))
    }
    Ok(Acl {
        resource: field(entry, "resource_type")?,
        name: field::<String>(entry, "resource_name")?.into(),
        pattern: field(entry, "pattern_type")?,
        principal: field(entry, "principal")?,
        host: Host::new(&field::<String>(entry, "host")?),
        operation: field(entry, "operation")?,
        permission: field(entry, "permission")?,
    })
}

fn filter(call: &Call<'_>) -> Result<AclFilter, Failure> {
    fn unless_any<T: FromStr>(call: &Call<'_>, name: &str) -> Result<Option<T>, Failure> {
        if call.text(name) == Some("ANY") { Ok(None) } else { call.parsed(name) }
    }
    call.refuse_other_parameters(&FIELDS)?;
    Ok(AclFilter {
        resource: unless_any(call, "resource_type")?,
        name: call.parsed("resource_name")?,
        pattern: match call.text("pattern_type") {
            Some("MATCH") => PatternFilter::Match,
            _ => {
                unless_any(call, "pattern_type")?.map_or(PatternFilter::Any, PatternFilter::Exactly)
            }
        },
        principal: call.parsed("principal")?,
        host: call.parsed("host")?,
        operation: unless_any(call, "operation")?,
        permission: unless_any(call, "permission")?,
    })
}

fn objects(call: &Call<'_>, acls: &[Acl]) -> Vec<Value> {
    let all = Resource::cluster(call).part("acls");
    let object = |acl: &Acl| {
        let principal = acl.principal.to_string();
        let values = [
            acl.resource.name(),
            &acl.name,
            acl.pattern.name(),
            &principal,
            acl.host.text(),
            acl.operation.name(),
            acl.permission.name(),
        ];
        let fields = FIELDS.into_iter().zip(values);
        let query: Vec<_> =
            fields.clone().map(|(name, it)| format!("{name}={}", escaped(it))).collect();
        let mut object = all.object(KIND, fields.map(|(name, it)| (name, it.into())).collect());
        object["metadata"] = json!({ "self": format!("{}?{}", all.url, query.join("&")) });
        object
    };
    acls.iter().map(object).collect()
}
