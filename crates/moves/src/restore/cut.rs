//! Cuts the saved batches of a partition at a point in time. No IO.
//!
//! All markers of a transaction have the same timestamp, so each partition decides alike whether a
//! transaction belongs to the restore. One that does not is left out, or aborted where its records
//! lie between those of others. No transaction stays open.

use std::collections::BTreeMap;

use bytes::Bytes;
use kalda_model::{Offset, ProducerEpoch, ProducerId};
use kalda_records::compression::decompress;
use kalda_records::{
    BatchBuilder, BatchIter, BatchOptions, BatchView, Compression, EndTxnMarker, NO_SEQUENCE,
    Producer, RecordIter, RecordView, TimestampType,
};

use super::point::{History, Times};
use crate::manifest::Piece;

const DECOMPRESSED_BYTES_MAX: usize = 1 << 30;

pub(super) struct Cut {
    times: Times,
    /// All below this offset is older than the point in time.
    certain: i64,
    /// A late batch below this offset says nothing about the next ones.
    merged_end: i64,
    /// The end of the last piece that has a marker of the restore.
    last_decided: Option<i64>,
    /// The offset after the batches that were read, and after those that were kept.
    read: i64,
    kept: i64,
    /// Whether a batch was appended after the point in time. Then all later ones were.
    is_past: bool,
    open: BTreeMap<ProducerId, ProducerEpoch>,
}

impl Cut {
    pub(super) fn new(history: &History, times: Times) -> Self {
        let is_decided = |piece: &&Piece| {
            piece
                .marker_ms
                .is_some_and(|ms| ms <= times.decided_ms || piece.first < history.certain)
        };
        let last_decided = history.pieces.iter().rev().find(is_decided).map(|piece| piece.end);
        let (certain, merged_end, open) = (history.certain, history.merged_end, BTreeMap::new());
        Self { times, certain, merged_end, last_decided, read: 0, kept: 0, is_past: false, open }
    }

    /// Whether a piece is kept whole, and changes nothing for later ones.
    pub(super) fn is_plain(&self, piece: &Piece) -> bool {
        !piece.has_transactions && (self.times.at_ms.is_none() || piece.end <= self.certain)
    }

    /// Notes a plain piece that is not read.
    pub(super) fn skip(&mut self, piece: &Piece) {
        (self.read, self.kept) = (piece.end, piece.end);
    }

    /// Whether nothing is kept of this piece and of later ones.
    pub(super) fn is_over(&self, piece: &Piece) -> bool {
        self.is_past && self.last_decided.is_none_or(|last| piece.end > last)
    }

    /// The batches of a piece that are kept.
    pub(super) fn apply(&mut self, piece: &Piece, batches: &Bytes) -> Result<Vec<Bytes>, String> {
        let views: Vec<_> =
            BatchIter::new(batches).collect::<Result<_, _>>().map_err(|it| it.to_string())?;
        let transactions_end = match self.last_decided {
            Some(last) if piece.end < last => i64::MAX,
            Some(last) if piece.end == last => {
                let last = views
                    .iter()
                    .rev()
                    .find(|it| EndTxnMarker::of(it).is_some() && self.is_decided(it));
                last.map_or(0, |marker| marker.next_offset().0)
            }
            _ => 0,
        };
        let mut kept = Vec::new();
        // The pieces of two backups can overlap.
        let read = self.read;
        for view in views.iter().filter(|view| view.base_offset().0 >= read) {
            self.read = view.next_offset().0;
            let is_late = view.base_offset().0 >= self.certain
                && self.times.at_ms.is_some_and(|at_ms| view.max_timestamp() > at_ms);
            let batch = match view.is_transactional() {
                true if view.base_offset().0 < transactions_end => {
                    Some(self.of_transaction(view, batches))
                }
                true => None,
                false if self.is_past => None,
                false if is_late => older_part(view, self.times.at_ms.unwrap_or(0))?,
                false => Some(batches.slice_ref(view.bytes())),
            };
            self.is_past |= is_late
                && self.read > self.merged_end
                && (view.is_control() || !view.is_transactional());
            if let Some(batch) = batch {
                self.kept = BatchView::new(&batch).map_err(|it| it.to_string())?.next_offset().0;
                kept.push(batch);
            }
        }
        Ok(kept)
    }

    /// Markers that abort the open transactions.
    pub(super) fn finish(self) -> Vec<Bytes> {
        let markers = (self.kept..).zip(self.open);
        markers
            .map(|(offset, (id, epoch))| abort(offset, id, epoch, self.times.decided_ms))
            .collect()
    }

    fn is_decided(&self, marker: &BatchView<'_>) -> bool {
        marker.base_offset().0 < self.certain || marker.max_timestamp() <= self.times.decided_ms
    }

    fn of_transaction(&mut self, view: &BatchView<'_>, batches: &Bytes) -> Bytes {
        let (id, epoch) = (view.producer_id(), view.producer_epoch());
        if !view.is_control() {
            self.open.insert(id, epoch);
        } else if EndTxnMarker::of(view).is_some() {
            self.open.remove(&id);
            if !self.is_decided(view) {
                return abort(view.base_offset().0, id, epoch, self.times.decided_ms);
            }
        }
        batches.slice_ref(view.bytes())
    }
}

/// Calls `visit` with the records of a batch until it returns false.
pub(crate) fn each_record(
    view: &BatchView<'_>,
    mut visit: impl FnMut(RecordView<'_>) -> Result<bool, String>,
) -> Result<(), String> {
    let plain;
    let payload = match view.compression().ok_or("a batch has an unknown compression")? {
        Compression::None => view.payload(),
        codec => {
            plain = decompress(codec, view.payload(), DECOMPRESSED_BYTES_MAX)
                .map_err(|it| it.to_string())?;
            &plain
        }
    };
    for record in RecordIter::new(payload, &view.header()) {
        if !visit(record.map_err(|_| "a record is malformed")?)? {
            break;
        }
    }
    Ok(())
}

/// The records of a batch before the first one that is later than `at_ms`.
fn older_part(view: &BatchView<'_>, at_ms: i64) -> Result<Option<Bytes>, String> {
    if view.timestamp_type() == TimestampType::LogAppendTime {
        return Ok(None);
    }
    let (id, epoch) = (view.producer_id(), view.producer_epoch());
    let mut older = BatchBuilder::new(BatchOptions {
        compression: view.compression().unwrap_or(Compression::None),
        producer: Producer { id, epoch, base_sequence: view.base_sequence() },
        base_offset: view.base_offset(),
        ..BatchOptions::default()
    });
    let mut next = view.base_offset();
    each_record(view, |record| {
        if !(next..=view.last_offset()).contains(&record.offset) {
            return Err("the offsets in a batch do not increase".to_owned());
        }
        next = record.offset.plus(1);
        if record.timestamp <= at_ms {
            older.append_record(&record);
        }
        Ok(record.timestamp <= at_ms)
    })?;
    (older.count() > 0).then(|| older.build()).transpose().map_err(|error| error.to_string())
}

pub(super) fn abort(offset: i64, id: ProducerId, epoch: ProducerEpoch, time_ms: i64) -> Bytes {
    let marker = EndTxnMarker { committed: false, coordinator_epoch: 0 };
    let mut batch = BatchBuilder::new(BatchOptions {
        producer: Producer { id, epoch, base_sequence: NO_SEQUENCE },
        is_transactional: true,
        is_control: true,
        base_offset: Offset(offset),
        ..BatchOptions::default()
    });
    batch.append(time_ms, Some(&marker.key()), Some(&marker.value()), &[]);
    batch.build().expect("nothing is compressed")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A batch at each offset. `r5` is a record with the timestamp 5, `a5` one in a transaction of the
    /// producer a, `A5` its commit marker, and `!a5` its abort marker. `|` begins a piece.
    fn cut(log: &str, certain: i64, times: Times) -> String {
        let (mut history, mut contents, mut offset) =
            (History { certain, ..History::default() }, Vec::new(), 0);
        for words in log.split('|') {
            let (mut piece, mut bytes) = (Piece { first: offset, ..Piece::default() }, Vec::new());
            for word in words.split_whitespace() {
                let (letter, time_ms) = (word.as_bytes()[0], word[1..].parse().unwrap());
                let id = ProducerId(letter.to_ascii_lowercase().into());
                let mut batch = BatchBuilder::new(BatchOptions {
                    producer: Producer { id, epoch: ProducerEpoch(0), base_sequence: 0 },
                    is_transactional: letter != b'r',
                    is_control: letter.is_ascii_uppercase(),
                    base_offset: Offset(offset),
                    ..BatchOptions::default()
                });
                let commit = EndTxnMarker { committed: true, coordinator_epoch: 0 };
                batch.append(time_ms, Some(&commit.key()), Some(&commit.value()), &[]);
                bytes.extend(batch.build().unwrap());
                if letter.is_ascii_uppercase() {
                    piece.marker_ms = Some(time_ms.min(piece.marker_ms.unwrap_or(i64::MAX)));
                }
                offset += 1;
            }
            history.pieces.push(Piece { end: offset, ..piece });
            contents.push(Bytes::from(bytes));
        }
        let (mut cut, mut kept) = (Cut::new(&history, times), Vec::new());
        for (piece, content) in history.pieces.iter().zip(&contents) {
            if !cut.is_over(piece) {
                kept.extend(cut.apply(piece, content).unwrap());
            }
        }
        kept.extend(cut.finish());
        let word = |batch: &Bytes| {
            let view = BatchView::new(batch).unwrap();
            let (letter, offset) = (view.producer_id().0 as u8 as char, view.base_offset().0);
            match EndTxnMarker::of(&view) {
                Some(marker) if marker.committed => {
                    format!("{offset}:{}", letter.to_ascii_uppercase())
                }
                Some(_) => format!("{offset}:!{letter}"),
                None => format!("{offset}:{letter}"),
            }
        };
        kept.iter().map(word).collect::<Vec<_>>().join(" ")
    }

    const WHOLE: Times = Times { at_ms: None, decided_ms: 5 };
    const AT: Times = Times { at_ms: Some(5), decided_ms: 5 };

    #[test]
    fn a_transaction_that_was_decided_later_is_left_out_or_aborted() {
        assert_eq!(cut("a1 A2 a3 r9 A6", 0, WHOLE), "0:a 1:A 3:r");
        assert_eq!(cut("a1 b1 | A6 B5 | a7", 0, WHOLE), "0:a 1:b 2:!a 3:B");
        assert_eq!(cut("a1 b1 B2 a3 r4", 0, WHOLE), "0:a 1:b 2:B 4:r 5:!a");
    }

    #[test]
    fn records_end_at_the_first_late_one_but_a_decided_transaction_is_completed() {
        assert_eq!(cut("r1 a9 r6 | r2 a9 A5 | r3", 0, AT), "0:r 1:a 4:a 5:A");
        assert_eq!(cut("r1 a1 A6 r1", 0, AT), "0:r");
    }

    #[test]
    fn what_was_there_before_the_backup_stays_with_any_timestamp() {
        assert_eq!(cut("r9 a9 A9 r2 r9", 3, AT), "0:r 1:a 2:A 3:r");
    }
}
