//! `-c`, `--unset` and `--settings`, which mean the same for topics, groups and brokers.

use std::collections::BTreeMap;

use clap::Arg;
use kalda_client::Admin;
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ConfigSource};
use kalda_model::Tree as _;
use serde_json::Value;

use super::Request;
use super::args::{flag, option};
use crate::failure::{Failure, Outcome};
use crate::options::Format;
use crate::output::complain;
use crate::table::{cells, print_table};

/// The settings of topics and of brokers that decide which records a broker deletes.
const DELETING: [&str; 7] = [
    "retention.ms",
    "retention.bytes",
    "cleanup.policy",
    "iceberg.retention.ms",
    "log.retention.ms",
    "log.retention.bytes",
    "log.cleanup.policy",
];

pub(super) fn config() -> Arg {
    let help = "A setting. Durations and sizes may have a unit, as in 7d or 1GB. Can be repeated.";
    option("config", "NAME=VALUE", help).short('c')
}

pub(super) fn unset() -> Arg {
    option("unset", "NAME", "A setting that gets its default again. Can be repeated.")
}

pub(super) fn shown() -> Arg {
    flag("settings", "Show the settings that are not the default instead.")
}

/// What `-c` and `--unset` say.
pub(super) fn changes(request: &Request) -> Outcome<Vec<ConfigChange>> {
    let set = super::restore::settings(&request.parsed)?.into_iter();
    let set = set.map(|(name, value)| ConfigChange { name, value: Some(value), op: AlterOp::Set });
    let unset = request.parsed.values("unset").map(|name| ConfigChange {
        name: name.to_owned(),
        value: None,
        op: AlterOp::Delete,
    });
    Ok(set.chain(unset).collect())
}

/// Checks the changes and makes them, unless this is a dry run. `owner` is like `topic orders`.
pub(super) async fn alter(
    request: &Request,
    admin: &Admin,
    (resource, owner): (&ConfigResource, &str),
    changes: &[ConfigChange],
) -> Outcome {
    admin.check_configs(resource, changes).await?;
    // The broker accepts the deletion of any name.
    let known = admin.describe_configs(resource).await?;
    let is_unknown = |name: &&str| known.iter().all(|it| it.name != *name);
    if let Some(typo) = request.parsed.values("unset").find(is_unknown) {
        return Err(Failure::Message(format!("{typo} is not a setting of the {owner}.")));
    }
    if let Some(it) = changes.iter().find(|it| DELETING.contains(&&*it.name)) {
        let value = it.value.as_deref().unwrap_or("default");
        let loss = match request.parsed.has("yes") {
            true => None,
            false => super::shortening::loss(admin, resource, changes).await?,
        };
        // A script cannot be asked, and nothing brings these records back.
        match loss {
            Some(loss) if request.is_dry_run() => complain!("{loss}"),
            Some(loss) if !request.will_ask() => {
                return Err(Failure::Message(format!("{loss} To accept that, add --yes.")));
            }
            loss => {
                let loss = loss.as_deref().unwrap_or("This can delete records.");
                request.confirm(&format!("{loss} Change {owner} to {}={value}", it.name))?;
            }
        }
    }
    if !request.is_dry_run() {
        admin.alter_configs(resource, changes).await?;
    }
    Ok(())
}

/// Reports the names of the changed settings. The values of brokers include passwords.
pub(super) fn report(
    request: &Request,
    owner: &str,
    changes: &[ConfigChange],
    mut data: Value,
) -> Outcome {
    let names = Vec::from_iter(changes.iter().map(|it| &*it.name));
    data["settings"] = names.as_slice().into();
    request.report(["Changed", "change"], &format!("{} of the {owner}", names.join(", ")), data)
}

pub(super) fn describe(request: &Request, resource: &ConfigResource) -> Outcome {
    let all =
        request.connected(async |client| Ok(client.admin().describe_configs(resource).await?))?;
    let rows = all.iter().filter_map(|it| {
        let source = match it.source {
            ConfigSource::Default => return None,
            ConfigSource::StaticBroker => "file",
            ConfigSource::DynamicDefaultBroker => "all brokers",
            _ => "own",
        };
        let value = if it.is_sensitive { Some("(hidden)") } else { it.value.as_deref() };
        Some((&it.name, cells![it.name, value, source]))
    });
    let rows = Vec::from_iter(BTreeMap::of(rows).into_values());
    print_table(Format::of(&request.parsed)?, &["SETTING", "VALUE", "SOURCE"], &rows)
}
