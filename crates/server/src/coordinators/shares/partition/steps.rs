//! What operators and the broker's own tasks do with a share partition, apart from its workers.

use std::sync::Arc;

use kalda_coordinator::share::partition::{Acquisition, Member, SharePartition, Wanted, WriteId};
use kalda_extensions::calls::queue::{Counts, Step};
use kalda_extensions::state::queue::Marks;
use kalda_model::Offset;
use kalda_protocol::ErrorCode;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::{LivePartition, clock};
use crate::coordinators::Coordinators;
use crate::coordinators::shares::GroupRules;
use crate::node::uncached::swap_errors;

/// No session and no holder has this number.
const NOBODY: Member = Member(0);

/// One look ahead passes about 2,000 scheduled jobs in each of so many reads.
const READS_MAX: usize = 100;

impl LivePartition {
    /// Returns the result of the step, once it is stored.
    pub(crate) async fn serve(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        step: &Step,
    ) -> Result<Value, ErrorCode> {
        let served = self.serve_open(coordinators, step).await;
        self.leave_if_unused(coordinators);
        served
    }

    /// An operator has deleted the records before the log's start.
    pub(crate) async fn on_removed(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
    ) -> Result<(), ErrorCode> {
        let (rules, (log_start, _)) = (self.rules(coordinators), self.log_offsets()?);
        let stored = self
            .change(coordinators, |partition| {
                ((), partition.on_removed(log_start, &rules.partition))
            })
            .await;
        self.leave_if_unused(coordinators);
        stored
    }

    /// Does for a group without sessions what their fetches would: ends the locks that have expired, and notices lost and
    /// scheduled jobs.
    pub(crate) async fn look_after(self: &Arc<Self>, coordinators: &Arc<Coordinators>) {
        if let Err(error) = self.look_ahead(coordinators).await {
            tracing::debug!(%error, "the jobs of {} in {}-{} are not read", self.key.group, self.hosted.topic, self.key.partition);
        }
        self.leave_if_unused(coordinators);
    }

    async fn serve_open(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        step: &Step,
    ) -> Result<Value, ErrorCode> {
        let (log_start, log_end) = self.catch_up(coordinators)?;
        let none = Marks::default;
        Ok(match step {
            Step::List => json!(self.lock()?.partition.failed()),
            Step::Explain => json!(self.lock()?.partition.outcomes()),
            Step::Count => json!(self.count(coordinators).await?),
            Step::Retry(ranges) => {
                json!(self.change(coordinators, |it| it.retry(ranges, log_start)).await?)
            }
            Step::Drop(ranges) => {
                json!(self.change(coordinators, |it| (none(), it.drop_failed(ranges))).await?)
            }
            Step::DropForgotten => {
                json!(self.change(coordinators, |it| (none(), it.drop_forgotten())).await?)
            }
            Step::Cancel(ranges) => {
                json!(self.change(coordinators, |it| it.cancel(ranges, log_end)).await?)
            }
            Step::Reload => json!(none()),
        })
    }

    async fn count(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
    ) -> Result<Counts, ErrorCode> {
        self.look_ahead(coordinators).await?;
        let (_, log_end) = self.log_offsets()?;
        let (counts, first_ready) =
            self.lock()?.partition.count(log_end, coordinators.node.clock.monotonic_ms());
        let hosted = Arc::clone(&self.hosted);
        let read = move || first_ready.and_then(|first| hosted.timestamp_at(first, log_end));
        let oldest_ms = if first_ready.is_some() {
            coordinators.node.on_disk("kalda-queue", read).await
        } else {
            None
        };
        Ok(Counts { oldest_ms, ..counts })
    }

    /// Reads up to the first job that a worker could get.
    async fn look_ahead(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
    ) -> Result<(), ErrorCode> {
        self.catch_up(coordinators)?;
        let (image, rules) = (coordinators.node.image(), self.rules(coordinators));
        for _ in (0..READS_MAX).take_while(|_| rules.partition.is_queue) {
            let mut acquisition = Acquisition::new(Wanted {
                member: NOBODY,
                records_max: 1,
                is_strict: true,
                range_len: 1,
            });
            let fetch = |pages| {
                swap_errors(self.fetch(
                    coordinators,
                    &image,
                    &rules,
                    &mut acquisition,
                    (usize::MAX, pages),
                ))
            };
            let fetched = coordinators.node.read_cached(fetch).await;
            self.put_back(NOBODY, acquisition.ranges());
            if !fetched?.has_more {
                break;
            }
            coordinators.share_groups.give_way().await;
        }
        Ok(())
    }

    /// Applies what has happened since the last fetch. Returns the start and the end of the log.
    fn catch_up(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
    ) -> Result<(Offset, Offset), ErrorCode> {
        let (rules, offsets, clock) =
            (self.rules(coordinators), self.log_offsets()?, clock(coordinators));
        let mut state = self.lock()?;
        state.partition.note_clock(clock);
        state.partition.expire(&rules.partition, clock.now_ms);
        state.partition.on_log_start(offsets.0, &rules.partition);
        self.write_changes(coordinators, &mut state);
        Ok(offsets)
    }

    /// Makes a change, and waits for the write that it names.
    async fn change<T>(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        change: impl FnOnce(&mut SharePartition) -> (T, WriteId),
    ) -> Result<T, ErrorCode> {
        let (stored, pending) = oneshot::channel();
        let result = {
            let mut state = self.lock()?;
            let (result, write) = change(&mut state.partition);
            state.acknowledging.push((write, stored));
            self.write_changes(coordinators, &mut state);
            result
        };
        pending.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)).map(|()| result)
    }

    fn leave_if_unused(self: &Arc<Self>, coordinators: &Coordinators) {
        if !coordinators.share_groups.sessions.has_group(&self.key.group) {
            self.retire(coordinators);
        }
    }

    fn rules(&self, coordinators: &Coordinators) -> GroupRules {
        GroupRules::of(coordinators, &coordinators.node.image(), &self.key.group)
    }

    fn log_offsets(&self) -> Result<(Offset, Offset), ErrorCode> {
        self.hosted.with_leader_log(self.leader_epoch, |log, state| {
            (log.log_start_offset(), state.high_watermark())
        })
    }
}
