//! Marks the topics of an unfinished restore in the target, so that the same command continues it.
//!
//! The marks are the offsets of a group that is named after the restore. So the cluster replicates
//! them, and removes those of a deleted topic.

use std::collections::BTreeSet;

use kalda_client::admin::GroupListing;
use kalda_client::{Admin, CommittedOffset, CommittedOffsets, ErrorCode, TopicPartition};
use kalda_model::CollectTree as _;
use serde::{Deserialize, Serialize};

use crate::leaders::Offsets;
use crate::repository::to_json;
use crate::{Error, Result};

pub(crate) const GROUP_PREFIX: &str = "kalda-restore-";

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Mark {
    /// Where the producer ids have moved.
    pub(super) moved_to: Option<i64>,
    /// Whether the partition has all its records. Then the offset is its end.
    pub(super) is_filled: bool,
    /// The first backup of the restore, which may no longer be the newest when it continues.
    pub(super) backup: Option<u64>,
}

pub(super) struct Marks {
    pub(super) group: String,
    found: CommittedOffsets,
}

/// The topics whose restore has begun and not ended.
pub(crate) async fn unfinished_topics(
    admin: &Admin,
    groups: &[GroupListing],
) -> Result<BTreeSet<String>> {
    let all = Marks::all(admin, groups).await?;
    Ok(all.iter().flat_map(|it| it.found.keys()).map(|it| it.topic.to_string()).collect_tree())
}

impl Marks {
    /// Those of each unfinished restore.
    pub(super) async fn all(admin: &Admin, groups: &[GroupListing]) -> Result<Vec<Self>> {
        let mut all = Vec::new();
        for group in groups.iter().map(|it| &it.group_id).filter(|it| it.starts_with(GROUP_PREFIX))
        {
            let found = admin.list_group_offsets(group).await.map_err(Error::about(group))?;
            all.push(Self { group: group.clone(), found });
        }
        Ok(all)
    }

    /// `identity` is all that decides which batches a restore writes.
    pub(super) async fn read(admin: &Admin, identity: &impl Serialize) -> Result<Self> {
        let digest = ring::digest::digest(&ring::digest::SHA256, &to_json(identity));
        let group = format!("{GROUP_PREFIX}{}", hex::encode(&digest.as_ref()[..8]));
        let found = admin.list_group_offsets(&group).await.map_err(Error::about(&group))?;
        Ok(Self { group, found })
    }

    /// Any mark of an earlier attempt.
    pub(super) fn any(&self) -> Option<Mark> {
        self.found.values().find_map(|it| serde_json::from_str(&it.metadata).ok())
    }

    pub(super) fn has(&self, topic: &str) -> bool {
        self.found.contains_key(&TopicPartition::new(topic, 0))
    }

    /// Where an earlier attempt has begun to append to a partition, or has ended.
    pub(super) fn offset(&self, partition: &TopicPartition) -> Option<i64> {
        self.found.get(partition).map(|it| it.offset)
    }

    /// The end of a partition that an earlier attempt has filled.
    pub(super) fn end(&self, partition: &TopicPartition) -> Option<i64> {
        let found = self.found.get(partition)?;
        serde_json::from_str::<Mark>(&found.metadata).ok()?.is_filled.then_some(found.offset)
    }

    pub(super) async fn write(&self, admin: &Admin, offsets: &Offsets, mark: Mark) -> Result<()> {
        let metadata = String::from_utf8_lossy(&to_json(&mark)).into_owned();
        let marked = |(partition, offset): (&TopicPartition, &i64)| {
            (
                partition.clone(),
                CommittedOffset { metadata: metadata.clone(), ..CommittedOffset::at(*offset) },
            )
        };
        let all: Vec<_> = offsets.iter().map(marked).collect();
        // The commit of a request is one batch, whose size is limited.
        for some in all.chunks(1000) {
            let some = some.iter().cloned().collect_tree();
            admin
                .alter_group_offsets(&self.group, &some)
                .await
                .map_err(Error::about(&self.group))?;
        }
        Ok(())
    }

    pub(super) async fn remove(&self, admin: &Admin) -> Result<()> {
        match admin.delete_group(&self.group).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(()),
            deleted => deleted.map_err(Error::about(&self.group)),
        }
    }
}
