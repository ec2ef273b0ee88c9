//! The settings of the brokers that differ from their defaults, with the reason.

use std::collections::BTreeMap;

use kalda_client::admin::{ConfigEntry, ConfigResource, ConfigSource, ResourceType};
use kalda_inspect::calls::from_each;
use kalda_inspect::health::all_endpoints;
use serde_json::{Value, json};

use super::topics::PATIENCE;
use super::{Call, Failure};

/// `GET /api/settings`: the non-default settings of each broker; all of them with `all=1`.
pub(super) async fn list(call: &Call<'_>) -> Result<Value, Failure> {
    let admin = call.admin().with_timeout(PATIENCE);
    let wants_all = call.parameters.text("all").is_some();
    // By name, and then by value: brokers usually agree.
    let mut by_name: BTreeMap<String, Vec<(Value, Vec<i32>)>> = BTreeMap::new();
    let mut failed = Vec::new();
    admin.nodes().await?;
    let endpoints = all_endpoints(&admin).await?;
    let described = from_each(&endpoints.nodes, |id| {
        let (admin, resource) =
            (admin.clone(), ConfigResource { kind: ResourceType::Broker, name: id.to_string() });
        async move { admin.describe_configs(&resource).await }
    });
    for (id, described) in described.await {
        let entries = match described {
            Ok(entries) => entries,
            Err(error) => {
                failed.push(format!("The settings of broker {id} are unknown: {error}"));
                continue;
            }
        };
        for entry in entries.iter().filter(|it| wants_all || it.source != ConfigSource::Default) {
            let same = by_name.entry(entry.name.clone()).or_default();
            let value = entry_json(entry);
            match same.iter_mut().find(|(known, _)| *known == value) {
                Some((_, brokers)) => brokers.push(id.0),
                None => same.push((value, vec![id.0])),
            }
        }
    }
    let rows = by_name.into_values().flatten().map(|(mut row, brokers)| {
        row["brokers"] = json!(brokers);
        row
    });
    Ok(json!({ "settings": rows.collect::<Vec<_>>(), "failed": failed }))
}

/// A setting with its source, and the value that applies without it.
pub(super) fn entry_json(entry: &ConfigEntry) -> Value {
    let default = entry.synonyms.iter().find(|(source, _, _)| *source == ConfigSource::Default);
    let default = default.and_then(|(_, name, value)| {
        // The default of `retention.ms` is that of `log.retention.hours`.
        let unit_ms = match name.rsplit('.').next().filter(|_| entry.name.ends_with(".ms")) {
            Some("hours") => 3_600_000,
            Some("minutes") => 60_000,
            _ => return value.clone(),
        };
        Some((value.as_ref()?.parse::<i64>().ok()? * unit_ms).to_string())
    });
    json!({
        "name": entry.name,
        "value": entry.value,
        "source": entry.source.name(),
        "isSecret": entry.is_sensitive,
        "isReadOnly": entry.is_read_only,
        "default": default,
        "from": entry.synonyms.first().map(|(_, name, _)| name),
    })
}
