//! The erasures of a partition on this replica.
//!
//! From the moment at which the replica learns of an erasure, it serves no local offset that may have a
//! selected record, and copies no such record from its leader. The server's sweeper rewrites the
//! segments and reports its progress here.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use kalda_model::{Offset, WallMs};
use kalda_protocol::ErrorCode;
use kalda_records::erase::{self, Erased, Selection};

use super::{HostedPartition, State};

/// An erasure, and how far this replica is with it.
#[derive(Clone, Debug)]
pub struct Erasure {
    /// Its id.
    pub id: u64,
    /// Its records.
    pub selection: Arc<dyn Selection>,
    /// The offsets that the sweeper has not checked yet.
    pub left: Range<Offset>,
    /// What the sweeper has removed.
    pub erased: Erased,
    /// When the last selected record had left the disk.
    pub done_ms: Option<WallMs>,
    /// Why the sweeper's last attempt has failed.
    pub problem: Option<String>,
    /// Whether the metadata still has it.
    is_open: bool,
}

impl HostedPartition {
    /// Sets the erasures that the metadata has, with their ids. Returns whether they have changed.
    pub fn on_erasures(&self, open: Vec<(u64, Arc<dyn Selection>)>) -> bool {
        let mut state = self.state.lock();
        let (mut has_changed, log_end) = (false, state.log.log_end_offset());
        for known in &mut state.erasures {
            if known.is_open && open.iter().all(|(id, _)| *id != known.id) {
                (known.is_open, has_changed) = (false, true);
            }
        }
        for (id, selection) in open {
            if state.erasures.iter().all(|known| known.id != id || !known.is_open) {
                let offsets = selection.offsets();
                state.erasures.push(Erasure {
                    id,
                    selection,
                    left: offsets.start..offsets.end.min(log_end),
                    erased: Erased::default(),
                    done_ms: None,
                    problem: None,
                    is_open: true,
                });
                has_changed = true;
            }
        }
        if has_changed {
            state.forget_erasures();
            state.withhold();
        }
        has_changed
    }

    /// The open erasures, in the order of the metadata. Only an event loop gets an error, instead of waiting
    /// for the disk.
    pub fn erasures(&self) -> Result<Vec<Erasure>, ErrorCode> {
        let state = self.state.lock_soon().ok_or(ErrorCode::KafkaStorageError)?;
        Ok(state.erasures.iter().filter(|it| it.is_open).cloned().collect())
    }

    /// Whether the sweeper has work here.
    pub fn awaits_sweep(&self) -> bool {
        let state = self.state.lock();
        state.gone.is_none() && state.erasures.iter().any(|it| it.is_open && it.done_ms.is_none())
    }

    /// Takes over the sweeper's copy of an erasure, and serves the offsets that it has checked.
    pub fn on_swept(&self, swept: Erasure) {
        let mut state = self.state.lock();
        if let Some(known) = state.erasures.iter_mut().find(|it| it.is_open && it.id == swept.id) {
            let has_moved = std::mem::replace(known, swept).left != known.left;
            if has_moved {
                state.withhold();
            }
        }
    }
}

impl State {
    /// The batches of a leader without the selected records. The leader may not know of an erasure yet.
    #[cold]
    pub(super) fn without_erased<'a>(&mut self, batches: &'a [u8]) -> Cow<'a, [u8]> {
        self.forget_erasures();
        let (mut batches, log_end) = (Cow::Borrowed(batches), self.log.log_end_offset());
        for erasure in self.erasures.iter().filter(|it| log_end < it.selection.offsets().end) {
            let rest = erase::from_batches(&batches, &*erasure.selection, &mut Erased::default());
            // The append refuses damaged batches.
            if let Some(changed) = rest.ok().and_then(|rest| rest.changed) {
                batches = changed.into();
            }
        }
        batches
    }

    /// A response with selected records can be on its way for longer than an erasure takes. So a replica
    /// that lags keeps a completed erasure.
    fn forget_erasures(&mut self) {
        let log_end = self.log.log_end_offset();
        let is_needed = |it: &Erasure| it.done_ms.is_some() && log_end < it.selection.offsets().end;
        self.erasures.retain(|it| it.is_open || is_needed(it));
    }

    fn withhold(&mut self) {
        let local_start = self.log.local_start_offset();
        let open = self.erasures.iter().filter(|it| it.is_open);
        let left = open.map(|it| it.left.start.max(local_start)..it.left.end);
        self.damage.withhold(left.filter(|offsets| !offsets.is_empty()).collect());
        self.on_change();
    }
}
