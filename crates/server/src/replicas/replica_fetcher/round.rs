//! The work that is left after a response: above all truncations, which wait for the disk on another thread.

use std::sync::Arc;

use kalda_model::{LeaderEpoch, Offset, WallMs};
use kalda_partitions::hosted::{Copied, FollowError, Followed};
use kalda_partitions::{DataDirectory, HostedPartition};
use kalda_protocol::messages::fetch::PartitionData;
use kalda_replication::{FetchPosition, OutOfRange};
use kalda_storage::Checkpoint;

use super::Key;
use crate::node::checkpoints;

/// The work that is left after a response.
#[derive(Default)]
pub(super) struct Round {
    pub(super) out_of_range: Vec<(Key, FetchPosition)>,
    pub(super) mismatches: Vec<Mismatch>,
}

/// A log that the leader's records do not simply continue.
pub(super) struct Mismatch {
    pub(super) hosted: Arc<HostedPartition>,
    pub(super) asked: FetchPosition,
    pub(super) evidence: Evidence,
}

/// What the leader has sent.
pub(super) enum Evidence {
    Fetched(Box<PartitionData>),
    Range(OutOfRange),
}

pub(super) struct Resolved {
    pub(super) mismatch: Mismatch,
    pub(super) followed: Result<Followed, FollowError>,
}

/// The leader's response for one partition.
pub(super) fn copied<'a>(
    asked: &'a FetchPosition,
    data: &'a PartitionData,
    now_ms: WallMs,
) -> Copied<'a> {
    let diverging = &data.diverging_epoch;
    Copied {
        asked,
        diverging: (diverging.epoch >= 0)
            .then_some((LeaderEpoch(diverging.epoch), Offset(diverging.end_offset))),
        high_watermark: Offset(data.high_watermark),
        log_start: Offset(data.log_start_offset),
        records: data.records.as_deref().unwrap_or_default(),
        now_ms,
    }
}

/// Truncates the logs, or begins them again. The recovery points on disk are lowered before a truncation, and set to
/// the new ends after it.
pub(super) fn resolve(mismatches: Vec<Mismatch>, now_ms: WallMs) -> Vec<Resolved> {
    let begin = |mismatch: Mismatch| {
        let Mismatch { hosted, asked, evidence } = &mismatch;
        let followed = match evidence {
            Evidence::Fetched(data) => hosted.on_copied(&copied(asked, data, now_ms)),
            Evidence::Range(found) => hosted.on_out_of_range(asked, *found, now_ms),
        };
        Resolved { mismatch, followed }
    };
    let mut all: Vec<Resolved> = mismatches.into_iter().map(begin).collect();
    write_recovery_points(
        all.iter().filter(|it| matches!(it.followed, Ok(Followed::MustTruncate(_)))),
    );
    for Resolved { mismatch, followed } in &mut all {
        if let Ok(Followed::MustTruncate(to)) = *followed {
            *followed = mismatch.hosted.truncate(&mismatch.asked, to, now_ms);
        }
    }
    write_recovery_points(all.iter().filter(|it| matches!(it.followed, Ok(Followed::Truncated))));
    all
}

fn write_recovery_points<'a>(changed: impl Iterator<Item = &'a Resolved>) {
    let mut written: Vec<Arc<DataDirectory>> = Vec::new();
    for directory in changed.map(|it| it.mismatch.hosted.directory()) {
        if written.iter().any(|other| Arc::ptr_eq(other, &directory)) {
            continue;
        }
        if let Err(error) = checkpoints::write_checkpoint(&directory, Checkpoint::RecoveryPoint) {
            directory.fail(&error);
        }
        written.push(directory);
    }
}
