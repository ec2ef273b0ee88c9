//! Repeats the look at the partitions of a ShareFetch until there are records that its worker may get.

use std::time::Duration;

use kalda_coordinator::share::partition::Company;
use kalda_model::MonotonicMs;
use kalda_partitions::hosted::Isolation;
use kalda_protocol::messages::share_fetch::WATCH;
use tokio::time::{Instant, timeout_at};

use super::{Fetch, Found};
use crate::coordinators::shares::pacing::{Allowance, Pacing, Progress};
use crate::coordinators::shares::partition::Fetched;
use crate::coordinators::shares::{GroupRules, sessions};
use crate::requests::views::SCHEMA_PAUSE;

/// How long a fetch waits if its worker must first acknowledge a job. Without any wait, the client would spin.
const BLOCKED_WAIT: Duration = Duration::from_millis(50);

impl Fetch<'_> {
    pub(super) async fn until_found(&self, mut deadline: Instant, may_wait: bool) -> Found {
        let (broker, group) = (&self.cx.broker, &*self.member.group);
        loop {
            let image = broker.node.image();
            let mut rules = GroupRules::of(&broker.coordinators, &image, group);
            if self.opened.pace.is_none() {
                rules.isolation = Isolation::ReadCommitted;
            }
            let nothing = || Found { empty: self.opened.partitions.clone(), ..Found::default() };
            let (found, mut pause) = match Pacing::allow(
                &broker.coordinators,
                group,
                self.opened,
                &rules,
                self.request.max_records.into(),
            ) {
                Allowance::Records(allowed) => {
                    let mut found = self.once(allowed, &rules, &image, deadline).await;
                    self.hand_over(&mut found, &rules);
                    broker.coordinators.share_groups.pacing.give_back(
                        group,
                        &rules,
                        allowed - found.records,
                    );
                    (found, None)
                }
                Allowance::Later(pause) => (nothing(), Some(pause)),
                Allowance::AfterAcknowledgement => {
                    deadline = deadline.min(Instant::now() + BLOCKED_WAIT);
                    (nothing(), Some(BLOCKED_WAIT))
                }
            };
            let is_over = !may_wait
                || Instant::now() >= deadline
                || self.cx.peer.is_closing()
                || broker.node.is_stopping();
            if found.has_results || is_over {
                return found;
            }
            if self.lacks_schema.take() {
                pause = Some(SCHEMA_PAUSE);
            }
            match pause {
                Some(pause) => drop(
                    timeout_at(deadline.min(Instant::now() + pause), broker.node.stopping()).await,
                ),
                None if found.has_more => {}
                None => self.wait(&found.waits, &rules, deadline).await,
            }
        }
    }

    /// Completes the locks of the records that were found.
    fn hand_over(&self, found: &mut Found, rules: &GroupRules) {
        let (coordinators, number) = (&self.cx.broker.coordinators, self.opened.number);
        let acquired = found
            .results
            .iter_mut()
            .filter_map(|(partition, result)| Some((*partition, result.as_mut().ok()?)));
        let Some(pace) = &self.opened.pace else {
            for (partition, fetched) in acquired {
                let Some(live) = coordinators
                    .share_groups
                    .partitions
                    .find(&sessions::key(self.member, partition))
                else {
                    continue;
                };
                if self.request.kalda_step == WATCH {
                    live.put_back(number, &std::mem::take::<Fetched>(fetched).acquired);
                    found.records = 0;
                }
                // The worker has asked for these jobs now, and has not fetched them ahead.
                for range in &fetched.acquired {
                    live.prolong(
                        number,
                        (range.first, range.last),
                        MonotonicMs(i64::MIN),
                        Company::None,
                    );
                }
            }
            return;
        };
        if !rules.partition.is_queue || found.records == 0 {
            return;
        }
        let (mut pace, now_ms) = (pace.lock(), coordinators.node.clock.monotonic_ms());
        for (partition, fetched) in acquired {
            fetched
                .acquired
                .iter()
                .for_each(|range| pace.on_acquired(partition, (range.first, range.last), now_ms));
            if fetched.is_alone {
                pace.on_suspect(partition);
            }
        }
        drop(pace);
        Pacing::prolong(coordinators, self.member, self.opened, rules, Progress::Fetched);
    }
}
