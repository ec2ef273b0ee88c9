//! The recent sync times of one disk, and the two figures that the controller compares.

use std::collections::VecDeque;

use kalda_model::MonotonicMs;

/// A sync that has not ended after this time hangs.
pub(super) const HANGS_MS: i64 = 2_000;

/// How long a sample counts for the peak.
const WINDOW_MS: i64 = 30_000;

/// The number of slow samples in a row that are no coincidence.
const SUSTAINED_SAMPLES: usize = 4;

/// The number of earlier samples that may be above the peak, so that a hiccup of a healthy disk hides no slow one.
const OUTLIERS: usize = 2;

#[derive(Debug, Default)]
pub(crate) struct Samples {
    ended: VecDeque<Sample>,
    /// The age of the sync that has not ended.
    pub(crate) running_ms: i64,
}

#[derive(Debug)]
struct Sample {
    ended_ms: MonotonicMs,
    took_ms: i64,
}

impl Samples {
    pub(crate) fn add(&mut self, took_ms: i64, now_ms: MonotonicMs) {
        self.running_ms = 0;
        self.ended.push_back(Sample { ended_ms: now_ms, took_ms });
        while self.ended.len() > SUSTAINED_SAMPLES && now_ms - self.ended[0].ended_ms > WINDOW_MS {
            self.ended.pop_front();
        }
    }

    /// The time of the last sync, or of the running one if that is longer.
    pub(crate) fn latest_ms(&self) -> i64 {
        self.ended.back().map_or(0, |last| last.took_ms).max(self.running_ms)
    }

    /// The least that the last syncs have needed, or the age of one that hangs.
    pub(crate) fn sustained_ms(&self) -> i64 {
        if self.running_ms >= HANGS_MS {
            return self.running_ms;
        }
        let Some(first) = self.ended.len().checked_sub(SUSTAINED_SAMPLES) else { return 0 };
        self.ended.range(first..).map(|sample| sample.took_ms).min().unwrap_or(0)
    }

    pub(super) fn longest_ms(&self) -> i64 {
        self.without_slowest(0)
    }

    /// What the slow syncs of the window have needed.
    pub(crate) fn peak_ms(&self) -> i64 {
        self.without_slowest(OUTLIERS)
    }

    /// The median of the window, unless the latest sync is slower.
    pub(crate) fn usual_ms(&self) -> i64 {
        self.without_slowest(self.ended.len() / 2)
    }

    fn without_slowest(&self, count: usize) -> i64 {
        let mut all: Vec<i64> = self.ended.iter().map(|sample| sample.took_ms).collect();
        all.sort_unstable();
        all.into_iter().nth_back(count).unwrap_or(0).max(self.latest_ms())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figures(times_ms: &[i64], running_ms: i64) -> (i64, i64) {
        let mut samples = Samples::default();
        for (number, took_ms) in (0..).zip(times_ms) {
            samples.add(*took_ms, MonotonicMs(number * 5_000));
        }
        samples.running_ms = running_ms;
        (samples.sustained_ms(), samples.peak_ms())
    }

    #[test]
    fn a_disk_looks_slow_late_and_excuses_the_others_early() {
        assert_eq!(figures(&[1, 1, 1, 100], 0), (1, 100));
        assert_eq!(figures(&[1, 100, 120, 110, 130], 0), (100, 130));
        assert_eq!(figures(&[1, 1, 1, 1], 1_500), (1, 1_500));
        assert_eq!(figures(&[1, 1, 1, 1], 2_000), (2_000, 2_000));
    }

    #[test]
    fn the_peak_leaves_out_hiccups_and_the_past() {
        assert_eq!(figures(&[900, 1, 800, 1, 1], 0), (1, 1));
        assert_eq!(figures(&[900, 700, 800, 1, 1], 0), (1, 700));
        assert_eq!(figures(&[900, 700, 800, 1, 1, 1, 1, 1], 0), (1, 1));
    }
}
