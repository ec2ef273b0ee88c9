//! `storage rejoin`: lets a stopped node take part in another history of its cluster.

use std::sync::Arc;

use kalda_env::{Disk, FsDisk};
use kalda_server::{BrokerConfig, Rejoin, RejoinMetadata, RejoinPartitions};
use kalda_tools::failure::{Failure, Outcome};
use kalda_tools::options::Parsed;
use kalda_tools::output::print_line;
use kalda_tools::random_id::random_uuid;

/// Runs the command.
pub(super) fn run(parsed: &Parsed, config: &BrokerConfig) -> Outcome {
    let metadata = parsed.value("metadata")?.map(|source| match source {
        "fetch" => RejoinMetadata::Fetch,
        path => RejoinMetadata::Copy(path.into()),
    });
    let partitions = match parsed.value("partitions")? {
        Some("keep") => Some(RejoinPartitions::Keep),
        Some("set-aside") => Some(RejoinPartitions::SetAside),
        Some(other) => {
            return Err(Failure::usage(format!("--partitions is keep or set-aside, not {other}")));
        }
        None if metadata.is_some() => None,
        None => return Err(Failure::usage("rejoin needs --metadata, --partitions or both")),
    };
    let (rejoin, disk) = (Rejoin { metadata, partitions }, Arc::new(FsDisk) as Arc<dyn Disk>);
    let kept = rejoin.perform(config, &disk, random_uuid());
    if let Some(kept) = kept.map_err(|error| Failure::Message(error.to_string()))? {
        print_line(&format!("The old metadata is kept in {}.", kept.display()))?;
    }
    Ok(print_line(&format!(
        "Node {} is prepared. Start it to rejoin the cluster.",
        config.node_id
    ))?)
}
