//! Turns what the recovery of a log has found into entries of `replicas/losses.rs`.

use std::ops::Range;

use kalda_extensions::calls::losses::Loss;
use kalda_metadata::TopicImage;
use kalda_model::Offset;
use kalda_storage::{Log, RecoveryReport};

use crate::node::opened::{OpenedDirectory, Standing};
use crate::replicas::Replicas;
use crate::replicas::losses::Entry;

/// A replica that the start is opening.
pub(super) struct Recovered<'a> {
    pub(super) replicas: &'a Replicas,
    pub(super) home: &'a OpenedDirectory,
    pub(super) topic: &'a TopicImage,
    pub(super) index: i32,
}

impl Recovered<'_> {
    /// `displaced` is the result of [`Log::displaced`].
    pub(super) fn on_opened(
        &self,
        log: &Log,
        report: &RecoveryReport,
        displaced: Option<Range<Offset>>,
    ) {
        let (dir, end) = (self.home.directory.shown_path(), log.log_end_offset());
        if self.replicas.losses.was_unreadable(self.home.directory.path()) {
            let cause = format!("the list of earlier losses in {dir} was damaged");
            self.add(Loss {
                led_in_epoch: Some(0),
                ..self.loss(log.log_start_offset(), None, cause)
            });
        }
        // With more replicas, the other program has taken its records from their leader.
        let is_alone = self.topic.partitions[&self.index].replicas.len() == 1;
        if let Some(offsets) = displaced.filter(|_| is_alone) {
            let cause =
                format!("another program has written to {dir} without replaying the journal");
            let mut loss = self.loss(offsets.start, Some(offsets.end), cause);
            loss.led_in_epoch = log.epochs().epoch_at(offsets.start).map(|it| it.0);
            return self.add(loss);
        }
        let known_end = report.missing.map(|(_, to)| to).filter(|to| *to > end);
        let cause = if self.home.journaled.damage().is_some() {
            format!("the journal in {dir} was damaged or removed")
        } else if report.quarantined.iter().any(|it| it.from_offset >= end) {
            format!("segments in {dir} were damaged")
        } else if known_end.is_some() {
            format!("segments in {dir} lack records that were synced")
        } else if is_alone && self.home.standing == Standing::OldCopy {
            format!("{dir} is an old copy; mount the right volume if it still exists")
        } else {
            return;
        };
        self.add(self.loss(end, known_end, cause));
    }

    /// The journal has records of the replica, and its directory is gone.
    pub(super) fn on_absent(&self, log_start: Offset) {
        let end = self.home.journaled.end_of((self.topic.id, self.index));
        let cause = format!(
            "directories of partitions are missing in {}",
            self.home.directory.shown_path()
        );
        self.add(self.loss(log_start, end.filter(|end| *end > log_start), cause));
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

    fn add(&self, loss: Loss) {
        self.replicas.losses.add(self.home.directory.path(), Entry::new(self.topic, loss));
    }
}
