//! Moves the committed offsets of a group: first a preview, then exactly what it showed.

use kalda_client::admin::{PartitionDescription, TopicRef};
use kalda_client::{CommittedOffset, CommittedOffsets};
use kalda_model::{CollectTree as _, TopicPartition};
use kalda_operations::reset::{self, Target};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Call, Failure};

const PARTITIONS_AT_ONCE: i32 = 2_000;

#[derive(Deserialize)]
struct Wanted {
    /// `None` is all topics with committed offsets.
    topic: Option<String>,
    /// `None` is all partitions.
    partition: Option<i32>,
    to: Target,
}

#[derive(Deserialize)]
struct NewOffset {
    topic: String,
    partition: i32,
    /// The committed offset in the preview.
    current: Option<i64>,
    offset: i64,
}

/// `POST /api/groups/{group}/preview`: the current and the new offsets. Changes nothing.
pub(super) async fn preview(call: &Call<'_>, group: &str) -> Result<Value, Failure> {
    let wanted: Wanted = call.input()?;
    let admin = call.admin();
    let committed = admin.list_group_offsets(group).await?;
    let mut partitions = match &wanted.topic {
        None => committed.keys().cloned().collect(),
        Some(topic) => {
            let name = TopicRef::Name(topic.clone());
            let described = admin.describe_topic(&name, PARTITIONS_AT_ONCE).await?;
            let of = |it: &PartitionDescription| TopicPartition::new(topic.as_str(), it.index);
            described.partitions.iter().map(of).collect::<Vec<_>>()
        }
    };
    partitions.retain(|at| wanted.partition.is_none_or(|index| index == at.partition));
    if let (Some(index), true) = (wanted.partition, partitions.is_empty()) {
        return Err(Failure::missing(&format!("There is no partition {index}.")));
    }
    let committed = committed.into_iter().map(|(at, it)| (at, it.offset)).collect_tree();
    Ok(json!({ "offsets": reset::preview(&admin, &partitions, &committed, wanted.to).await? }))
}

/// `POST /api/groups/{group}/offsets`: commits these offsets, unless the group has moved since the preview. The
/// members of a consumer group rejoin.
pub(super) async fn commit(call: &Call<'_>, group: &str) -> Result<Value, Failure> {
    call.check_changes()?;
    let wanted: Vec<NewOffset> = call.input()?;
    let now = call.admin().list_group_offsets(group).await?;
    for new in &wanted {
        let at = TopicPartition::new(new.topic.as_str(), new.partition);
        if now.get(&at).map(|committed| committed.offset) != new.current {
            let why = format!(
                "Nothing has changed, because the group has moved in {at} since the preview. Check the new one."
            );
            return Err(Failure::conflict(why));
        }
    }
    let committed = |it: NewOffset| {
        (TopicPartition::new(it.topic, it.partition), CommittedOffset::at(it.offset))
    };
    let offsets: CommittedOffsets = wanted.into_iter().map(committed).collect_tree();
    call.admin().seek_group(group, &offsets).await?;
    Ok(json!({ "changed": offsets.len() }))
}
