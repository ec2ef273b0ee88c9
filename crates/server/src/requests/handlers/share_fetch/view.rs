//! Share fetches from views with a filter. The member has locked all records of the source. The broker
//! acknowledges those that do not match in its name, as gaps, and sends the others. It takes back those whose
//! schema it lacks.

use std::sync::Arc;

use kalda_coordinator::share::partition::{Acknowledgement, Acquired, Manner};
use kalda_filter::Wait;
use kalda_metadata::TopicImage;
use kalda_model::Offset;
use kalda_partitions::hosted::Records;
use kalda_protocol::ErrorCode;

use super::Fetch;
use crate::coordinators::shares::GroupRules;
use crate::coordinators::shares::partition::{Fetched, LivePartition};
use crate::requests::registry;
use crate::requests::views::{Job, Reader};

/// The type of acknowledgement for offsets without a record.
const GAP: [i8; 1] = [0];

impl Fetch<'_> {
    /// Returns what the member gets of `fetched`, which may be nothing.
    pub(super) async fn filter(
        &self,
        view: &Arc<TopicImage>,
        live: &Arc<LivePartition>,
        rules: &GroupRules,
        fetched: Fetched,
    ) -> Result<Fetched, ErrorCode> {
        let broker = &self.cx.broker;
        let (view, source) = (Arc::clone(view), live.hosted().log_config());
        let Fetched { records, acquired: mut tested, is_alone, .. } = fetched;
        let (partition, start) =
            (live.hosted().index, tested.first().map_or(Offset::ZERO, |it| it.first));
        let job = Job { view, source, partition, records, start, reader: Reader::ShareGroup };
        let (mut results, thread_us) = broker.clients.views.filter(broker, vec![job]).await;
        self.filter_us.set(self.filter_us.get() + thread_us);
        let shown = results.pop().unwrap_or(Err(ErrorCode::UnknownServerError))?;
        if let Some(Wait { batch: first, .. }) = shown.wait {
            self.lacks_schema.set(true);
            for range in tested.iter_mut().filter(|range| range.last >= first) {
                live.take_back(self.opened.number, range.first.max(first), range.last);
                range.last = first.plus(-1);
            }
            tested.retain(|range| range.first <= range.last);
        }
        let (acquired, gaps) = split(&tested, &shown.offsets);
        // If the gaps are not stored, the next leader filters their records again.
        let _stored = live.acknowledge(
            &broker.coordinators,
            rules,
            (self.opened.number, Manner::default()),
            &gaps,
        )?;
        Ok(Fetched {
            records: vec![Records::Bytes(shown.batches.into())],
            acquired,
            is_alone,
            ..Fetched::default()
        })
    }

    /// Gives the partition the schemas with which it decides whether a dead letter may have a copy of its record.
    pub(super) async fn provide_registry(&self, live: &LivePartition) {
        let broker = &self.cx.broker;
        // The filter has brought the state up to date for the records that this leader has delivered.
        if live.take_lack_of_schema() && registry::current(broker).await.is_err() {
            return;
        }
        live.set_registry(registry::known(broker));
    }
}

/// Divides ranges into those of the offsets in `shown`, which ascend, and the gaps between them.
fn split(ranges: &[Acquired], shown: &[Offset]) -> (Vec<Acquired>, Vec<Acknowledgement<'static>>) {
    let (mut kept, mut gaps) = (Vec::new(), Vec::new());
    let mut add_gap = |first: Offset, end: Offset| {
        gaps.extend((first < end).then(|| Acknowledgement {
            first,
            last: end.plus(-1),
            types: &GAP,
        }));
    };
    for range in ranges {
        let start = shown.partition_point(|offset| *offset < range.first);
        let end = shown.partition_point(|offset| *offset <= range.last);
        let mut next = range.first;
        for run in shown[start..end].chunk_by(|one, other| one.plus(1) == *other) {
            let (first, last) = (run[0], run[run.len() - 1]);
            add_gap(next, first);
            kept.push(Acquired { first, last, ..*range });
            next = last.plus(1);
        }
        add_gap(next, range.last.plus(1));
    }
    (kept, gaps)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_locked_offset_is_either_sent_or_a_gap() {
        let range = |first, last, deliveries| Acquired {
            first: Offset(first),
            last: Offset(last),
            deliveries,
        };
        let shown = [0, 2, 3, 5, 6, 8].map(Offset);
        let (kept, gaps) = split(&[range(1, 5, 2), range(6, 7, 1), range(9, 10, 1)], &shown);
        assert_eq!(kept, [range(2, 3, 2), range(5, 5, 2), range(6, 6, 1)]);
        let gaps: Vec<_> = gaps.iter().map(|gap| (gap.first.0, gap.last.0)).collect();
        assert_eq!(gaps, [(1, 1), (4, 4), (7, 7), (9, 10)]);
    }
}
