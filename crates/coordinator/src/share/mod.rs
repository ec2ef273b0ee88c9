//! Share groups (KIP-932): several consumers take records from one partition, and acknowledge each
//! record.
//!
//! - [`group`]: the members and their partitions. Part of the group coordinator.
//! - [`state`]: the share coordinator, which stores the delivery states.
//! - [`partition`]: the deliveries of one partition, at its leader.

pub(crate) mod group;
mod pace;
pub mod partition;
pub(crate) mod state;
mod throttle;

use bytes::Bytes;
use kalda_extensions::state::queue::Marks;
use kalda_model::Offset;
use kalda_protocol::messages::{read_share_group_state, write_share_group_state};
use kalda_protocol::stored::share::{share_snapshot, share_update};

pub use group::{
    BeginShareReset, DescribeShareGroup, ForgetShareTopics, ShareGroupTopics, ShareHeartbeat,
    ShareStateInitialized, ShareTopic, ShareTopics,
};
pub use pace::Pace;
pub use state::{
    DeleteShareState, Deliveries, Due, InitializeShareState, ReadShareState, ReadShareSummary,
    ShareCoordinatorSettings, ShareKeyOf, ShareStateShard, StoredShareState, WriteShareState,
};
pub use throttle::{Leaders, Throttle};

/// The stored delivery state of a record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DeliveryState {
    /// It can be delivered.
    Available,
    /// A member has processed it.
    Acknowledged,
    /// It must be written to the dead letter topic.
    Archiving,
    /// It is not delivered again.
    Archived,
}

impl DeliveryState {
    /// Kafka's number.
    #[must_use]
    pub fn code(self) -> i8 {
        match self {
            Self::Available => 0,
            Self::Acknowledged => 2,
            Self::Archiving => 3,
            Self::Archived => 4,
        }
    }

    /// The state with this number. Kafka never stores 1, the state of a record that a member has.
    #[must_use]
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            0 => Some(Self::Available),
            2 => Some(Self::Acknowledged),
            3 => Some(Self::Archiving),
            4 => Some(Self::Archived),
            _ => None,
        }
    }

    fn is_final(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// The stored state of consecutive records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StateBatch {
    /// The first offset.
    pub first: Offset,
    /// The last offset.
    pub last: Offset,
    /// The state.
    pub state: DeliveryState,
    /// How often the records were delivered.
    pub deliveries: i16,
}

impl StateBatch {
    /// Whether `next` begins where this batch ends, and one batch can hold both. How a
    /// finished record was finished does not matter.
    pub(crate) fn is_followed_by(&self, next: &Self) -> bool {
        let are_final = self.state.is_final() && next.state.is_final();
        let is_equal = self.state == next.state && self.deliveries == next.deliveries;
        self.last.plus(1) == next.first && (are_final || is_equal)
    }
}

/// The tagged field for marks. Without any, the message is that of Kafka.
#[must_use]
pub fn encode_marks(marks: Option<&Marks>) -> Bytes {
    marks.map(|marks| marks.encode().into()).unwrap_or_default()
}

/// Chooses among the two lists of [`Deliveries::batches_of_message`].
#[must_use]
pub fn exact_batches<B>(plain: Vec<B>, exact: Vec<B>) -> Vec<B> {
    if exact.is_empty() { plain } else { exact }
}

/// Converts to and from the type of a message. `None` for a state that Kafka does not store.
macro_rules! convert {
    ($($message:ty),*) => {$(
        impl From<StateBatch> for $message {
            fn from(batch: StateBatch) -> Self {
                Self {
                    first_offset: batch.first.0,
                    last_offset: batch.last.0,
                    delivery_state: batch.state.code(),
                    delivery_count: batch.deliveries,
                }
            }
        }

        impl TryFrom<$message> for StateBatch {
            type Error = InvalidStateBatch;

            fn try_from(batch: $message) -> Result<Self, InvalidStateBatch> {
                let state = DeliveryState::from_code(batch.delivery_state);
                let is_range = 0 <= batch.first_offset && batch.first_offset <= batch.last_offset;
                let state = state.filter(|_| is_range && batch.last_offset < i64::MAX);
                Ok(Self {
                    first: Offset(batch.first_offset),
                    last: Offset(batch.last_offset),
                    state: state.ok_or(InvalidStateBatch)?,
                    deliveries: batch.delivery_count,
                })
            }
        }
    )*};
}

convert!(
    read_share_group_state::StateBatch,
    write_share_group_state::StateBatch,
    share_snapshot::StateBatch,
    share_update::StateBatch
);

/// A batch without records, or with an unknown state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the state batch is invalid")]
pub struct InvalidStateBatch;
