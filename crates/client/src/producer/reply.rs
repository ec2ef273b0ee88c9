//! How the result of a record reaches the application: through a future or a callback.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::delivery::Promise;
use super::{RecordMetadata, Shared};
use crate::{Error, Result};

/// Where the result of one record goes.
#[derive(Debug)]
pub(super) enum Reply {
    Future(Promise),
    Callback(Callback),
}

type Function = Box<dyn FnOnce(Result<RecordMetadata>) + Send>;

/// A function of the application. It is called once: with the result, or with an error when the
/// producer's task ends first.
pub(super) struct Callback(Option<Function>);

impl fmt::Debug for Callback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Callback")
    }
}

impl Drop for Callback {
    fn drop(&mut self) {
        self.run(Err(Error::Closed));
    }
}

impl Callback {
    pub(super) fn new(function: impl FnOnce(Result<RecordMetadata>) + Send + 'static) -> Self {
        Self(Some(Box::new(function)))
    }

    pub(super) fn call(mut self, result: Result<RecordMetadata>) {
        self.run(result);
    }

    /// A callback that panics must not end the sender, on which all other records depend.
    fn run(&mut self, result: Result<RecordMetadata>) {
        let Some(function) = self.0.take() else { return };
        if catch_unwind(AssertUnwindSafe(|| function(result))).is_err() {
            tracing::error!("a callback of the application panicked");
        }
    }
}

/// Callbacks that are due. They run outside of the accumulator's lock, so that they can send.
#[derive(Debug, Default)]
pub(super) struct Callbacks {
    due: Vec<(Callback, Result<RecordMetadata>)>,
    /// The number of callbacks that have not returned yet.
    open: usize,
}

impl Callbacks {
    /// Sends a result to the future, or keeps the callback until the sender runs it.
    pub(super) fn complete(&mut self, reply: Reply, result: Result<RecordMetadata>) {
        match reply {
            Reply::Future(mut promise) => promise.keep(result),
            Reply::Callback(callback) => {
                self.open += 1;
                self.due.push((callback, result));
            }
        }
    }

    /// Whether all callbacks have returned.
    pub(super) fn are_done(&self) -> bool {
        self.open == 0
    }
}

impl Shared {
    /// Runs all callbacks that are due, in the order of the results.
    pub(super) fn run_callbacks(&self) {
        loop {
            let due = std::mem::take(&mut self.accumulator.lock().callbacks.due);
            if due.is_empty() {
                return;
            }
            let count = due.len();
            for (callback, result) in due {
                callback.call(result);
            }
            self.accumulator.lock().callbacks.open -= count;
        }
    }
}
