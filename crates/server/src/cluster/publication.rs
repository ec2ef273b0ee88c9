//! What the quorum and the registration send to the metadata publisher.

use kalda_metadata::{Changes, Image};
use kalda_model::Offset;
use kalda_partitions::verdict::Doubts;
use tokio::sync::oneshot;

use crate::node::opened::OpenedDirectories;
use crate::node::start_error::StartError;

/// The publisher's input, in order.
pub(crate) enum Publication {
    /// Metadata that is committed up to `end`.
    Image { image: Image, changes: Changes, end: Offset },
    /// The metadata contains this broker's registration. From now on the broker hosts the
    /// partitions that the metadata assigns to it.
    Host { opened: OpenedDirectories, hosted: oneshot::Sender<Result<Doubts, StartError>> },
}
