//! What the mirror has found out about a copy, and must still know after a restart or an election.
//!
//! Each finding is an item `kind:partition:offset` of a topic setting, so it ends with its topic.

use std::fmt;

use kalda_client::Admin;
use kalda_client::admin::{AlterOp, ConfigResource};

use super::Host;
use super::plan::alter_list;
use crate::Result;

pub(super) const FINDINGS: &str = "mirror.findings";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Finding {
    pub(super) kind: Kind,
    pub(super) partition: i32,
    pub(super) offset: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// Compaction has passed the mirror below the offset. The leader has yet to [review](super::review) the copy.
    Gap,
    /// The review has failed, and the partition is paused.
    Differs,
    /// The source has contradicted the copy when that ended at the offset.
    Doubt,
    /// Retention has deleted this offset in the source before it was copied.
    Lost,
    /// The topic was switched without a fence. The offset is the sum of the ends of all partitions.
    Unfenced,
    /// No marker will end the open transactions that began below the offset. The switch aborts them.
    Hanging,
}

impl Finding {
    /// Leaves out those of later releases.
    pub(super) fn list(setting: Option<&str>) -> Vec<Self> {
        setting.into_iter().flat_map(|it| it.split(',')).filter_map(Self::parse).collect()
    }

    /// Those of a topic, as a broker sees them.
    pub(super) fn at(host: &dyn Host, topic: &str) -> Vec<Self> {
        Self::list(host.setting(topic, FINDINGS).as_deref())
    }

    /// Why the partition cannot be switched.
    pub(super) fn obstacle(&self) -> Option<&'static str> {
        match self.kind {
            Kind::Gap => Some(
                "compaction in the source has passed the mirror, and the copy is not compared yet",
            ),
            Kind::Differs => Some(
                "compaction in the source has passed the mirror, and the copy has missed a tombstone or the end of a transaction; delete the topic here to copy it again",
            ),
            Kind::Doubt | Kind::Lost | Kind::Unfenced | Kind::Hanging => None,
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let [kind, partition, offset] = Vec::from_iter(text.split(':'))[..] else { return None };
        let kinds =
            [Kind::Gap, Kind::Differs, Kind::Doubt, Kind::Lost, Kind::Unfenced, Kind::Hanging];
        let kind = kinds.into_iter().find(|it| it.name() == kind)?;
        Some(Self { kind, partition: partition.parse().ok()?, offset: offset.parse().ok()? })
    }
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Gap => "gap",
            Self::Differs => "differs",
            Self::Doubt => "doubt",
            Self::Lost => "lost",
            Self::Unfenced => "unfenced",
            Self::Hanging => "hanging",
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}:{}", self.kind.name(), self.partition, self.offset)
    }
}

pub(super) async fn add(target: &Admin, topic: &str, finding: Finding) -> Result<()> {
    alter_list(target, &ConfigResource::topic(topic), FINDINGS, AlterOp::Append, &[finding]).await
}

pub(super) async fn remove(target: &Admin, topic: &str, findings: &[Finding]) -> Result<()> {
    alter_list(target, &ConfigResource::topic(topic), FINDINGS, AlterOp::Subtract, findings).await
}
