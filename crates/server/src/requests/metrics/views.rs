//! Views with a filter. A view has these series from its first fetch on this broker on.

use kalda_metadata::Image;
use kalda_metrics::{Family, Labels, Page};

use super::families::families;
use crate::requests::views::{Served, Views};

families! { ALL;
    SCANNED: Counter "kalda_view_scanned_bytes_total" ["topic"] "bytes",
        "Size of the batches of the source that the filter of a view has read.";
    SHOWN: Counter "kalda_view_shown_bytes_total" ["topic"] "bytes",
        "Size of what it has left of them.";
    BUSY: Counter "kalda_view_filter_seconds_total" ["topic"] "seconds",
        "Time that it has run.";
    DELAYED: Counter "kalda_view_delayed_seconds_total" ["topic"] "seconds",
        "Time that fetches have waited because of view.scan.max.bytes.per.second.";
    ERRORS: Counter "kalda_view_errors_total" ["topic"] "errors",
        "Fetches in which the filter could not read a batch, or lacked a schema.";
}

type Named = (Family, fn(&Served) -> f64);

const VALUES: [Named; 5] = [
    (SCANNED, |it| it.scanned_bytes as f64),
    (SHOWN, |it| it.shown_bytes as f64),
    (BUSY, |it| it.thread_us as f64 / 1e6),
    (DELAYED, |it| it.delayed_us as f64 / 1e6),
    (ERRORS, |it| it.errors as f64),
];

pub(super) fn write(views: &Views, image: &Image, page: &mut Page) {
    let labels = |id| Some(Labels::new([("topic", &*image.topics.by_id(id)?.name)]));
    let all = views.all().into_iter().filter_map(|(id, served)| Some((labels(id)?, served)));
    let all: Vec<_> = all.collect();
    for (family, value) in VALUES.iter().filter(|_| !all.is_empty()) {
        page.family(family);
        all.iter().for_each(|(labels, served)| page.value(labels, value(served)));
    }
}
