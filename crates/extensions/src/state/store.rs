//! What the metadata says about the object store of tiered and diskless topics.

use std::collections::BTreeSet;
use std::fmt;

use kalda_model::{LeaderEpoch, TopicId, Uuid};
use kalda_protocol::messages::elect_leaders::RaisedEpoch;

/// The note with the id of the store. A broker that finds another id there, or none, does not see the cluster's store.
pub const NOTE: &str = "cluster.store";
/// The setting of a topic whose logs begin after its segments in the store. Its value is a [`Recovery`].
pub const RECOVERY: &str = "store.recovery";
/// The setting of a topic whose producers wait for the end of its restore. Its value is a [`Restoring`].
pub const RESTORING: &str = "store.restoring";
/// Why a topic with [`RESTORING`] is not copied.
pub const HALF_RESTORED: &str = "its restore has not ended; if that was interrupted, run it again";

/// Where a restore takes the records of a topic from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Restoring {
    /// From a backup.
    Backup,
    /// From the store, and then from a backup. Transactions stay open until then, because it may have their markers.
    Store {
        /// These partitions begin empty, because the backup has more of them.
        except: BTreeSet<i32>,
    },
}

/// What a new topic takes over from one that only the store has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Recovery {
    /// The keys of the objects have this id.
    pub topic_id: TopicId,
    /// The first leader epoch, which is above those of all segments.
    pub leader_epoch: LeaderEpoch,
}

impl Recovery {
    /// `None` unless a topic can have this id and this epoch.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (id, epoch) = text.trim().split_once(':')?;
        let topic_id =
            id.parse().ok().filter(|id| Uuid::from_random(Uuid::to_bytes(*id)) == Some(*id))?;
        let epoch = epoch.parse().ok().filter(|epoch| (1..=RaisedEpoch::MAX).contains(epoch))?;
        Some(Self { topic_id, leader_epoch: LeaderEpoch(epoch) })
    }
}

impl fmt::Display for Recovery {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.topic_id, self.leader_epoch)
    }
}

impl Restoring {
    /// Reads `backup`, `store` or `store,-0,-3`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut words = text.trim().split(",-");
        match words.next()? {
            "backup" => Some(Self::Backup),
            "store" => Some(Self::Store {
                except: words.map(|it| it.parse().ok()).collect::<Option<_>>()?,
            }),
            _ => None,
        }
    }
}

impl fmt::Display for Restoring {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Store { except } = self else { return out.write_str("backup") };
        out.write_str("store")?;
        except.iter().try_for_each(|index| write!(out, ",-{index}"))
    }
}
