//! Finds the life of the cluster and the id of its object store in the metadata.
//!
//! They are notes on broker -1, like those of the balancer. So no client can read them as settings, and no copy of the
//! settings carries them to another cluster.

use kalda_extensions::state::life::{Life, NOTE};
use kalda_extensions::state::store;

use crate::Image;
use crate::Notes;

impl Image {
    /// The life of the cluster, up to the end of this image. `None` until a controller that creates one has been active.
    #[must_use]
    pub fn life(&self) -> Option<Life> {
        let mut life = Life::parse(self.configs.value(&Notes::General.resource(), NOTE)?)?;
        life.offset = self.end_offset.0;
        Some(life)
    }

    /// The id in the mark of the object store that the cluster uses. `None` until a broker has marked one.
    #[must_use]
    pub fn store_id(&self) -> Option<&str> {
        self.configs.value(&Notes::General.resource(), store::NOTE)
    }
}
