//! Turns what the recovery of a log has found into entries of `replicas/losses.rs`.

use std::ops::Range;
use std::sync::Arc;

use kalda_extensions::calls::losses::Loss;
use kalda_metadata::TopicImage;
use kalda_model::{Offset, TopicPartition};
use kalda_storage::{Log, RecoveryReport};

use crate::node::opened::{OpenedDirectory, Standing};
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
            return self.check_page_cache(log);
        };
        self.add(self.loss(end, known_end, cause));
    }

    /// In page-cache mode, acknowledged records survive the end of the process, but not that of the machine.
    fn check_page_cache(&self, log: &Log) {
        if !log.config().is_relaxed || self.home.clean_epoch.is_some() {
            return;
        }
        let name = TopicPartition::new(Arc::clone(&self.topic.name), self.index);
        let end = log.log_end_offset();
        let committed = self.home.high_watermarks.get(&name).copied().filter(|it| *it > end);
        // One of several replicas leads only after it has caught up, or after an unclean election.
        let is_alone = self.topic.partitions[&self.index].replicas.len() == 1;
        let has_rebooted = || self.home.history.is_of_other_boot(&*self.replicas.node.disk);
        if committed.is_some() || is_alone && has_rebooted() {
            let cause = "the machine went down, and flush.messages or flush.ms leaves records in its page cache";
            self.add(self.loss(end, committed, cause.to_owned()));
        }
    }

    /// The replica had records, and its directory is gone.
    pub(super) fn on_absent(&self, log_start: Offset, end: Option<Offset>) {
        let cause = format!(
            "directories of partitions are missing in {}",
            self.home.directory.shown_path()
        );
        let loss = self.loss(log_start, end.filter(|end| *end > log_start), cause);
        let entry = Entry::new(self.topic, loss, Kind::Removed);
        self.replicas.losses.add(self.home.directory.path(), entry);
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
        self.replicas
            .losses
            .add(self.home.directory.path(), Entry::new(self.topic, loss, Kind::Missing));
    }
}
