//! Fetches from views with a filter: the broker removes the records that do not match, and moves the client
//! past them. `docs/decisions/0042-views-are-empty-topics.md` explains why clients differ in that.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use kalda_filter::Ending;
use kalda_metadata::TopicImage;
use kalda_model::Offset;
use kalda_partitions::hosted::{FetchedRecords, TopicRef, Wanted};
use kalda_protocol::ErrorCode;

use super::session::SessionHandle;
use super::{FOLLOWERS, Fetched};
use crate::node::Node;
use crate::requests::dispatch::RequestContext;
use crate::requests::views::{Job, Reader};

/// The views that a read has found, by the index of the result.
pub(super) type Filtered = Vec<(usize, Arc<TopicImage>)>;

/// For a client that only a record moves: the offsets without a match, from its position on. Its next
/// fetch from that position reads on after them.
#[derive(Debug, Default)]
pub(crate) struct Gaps(BTreeMap<(TopicRef, i32), Gap>);

#[derive(Debug)]
struct Gap {
    view: Arc<TopicImage>,
    offsets: Range<i64>,
}

/// What a filter has done.
#[derive(Default)]
pub(super) struct Filtering {
    /// The microseconds that it took, for the quota of the client.
    pub(super) thread_us: i64,
    /// Whether it has moved a fetch offset past a gap.
    pub(super) has_skipped: bool,
    /// Whether it has stopped at a record whose schema it lacks.
    pub(super) lacks_schema: bool,
}

/// Filters on another thread. `fetched` has a result for each of `wanted`.
pub(super) async fn filter(
    cx: &RequestContext,
    session: &SessionHandle,
    wanted: &mut [Wanted],
    fetched: &mut [Fetched],
    views: Filtered,
) -> Filtering {
    let (mut jobs, mut places, ending) = (Vec::new(), Vec::new(), ending(cx, session));
    for (at, view) in views {
        let Fetched { records, hosted: Some(hosted), .. } = &fetched[at] else { continue };
        if !records.is_empty() {
            let (partition, reader) = (wanted[at].partition, Reader::Consumer { ending });
            let start = records.log_start_offset.max(Offset(wanted[at].fetch_offset));
            let (source, records) = (hosted.log_config(), vec![records.records().clone()]);
            places.push((at, Arc::clone(&view)));
            jobs.push(Job { view, source, partition, records, start, reader });
        }
    }
    if jobs.is_empty() {
        return Filtering::default();
    }
    let (results, thread_us) = cx.broker.clients.views.filter(&cx.broker, jobs).await;
    let lacks_schema = results.iter().flatten().any(|shown| shown.wait.is_some());
    let (mut results, mut has_skipped) = (results.into_iter(), false);
    for (at, view) in places {
        let (want, Fetched { records, error, .. }) = (&mut wanted[at], &mut fetched[at]);
        match results.next().unwrap_or(Err(ErrorCode::UnknownServerError)) {
            Ok(shown) => {
                let has_match = !shown.offsets.is_empty();
                match shown.read_end.filter(|_| ending == Ending::Nothing && !has_match) {
                    None => records.set_part(shown.batches),
                    Some(end) => {
                        cx.peer.gaps.lock().extend(view, want, end.0);
                        records.set_part(Vec::new());
                        has_skipped = true;
                    }
                }
            }
            Err(failure) => (*error, *records) = (failure, FetchedRecords::default()),
        }
    }
    Filtering { thread_us, has_skipped, lacks_schema }
}

fn ending(cx: &RequestContext, session: &SessionHandle) -> Ending {
    // Clients that name their software (KIP-511) hide markers from their applications.
    if cx.peer.counted.lock().as_ref().is_some_and(|it| !it.software.name.is_empty()) {
        Ending::Marker
    } else if cx.version >= FOLLOWERS || session.signals().is_some() {
        Ending::Header
    } else {
        // An empty batch makes kafka-go start again at offset 1 (`readMessage` in
        // https://github.com/segmentio/kafka-go/blob/v0.4.51/batch.go), and raises an IndexError in
        // kafka-python 2.0 (`_parse_fetched_data` in
        // https://github.com/dpkp/kafka-python/blob/2.0.2/kafka/consumer/fetcher.py).
        Ending::Nothing
    }
}

impl Gaps {
    /// Moves the fetch offsets to the ends of their gaps. Forgets the gaps that the client has left, and those
    /// of a view that was created again or has another filter.
    pub(super) fn skip(&mut self, node: &Node, wanted: &mut [Wanted]) {
        if self.0.is_empty() {
            return;
        }
        let image = node.image();
        for want in wanted {
            let key = (want.topic.clone(), want.partition);
            let is_current = |gap: &&Gap| {
                let view = image.topics.by_id(gap.view.id);
                gap.offsets.start == want.fetch_offset
                    && view.is_some_and(|it| it.view == gap.view.view)
            };
            match self.0.get(&key).filter(is_current) {
                Some(gap) => want.fetch_offset = gap.offsets.end,
                None => drop(self.0.remove(&key)),
            }
        }
    }

    /// Shows a client that it is at the end, if only a gap is left. kafka-go takes a response without records
    /// below the high watermark for a broken connection.
    pub(super) fn before_response(&mut self, fetched: &mut [Fetched]) {
        for Fetched { topic, partition, records, error, .. } in fetched {
            let key = (topic.clone(), *partition);
            let Some(Gap { offsets, .. }) = self.0.get(&key) else { continue };
            if *error != ErrorCode::None {
                self.0.remove(&key);
            } else if records.is_empty() && offsets.end == records.readable_end.0 {
                (records.high_watermark.0, records.last_stable_offset.0) =
                    (offsets.start, offsets.start);
            }
        }
    }

    fn extend(&mut self, view: Arc<TopicImage>, want: &mut Wanted, end: i64) {
        let new = Gap { view, offsets: want.fetch_offset..end };
        self.0.entry((want.topic.clone(), want.partition)).or_insert(new).offsets.end = end;
        want.fetch_offset = end;
    }
}
