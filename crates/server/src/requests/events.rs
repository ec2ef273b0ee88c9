//! Holds the call of a waiting command until this broker has an event.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kalda_extensions::calls::events::Query;
use kalda_model::Tree as _;
use kalda_partitions::hosted::{FetchSignals, HostedPartition, Isolation, ParkedFetch};
use kalda_security::{CLUSTER_NAME, ResourceKind};
use tokio::time::sleep;

use super::dispatch::RequestContext;

/// Below the default of `request.timeout.ms`.
const HOLD_MAX: Duration = Duration::from_secs(20);

pub(super) async fn serve(cx: &RequestContext, query: Query) -> String {
    let (node, control) = (&cx.broker.node, &cx.broker.cluster.access_control);
    // DescribeLogDirs shows the growth of all topics to a client that may describe the cluster.
    if !query.topics.iter().all(|topic| control.shows_topic(&cx.caller, topic))
        && !control.shows(&cx.caller, ResourceKind::Cluster, CLUSTER_NAME)
    {
        return String::new();
    }
    let (image, mut events) = (node.image(), node.events());
    let ids = query.topics.iter().filter_map(|name| Some(image.topics.by_name(name)?.id));
    let hosted =
        BTreeSet::of(ids).into_iter().flat_map(|id| cx.broker.replicas.partitions.of_topic(id));
    let led = Vec::from_iter(hosted.filter(|hosted| high_watermark(hosted).is_some()));
    drop(image);
    let count =
        |own: u64| led.iter().filter_map(|it| high_watermark(it)).fold(own, u64::wrapping_add);
    let commits = Commits::of(&led);
    if Some(count(events.see())) == query.seen {
        tokio::select! {
            biased;
            () = node.stopping() => {}
            () = events.changed() => {}
            () = commits.parked.high_watermark_moved() => {}
            () = sleep(HOLD_MAX) => {}
        }
    }
    count(events.see()).to_string()
}

/// `None` unless this broker leads the partition.
fn high_watermark(hosted: &HostedPartition) -> Option<u64> {
    let led = hosted.try_state(|_, state| state.is_leader().then(|| state.high_watermark()));
    Some(led.ok()???.0.cast_unsigned())
}

/// Follows high watermarks as the fetch session of a replica does. That of a consumer would count as a reader.
struct Commits {
    signals: Arc<FetchSignals>,
    parked: Arc<ParkedFetch>,
    slots: usize,
}

impl Commits {
    fn of(partitions: &[Arc<HostedPartition>]) -> Self {
        let (slots, parked) = (partitions.len(), ParkedFetch::new(usize::MAX));
        let signals = FetchSignals::new(true, slots);
        signals.park(&parked, Isolation::LogEnd);
        (0..).zip(partitions).for_each(|(slot, hosted)| hosted.tell(&signals.watch(slot)));
        Self { signals, parked, slots }
    }
}

impl Drop for Commits {
    fn drop(&mut self) {
        // An idle partition would keep one watch for each call.
        (0..).take(self.slots).for_each(|slot| self.signals.end(slot));
    }
}
