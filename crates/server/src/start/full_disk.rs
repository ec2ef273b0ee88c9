//! Gives the reserves to a start whose disk is full, or fills up meanwhile.

use kalda_env::{Disk, Shortage};
use kalda_storage::{StorageError, reserve};

use crate::config::BrokerConfig;
use crate::node::Node;

/// Releases the reserve of each full directory. Returns whether there was one.
pub(super) fn release_reserves(config: &BrokerConfig, disk: &dyn Disk) -> bool {
    let mut is_any_released = false;
    // The next write reports a disk that has failed.
    for dir in config.directories().filter(|dir| reserve::release(disk, dir).unwrap_or(false)) {
        let lacks_inodes =
            disk.space(dir).is_ok_and(|it| it.has_fewer_inodes_than(2 * reserve::INODES));
        let state = if lacks_inodes { "has no inodes left" } else { "is full" };
        tracing::warn!(
            "the file system of {} {state}: the node starts with the space that it reserved. Delete records or topics",
            dir.display()
        );
        is_any_released = true;
    }
    is_any_released
}

/// Repeats a step that lacked space. Another thread may have released the reserve already.
pub(super) fn with_reserve<T>(
    node: &Node,
    mut step: impl FnMut() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    match step() {
        Err(error) if error.shortage() == Some(Shortage::Space) => {
            release_reserves(&node.config, &*node.disk);
            step()
        }
        done => done,
    }
}
