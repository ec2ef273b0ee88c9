//! The metrics that one client has sent, ready for a page.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kalda_metrics::{Counter, Kind, Labels, Page, Point, Series};
use kalda_model::CollectTree as _;
use parking_lot::Mutex;

/// The prefix of Kafka's names.
const KAFKA_PREFIX: &str = "org.apache.kafka.";
/// The prefix of the names on the page.
const PREFIX: &str = "kafka_client_";
/// The maximum number of series of one client.
const SERIES_MAX: usize = 2_000;
/// The maximum length of a name or a label value, in characters.
const LEN_MAX: usize = 200;

/// The labels that this broker sets. A client cannot.
pub(super) const OWN_LABELS: [&str; 3] = ["client_id", "client_instance_id", "software"];

/// The room for the series of all clients.
#[derive(Debug)]
pub(super) struct Room {
    left: AtomicUsize,
    /// Values that had no place.
    pub(super) refused: Counter,
}

impl Room {
    pub(super) fn new(series_max: usize) -> Self {
        Self { left: AtomicUsize::new(series_max), refused: Counter::default() }
    }

    fn take(&self) -> bool {
        let take = |left: usize| left.checked_sub(1);
        self.left.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok()
    }
}

/// The series of one client.
#[derive(Debug)]
pub(super) struct Received {
    client: Labels,
    series: BTreeMap<(String, Labels), f64>,
    room: Option<Arc<Room>>,
}

impl Drop for Received {
    fn drop(&mut self) {
        if let Some(room) = &self.room {
            room.left.fetch_add(self.series.len(), Ordering::Relaxed);
        }
    }
}

impl Received {
    pub(super) fn new(client: Labels) -> Self {
        Self { client, series: BTreeMap::new(), room: None }
    }

    /// Stores a value.
    pub(super) fn add(&mut self, room: &Arc<Room>, point: Point<'_>) {
        let attributes = point.attributes.iter().map(|(name, value)| (plain(name), value));
        let is_label = |name: &str| !name.is_empty() && !OWN_LABELS.contains(&name);
        let attributes: BTreeMap<_, _> =
            attributes.filter(|(name, _)| is_label(name)).collect_tree();
        let mut labels = self.client.clone();
        for (name, value) in attributes {
            labels.push(&name, &value.chars().take(LEN_MAX).collect::<String>());
        }
        let name = point.name.strip_prefix(KAFKA_PREFIX).unwrap_or(point.name);
        let key = (format!("{PREFIX}{}", plain(name)), labels);
        if let Some(value) = self.series.get_mut(&key) {
            *value =
                if point.series == Series::Growth { *value + point.value } else { point.value };
        } else if self.series.len() < SERIES_MAX && room.take() {
            self.room = Some(Arc::clone(room));
            self.series.insert(key, point.value);
        } else {
            room.refused.add(1);
        }
    }
}

/// A name with only letters, digits and underscores.
fn plain(name: &str) -> String {
    let plain = |char: char| if char.is_ascii_alphanumeric() { char } else { '_' };
    let name: String = name.chars().take(LEN_MAX).map(plain).collect();
    if name.starts_with(|char: char| char.is_ascii_digit()) { format!("_{name}") } else { name }
}

/// Writes the metrics of all clients, sorted by name. They have no type: clients could otherwise send
/// a counter and a gauge whose names exclude each other, and no page with both is valid.
pub(super) fn write(clients: &[Arc<Mutex<Received>>], page: &mut Page) {
    let mut by_name = BTreeMap::<String, Vec<(Labels, f64)>>::new();
    for client in clients {
        for ((name, labels), value) in &client.lock().series {
            by_name.entry(name.clone()).or_default().push((labels.clone(), *value));
        }
    }
    for (name, values) in by_name {
        page.begin(&name, Kind::Unknown, "Sent by clients, see KIP-714.");
        values.iter().for_each(|(labels, value)| page.value(labels, *value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn point(name: &'static str, series: Series, value: f64) -> Point<'static> {
        let attributes =
            vec![("node.id", "1\"2".into()), ("client_id", "other".into()), ("", "x".into())];
        Point { name, series, attributes, value }
    }

    #[test]
    fn sums_grow_and_other_values_are_replaced() {
        let room = Arc::new(Room::new(2));
        let mut received = Received::new(Labels::new([("client_id", "c")]));
        for value in [1.0, 2.0] {
            received.add(&room, point("org.apache.kafka.producer.sent", Series::Growth, value));
            received.add(&room, point("producer.latency", Series::Gauge, value));
            received.add(&room, point("has.no.place", Series::Gauge, value));
        }
        assert_eq!(room.refused.get(), 2);
        let received = [Arc::new(Mutex::new(received))];
        let mut page = Page::new(kalda_metrics::Format::Prometheus, 10);
        write(&received, &mut page);
        let text = page.finish();
        let labels = "{client_id=\"c\",node_id=\"1\\\"2\"}";
        assert!(text.contains(&format!("kafka_client_producer_sent{labels} 3\n")), "{text}");
        assert!(text.contains(&format!("kafka_client_producer_latency{labels} 2\n")), "{text}");
        drop(received);
        assert!(room.take() && room.take() && !room.take(), "a client that left makes room");
    }
}
