//! Creates, changes and deletes topics, as far as the ACLs of the user allow it.

use std::collections::BTreeMap;

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, NewTopic, TopicRef};
use kalda_moves::empty::Emptying;
use kalda_moves::units::plain;
use serde::Deserialize;
use serde_json::{Value, json};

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

/// The topic on the page of the user.
#[derive(Deserialize)]
struct Seen {
    id: String,
}

/// `POST /api/topics`
pub(super) async fn create(call: &Call<'_>) -> Result<Value, Failure> {
    call.check_changes()?;
    let Creation { name, partitions, replicas: replication_factor, settings: mut configs } =
        call.input()?;
    configs.iter_mut().for_each(|(name, value)| *value = plain(name, value));
    let topic = NewTopic { name, partitions, replication_factor, configs, assignments: Vec::new() };
    call.admin().create_topic(&topic, false).await?;
    Ok(json!({}))
}

/// `POST /api/topics/{topic}/settings`: new values by name. Null restores the default.
pub(super) async fn set(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    call.check_changes()?;
    let values: BTreeMap<String, Option<String>> = call.input()?;
    let changes = values.into_iter().map(|(name, value)| {
        let op = if value.is_some() { AlterOp::Set } else { AlterOp::Delete };
        ConfigChange { value: value.map(|it| plain(&name, &it)), name, op }
    });
    call.admin().alter_configs(&ConfigResource::topic(topic), &changes.collect::<Vec<_>>()).await?;
    Ok(json!({}))
}

/// `POST /api/topics/{topic}/partitions`
pub(super) async fn grow(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    call.check_changes()?;
    let Growth { partitions } = call.input()?;
    call.admin().create_partitions(topic, partitions, &[]).await?;
    Ok(json!({}))
}

/// `POST /api/topics/{topic}/delete`
pub(super) async fn delete(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    call.check_changes()?;
    let seen: Seen = call.input()?;
    let admin = call.admin();
    let found =
        admin.describe_topic(&TopicRef::from(topic), super::topics::PARTITIONS_AT_ONCE).await?;
    if found.is_internal || kalda_moves::kinds::is_internal(topic) {
        return Err(Failure::refused("the brokers need this topic"));
    }
    if found.id.to_string() != seen.id {
        return Err(Failure::missing("this topic was deleted; another one has its name now"));
    }
    admin.delete_topic(found.id).await?;
    Ok(json!({}))
}

/// `POST /api/topics/{topic}/empty`
pub(super) async fn empty(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    call.check_changes()?;
    let (Seen { id }, admin) = (call.input()?, call.admin());
    let id = id.parse().map_err(|_| Failure::input(format!("{id} is not the id of a topic")))?;
    Emptying::prepare(&admin, topic, id).await?.perform(&admin).await?;
    Ok(json!({}))
}
