//! Checks that every broker allows new settings. A tool that can write to a broker's log directory is run by
//! the broker's operator, and allows them there itself.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use kalda_client::{Admin, BrokerId, ErrorCode, Properties};
use kalda_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::{ALLOWED_FILE, Allowed, Use};
use crate::error::refuse;
use crate::query::while_running;
use crate::retries::Retries;
use crate::{Error, Notes, Result};

/// `ConfigResource.Type.BROKER`, and two operations of IncrementalAlterConfigs.
const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;

/// Whether [`ensure_allowed`] writes files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Granting {
    /// It does.
    Write,
    /// It only checks that it could.
    DryRun,
}

/// Makes sure that all running brokers accept these settings of the backups or the mirror.
///
/// # Errors
/// A broker refuses them, and its log directories are not on this machine or cannot be written. Then
/// nothing has changed, and the error has the line for the broker's configuration.
pub async fn ensure_allowed(
    admin: &Admin,
    settings: &[(&str, Option<String>)],
    granting: Granting,
    notes: Notes<'_>,
) -> Result<()> {
    let mut local = Vec::new();
    for node in admin.nodes().await? {
        let asked = while_running(admin, node.id, refusal(admin, node.id, settings)).await;
        if let Some(refusal) = asked.transpose()?.flatten() {
            match own_directory(admin, node.id).await {
                Some(directory) => local.push((node.id, directory.join(ALLOWED_FILE))),
                None => return refuse(refusal),
            }
        }
    }
    // The entries never come from a broker, which could belong to another cluster than the directory.
    let setting = |name: &str| {
        let value = settings.iter().find(|it| it.0 == name)?.1.as_deref()?.trim();
        (!value.is_empty()).then(|| value.to_owned())
    };
    let lines = Allowed::file_lines(&[Use::of_backup(setting), Use::of_mirror(setting)].concat());
    for (id, file) in local.iter().filter(|_| granting == Granting::Write) {
        append(file, &lines)
            .or_else(|error| refuse(format!("{} cannot be written: {error}", file.display())))?;
        refusal(admin, *id, settings).await?.map_or(Ok(()), refuse)?;
        notes(format!(
            "Broker {id} now allows {}: see {}.",
            lines.trim_end().replace('\n', ", "),
            file.display()
        ));
    }
    Ok(())
}

/// Why a broker does not allow the settings. Other errors show when they are set.
async fn refusal(
    admin: &Admin,
    broker: BrokerId,
    settings: &[(&str, Option<String>)],
) -> Result<Option<String>> {
    let configs = settings.iter().map(|(name, value)| AlterableConfig {
        name: (*name).to_owned(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value: value.clone(),
    });
    let resource = AlterConfigsResource {
        resource_type: BROKER,
        resource_name: String::new(),
        configs: configs.collect(),
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: true };
    let ask = || async { Ok::<_, Error>(admin.connection(broker).await?.call(&request).await?) };
    let mut responses = Retries::default().repeat(ask).await?.responses.into_iter();
    let refused = responses.find(|it| it.error_code == ErrorCode::PolicyViolation.code());
    Ok(refused.map(|it| it.error_message.unwrap_or_default()))
}

/// A log directory of the broker that is on this machine, and to which this user can write.
async fn own_directory(admin: &Admin, broker: BrokerId) -> Option<PathBuf> {
    let cluster = admin.describe_cluster().await.ok()?.cluster_id?;
    let is_own = |directory: &PathBuf| {
        let path = directory.join("meta.properties");
        let is_writable = OpenOptions::new().append(true).open(&path).is_ok();
        let meta = Properties::from_bytes(&kalda_bucket::read_small_file(path).unwrap_or_default());
        is_writable
            && meta.get("cluster.id") == Some(&cluster)
            && meta.get("node.id") == Some(&broker.to_string())
    };
    let directories = admin.describe_log_dirs(&[broker]).await.ok()?.remove(&broker)?;
    directories.into_iter().filter(|it| it.error.is_none()).map(|it| it.path.into()).find(is_own)
}

fn append(path: &Path, lines: &str) -> std::io::Result<()> {
    let present = std::fs::read(path).unwrap_or_default();
    let separator = if present.last().is_some_and(|last| *last != b'\n') { "\n" } else { "" };
    let mut file = OpenOptions::new().append(true).create(true).open(path)?;
    if present.is_empty() {
        // The broker may run as another user than the tool.
        file.set_permissions(std::fs::Permissions::from_mode(0o644))?;
    }
    file.write_all(format!("{separator}{lines}").as_bytes())?;
    file.sync_all()?;
    File::open(path.with_file_name("."))?.sync_all()
}
