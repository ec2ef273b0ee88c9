//! What records may have to wait for: their key, and the time in their header `kalda.deliver-at`.
//!
//! Only for groups that ask for one of them, because it decompresses the batches.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::ops::Range;

use kalda_coordinator::share::partition::Clock;
use kalda_model::{MonotonicMs, Offset};
use kalda_records::{BatchIter, RecordStream, RecordView};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

const DELIVER_AT: &[u8] = b"kalda.deliver-at";
/// A larger compressed record and those behind it in its batch do not wait.
const RECORD_BYTES_MAX: usize = 64 * 1024 * 1024;

/// As milliseconds, these are the times from 1973 to 5138. As seconds or microseconds, any time of this century is outside.
const PLAUSIBLE_MS: Range<f64> = 1e11..1e14;

const UNREADABLE: &str =
    "kalda.deliver-at is neither milliseconds since 1970 nor an RFC 3339 time with a zone";
const OTHER_UNIT: &str =
    "kalda.deliver-at is no time in milliseconds since 1970: it may be in seconds or microseconds";

/// All lists are in order.
#[derive(Debug, Default)]
pub(super) struct Waits {
    /// The records whose time has not come, with that time.
    pub(super) delayed: Vec<(Offset, MonotonicMs)>,
    /// The records whose time cannot be read, with the reason.
    pub(super) unreadable: Vec<(Offset, &'static str)>,
    /// The records with a key, and its hash.
    pub(super) keys: Vec<(Offset, u64)>,
}

impl Waits {
    pub(super) fn of(bytes: &[u8], has_delays: bool, Clock { now_ms, wall_ms }: Clock) -> Self {
        let (mut waits, hasher) = (Self::default(), BuildHasherDefault::<DefaultHasher>::new());
        for batch in BatchIter::new(bytes).map_while(Result::ok).filter(|batch| !batch.is_control())
        {
            let Ok(mut records) = RecordStream::new(&batch, RECORD_BYTES_MAX) else { continue };
            while let Ok(Some(record)) = records.read() {
                match has_delays.then(|| header(&record)).flatten().map(deliver_at) {
                    Some(Ok(at_ms)) if at_ms > wall_ms.0 => {
                        waits.delayed.push((record.offset, now_ms + (at_ms - wall_ms.0)))
                    }
                    Some(Err(why)) => waits.unreadable.push((record.offset, why)),
                    Some(Ok(_)) | None => {}
                }
                waits.keys.extend(record.key.map(|key| (record.offset, hasher.hash_one(key))));
            }
        }
        waits
    }
}

fn header<'a>(record: &RecordView<'a>) -> Option<&'a [u8]> {
    let headers = record.headers().map_while(Result::ok);
    headers
        .filter(|header| header.key == DELIVER_AT)
        .last()?
        .value
        .filter(|value| !value.is_empty())
}

/// The milliseconds since 1970. Zero means at once.
fn deliver_at(value: &[u8]) -> Result<i64, &'static str> {
    let ms = match <[u8; 8]>::try_from(value) {
        // Java's `long`. No text begins with a zero.
        Ok(long @ [0, ..]) => i64::from_be_bytes(long) as f64,
        _ => {
            let text = str::from_utf8(value).map_err(|_| UNREADABLE)?.trim().trim_matches('"');
            if let Ok(time) = OffsetDateTime::parse(text, &Rfc3339) {
                return Ok((time.unix_timestamp_nanos() / 1_000_000) as i64);
            }
            text.parse().map_err(|_| UNREADABLE)?
        }
    };
    if ms == 0.0 || PLAUSIBLE_MS.contains(&ms) { Ok(ms.ceil() as i64) } else { Err(OTHER_UNIT) }
}

#[cfg(test)]
mod tests {
    use kalda_records::{BatchBuilder, BatchOptions, NewHeader};

    use super::*;

    const NEW_YEAR_MS: i64 = 1_893_456_000_000;

    #[test]
    fn only_records_of_the_future_are_delayed() {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        for at_ms in ["1893455999000", "1893456000100", "soon", ""] {
            let header = NewHeader { key: "kalda.deliver-at", value: Some(at_ms.as_bytes()) };
            batch.append(0, None, Some(b"v"), &[header]);
        }
        let clock = Clock { now_ms: MonotonicMs(5), wall_ms: kalda_model::WallMs(NEW_YEAR_MS) };
        let Waits { delayed, unreadable, .. } = Waits::of(&batch.build().unwrap(), true, clock);
        assert_eq!(
            (delayed, unreadable),
            (vec![(Offset(1), MonotonicMs(105))], vec![(Offset(2), UNREADABLE)])
        );
    }

    #[test]
    fn a_time_is_read_as_producers_write_it_and_never_guessed() {
        let texts = [
            " 1893456000000",
            "1893455999999.25",
            "\"1893456000000\"",
            "1.893456E12",
            "2030-01-01T00:00:00Z",
            "2030-01-01 01:00:00.000+01:00",
        ];
        for text in texts {
            assert_eq!(deliver_at(text.as_bytes()), Ok(NEW_YEAR_MS), "{text}");
        }
        assert_eq!(deliver_at(&NEW_YEAR_MS.to_be_bytes()), Ok(NEW_YEAR_MS));
        for text in ["1893456000", "1893456000000000", "60", "-5", "NaN"] {
            assert_eq!(deliver_at(text.as_bytes()), Err(OTHER_UNIT), "{text}");
        }
        for text in ["2030-01-01T00:00:00", "2030-01-01", "tomorrow"] {
            assert_eq!(deliver_at(text.as_bytes()), Err(UNREADABLE), "{text}");
        }
    }
}
