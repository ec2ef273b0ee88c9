//! The steps of a shrink at the controller.

use std::sync::atomic::{AtomicI32, Ordering::Relaxed};
use std::time::Duration;

use kalda_client::{Admin, ErrorCode, Uuid};
use kalda_inspect::calls;
use kalda_protocol::messages::create_partitions::{
    CreatePartitionsRequest, STAGING_PREFIX, ShrinkStep,
};

use super::ShrinkOptions;
use super::copy::Merge;
use super::route::Positions;
use super::topic::Topic;
use crate::error::{check, refuse, waiting_for};
use crate::leaders::any_broker;
use crate::retries::Retries;
use crate::{Error, Result};

/// The controller ends a pause after ten seconds without a word.
const RENEWAL: Duration = Duration::from_secs(2);

pub(super) struct Lease {
    admin: Admin,
    step: ShrinkStep,
    phase: AtomicI32,
}

/// The state of the topic after a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum State {
    Original,
    Replaced,
}

impl Lease {
    pub(super) fn new(topic: &Topic, options: &ShrinkOptions) -> Self {
        let (name, topic_id) = (topic.described.name.clone(), topic.described.id);
        let staging = format!("{STAGING_PREFIX}{topic_id}-{}", options.attempt);
        let step =
            ShrinkStep { name, topic_id, count: options.partitions, staging, ..Default::default() };
        Self { admin: topic.admin().clone(), step, phase: AtomicI32::new(0) }
    }

    pub(super) fn staging(&self) -> &str {
        &self.step.staging
    }

    pub(super) async fn check(&self) -> Result<()> {
        self.send(self.step(ShrinkStep::CHECK)).await.map(drop)
    }

    /// Creates the staging topic, and returns its id.
    pub(super) async fn begin(&mut self, topic: &Topic) -> Result<Uuid> {
        self.send(self.step(ShrinkStep::BEGIN)).await?;
        let find = || async {
            let found =
                topic.leaders.refresh().await?.into_iter().find(|it| it.name == self.staging());
            found.ok_or_else(|| waiting_for("the staging topic, which this user must see"))
        };
        self.step.staging_id = Retries::default().repeat(find).await?.id;
        Ok(self.step.staging_id)
    }

    /// Renews the lease. It returns only if that is lost.
    pub(super) async fn keep(&self) -> Error {
        loop {
            tokio::time::sleep(RENEWAL).await;
            let step = self.step(ShrinkStep::HOLD);
            // A broker that hangs must not hold up the next renewal.
            if let Ok(Err(error)) = tokio::time::timeout(RENEWAL, self.send_once(&step)).await
                && !error.is_retriable()
                && step.phase == self.phase.load(Relaxed)
            {
                return error;
            }
        }
    }

    /// Begins a pause, or ends it.
    pub(super) async fn next_phase(&self) -> Result<()> {
        self.phase.fetch_add(1, Relaxed);
        self.send(self.step(ShrinkStep::HOLD)).await.map(drop)
    }

    pub(super) async fn replace(&self, first_offset: i64, merge: &Merge) -> Result<()> {
        let (last, written_ends) = (merge.last(), merge.written_ends());
        let old_ends: Positions = last.copied[..last.new_ends.len()].to_vec();
        let (read_ends, new_ends) = (last.read_ends.clone(), last.new_ends.clone());
        let step = self.step(ShrinkStep::REPLACE);
        self.send(ShrinkStep { first_offset, read_ends, old_ends, new_ends, written_ends, ..step })
            .await
            .map(drop)
    }

    /// Also tells whether a replacement has taken place whose response was lost.
    pub(super) async fn cancel(&self) -> Result<State> {
        self.send(self.step(ShrinkStep::CANCEL)).await
    }

    fn step(&self, action: i8) -> ShrinkStep {
        ShrinkStep { action, phase: self.phase.load(Relaxed), ..self.step.clone() }
    }

    async fn send(&self, step: ShrinkStep) -> Result<State> {
        Retries::default().repeat(|| self.send_once(&step)).await
    }

    async fn send_once(&self, step: &ShrinkStep) -> Result<State> {
        let request =
            CreatePartitionsRequest { kalda_shrinks: vec![step.clone()], ..Default::default() };
        let Some(result) = any_broker(&self.admin).await?.call(&request).await?.results.pop()
        else {
            return Err(calls::unknown_to("the controller").into());
        };
        match ErrorCode::from_code(result.error_code) {
            Some(ErrorCode::DuplicateResource) => Ok(State::Replaced),
            Some(ErrorCode::PolicyViolation) => refuse(result.error_message.unwrap_or_default()),
            _ => Ok(check(result.error_code, result.error_message).map(|()| State::Original)?),
        }
    }
}
