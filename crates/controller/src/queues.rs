//! Refuses the settings of a share group that could not work.

use kalda_extensions::state::queue::{ORDER_BY_KEY, PAUSES, Pauses};
use kalda_metadata::Level;
use kalda_protocol::ErrorCode;

use crate::tiered_topics::is_true;
use crate::{Controller, Refusal};

impl Controller<'_> {
    pub(crate) fn check_queue(&self, name: &str, value: &str) -> Result<(), Refusal> {
        let refusal =
            |why: String| Refusal::new(ErrorCode::InvalidConfig, format!("{name}: {why}."));
        let is_wanted = match name {
            PAUSES => Pauses::parse(value).map_err(refusal)?.count() > 0,
            ORDER_BY_KEY => is_true(value),
            _ => false,
        };
        if is_wanted && let Some(id) = self.image.broker_below(Level::RELEASE_0_2) {
            return Err(refusal(format!("it needs Kalda on all brokers, also on broker {id}")));
        }
        Ok(())
    }
}
