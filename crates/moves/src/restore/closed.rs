//! Makes the producers of a topic wait until it is filled. That is a setting, so it outlasts an interrupted restore.

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, NewTopic};
use kalda_client::{Admin, ErrorCode};
use kalda_extensions::state::store::{RESTORING, Restoring};

use crate::{Error, Notes, Result};

/// Creates a closed topic.
pub(super) async fn create(admin: &Admin, topic: &NewTopic, notes: Notes<'_>) -> Result<()> {
    let mut closed = topic.clone();
    closed.configs.insert(RESTORING.to_owned(), Restoring::Backup.to_string());
    if !is_known(&topic.name, admin.create_topic(&closed, false).await)? {
        notes(stays_open(&topic.name));
        admin.create_topic(topic, false).await.map_err(Error::about(&topic.name))?;
    }
    Ok(())
}

pub(super) async fn close(admin: &Admin, topic: &str, notes: Notes<'_>) -> Result<()> {
    if !alter(admin, topic, Some(Restoring::Backup.to_string())).await? {
        notes(stays_open(topic));
    }
    Ok(())
}

pub(super) async fn open(admin: &Admin, topic: &str) -> Result<()> {
    alter(admin, topic, None).await.map(drop)
}

async fn alter(admin: &Admin, topic: &str, value: Option<String>) -> Result<bool> {
    let op = if value.is_some() { AlterOp::Set } else { AlterOp::Delete };
    let change = [ConfigChange { name: RESTORING.to_owned(), value, op }];
    is_known(topic, admin.alter_configs(&ConfigResource::topic(topic), &change).await)
}

/// False if the controller runs an earlier release, which lacks the setting.
fn is_known(topic: &str, result: kalda_client::Result<()>) -> Result<bool> {
    match result {
        Err(error)
            if error.code() == Some(ErrorCode::InvalidConfig)
                && error.to_string().contains(RESTORING) =>
        {
            Ok(false)
        }
        other => other.map(|()| true).map_err(Error::about(topic)),
    }
}

fn stays_open(topic: &str) -> String {
    format!(
        "This cluster cannot make producers wait. Keep them away from {topic} until the restore has ended."
    )
}
