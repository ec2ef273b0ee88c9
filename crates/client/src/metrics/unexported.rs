//! Takes the place of `exported.rs` in a build without the feature `metrics`.

use std::sync::Arc;
use std::time::Duration;

use kalda_protocol::ApiKey;

use super::{Count, TopicStatistics};

#[derive(Debug)]
pub(super) struct Exported;

impl Exported {
    pub(super) fn new(_: &str) -> Self {
        Self
    }

    pub(super) fn add(&self, _: Count, _: u64) {}
    pub(super) fn on_response(&self, _: ApiKey, _: Duration) {}
    pub(super) fn on_delivery(&self, _: Duration) {}
    pub(super) fn on_topic(&self, _: &Arc<str>, _: &TopicStatistics) {}
    pub(super) fn on_queues(&self, _: [usize; 2]) {}
}
