//! Sends many records, and stops at the first that is not delivered. `produce` and `topic` use it.

use std::sync::Arc;

use kalda_client::{Client, Error, Producer, Record, RecordMetadata};
use parking_lot::Mutex;

use crate::failure::Outcome;

/// A producer that reports a failed delivery at the next call.
pub(crate) struct Outbox {
    producer: Producer,
    deliveries: Arc<Mutex<Deliveries>>,
}

#[derive(Default)]
struct Deliveries {
    stored: u64,
    failure: Option<Error>,
    failed_line: Option<u64>,
}

impl Outbox {
    pub(crate) fn new(client: &Client) -> Outcome<Self> {
        Ok(Self::of(client.producer()?))
    }

    pub(crate) fn of(producer: Producer) -> Self {
        Self { producer, deliveries: Arc::default() }
    }

    /// Sends a record. `check` sees where the record is.
    pub(crate) fn send(
        &self,
        record: Record,
        check: impl FnOnce(&RecordMetadata) -> Result<(), Error> + Send + 'static,
    ) -> impl Future<Output = Outcome> {
        self.submit(record, None, check)
    }

    /// Sends the record of a line of the input.
    pub(crate) fn send_line(&self, record: Record, line: u64) -> impl Future<Output = Outcome> {
        self.submit(record, Some(line), |_| Ok(()))
    }

    /// The number of records that the brokers have acknowledged.
    pub(crate) fn stored(&self) -> u64 {
        self.deliveries.lock().stored
    }

    /// The line of the first record that has failed.
    pub(crate) fn failed_line(&self) -> Option<u64> {
        self.deliveries.lock().failed_line
    }

    async fn submit(
        &self,
        record: Record,
        line: Option<u64>,
        check: impl FnOnce(&RecordMetadata) -> Result<(), Error> + Send + 'static,
    ) -> Outcome {
        self.result()?;
        let deliveries = Arc::clone(&self.deliveries);
        let delivered = move |result: Result<RecordMetadata, Error>| {
            let mut all = deliveries.lock();
            match result.and_then(|at| check(&at)) {
                Ok(()) => all.stored += 1,
                Err(error) if all.failure.is_none() => {
                    (all.failure, all.failed_line) = (Some(error), line)
                }
                Err(_) => {}
            }
        };
        self.producer.send_with(record, delivered).await;
        Ok(())
    }

    /// Waits for all deliveries.
    pub(crate) async fn flush(&self) -> Outcome {
        self.producer.flush().await?;
        self.result()
    }

    fn result(&self) -> Outcome {
        self.deliveries.lock().failure.clone().map_or(Ok(()), |error| Err(error.into()))
    }
}
