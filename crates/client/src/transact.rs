//! Reading, transforming and writing in one transaction.
//!
//! Built on [`GroupConsumer`] and [`Producer`], which know nothing of each other. This remembers where the
//! consumer continues if the transaction aborts, also when the application drops a call.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_model::{Offset, TopicPartition};
use kalda_protocol::ErrorCode;

use crate::{ConsumedRecord, Error, GroupConsumer, Producer, RebalanceListener, Result, Seek};

/// What the session does first in the next call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// Request the producer id.
    New,
    /// Nothing.
    Ready,
    /// Abort the transaction, because the last call did not complete.
    Open,
    /// Commit the offsets and the transaction, which has all its records.
    Transformed,
    /// Commit the transaction again, because the outcome is unknown.
    Committing,
}

/// Reads records of a group, and commits their offsets together with the records that the application
/// makes from them: exactly once, whatever fails.
///
/// [`Client::transact_session`](crate::Client::transact_session) creates it. Each process needs its own
/// `transactional.id`.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> kalda_client::Result<()> {
/// # let broker = kalda_testing::Broker::start().await;
/// # let servers = broker.bootstrap_servers();
/// use std::time::Duration;
///
/// use kalda_client::{Client, Record};
///
/// let client = Client::builder(&servers)
///     .set("group.id", "billing")
///     .set("auto.offset.reset", "earliest")
///     .set("transactional.id", "billing-1")
///     .build()?;
/// # let producer = broker.client().build()?.producer()?;
/// # producer.send(Record::to("orders").value("tea")).await?.await?;
/// let mut session = client.transact_session("orders")?;
/// loop {
///     let done = session.transact(Duration::from_secs(1), async |producer, orders| {
///         for order in orders {
///             let invoice = Record::to("invoices").value(order.value.unwrap_or_default());
///             // The commit waits for the delivery.
///             drop(producer.send(invoice).await?);
///         }
///         Ok(())
///     });
///     match done.await {
///         Ok(0) => {}
///         Ok(count) => {
///             println!("{count} orders");
/// #           break;
///         }
///         Err(error) if error.is_fenced() => return Err(error),
///         // The next call continues at the first order that has no invoice.
///         Err(error) => eprintln!("{error}"),
///     }
/// }
/// session.close().await
/// # }
/// ```
#[derive(Debug)]
pub struct TransactSession {
    consumer: GroupConsumer,
    producer: Producer,
    stage: Stage,
    /// The first offset that the open transaction has read of each partition.
    starts: BTreeMap<TopicPartition, Offset>,
}

impl TransactSession {
    /// The consumer must not commit by itself.
    pub(crate) fn new(consumer: GroupConsumer, producer: Producer) -> Self {
        Self { consumer, producer, stage: Stage::New, starts: BTreeMap::new() }
    }

    /// The consumer, for example to see its assignment and lag.
    #[must_use]
    pub fn consumer(&self) -> &GroupConsumer {
        &self.consumer
    }

    /// The producer, for example to see its metrics. What it sends belongs to the transaction of a
    /// [`transact`](Self::transact) that runs, and fails without one.
    #[must_use]
    pub fn producer(&self) -> &Producer {
        &self.producer
    }

    /// As [`GroupConsumer::set_rebalance_listener`].
    pub fn set_rebalance_listener(&mut self, listener: impl RebalanceListener + 'static) {
        self.consumer.set_rebalance_listener(listener);
    }

    /// Passes the next records, up to `max.poll.records`, to `transform`, and commits their offsets with
    /// all that it sends. Returns the number of records: 0 if none arrives within `wait`, or if the group
    /// has rebalanced in the meantime, so that this or another member gets them again.
    ///
    /// Nothing is committed if `transform` returns an error ([`Error::application`]) or is dropped with this
    /// future, or if a record cannot be sent: the next call gets the same records again. If this future is
    /// dropped later, the next call first completes the transaction.
    ///
    /// `transform` must neither begin nor end transactions, and has to return within
    /// `transaction.timeout.ms` and `max.poll.interval.ms`.
    ///
    /// # Errors
    /// As [`GroupConsumer::poll`], the methods of [`Producer`], and `transform`. Call it again, unless
    /// [`Error::is_fenced`] is true. After a timeout of the commit, the next call first learns the outcome.
    pub async fn transact(
        &mut self,
        wait: Duration,
        transform: impl AsyncFnOnce(&Producer, Vec<ConsumedRecord>) -> Result<()>,
    ) -> Result<usize> {
        self.settle().await?;
        let records = self.consumer.poll(wait).await?;
        let count = records.len();
        if count == 0 {
            return Ok(0);
        }
        for record in &records {
            self.starts.entry(record.partition.clone()).or_insert(record.offset);
        }
        self.stage = Stage::Open;
        let transformed = async {
            self.producer.begin_transaction()?;
            transform(&self.producer, records).await
        };
        if let Err(error) = transformed.await {
            return self.undo(error).await.map(|()| 0);
        }
        self.stage = Stage::Transformed;
        self.finish(count).await
    }

    /// Completes what the last call has left.
    async fn settle(&mut self) -> Result<()> {
        match self.stage {
            Stage::New => {
                self.producer.init_transactions().await?;
                self.stage = Stage::Ready;
                Ok(())
            }
            Stage::Ready => Ok(()),
            Stage::Open => self.abort().await,
            Stage::Transformed | Stage::Committing => self.finish(0).await.map(drop),
        }
    }

    /// Commits the offsets and the transaction. Returns `count`, or 0 after a rebalance.
    async fn finish(&mut self, count: usize) -> Result<usize> {
        if self.stage == Stage::Transformed {
            let (offsets, group) =
                (self.consumer.offsets_to_commit(), self.consumer.group_metadata());
            if let Err(error) = self.producer.send_offsets(&offsets, &group).await {
                return self.undo(error).await.map(|()| 0);
            }
            self.stage = Stage::Committing;
        }
        if let Err(error) = self.producer.commit_transaction().await {
            return self.undo(error).await.map(|()| 0);
        }
        self.starts.clear();
        self.stage = Stage::Ready;
        Ok(count)
    }

    /// Aborts the transaction because of an error, and returns the error unless a rebalance explains it.
    async fn undo(&mut self, error: Error) -> Result<()> {
        match self.abort().await {
            // Only the coordinator knows that another producer has taken over.
            Err(fenced) if fenced.is_fenced() => Err(fenced),
            Ok(()) if is_rebalance(&error) => {
                tracing::info!("the group has rebalanced, so a transaction is aborted: {error}");
                Ok(())
            }
            _ => Err(error),
        }
    }

    /// Aborts the transaction, and lets the consumer continue where it began.
    async fn abort(&mut self) -> Result<()> {
        let before = std::mem::replace(&mut self.stage, Stage::Open);
        match self.producer.abort_transaction().await {
            // The commit may have reached the coordinator. The next call learns the outcome.
            Err(error @ Error::InvalidArgument(_)) if before == Stage::Committing => {
                self.stage = before;
                return Err(error);
            }
            // The transaction did not begin.
            Ok(()) | Err(Error::InvalidArgument(_)) => {}
            Err(error) => return Err(error),
        }
        for (partition, start) in std::mem::take(&mut self.starts) {
            // A partition that was revoked continues at its committed offset.
            let _revoked = self.consumer.seek(&partition, Seek::Offset(start.0));
        }
        self.stage = Stage::Ready;
        Ok(())
    }

    /// Aborts the transaction of a call that was dropped, if any, and leaves the group.
    ///
    /// # Errors
    /// The transaction cannot be ended, or as [`GroupConsumer::close`].
    pub async fn close(mut self) -> Result<()> {
        let settled = match self.stage {
            Stage::New => Ok(()),
            _ => self.settle().await,
        };
        let left = self.consumer.close().await;
        settled.and(left).and(self.producer.close().await)
    }
}

/// Whether the coordinator of the group refuses the offsets because the member has lost its partitions.
fn is_rebalance(error: &Error) -> bool {
    matches!(
        error.code(),
        Some(
            ErrorCode::IllegalGeneration
                | ErrorCode::UnknownMemberId
                | ErrorCode::StaleMemberEpoch
                | ErrorCode::RebalanceInProgress
        )
    )
}
