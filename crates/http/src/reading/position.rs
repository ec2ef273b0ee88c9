//! Where a reader continues: the next offset of each partition, as in `0:12,1:7`. It is the id of a
//! server-sent event, so the client keeps it and any node can continue there. Pure.

use std::collections::BTreeMap;
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

/// The next offset, by partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Position(pub(super) BTreeMap<i32, i64>);

impl FromStr for Position {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        let entry = |entry: &str| {
            let (partition, offset) = entry.split_once(':').unwrap_or((entry, ""));
            Ok((partition.parse()?, offset.parse()?))
        };
        text.split(',').map(entry).collect::<Result<_, _>>().map(Self)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, (partition, offset)) in self.0.iter().enumerate() {
            write!(f, "{}{partition}:{offset}", if number == 0 { "" } else { "," })?;
        }
        Ok(())
    }
}
