//! The time between two target assignments of a group (KIP-1263). Members that come and go together
//! cause one assignment instead of many.

use kalda_metadata::{ConfigResource, Image};
use kalda_model::WallMs;

use crate::decision::Turn;
use crate::settings::{GroupNumber, own_number};

/// The epoch of a new group, before its first change. Members that wait for the first target
/// assignment have it, because epoch 0 stands for joining.
pub(crate) const FIRST_EPOCH: i32 = 1;

/// Waiting times are multiples of this, so that a repeated heartbeat gets the same response.
const WAIT_STEP_MS: i32 = 100;

impl Turn<'_> {
    /// How long a group must wait for its next target assignment, in milliseconds. `None` if it can
    /// be computed now. `last` is the time of the previous one, and 0 if there is none.
    pub(crate) fn assignment_wait_ms(
        &self,
        interval: &GroupNumber,
        group: &str,
        last: WallMs,
    ) -> Option<i32> {
        let interval_ms = self.interval_ms(interval, group, self.cx.image);
        let passed_ms = i32::try_from(self.wall_ms() - last).unwrap_or(i32::MAX);
        // A clock that was set back does not delay the group.
        let is_waiting = last != WallMs::default() && (0..interval_ms).contains(&passed_ms);
        is_waiting.then(|| {
            let steps = (interval_ms - passed_ms + WAIT_STEP_MS - 1) / WAIT_STEP_MS;
            steps * WAIT_STEP_MS
        })
    }

    /// The interval of the group, or the one of the broker, which can change while the broker runs.
    fn interval_ms(&self, interval: &GroupNumber, group: &str, image: &Image) -> i32 {
        if own_number::<i32>(image, group, interval.name).is_some() {
            return interval.of(image, group);
        }
        let key = format!("group.{}", interval.name);
        let brokers =
            [ConfigResource::broker(self.settings.node), ConfigResource::broker_default()];
        let changed = brokers.iter().find_map(|broker| image.configs.value(broker, &key));
        let changed: Option<i32> = changed.and_then(|text| text.trim().parse().ok());
        let (min, max) = interval.bounds.clone().into_inner();
        changed.map_or(interval.default, |changed| changed.clamp(min, max))
    }
}

/// The time to store for a target assignment. One without partitions does not delay the next one: the
/// topics or their states may just be missing.
pub(crate) fn target_time(has_partitions: bool, now: WallMs) -> WallMs {
    if has_partitions { now } else { WallMs::default() }
}

#[cfg(test)]
mod tests {
    use kalda_metadata::{Delta, ResourceType};
    use kalda_model::MonotonicMs;
    use kalda_protocol::stored::metadata::{ConfigRecord, MetadataRecord};

    use super::*;
    use crate::decision::Context;
    use crate::settings::GroupSettings;

    #[test]
    fn the_interval_can_change_while_the_broker_runs() {
        let settings = GroupSettings::default();
        for interval in [
            &settings.consumer_assignment_interval_ms,
            &settings.share.assignment_interval_ms,
            &settings.streams.assignment_interval_ms,
        ] {
            expect_changes(&settings, interval);
        }
    }

    fn expect_changes(settings: &GroupSettings, interval: &GroupNumber) {
        let mut image = Image::default();
        let mut steps = vec![("none", None, Some(500))];
        let of_broker = &*format!("group.{}", interval.name);
        steps.push(("all brokers", Some((ResourceType::Broker, "", of_broker, "600")), Some(100)));
        steps.push(("this one", Some((ResourceType::Broker, "0", of_broker, "0")), None));
        let of_group = (ResourceType::Group, "g", interval.name, "60000");
        steps.push(("the group, up to the maximum", Some(of_group), Some(14_500)));
        for (step, change, wait_ms) in steps {
            if let Some((kind, resource, name, value)) = change {
                let mut delta = Delta::from(image);
                let record = ConfigRecord {
                    resource_type: kind as i8,
                    resource_name: resource.to_owned(),
                    name: name.to_owned(),
                    value: Some(value.to_owned()),
                };
                delta.replay(&MetadataRecord::Config(record)).unwrap();
                image = delta.image().clone();
            }
            let new_member_id = &|| String::new();
            let (now_ms, wall_ms) = (MonotonicMs(0), WallMs(1_500));
            let cx = Context { now_ms, wall_ms, image: &image, new_member_id };
            let waits =
                Turn::new(&cx, settings, None).assignment_wait_ms(interval, "g", WallMs(1_000));
            assert_eq!(waits, wait_ms, "{step}");
        }
    }
}
