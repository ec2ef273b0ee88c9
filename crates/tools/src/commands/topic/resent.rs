//! Finds the copies that an earlier `topic resend` has sent. `--resume` skips them. Otherwise they are only reported,
//! because scripts retry a record by sending it once more.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use bytes::Bytes;
use kalda_client::{Client, ConsumedRecord, ErrorCode, Record};
use kalda_inspect::reader::{ReadError, Selection, Start, Step};
use kalda_operations::resend::ORIGIN;

use crate::failure::{Failure, Outcome};
use crate::options::Parsed;
use crate::reading;

/// Without `--resume`, so many of the last offsets of each partition are searched first.
const RECENT_OFFSETS: i64 = 1000;
/// The search goes this many times further back for as long as it finds more copies.
const GROWTH: i64 = 8;

/// The copies in the target, each as a digest.
#[derive(Default)]
pub(super) struct Resent {
    present: BTreeSet<u64>,
    /// Those that this command makes too.
    matched: BTreeSet<u64>,
    pub(super) resumes: bool,
}

impl Resent {
    pub(super) async fn find(client: &Client, parsed: &Parsed, topic: &str) -> Outcome<Self> {
        let resumes = parsed.has("resume");
        let present = if resumes {
            search(client, topic, Start::Beginning).await?
        } else {
            match recent(client, topic).await {
                Err(Failure::Client(it))
                    if it.code() == Some(ErrorCode::TopicAuthorizationFailed) =>
                {
                    BTreeSet::new()
                }
                found => found?,
            }
        };
        Ok(Self { present, matched: BTreeSet::new(), resumes })
    }

    /// Whether this copy is left out.
    pub(super) fn skips(&mut self, copy: &Record) -> bool {
        let headers = copy.headers.iter().map(|(name, it)| (name.as_bytes(), it));
        let found = self.present.get(&digest([&copy.key, &copy.value], headers));
        self.matched.extend(found);
        self.resumes && found.is_some()
    }

    /// In the topic of its original, a copy matches the same selection.
    pub(super) fn is_skipped_copy(&self, record: &ConsumedRecord) -> bool {
        self.resumes && digest_of_copy(record).is_some_and(|it| self.matched.contains(&it))
    }

    pub(super) fn matched(&self) -> usize {
        self.matched.len()
    }
}

async fn recent(client: &Client, topic: &str) -> Outcome<BTreeSet<u64>> {
    let (mut offsets, mut count) = (RECENT_OFFSETS, 0);
    loop {
        let found = search(client, topic, Start::BeforeEnd(offsets)).await?;
        match offsets.checked_mul(GROWTH).filter(|_| found.len() > count) {
            Some(more) => (offsets, count) = (more, found.len()),
            None => return Ok(found),
        }
    }
}

async fn search(client: &Client, topic: &str, start: Start) -> Outcome<BTreeSet<u64>> {
    // Only `--resume` depends on the result. It must not send a copy twice.
    let needs_all = start == Start::Beginning;
    let patience = Duration::from_secs(if needs_all { 30 } else { 0 });
    let mut reader =
        reading::open(client, Selection { start, patience, ..Selection::of(topic) }).await?;
    let mut found = BTreeSet::new();
    loop {
        match reader.next(Duration::MAX).await? {
            Step::Records(records) => found.extend(records.iter().filter_map(digest_of_copy)),
            Step::Missing(gap) if needs_all => return Err(ReadError::from(gap).into()),
            Step::Missing(_) => {}
            Step::End => return Ok(found),
        }
    }
}

fn digest_of_copy(record: &ConsumedRecord) -> Option<u64> {
    let is_copy = record.headers.last().is_some_and(|(name, _)| name == ORIGIN);
    is_copy.then(|| {
        digest(
            [&record.key, &record.value],
            record.headers.iter().map(|(name, it)| (&name[..], it)),
        )
    })
}

fn digest<'a>(
    data: [&Option<Bytes>; 2],
    headers: impl Iterator<Item = (&'a [u8], &'a Option<Bytes>)>,
) -> u64 {
    let mut hasher = DefaultHasher::new();
    (data, Vec::from_iter(headers)).hash(&mut hasher);
    hasher.finish()
}
