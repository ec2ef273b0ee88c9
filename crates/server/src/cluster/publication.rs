//! What the quorum and the registration send to the metadata publisher.

use std::collections::BTreeSet;

use kalda_metadata::{Changes, Image};
use kalda_model::{Offset, TopicId};
use tokio::sync::oneshot;

use crate::node::opened::OpenedDirectories;
use crate::node::start_error::StartError;

/// The publisher's input, in order.
pub(crate) enum Publication {
    /// Metadata that is committed up to `end`.
    Image { image: Image, changes: Changes, end: Offset },
    /// The metadata contains this broker's registration. From now on the broker hosts the
    /// partitions that the metadata assigns to it.
    Host { opened: OpenedDirectories, hosted: oneshot::Sender<Result<MayLack, StartError>> },
}

/// In which topics a broker may lack acknowledged records after the recovery of its logs.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum MayLack {
    None,
    /// Those in page-cache mode, after the machine went down.
    Topics(BTreeSet<TopicId>),
    All,
}
