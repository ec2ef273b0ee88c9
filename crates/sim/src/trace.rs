//! The trace of a run: two runs with the same seed must have the same trace.
//!
//! It covers all disk writes, processes, faults and responses to clients. Only a hash is kept.

use std::sync::Arc;

use parking_lot::Mutex;

/// A trace. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trace {
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    digest: u64,
    events: u64,
    is_verbose: bool,
    now_ms: u64,
}

impl Trace {
    pub(crate) fn new(is_verbose: bool) -> Self {
        let trace = Self::default();
        trace.state.lock().is_verbose = is_verbose;
        trace
    }

    pub(crate) fn at(&self, now_ms: u64) {
        self.state.lock().now_ms = now_ms;
    }

    /// The true time at the beginning of this tick, in milliseconds since 1970.
    pub(crate) fn wall_ms(&self) -> i64 {
        crate::clock::BEGIN_MS + self.state.lock().now_ms as i64
    }

    /// Records an event, and prints it if the run is verbose.
    pub(crate) fn log(&self, text: &str) {
        let mut state = self.state.lock();
        if state.is_verbose {
            println!("{:>8} ms  {text}", state.now_ms);
        }
        state.mix(text.as_bytes());
    }

    /// Records data that only matters for comparing runs.
    pub(crate) fn record(&self, what: &str, bytes: &[u8]) {
        let mut state = self.state.lock();
        state.mix(what.as_bytes());
        state.mix(bytes);
    }

    /// The hash of all events, and their number.
    pub(crate) fn digest(&self) -> (u64, u64) {
        let state = self.state.lock();
        (state.digest, state.events)
    }
}

impl State {
    /// FNV-1a over words of eight bytes.
    fn mix(&mut self, bytes: &[u8]) {
        const PRIME: u64 = 0x0100_0000_01b3;
        self.events += 1;
        let mut digest = (self.digest ^ self.now_ms).wrapping_mul(PRIME);
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            digest = (digest ^ u64::from_le_bytes(word)).wrapping_mul(PRIME);
            digest ^= digest >> 29;
        }
        self.digest = (digest ^ bytes.len() as u64).wrapping_mul(PRIME);
    }
}
