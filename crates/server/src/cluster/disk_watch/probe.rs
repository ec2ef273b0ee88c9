//! The thread that measures one log directory: it overwrites a small file, and syncs it.
//!
//! The syncs of records would not do. They differ in size from broker to broker, and an idle disk has none.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use kalda_env::{Clock, Disk, Next, OpenMode};
use kalda_model::MonotonicMs;
use parking_lot::Mutex;

use super::Samples;
use crate::node::Stop;

/// Apache Kafka ignores files in a log directory.
pub(super) const FILE: &str = "kalda-disk-probe";

/// What the thread shares with the watch. Never locked during a system call.
#[derive(Debug, Default)]
pub(super) struct Measured {
    pub(super) samples: Samples,
    /// The watch sets it to request a sync, and the thread clears it afterwards.
    pub(super) is_running: bool,
}

pub(super) struct Probe {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) stop: Stop,
    pub(super) path: PathBuf,
    pub(super) measured: Arc<Mutex<Measured>>,
    pub(super) begun_ms: Option<MonotonicMs>,
}

impl Probe {
    /// One pass begins a sync and the next one performs it, as in the flusher.
    pub(super) fn pass(&mut self) -> Next {
        if self.stop.is_asked() {
            return Next::Never;
        }
        let Some(begun_ms) = self.begun_ms.take() else {
            self.begun_ms = self.measured.lock().is_running.then(|| self.clock.monotonic_ms());
            return if self.begun_ms.is_some() { Next::Now } else { Next::WhenWoken };
        };
        // The writes of records find out whether the disk is full or has failed.
        if let Err(error) = self.sync(begun_ms) {
            tracing::debug!("{} was not written: {error}", self.path.display());
        }
        let (now_ms, mut measured) = (self.clock.monotonic_ms(), self.measured.lock());
        measured.samples.add(now_ms - begun_ms, now_ms);
        measured.is_running = false;
        Next::WhenWoken
    }

    fn sync(&self, begun_ms: MonotonicMs) -> io::Result<()> {
        let file = self.disk.open(&self.path, OpenMode::Create)?;
        file.write_all_at(&begun_ms.0.to_be_bytes(), 0)?;
        file.sync_data()
    }
}
