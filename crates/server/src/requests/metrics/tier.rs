//! Tiered storage. Leaders report their partitions, so that sums over all brokers are right. A broker
//! without tiered storage has none of these series.

use std::sync::atomic::Ordering;

use kalda_metadata::Image;
use kalda_metrics::{Family, Labels, Page};

use super::families::families;
use crate::replicas::tier::{Counts, Tier, Usage};

families! { ALL;
    UP: Gauge "kalda_tier_up" [] "boolean",
        "0 while the object store or __remote_log_metadata cannot be used, or kalda jobs shows a failure of the store.";
    FAILING: Gauge "kalda_tier_copy_failing_partitions" [] "partitions",
        "Led partitions whose last copy to the object store has failed.";
    SIZE: Gauge "kalda_tier_size_bytes" ["topic"] "bytes",
        "Size of the records in the object store, before its compression.";
    SEGMENTS: Gauge "kalda_tier_segments" ["topic"] "segments",
        "Segments in the object store, with unfinished copies and deletions.";
    COPY_LAG: Gauge "kalda_tier_copy_lag_bytes" ["topic"] "bytes",
        "Size of the sealed segments that wait for their copy.";
    COPY_LAG_SEGMENTS: Gauge "kalda_tier_copy_lag_segments" ["topic"] "segments",
        "Number of these segments.";
    DELETE_LAG: Gauge "kalda_tier_delete_lag_bytes" ["topic"] "bytes",
        "Size of the segments in the object store that wait for their deletion.";
    DELETE_LAG_SEGMENTS: Gauge "kalda_tier_delete_lag_segments" ["topic"] "segments",
        "Number of these segments.";
    COPIES: Counter "kalda_tier_copies_total" ["topic"] "segments",
        "Attempts to copy a segment.";
    COPY_ERRORS: Counter "kalda_tier_copy_errors_total" ["topic"] "errors",
        "Those that have failed.";
    COPIED: Counter "kalda_tier_copied_bytes_total" ["topic"] "bytes",
        "Size of the copied segments.";
    FETCHES: Counter "kalda_tier_fetches_total" ["topic"] "requests",
        "Requests for records to the object store.";
    FETCH_ERRORS: Counter "kalda_tier_fetch_errors_total" ["topic"] "errors",
        "Reads of tiered records that have failed, or have found damage.";
    FETCHED: Counter "kalda_tier_fetched_bytes_total" ["topic"] "bytes",
        "Bytes of records from the object store.";
    DELETES: Counter "kalda_tier_deletes_total" ["topic"] "segments",
        "Attempts to delete a segment from the object store.";
    DELETE_ERRORS: Counter "kalda_tier_delete_errors_total" ["topic"] "errors",
        "Those that have failed.";
    CONTINUATIONS: Counter "kalda_tier_follower_starts_total" ["topic"] "replicas",
        "Attempts of a follower to start after the tiered records.";
    CONTINUATION_ERRORS: Counter "kalda_tier_follower_start_errors_total" ["topic"] "errors",
        "Those that have failed.";
    UPLOADS: Counter "kalda_diskless_uploads_total" [] "objects",
        "Objects with batches of diskless topics that this broker has written.";
    UPLOAD_ERRORS: Counter "kalda_diskless_upload_errors_total" [] "errors",
        "Uploads that have failed. Producers repeat their batches.";
    UPLOADED: Counter "kalda_diskless_uploaded_bytes_total" [] "bytes",
        "Size of the written objects.";
    PIECES: Counter "kalda_diskless_fetches_total" [] "requests",
        "Requests for parts of such objects.";
    PIECE_BYTES: Counter "kalda_diskless_fetched_bytes_total" [] "bytes",
        "Size of these parts.";
    SWEPT: Counter "kalda_diskless_deletes_total" [] "objects",
        "Objects without a reference that this broker has deleted.";
    UNUSED: Gauge "kalda_diskless_delete_lag_objects" [] "objects",
        "Objects without a reference that wait for store.delete.delay.ms. One broker reports them.";
}

families! { COMPAT;
    KAFKA_SIZE: Gauge "kafka_server_brokertopicmetrics_remotelogsizebytes" ["topic"] "bytes",
        "As kalda_tier_size_bytes.";
    KAFKA_SEGMENTS: Gauge "kafka_server_brokertopicmetrics_remotelogmetadatacount" ["topic"] "segments",
        "As kalda_tier_segments.";
    KAFKA_COPY_LAG: Gauge "kafka_server_brokertopicmetrics_remotecopylagbytes" ["topic"] "bytes",
        "As kalda_tier_copy_lag_bytes.";
    KAFKA_COPY_LAG_SEGMENTS: Gauge "kafka_server_brokertopicmetrics_remotecopylagsegments" ["topic"] "segments",
        "As kalda_tier_copy_lag_segments.";
    KAFKA_DELETE_LAG: Gauge "kafka_server_brokertopicmetrics_remotedeletelagbytes" ["topic"] "bytes",
        "As kalda_tier_delete_lag_bytes.";
    KAFKA_DELETE_LAG_SEGMENTS: Gauge "kafka_server_brokertopicmetrics_remotedeletelagsegments" ["topic"] "segments",
        "As kalda_tier_delete_lag_segments.";
    KAFKA_COPIES: Counter "kafka_server_brokertopicmetrics_remotecopyrequests_total" ["topic"] "segments",
        "As kalda_tier_copies_total.";
    KAFKA_COPY_ERRORS: Counter "kafka_server_brokertopicmetrics_remotecopyerrors_total" ["topic"] "errors",
        "As kalda_tier_copy_errors_total.";
    KAFKA_COPIED: Counter "kafka_server_brokertopicmetrics_remotecopybytes_total" ["topic"] "bytes",
        "As kalda_tier_copied_bytes_total.";
    KAFKA_FETCHES: Counter "kafka_server_brokertopicmetrics_remotefetchrequests_total" ["topic"] "requests",
        "As kalda_tier_fetches_total.";
    KAFKA_FETCH_ERRORS: Counter "kafka_server_brokertopicmetrics_remotefetcherrors_total" ["topic"] "errors",
        "As kalda_tier_fetch_errors_total.";
    KAFKA_FETCHED: Counter "kafka_server_brokertopicmetrics_remotefetchbytes_total" ["topic"] "bytes",
        "As kalda_tier_fetched_bytes_total.";
    KAFKA_DELETES: Counter "kafka_server_brokertopicmetrics_remotedeleterequests_total" ["topic"] "segments",
        "As kalda_tier_deletes_total.";
    KAFKA_DELETE_ERRORS: Counter "kafka_server_brokertopicmetrics_remotedeleteerrors_total" ["topic"] "errors",
        "As kalda_tier_delete_errors_total.";
    KAFKA_CONTINUATIONS: Counter "kafka_server_brokertopicmetrics_buildremotelogauxstaterequests_total" ["topic"] "replicas",
        "As kalda_tier_follower_starts_total.";
    KAFKA_CONTINUATION_ERRORS: Counter "kafka_server_brokertopicmetrics_buildremotelogauxstateerrors_total" ["topic"] "errors",
        "As kalda_tier_follower_start_errors_total.";
    KAFKA_RETENTION: Gauge "kafka_log_remote_remotelogmanager_retentionsizeinpercent" ["topic", "partition"] "percent",
        "Size of a tiered partition against retention.bytes, or 0 without a limit.";
    KAFKA_LOCAL_RETENTION: Gauge "kafka_log_remote_remotelogmanager_localretentionsizeinpercent" ["topic", "partition"] "percent",
        "Size of its local segments against local.retention.bytes, or 0 without a limit.";
}

/// A metric under its own name and Kafka's, and its value.
type Named<T> = ([Family; 2], fn(&T) -> u64);

const OF_USAGE: [Named<Usage>; 6] = [
    ([SIZE, KAFKA_SIZE], |it| it.bytes),
    ([SEGMENTS, KAFKA_SEGMENTS], |it| it.segments),
    ([COPY_LAG, KAFKA_COPY_LAG], |it| it.copy_lag_bytes),
    ([COPY_LAG_SEGMENTS, KAFKA_COPY_LAG_SEGMENTS], |it| it.copy_lag_segments),
    ([DELETE_LAG, KAFKA_DELETE_LAG], |it| it.delete_lag_bytes),
    ([DELETE_LAG_SEGMENTS, KAFKA_DELETE_LAG_SEGMENTS], |it| it.delete_lag_segments),
];
const OF_COUNTS: [Named<Counts>; 10] = [
    ([COPIES, KAFKA_COPIES], |it| it.copies),
    ([COPY_ERRORS, KAFKA_COPY_ERRORS], |it| it.copy_errors),
    ([COPIED, KAFKA_COPIED], |it| it.copied_bytes),
    ([FETCHES, KAFKA_FETCHES], |it| it.fetches),
    ([FETCH_ERRORS, KAFKA_FETCH_ERRORS], |it| it.fetch_errors),
    ([FETCHED, KAFKA_FETCHED], |it| it.fetched_bytes),
    ([DELETES, KAFKA_DELETES], |it| it.deletes),
    ([DELETE_ERRORS, KAFKA_DELETE_ERRORS], |it| it.delete_errors),
    ([CONTINUATIONS, KAFKA_CONTINUATIONS], |it| it.continuations),
    ([CONTINUATION_ERRORS, KAFKA_CONTINUATION_ERRORS], |it| it.continuation_errors),
];

/// A tiered topic with a replica on this broker.
struct Topic {
    labels: Labels,
    counts: Counts,
    led: Vec<(i32, Usage)>,
}

pub(super) fn write(tier: &Tier, image: &Image, is_like_strimzi: bool, page: &mut Page) {
    page.single(&UP, u64::from(tier.is_up()));
    page.single(&FAILING, tier.ledger.failed_copies());
    let counts = &tier.diskless.counts;
    for (family, count) in [
        (&UPLOADS, &counts.uploads),
        (&UPLOAD_ERRORS, &counts.upload_errors),
        (&UPLOADED, &counts.uploaded_bytes),
        (&PIECES, &counts.fetches),
        (&PIECE_BYTES, &counts.fetched_bytes),
        (&SWEPT, &counts.deletes),
        (&UNUSED, &counts.waiting),
    ] {
        page.single(family, count.load(Ordering::Relaxed));
    }
    let usages: Vec<_> = tier.ledger.usages().into_iter().collect();
    let topics = usages.chunk_by(|(one, _), (next, _)| one.0 == next.0).filter_map(|partitions| {
        let topic = image.topics.by_id(partitions[0].0.0)?;
        let led = partitions.iter().filter(|(_, usage)| usage.is_leader);
        Some(Topic {
            labels: Labels::new([("topic", &*topic.name)]),
            counts: tier.ledger.counts(topic.id),
            led: led.map(|((_, index), usage)| (*index, *usage)).collect(),
        })
    });
    let topics: Vec<Topic> = topics.collect();
    let mut each = |families: &[Family; 2], value: &dyn Fn(&Topic) -> u64| {
        for family in &families[..1 + usize::from(is_like_strimzi)] {
            page.family(family);
            topics.iter().for_each(|topic| page.value(&topic.labels, value(topic)));
        }
    };
    for (families, value) in &OF_USAGE {
        each(families, &|topic| topic.led.iter().map(|(_, usage)| value(usage)).sum());
    }
    for (families, value) in &OF_COUNTS {
        each(families, &|topic| value(&topic.counts));
    }
    if is_like_strimzi {
        write_partitions(&topics, &KAFKA_RETENTION, |it| it.retention_percent, page);
        write_partitions(&topics, &KAFKA_LOCAL_RETENTION, |it| it.local_retention_percent, page);
    }
}

fn write_partitions(topics: &[Topic], family: &Family, value: fn(&Usage) -> u64, page: &mut Page) {
    page.family(family);
    for topic in topics {
        for (index, usage) in &topic.led {
            page.value(&topic.labels.with_number("partition", (*index).into()), value(usage));
        }
    }
}
