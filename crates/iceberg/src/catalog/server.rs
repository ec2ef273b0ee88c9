//! A REST catalog that only reads. A user sees the tables of the topics that the user may read.
//!
//! <https://github.com/apache/iceberg/blob/main/open-api/rest-catalog-open-api.yaml>

use std::collections::BTreeSet;

use kalda_extensions::tables::Name;
use kalda_model::{CollectTree as _, Tree as _};
use serde_json::{Value, json};

use crate::state::TOPIC;
use crate::{Result, Warehouse};

/// Clients offer only these calls.
const ENDPOINTS: [&str; 6] = [
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
];

/// Responds with a status and JSON. `target` is the path below the catalog's URL, with its query. `warehouse` is
/// `None` on a node that has no tables.
pub async fn serve(
    warehouse: Result<Option<&Warehouse>>,
    method: &str,
    target: &str,
    may_read: &dyn Fn(&str) -> bool,
) -> (u16, String) {
    // Iceberg's Java library before 1.7 reports each scan, and logs a refusal with a stack trace.
    if let ("POST", ["v1", "namespaces", _, "tables", _, "metrics"]) =
        (method, &Vec::from_iter(target.split('/'))[..])
    {
        return (204, String::new());
    }
    if !matches!(method, "GET" | "HEAD") {
        let text = "Kalda's catalog only reads. The setting iceberg.mode of a topic writes a table";
        return with_error(403, "ForbiddenException", text);
    }
    match (async { read(warehouse?, target, may_read).await }.await, method) {
        (Ok(Ok(_)), "HEAD") => (204, String::new()),
        (Ok(Ok(body)), _) => (200, body.to_string()),
        (Ok(Err(missing)), _) => {
            let text = format!("{missing} does not exist, or you may not read its topics");
            with_error(404, &format!("NoSuch{missing}Exception"), &text)
        }
        (Err(error), _) => {
            // The cause can name what this user may not see.
            tracing::warn!("the catalog of the tables cannot respond: {error}");
            with_error(
                503,
                "ServiceUnavailableException",
                "The tables cannot be read. The log of the broker says why",
            )
        }
    }
}

/// The inner error names what is missing.
async fn read(
    warehouse: Option<&Warehouse>,
    target: &str,
    may_read: &dyn Fn(&str) -> bool,
) -> Result<Result<Value, &'static str>> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let names = async |namespace: Option<&str>| {
        let Some(warehouse) = warehouse else { return Ok(BTreeSet::new()) };
        let all = warehouse
            .list(None)
            .await?
            .into_iter()
            .filter(|it| may_read(&it.topic))
            .map(|it| it.name);
        Result::<_>::Ok(
            all.filter(|it| namespace.is_none_or(|wanted| it.namespace() == wanted)).collect_tree(),
        )
    };
    Ok(match Vec::from_iter(path.trim_matches('/').split('/'))[..] {
        ["v1", "config"] => Ok(json!({"defaults": {}, "overrides": {}, "endpoints": ENDPOINTS})),
        ["v1", "namespaces"] => {
            let is_nested = form_urlencoded::parse(query.as_bytes())
                .any(|it| it.0 == "parent" && !it.1.is_empty());
            let all = names(None).await?;
            let all = BTreeSet::of(all.iter().filter(|_| !is_nested).map(|it| [it.namespace()]));
            Ok(json!({"namespaces": all}))
        }
        ["v1", "namespaces", namespace, ref rest @ ..] if matches!(rest, [] | ["tables"]) => {
            let all = names(Some(namespace)).await?;
            let identifier = |it: &Name| json!({"namespace": [namespace], "name": it.table()});
            match rest {
                _ if all.is_empty() => Err("Namespace"),
                [] => Ok(json!({"namespace": [namespace], "properties": {}})),
                _ => Ok(json!({"identifiers": Vec::from_iter(all.iter().map(identifier))})),
            }
        }
        ["v1", "namespaces", namespace, "tables", table] => {
            let table = match warehouse.zip(Name::parse(&format!("{namespace}.{table}"))) {
                Some((warehouse, name)) => warehouse.open(&name).await?,
                None => None,
            };
            let shown = |it: crate::warehouse::Table<'_>| json!({"metadata-location": it.version.url, "metadata": it.version.metadata, "config": {}});
            table.filter(|it| it.property(TOPIC).is_some_and(may_read)).map(shown).ok_or("Table")
        }
        _ => Err("Endpoint"),
    })
}

fn with_error(code: u16, kind: &str, message: &str) -> (u16, String) {
    (code, json!({"error": {"message": message, "type": kind, "code": code}}).to_string())
}
