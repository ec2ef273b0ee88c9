//! Refuses the settings of a share group that could not work.

use kalda_extensions::state::queue::{HELD_BY, LIMITS, ORDER_BY_KEY, PAUSED, PAUSES, Pauses, RATE};
use kalda_metadata::config::check_group_bounds;
use kalda_metadata::{ConfigResource, Level, ResourceType};
use kalda_protocol::ErrorCode;

use crate::alter_configs::Changes;
use crate::tiered_topics::is_true;
use crate::{Controller, Refusal};

impl Controller<'_> {
    pub(crate) fn check_queue(&self, name: &str, value: &str) -> Result<(), Refusal> {
        let refusal =
            |why: String| Refusal::new(ErrorCode::InvalidConfig, format!("{name}: {why}."));
        let (level, release) = match name {
            PAUSES if Pauses::parse(value).map_err(refusal)?.count() > 0 => {
                (Level::RELEASE_0_2, "Kalda")
            }
            ORDER_BY_KEY if is_true(value) => (Level::RELEASE_0_2, "Kalda"),
            RATE if !value.trim().parse().is_ok_and(|rate: f64| (0.001..=1e9).contains(&rate)) => {
                return Err(refusal(format!("it must be at least 0.001. {PAUSED} stops all jobs")));
            }
            RATE => (Level::RELEASE_0_3, "Kalda 0.3"),
            PAUSED if is_true(value) => (Level::RELEASE_0_3, "Kalda 0.3"),
            HELD_BY if !value.is_empty() => (Level::RELEASE_0_3, "Kalda 0.3"),
            _ => return Ok(()),
        };
        match self.image.broker_below(level) {
            Some(id) => {
                Err(refusal(format!("it needs {release} on all brokers, also on broker {id}")))
            }
            None => Ok(()),
        }
    }

    /// Checks the numbers of a group against the limits of the brokers. A queue may exceed some of them.
    pub(crate) fn check_group_bounds(
        &self,
        resource: &ConfigResource,
        changes: &Changes,
    ) -> Result<(), Refusal> {
        if resource.kind != ResourceType::Group {
            return Ok(());
        }
        let is_queue = changes
            .get(PAUSES)
            .map_or_else(|| self.image.is_queue(&resource.name), Option::is_some);
        let has_own_limits = is_queue && self.image.broker_below(Level::RELEASE_0_3).is_none();
        for (name, value) in changes {
            let Some(value) = value else { continue };
            let Err(invalid) = check_group_bounds(name, value, self.static_config) else {
                continue;
            };
            let limit = LIMITS.iter().find(|(limited, _)| limited == name && has_own_limits);
            let text = match limit {
                Some((_, max)) if value.trim().parse().is_ok_and(|number: i32| number <= *max) => {
                    continue;
                }
                Some((_, max)) => format!("{name} must be at most {max} for a queue."),
                None => invalid.reason,
            };
            return Err(Refusal::new(ErrorCode::InvalidConfig, text));
        }
        Ok(())
    }
}
