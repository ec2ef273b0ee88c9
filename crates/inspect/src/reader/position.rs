//! Where a reader continues, as in `TOPIC_ID@0:12,1:7`. A client of the HTTP API keeps it, so any node can continue
//! there. Pure.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use kalda_model::Uuid;

/// The next offset of each partition of one topic.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Position {
    /// Zero if it is unknown.
    pub topic_id: Uuid,
    /// By partition.
    pub offsets: BTreeMap<i32, i64>,
}

impl Position {
    /// In place of an offset: the read began at the end of a partition that had no leader.
    pub(super) const UNKNOWN_END: i64 = -1;
}

/// The text is no [`Position`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InvalidPosition;

impl FromStr for Position {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Self, InvalidPosition> {
        let (topic_id, entries) = match text.split_once('@') {
            Some((id, entries)) => (id.parse().map_err(|_| InvalidPosition)?, entries),
            None => (Uuid::ZERO, text),
        };
        let entry = |entry: &str| {
            let (partition, offset) = entry.split_once(':')?;
            Some((partition.parse().ok()?, offset.parse().ok()?))
        };
        let offsets = entries.split_terminator(',').map(entry).collect::<Option<_>>();
        Ok(Self { topic_id, offsets: offsets.ok_or(InvalidPosition)? })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@", self.topic_id)?;
        for (number, (partition, offset)) in self.offsets.iter().enumerate() {
            write!(f, "{}{partition}:{offset}", if number == 0 { "" } else { "," })?;
        }
        Ok(())
    }
}
