//! `-c`, `--unset` and `--settings`, which mean the same for topics, groups and brokers.

use std::collections::BTreeMap;

use clap::Arg;
use kalda_client::admin::{ConfigResource, ConfigSource};
use kalda_model::Tree as _;
use kalda_operations::settings::{Alter, Owner};

use super::Request;
use super::args::{flag, option};
use crate::failure::{Failure, Outcome};
use crate::options::Format;
use crate::table::{cells, print_table};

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
pub(super) fn changes(request: &Request, owner: Owner) -> Outcome<Alter> {
    let set = super::restore::settings(&request.parsed)?
        .into_iter()
        .map(|(name, value)| (name, Some(value)));
    let mut values = BTreeMap::of(set);
    for name in request.parsed.values("unset") {
        if values.insert(name.to_owned(), None).flatten().is_some() {
            return Err(Failure::usage(format!("{name} is both set and unset.")));
        }
    }
    Ok(Alter::typed(owner, values))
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
