//! Makes the producers of a topic wait until it is filled. That is a setting, so it outlasts an interrupted restore.

use kalda_client::Admin;
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, NewTopic};
use kalda_extensions::state::store::{RESTORING, Restoring};

use crate::{Error, Result};

/// Creates a closed topic.
pub(super) async fn create(admin: &Admin, topic: &NewTopic) -> Result<()> {
    let mut closed = topic.clone();
    closed.configs.insert(RESTORING.to_owned(), Restoring::Backup.to_string());
    admin.create_topic(&closed, false).await.map_err(Error::about(&topic.name))
}

pub(super) async fn close(admin: &Admin, topic: &str) -> Result<()> {
    alter(admin, topic, Some(Restoring::Backup.to_string())).await
}

pub(super) async fn open(admin: &Admin, topic: &str) -> Result<()> {
    alter(admin, topic, None).await
}

async fn alter(admin: &Admin, topic: &str, value: Option<String>) -> Result<()> {
    let op = if value.is_some() { AlterOp::Set } else { AlterOp::Delete };
    let change = [ConfigChange { name: RESTORING.to_owned(), value, op }];
    admin.alter_configs(&ConfigResource::topic(topic), &change).await.map_err(Error::about(topic))
}
