//! Sends many records, and stops at the first that is not delivered. `produce` and `topic` use it.

use std::sync::Arc;

use kalda_client::{Client, Error, Producer, Record, RecordMetadata};
use parking_lot::Mutex;

use crate::failure::Outcome;

/// A producer that reports a failed delivery at the next call.
pub(crate) struct Outbox {
    producer: Producer,
    failure: Arc<Mutex<Option<Error>>>,
}

impl Outbox {
    pub(crate) fn new(client: &Client) -> Outcome<Self> {
        Ok(Self::of(client.producer()?))
    }

    pub(crate) fn of(producer: Producer) -> Self {
        Self { producer, failure: Arc::default() }
    }

    /// Sends a record. `check` sees where the record is.
    pub(crate) async fn send(
        &self,
        record: Record,
        check: impl FnOnce(&RecordMetadata) -> Result<(), Error> + Send + 'static,
    ) -> Outcome {
        self.result()?;
        let failure = Arc::clone(&self.failure);
        let delivered = move |result: Result<RecordMetadata, Error>| {
            if let Err(error) = result.and_then(|at| check(&at)) {
                failure.lock().get_or_insert(error);
            }
        };
        self.producer.send_with(record, delivered).await;
        Ok(())
    }

    /// Waits for all deliveries.
    pub(crate) async fn flush(&self) -> Outcome {
        self.producer.flush().await;
        self.result()
    }

    fn result(&self) -> Outcome {
        self.failure.lock().clone().map_or(Ok(()), |error| Err(error.into()))
    }
}
