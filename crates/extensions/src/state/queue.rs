//! What a share partition stores beyond Kafka's state: its failed records, and those that wait for another attempt.
//! See `docs/decisions/0063-a-queue-marks-its-records.md`.

mod marks;
mod outcomes;

use kalda_records::varint;
use serde::{Deserialize, Serialize};

pub use marks::{Fate, Mark, Marks};
pub use outcomes::{Outcomes, reason};

/// The group setting for [`Pauses`]. A share group that has it is a queue.
pub const PAUSES: &str = "kalda.share.retry.pauses";
/// The group setting that allows one unfinished record of each key.
pub const ORDER_BY_KEY: &str = "kalda.share.order.by.key";

/// The group setting that stops all deliveries.
pub const PAUSED: &str = "kalda.share.paused";

/// The group setting with the most jobs per second, for all workers together.
pub const RATE: &str = "kalda.share.jobs.per.second";

/// Kafka's group setting for the time that a worker has for a job.
pub const LOCK: &str = "share.record.lock.duration.ms";

/// Kafka's group setting for the number of attempts.
pub const ATTEMPTS: &str = "share.delivery.count.limit";

/// The topic setting with the queues whose jobs retention and compaction must spare.
pub const HELD_BY: &str = "held.by.queues";

/// The highest values that a queue may choose, whatever the limits of the brokers are.
pub const LIMITS: [(&str, i32); 2] = [(LOCK, 12 * 3_600_000), (ATTEMPTS, 25)];

/// How long a topic keeps a failed job for its queue.
pub const FAILED_HELD_MS: i64 = 14 * 86_400_000;

/// The longest delay that a worker can choose when it releases a job.
pub const DELAY_MS_MAX: i64 = 24 * 86_400_000;

/// Kafka allows no more deliveries.
const PAUSES_MAX: usize = 24;
const UNITS: [(&str, i32); 6] =
    [("", 1), ("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];

/// How long a record waits after each failed attempt. The last pause repeats.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Pauses {
    all_ms: [i32; PAUSES_MAX],
    count: usize,
}

impl Pauses {
    /// No record waits.
    pub const NONE: Self = Self { all_ms: [0; PAUSES_MAX], count: 0 };

    /// Reads a text such as `1s,30s,10m`.
    ///
    /// # Errors
    /// It has another form. The text says which.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut pauses = Self::NONE;
        for pause in text.split(',').map(str::trim).filter(|pause| !pause.is_empty()) {
            let unit = pause.trim_start_matches(|char: char| char.is_ascii_digit());
            let number = pause[..pause.len() - unit.len()].parse::<i32>().ok();
            let unit = UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit.trim()));
            let ms = number.zip(unit).and_then(|(number, (_, ms))| number.checked_mul(*ms));
            let place = pauses
                .all_ms
                .get_mut(pauses.count)
                .ok_or(format!("it has more than {PAUSES_MAX} pauses"))?;
            *place = ms.ok_or(format!("{pause} is no pause. Write whole numbers with ms, s, m, h or d, up to 24d, as in 1s,30s,10m"))?;
            pauses.count += 1;
        }
        Ok(pauses)
    }

    /// Their number.
    #[must_use]
    pub fn count(&self) -> usize {
        self.count
    }

    /// The pause after so many deliveries. `None` without any pauses.
    #[must_use]
    pub fn after_ms(&self, deliveries: i16) -> Option<i64> {
        let at = usize::try_from(deliveries).unwrap_or(0).min(self.count);
        self.all_ms[..self.count].get(at.saturating_sub(1)).map(|ms| (*ms).into())
    }
}

/// What a share group has done in a partition beyond its start offset. Backups and mirrors copy it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Progress {
    /// The records before it are finished, unless they wait. No record from here on is.
    pub end: i64,
    /// The failed and the waiting records.
    pub marks: Marks,
}

impl Progress {
    /// That of a group which has only a start offset.
    #[must_use]
    pub fn at(start: i64) -> Self {
        Self { end: start, marks: Marks::default() }
    }

    /// The progress in a log that ends at `end`.
    #[must_use]
    pub fn until(mut self, end: i64) -> Self {
        self.end = self.end.min(end);
        self.marks.set(Mark::cleared(self.end, i64::MAX));
        self
    }

    /// The form in a request or a response.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        varint::put_i64(&mut bytes, self.end);
        [bytes, self.marks.encode()].concat()
    }

    /// The reverse of [`Self::encode`]. `None` for no bytes, and for invalid ones.
    #[must_use]
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let end = varint::take_i64(&mut bytes).filter(|end| marks::NUMBERS.contains(end))?;
        let marks = Marks::decode(bytes).filter(|marks| marks.ranges(Fate::Cleared) == 0)?;
        Some(Self { end, marks }.until(end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_pause_repeats() {
        let pauses = Pauses::parse("500, 30S,10 m").unwrap();
        assert_eq!(
            [1, 2, 3, 9].map(|count| pauses.after_ms(count).unwrap()),
            [500, 30_000, 600_000, 600_000]
        );
        assert_eq!(Pauses::parse("").unwrap().after_ms(1), None);
        for invalid in ["soon", "-1s", "1.5s", "25d", "1s;2s", &"1,".repeat(25)] {
            assert!(Pauses::parse(invalid).is_err(), "{invalid}");
        }
    }
}
