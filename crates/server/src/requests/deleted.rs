//! Reports deleted topics and their kept logs, for `topic list --deleted`, `topic undelete` and `topic purge`.

use std::ops::RangeInclusive;
use std::sync::Arc;

use kalda_extensions::state::deleted::Head;
use kalda_extensions::state::deleted::{Report, Selection, parse};
use kalda_metadata::Image;
use kalda_metadata::config::topic_key;
use kalda_model::{CollectTree as _, TopicId, Uuid};

use super::dispatch::RequestContext;
use crate::node::Node;

/// A page ends with the topic that reaches this number of partitions.
const PAGE_PARTITIONS: usize = 4096;
const LAST_ID: TopicId = Uuid(u128::MAX);

/// The [`Report`] for a [`Selection`], both as text. The logs of purged topics show only their topic's id.
pub(super) async fn serve(cx: &RequestContext, selection: &str) -> String {
    let selection = parse(selection).unwrap_or_default();
    let node = &cx.broker.node;
    // The deletion of a large topic can be confirmed before this broker has closed all its logs.
    node.published(node.received_end()).await;
    let replicas = Arc::clone(&cx.broker.replicas);
    let look = move || {
        let image = replicas.node.image();
        let (mut report, ids) = select(&image, &selection);
        let exceeded = |(id, (head, _)): (&String, &(Head, _))| {
            Some((
                id.clone(),
                exceeded_retention_ms(&replicas.node, &image, id.parse().ok()?, head)?,
            ))
        };
        report.exceeded_retention_ms = report.topics.iter().filter_map(exceeded).collect_tree();
        report.logs = ids.into_iter().flat_map(|ids| replicas.kept.logs_of(ids)).collect_tree();
        report
    };
    let mut report = node.on_disk("kalda-deleted", look).await;
    let control = &cx.broker.cluster.access_control;
    for (id, _) in
        report.topics.extract_if(.., |_, (head, _)| !control.shows_topic(&cx.caller, &head.name))
    {
        report.logs.remove(&id);
        report.exceeded_retention_ms.remove(&id);
    }
    report
        .logs
        .iter_mut()
        .filter(|(id, _)| !report.topics.contains_key(*id))
        .for_each(|(_, logs)| logs.clear());
    serde_json::to_string(&report).expect("the keys of its maps are strings or numbers")
}

fn exceeded_retention_ms(node: &Node, image: &Image, id: TopicId, head: &Head) -> Option<i64> {
    let (sources, own) = (node.config_sources(image), image.deleted_settings(id));
    let value = |name| sources.topic(topic_key(name)?, Some(&own)).value;
    value("cleanup.policy").filter(|policy| policy.contains("delete") && head.source.is_none())?;
    let age_ms = node.clock.wall_ms().0 - head.deleted_ms;
    value("retention.ms")?
        .trim()
        .parse()
        .ok()
        .filter(|retention_ms| (0..age_ms).contains(retention_ms))
}

/// A report without logs, and the ids of the topics whose logs belong into it.
fn select(image: &Image, selection: &Selection) -> (Report, Vec<RangeInclusive<TopicId>>) {
    let mut ranges = match selection {
        Selection::All => vec![Uuid::ZERO..=LAST_ID],
        Selection::Page(first) => Vec::from_iter(first.parse().map(|first| first..=LAST_ID)),
        Selection::Id(id) => Vec::from_iter(id.parse().map(|id| id..=id)),
        Selection::Names(names) => {
            names.iter().flat_map(|name| image.kept_named(name)).map(|id| id..=id).collect()
        }
    };
    let is_paged = matches!(selection, Selection::Page(_));
    let mut report = Report::default();
    let mut count = 0;
    for range in &mut ranges {
        let (first, last) = range.clone().into_inner();
        for id in image.kept_from(first).take_while(|id| *id <= last) {
            if is_paged && count >= PAGE_PARTITIONS {
                report.next = Some(id.to_string());
                *range = first..=Uuid(id.0 - 1);
                break;
            }
            let head = image.deletion(id).expect("a kept topic has a head");
            let partitions = image.deleted_partitions(id);
            count += partitions.len();
            report.topics.insert(id.to_string(), (head, partitions));
        }
    }
    (report, ranges)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use kalda_metadata::deleted::{Head, Partition, notes};
    use kalda_metadata::{ConfigMap, Delta};
    use kalda_protocol::stored::metadata::{ConfigRecord, MetadataRecord};

    use super::*;

    /// The topics 10, 20 and 30, of which two fill a page.
    fn image() -> Image {
        let mut delta = Delta::new(&Image::default());
        let owner = kalda_metadata::Notes::Deletions.resource();
        let partitions = vec![Partition::default(); PAGE_PARTITIONS / 2];
        for (id, name) in [(10, "a"), (20, "b"), (30, "a")] {
            let head = Head {
                name: name.to_owned(),
                deleted_ms: 0,
                until_ms: 1,
                source: None,
                erasure_sequence: None,
                earlier_names: Vec::new(),
            };
            for (name, value) in notes(Uuid(id), &head, &partitions, &ConfigMap::new()) {
                let record = ConfigRecord {
                    resource_type: owner.kind as i8,
                    resource_name: owner.name.to_string(),
                    name,
                    value: Some(value),
                };
                delta.replay(&MetadataRecord::Config(record)).unwrap();
            }
        }
        delta.image().clone()
    }

    #[test]
    fn a_report_has_only_the_selected_topics_and_pages_leave_no_id_out() {
        let image = image();
        let text = |id| Uuid(id).to_string();
        for (selection, topics, logs, next) in [
            (Selection::All, vec![10, 20, 30], vec![(0, u128::MAX)], None),
            (Selection::Page(text(0)), vec![10, 20], vec![(0, 29)], Some(30)),
            (Selection::Page(text(30)), vec![30], vec![(30, u128::MAX)], None),
            (Selection::Names(["a".into()].into()), vec![10, 30], vec![(10, 10), (30, 30)], None),
            (Selection::Id(text(20)), vec![20], vec![(20, 20)], None),
            // A purged topic can still have logs.
            (Selection::Id(text(15)), vec![], vec![(15, 15)], None),
        ] {
            let (report, ids) = select(&image, &selection);
            let found = report.topics.keys().map(|id| id.parse::<Uuid>().unwrap().0);
            assert_eq!(BTreeSet::from_iter(found), BTreeSet::from_iter(topics), "{selection:?}");
            assert_eq!(Vec::from_iter(ids.iter().map(|ids| (ids.start().0, ids.end().0))), logs);
            assert_eq!(report.next, next.map(text));
        }
    }
}
