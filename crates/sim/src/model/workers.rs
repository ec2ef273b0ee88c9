//! The two kinds of workers of a queue: share consumers, and those with receipts, as in the HTTP API.

use kalda_client::{
    Acknowledge, Client, ConsumedRecord, Job, Queues, Result, Settlement, ShareConsumer,
};
use tokio::time::sleep;

use super::promises::QUEUE;
use super::readers::POLL;

const JOBS_MAX: i32 = 50;

pub(super) enum Worker {
    Member(Box<ShareConsumer>),
    /// With the jobs that it has taken last.
    WithReceipts(Client, Box<Queues>, Vec<Job>),
}

impl Worker {
    pub(super) fn new(client: Client, topic: &str, is_member: bool) -> Result<Self> {
        if is_member {
            return Ok(Self::Member(client.share_consumer([topic])?.into()));
        }
        let queues = client.queues(&[QUEUE], &[topic]);
        Ok(Self::WithReceipts(client, queues.into(), Vec::new()))
    }

    /// The next jobs with their attempts.
    pub(super) async fn take(&mut self) -> Result<Vec<(ConsumedRecord, i16)>> {
        match self {
            Self::Member(consumer) => Ok(consumer
                .poll(POLL)
                .await?
                .into_iter()
                .map(|it| (it.record, it.delivery_count))
                .collect()),
            Self::WithReceipts(_, queues, jobs) => {
                *jobs = queues.take(JOBS_MAX, sleep(POLL)).await?;
                Ok(jobs.iter().map(|job| (job.record.clone(), job.attempt)).collect())
            }
        }
    }

    /// Returns when the verdicts on the last jobs are stored. They are in the order of these jobs.
    pub(super) async fn settle(
        &mut self,
        verdicts: &[(ConsumedRecord, Acknowledge)],
    ) -> Result<()> {
        let (client, jobs) = match self {
            Self::Member(consumer) => {
                verdicts
                    .iter()
                    .try_for_each(|(record, verdict)| consumer.acknowledge(record, *verdict))?;
                return consumer.commit().await;
            }
            Self::WithReceipts(client, _, jobs) => (client, jobs),
        };
        for (kind, settlement) in [
            (Acknowledge::Accept, Settlement::Accept),
            (Acknowledge::Release, Settlement::Release { delay: None, reason: String::new() }),
            (Acknowledge::Reject, Settlement::Reject("invalid".to_owned())),
        ] {
            let alike = jobs.iter().zip(verdicts).filter(|(_, (_, verdict))| *verdict == kind);
            let receipts = Vec::from_iter(alike.map(|(job, _)| job.receipt.clone()));
            client.settle(&receipts, &settlement).await.into_iter().collect::<Result<()>>()?;
        }
        Ok(())
    }

    pub(super) async fn close(self) -> Result<()> {
        match self {
            Self::Member(consumer) => consumer.close().await,
            Self::WithReceipts(..) => Ok(()),
        }
    }
}
