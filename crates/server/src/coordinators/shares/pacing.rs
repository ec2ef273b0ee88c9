//! How many jobs a fetch may get now: by the pace of its worker, and by the pause and the rate of its queue.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use kalda_coordinator::share::partition::Company;
use kalda_coordinator::share::{Leaders, Throttle};
use kalda_metadata::Image;
use kalda_model::{BrokerId, Offset, TopicId};
use parking_lot::Mutex;

use super::GroupRules;
use super::sessions::{self, MemberOf, Opened};
use crate::coordinators::Coordinators;

/// How soon a fetch notices that its queue is no longer paused.
const PAUSED_WAIT: Duration = Duration::from_millis(250);

/// What the fetches of this broker share.
#[derive(Debug, Default)]
pub(crate) struct Pacing {
    /// By group. Only groups with a rate have one.
    throttles: Mutex<HashMap<String, Throttle>>,
    /// The leaders of topics at this end of the metadata log.
    leaders: Mutex<(Offset, HashMap<TopicId, Leaders>)>,
}

/// What a fetch may get.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Allowance {
    /// Up to so many records. [`Pacing::give_back`] takes those that it does not get.
    Records(i64),
    /// Nothing for this time.
    Later(Duration),
    /// Nothing until the worker has acknowledged a job. The fetch must end soon, because that request waits behind it.
    AfterAcknowledgement,
}

impl Pacing {
    /// Decides for a fetch that wants so many records.
    pub(crate) fn allow(
        coordinators: &Coordinators,
        group: &str,
        opened: &Opened,
        rules: &GroupRules,
        mut wanted: i64,
    ) -> Allowance {
        let (pacing, clock) = (&coordinators.share_groups.pacing, &coordinators.node.clock);
        if rules.is_paused {
            return Allowance::Later(PAUSED_WAIT);
        }
        if let Some(pace) = opened.pace.as_ref().filter(|_| rules.partition.is_queue) {
            match pace.lock().allowance(clock.monotonic_ms()) {
                0 => return Allowance::AfterAcknowledgement,
                allowed => wanted = wanted.min(allowed),
            }
        }
        let (Some(rate), Some((topic, _)), 1..) = (rules.rate, opened.partitions.first(), wanted)
        else {
            return Allowance::Records(wanted);
        };
        let leaders = pacing.leaders(coordinators, *topic);
        let taken = pacing.throttles.lock().entry(group.to_owned()).or_default().take(
            rate,
            leaders,
            clock.wall_ms(),
            wanted,
        );
        taken.map_or_else(
            |ms| Allowance::Later(Duration::from_millis(ms.unsigned_abs())),
            Allowance::Records,
        )
    }

    pub(crate) fn give_back(&self, group: &str, rules: &GroupRules, count: i64) {
        if rules.rate.is_some()
            && let Some(throttle) = self.throttles.lock().get_mut(group)
        {
            throttle.give_back(count);
        }
    }

    /// Forgets the groups that no longer have a rate.
    pub(super) fn prune(&self, has_rate: impl Fn(&str) -> bool) {
        self.throttles.lock().retain(|group, _| has_rate(group));
    }

    /// Prolongs the locks of a worker that has got jobs, or acknowledged some.
    pub(crate) fn prolong(
        coordinators: &Coordinators,
        member: &MemberOf,
        opened: &Opened,
        rules: &GroupRules,
        progress: Progress,
    ) {
        let (Some(pace), Some((topic, _))) = (&opened.pace, opened.partitions.first()) else {
            return;
        };
        let (shares, now_ms) = (&coordinators.share_groups, coordinators.node.clock.monotonic_ms());
        let leaders = shares.pacing.leaders(coordinators, *topic).count;
        let mut pace = pace.lock();
        let company = match (progress, pace.held(), leaders) {
            (Progress::Fetched, 1, 1) => Company::None,
            (Progress::Fetched, 1, _) => Company::Unknown,
            _ => Company::Jobs,
        };
        let (until_ms, held) = pace.renew(rules.partition.lock_ms, leaders, now_ms);
        drop(pace);
        for (partition, first, last) in held {
            if let Some(live) = shares.partitions.find(&sessions::key(member, partition)) {
                live.prolong(opened.number, (first, last), until_ms, company);
            }
        }
    }

    fn leaders(&self, coordinators: &Coordinators, topic: TopicId) -> Leaders {
        let (image, mut known) = (coordinators.node.image(), self.leaders.lock());
        let (end, by_topic) = &mut *known;
        if std::mem::replace(end, image.end_offset) != image.end_offset {
            by_topic.clear();
        }
        if image.topics.by_id(topic).is_none() {
            return Leaders { count: 1, before: 0 };
        }
        *by_topic.entry(topic).or_insert_with(|| leaders(&image, topic, coordinators.node.id))
    }
}

/// What shows that a worker is alive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Progress {
    Fetched,
    Acknowledged,
}

fn leaders(image: &Image, topic: TopicId, own: BrokerId) -> Leaders {
    let partitions = image
        .topics
        .by_id(topic)
        .into_iter()
        .flat_map(|topic| image.source_of(topic).partitions.values());
    let all = BTreeSet::from_iter(
        partitions.map(|it| it.leader).filter(|id| *id != BrokerId::NONE).chain([own]),
    );
    Leaders { count: all.len() as i64, before: all.range(..own).count() as i64 }
}
