//! The settings of topics that a shrink writes. Apache Kafka ignores them.
//!
//! The controller writes them, and leaders and group coordinators read them. See
//! `docs/decisions/0045-a-shrink-renames-a-copy.md`.

use std::fmt;

use kalda_model::TopicId;

pub use kalda_protocol::messages::create_partitions::STAGING_PREFIX;

/// On a staging topic: its [`Lease`].
pub const LEASE: &str = "shrink.lease";
/// On a topic whose producers wait: the name of the staging topic.
pub const PAUSED: &str = "shrink.paused";
/// On a topic that has been shrunk: its [`Shrunk`].
pub const OFFSETS: &str = "shrink.offsets";

/// Keeps a staging topic, and the pause of its original, while the tool runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lease {
    /// The topic that is shrunk.
    pub original: TopicId,
    /// It only grows. Producers wait while it is odd.
    pub phase: i32,
    /// The end, on the wall clock of the controller.
    pub until_ms: i64,
}

/// How the offsets of a topic relate to those before its shrink.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Shrunk {
    /// The topic. A copy of the setting means nothing in another one.
    pub topic_id: TopicId,
    /// Its name before the shrink ended.
    pub staging: String,
    /// The first offset of each partition. All old offsets are lower.
    pub first_offset: i64,
    /// For each old partition: the offset after its last record, or 0 if it had none.
    pub read_ends: Vec<i64>,
    /// For each remaining partition: the log end offset that it had.
    pub old_ends: Vec<i64>,
    /// For each remaining partition: the end of the copied records. An empty batch is before it.
    pub new_ends: Vec<i64>,
    /// For each old partition: the offset after its last record, including deleted ones. Empty if
    /// an earlier release took part in the shrink, or if the setting had no room for them.
    pub written_ends: Vec<i64>,
}

impl Lease {
    /// Reads the value of [`LEASE`].
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(';');
        Some(Self {
            original: parts.next()?.parse().ok()?,
            phase: parts.next()?.parse().ok()?,
            until_ms: parts.next()?.parse().ok()?,
        })
    }

    /// Whether the producers of the original wait.
    #[must_use]
    pub fn is_pause(&self) -> bool {
        self.phase % 2 == 1
    }
}

impl fmt::Display for Lease {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{};{};{}", self.original, self.phase, self.until_ms)
    }
}

impl Shrunk {
    /// Whether the lists fit each other, and all new offsets are above the old ones.
    #[must_use]
    pub fn is_consistent(&self) -> bool {
        let is_old = |offset: &i64| (0..self.first_offset).contains(offset);
        self.staging.starts_with(STAGING_PREFIX)
            && kalda_model::validate_topic_name(&self.staging).is_ok()
            && self.old_ends.len() == self.new_ends.len()
            && self.new_ends.len() < self.read_ends.len()
            && [0, self.read_ends.len()].contains(&self.written_ends.len())
            && self.read_ends.iter().chain(&self.old_ends).chain(&self.written_ends).all(is_old)
            && self.new_ends.iter().all(|end| *end > self.first_offset)
    }

    /// Where a reader continues that had read the old partition with this index to its end.
    #[must_use]
    pub fn continuation(&self, index: i32, offset: i64) -> Option<i64> {
        let at = usize::try_from(index).ok()?;
        let new_end = *self.new_ends.get(at)?;
        (self.read_ends[at]..=self.old_ends[at]).contains(&offset).then_some(new_end)
    }

    /// Whether a reader at this offset of the old partition had records left there.
    #[must_use]
    pub fn is_unfinished(&self, index: i32, offset: i64) -> bool {
        let remaining = usize::try_from(index).ok().filter(|at| *at < self.new_ends.len());
        remaining.is_some_and(|at| (0..self.read_ends[at]).contains(&offset))
    }

    /// The first offset of a partition. One that was added after the shrink begins at 0.
    #[must_use]
    pub fn start_of(&self, index: i32) -> i64 {
        let is_copied = usize::try_from(index).is_ok_and(|at| at < self.new_ends.len());
        if is_copied { self.first_offset } else { 0 }
    }

    /// Whether the offset can be one of a partition that the shrink has removed.
    #[must_use]
    pub fn is_removed(&self, index: i32, offset: i64) -> bool {
        let removed = self.new_ends.len()..self.read_ends.len();
        usize::try_from(index).is_ok_and(|at| removed.contains(&at)) && offset < self.first_offset
    }

    /// Reads the value of [`OFFSETS`].
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let list = |text: &str| text.split(',').map(|it| it.parse().ok()).collect::<Option<_>>();
        let mut parts = text.split(';');
        Some(Self {
            topic_id: parts.next()?.parse().ok()?,
            staging: parts.next()?.to_owned(),
            first_offset: parts.next()?.parse().ok()?,
            read_ends: list(parts.next()?)?,
            old_ends: list(parts.next()?)?,
            new_ends: list(parts.next()?)?,
            written_ends: parts.next().map_or(Some(Vec::new()), list)?,
        })
    }
}

impl fmt::Display for Shrunk {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{};{};{}", self.topic_id, self.staging, self.first_offset)?;
        // Earlier releases ignore what follows their lists.
        let written_ends = Some(&self.written_ends).filter(|it| !it.is_empty());
        for list in
            [&self.read_ends, &self.old_ends, &self.new_ends].into_iter().chain(written_ends)
        {
            write!(out, ";{}", Vec::from_iter(list.iter().map(i64::to_string)).join(","))?;
        }
        Ok(())
    }
}

/// Whether this staging topic is the copy of the topic with that id, and not of another topic with the same name.
#[must_use]
pub fn is_copy_of(staging: &str, topic_id: &str) -> bool {
    staging.starts_with(&format!("{STAGING_PREFIX}{topic_id}-"))
}

/// When the shrink with this staging topic began, in milliseconds since 1970.
#[must_use]
pub fn began_ms(staging: &str) -> Option<i64> {
    staging.rsplit('-').next()?.parse().ok()
}
