//! Notices that retention has passed the offsets of a group. The lag in the metrics needs the same offsets.

use std::collections::BTreeSet;

use kalda_extensions::events::{Event, Kind, OVERTAKEN_REMEDY, Subject};
use kalda_metadata::Image;
use parking_lot::Mutex;

use super::lag::Position;
use crate::node::Node;

/// The groups that were behind the start of a log at the last look. An abandoned group stays there for days.
#[derive(Default)]
pub(super) struct Overtaken(Mutex<BTreeSet<String>>);

impl Overtaken {
    pub(super) fn look<'a>(
        &self,
        node: &Node,
        image: &Image,
        groups: impl Iterator<Item = (&'a str, &'a [Position])>,
    ) {
        let mut known = self.0.lock();
        let before = std::mem::take(&mut *known);
        for (id, positions) in groups {
            // A consumer commits the offset of a transaction's marker, which is no record.
            let mut lost = positions
                .iter()
                .filter_map(|at| Some((at, at.stored().filter(|own| at.offset.0 - own > 1)?)));
            let Some((first, committed)) = lost.next() else { continue };
            known.insert(id.to_owned());
            let Some(topic) = image.topics.by_id(first.place.0).filter(|_| !before.contains(id))
            else {
                continue;
            };
            let more = match lost.count() {
                0 => String::new(),
                count => format!(", and so were records in {count} more partition(s)"),
            };
            let text = format!(
                "the offsets {committed} to {} of {}-{} were deleted before the group had committed them{more}",
                first.offset.0 - 1,
                topic.name,
                first.place.1
            );
            let event =
                Event::new(Kind::Overtaken, Subject::Group(id.to_owned()), "retention", &text);
            node.note(
                Event { topics: vec![topic.name.to_string()], ..event }.advising(OVERTAKEN_REMEDY),
            );
        }
    }
}
