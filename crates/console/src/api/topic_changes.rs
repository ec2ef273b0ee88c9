//! Creates, changes and deletes topics, as far as the ACLs of the user allow it.

use std::collections::BTreeMap;

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, NewTopic};
use kalda_operations::empty::Emptying;
use kalda_operations::kinds::is_internal;
use kalda_operations::units::plain;
use serde::Deserialize;
use serde_json::{Value, json};

use super::topics::to_change;
use super::{Call, Failure};

#[derive(Deserialize)]
struct Creation {
    name: String,
    partitions: Option<i32>,
    replicas: Option<i16>,
    #[serde(default)]
    settings: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Growth {
    partitions: i32,
}

#[derive(Deserialize)]
struct Settings {
    /// By name. Null restores the default.
    values: BTreeMap<String, Option<String>>,
}

/// `POST /api/topics`
pub(super) async fn create(call: &Call<'_>) -> Result<Value, Failure> {
    call.check_changes()?;
    let Creation { name, partitions, replicas: replication_factor, settings: mut configs } =
        call.input()?;
    if is_internal(&name) {
        return Err(Failure::input(
            "_schemas and the names that begin with __ are for the state of the cluster".to_owned(),
        ));
    }
    configs.iter_mut().for_each(|(name, value)| *value = plain(name, value));
    let topic = NewTopic { name, partitions, replication_factor, configs, assignments: Vec::new() };
    call.admin().create_topic(&topic, false).await?;
    Ok(json!({}))
}

/// `POST /api/topics/{topic}/settings`
pub(super) async fn set(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    to_change(call, topic).await?;
    let Settings { values } = call.input()?;
    let changes = values.into_iter().map(|(name, value)| {
        let op = if value.is_some() { AlterOp::Set } else { AlterOp::Delete };
        ConfigChange { value: value.map(|it| plain(&name, &it)), name, op }
    });
    call.admin().alter_configs(&ConfigResource::topic(topic), &changes.collect::<Vec<_>>()).await?;
    Ok(json!({}))
}

/// `POST /api/topics/{topic}/partitions`
pub(super) async fn grow(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    to_change(call, topic).await?;
    let Growth { partitions } = call.input()?;
    call.admin().create_partitions(topic, partitions, &[]).await?;
    Ok(json!({}))
}

/// `POST /api/topics/{topic}/delete`
pub(super) async fn delete(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    let found = to_change(call, topic).await?;
    if found.is_internal || is_internal(topic) {
        return Err(Failure::refused("the brokers need this topic"));
    }
    call.admin().delete_topic(found.id).await?;
    Ok(json!({}))
}

/// `POST /api/topics/{topic}/empty`
pub(super) async fn empty(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    let (found, admin) = (to_change(call, topic).await?, call.admin());
    Emptying::prepare(&admin, topic, found.id).await?.perform(&admin).await?;
    Ok(json!({}))
}
