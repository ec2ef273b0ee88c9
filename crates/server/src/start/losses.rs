//! Turns the verdict on a replica into entries of `replicas/losses.rs`.

use kalda_extensions::calls::losses::Loss;
use kalda_metadata::TopicImage;
use kalda_model::Offset;
use kalda_partitions::verdict::{Cause, Lack};
use kalda_storage::Log;

use crate::node::opened::OpenedDirectory;
use crate::replicas::Replicas;
use crate::replicas::losses::{Entry, Kind};

/// A replica that the start is opening.
pub(super) struct Recovered<'a> {
    pub(super) replicas: &'a Replicas,
    pub(super) home: &'a OpenedDirectory,
    pub(super) topic: &'a TopicImage,
    pub(super) index: i32,
}

impl Recovered<'_> {
    /// Lists what the verdict says that `log` lacks.
    pub(super) fn on_opened(&self, log: &Log, lacks: &[Lack]) {
        let dir = self.home.directory.shown_path();
        if self.replicas.losses.was_unreadable(self.home.directory.path()) {
            let cause = format!("the list of earlier losses in {dir} was damaged");
            let loss = self.loss(log.log_start_offset(), None, cause);
            self.add(Loss { led_in_epoch: Some(0), ..loss }, Kind::Missing);
        }
        for lack in lacks {
            let mut loss = self.loss(lack.first, lack.end, describe(lack.cause, dir));
            let mut kind = Kind::Missing;
            match lack.cause {
                Cause::Displaced => {
                    loss.led_in_epoch = log.epochs().epoch_at(lack.first).map(|epoch| epoch.0);
                }
                Cause::Gap => kind = Kind::Damaged,
                Cause::FinalGap => {
                    let epoch = self.topic.partitions[&self.index].leader_epoch;
                    (kind, loss.led_in_epoch) = (Kind::Gap, Some(epoch.0));
                }
                _ => {}
            }
            self.add(loss, kind);
        }
    }

    /// The replica had records, and its directory is gone.
    pub(super) fn on_absent(&self, log_start: Offset, end: Option<Offset>) {
        let cause = format!(
            "directories of partitions are missing in {}",
            self.home.directory.shown_path()
        );
        self.add(self.loss(log_start, end.filter(|end| *end > log_start), cause), Kind::Removed);
    }

    fn loss(&self, first: Offset, end: Option<Offset>, cause: String) -> Loss {
        Loss {
            topic: self.topic.name.to_string(),
            partition: self.index,
            first_offset: first.0,
            last_offset: end.map(|end| end.0 - 1),
            cause,
            time_ms: self.replicas.node.clock.wall_ms().0,
            led_in_epoch: None,
        }
    }

    fn add(&self, loss: Loss, kind: Kind) {
        self.replicas.losses.add(self.home.directory.path(), Entry::new(self.topic, loss, kind));
    }
}

fn describe(cause: Cause, dir: &str) -> String {
    match cause {
        Cause::Displaced => {
            format!("another program has written to {dir} without replaying the journal")
        }
        Cause::Journal => format!("the journal in {dir} was damaged or removed"),
        Cause::Quarantined => format!("segments in {dir} were damaged"),
        Cause::Shortened => format!("segments in {dir} lack records that were synced"),
        Cause::Gap | Cause::FinalGap => format!("segments in {dir} were removed or replaced"),
        Cause::OldCopy => {
            format!("{dir} is an old copy; mount the right volume if it still exists")
        }
        Cause::PageCache => {
            "the machine went down, and flush.messages or flush.ms leaves records in its page cache"
                .to_owned()
        }
    }
}
