//! Carries what one run has learned into the next, so that a restart undoes no safeguard.

use kalda_env::Disk;
use kalda_model::{LeaderEpoch, Offset};
use kalda_raft::quorum::Restored;
use kalda_storage::StorageError;

use super::directories::unusable;
use crate::config::BrokerConfig;
use crate::node::history_file::{HistoryFile, metadata_dir};
use crate::node::opened::OpenedDirectories;
use crate::node::start_error::StartError;

/// Reads the history of the metadata log, and applies it to the state of the quorum.
pub(super) fn with_history(
    config: &BrokerConfig,
    disk: &dyn Disk,
    restored: &mut Restored,
) -> Result<HistoryFile, StartError> {
    let path = metadata_dir(&config.metadata_log_dir);
    let history = HistoryFile::load(disk, &path).map_err(|source| {
        unusable(&config.metadata_log_dir, &StorageError::Disk { path, source })
    })?;
    if let Some(line) = history.refusal {
        return Err(StartError(line));
    }
    restored.committed = restored.committed.max(Offset(history.offset));
    // A leader from which this node has no record may have been one of another history. The right controllers can elect
    // another leader in that epoch, and would never catch up with the epoch of a node that does not vote.
    let followed = restored.log.end().epoch.max(LeaderEpoch(history.epoch));
    let states = restored.quorum_state.iter_mut().chain(&mut restored.copied_state);
    for state in states.filter(|state| state.epoch > followed) {
        state.leader = state.leader.filter(|leader| *leader == config.node_id);
        if !config.roles.controller && state.voted.is_none() {
            state.epoch = followed;
        }
    }
    Ok(history)
}

/// Stores that the recovery has found a loss. A start after this one would find consistent logs.
pub(super) fn remember_loss(disk: &dyn Disk, opened: &OpenedDirectories) {
    for one in opened.for_partitions().filter(|one| !one.directory.storage.is_offline()) {
        let file = HistoryFile { has_lost: true, ..one.history_file.clone() };
        if let Err(error) = file.store(disk, one.directory.path()) {
            let path = one.directory.shown_path();
            tracing::warn!("cannot store in {path} that records are missing: {error}");
        }
    }
}
