//! Finds the copies of erased records in dead letter topics. They are other topics, with rights of their
//! own, so an erasure only names them.

use kalda_client::{Client, ConsumedRecord, OffsetSpec};
use kalda_moves::erase::Order;

use crate::failure::{Failure, Outcome};
use crate::kafka::share_groups::redrive::Origin;
use crate::offset_range::{OffsetRange, Selection, Start};

const ENABLE: &str = "errors.deadletterqueue.group.enable";

/// What a dead letter topic has of an erasure.
pub(super) struct Letters {
    pub(super) topic: String,
    /// The partition and the offset of each copy, or why the topic cannot be read.
    pub(super) found: Result<Vec<(i32, i64)>, String>,
}

/// Leaves out the topics without a copy.
pub(super) async fn find(client: &Client, topic: &str, order: &Order) -> Outcome<Vec<Letters>> {
    let admin = client.admin();
    let names = Vec::from_iter(admin.list_topics().await?.into_iter().map(|it| it.name));
    let mut all = Vec::new();
    for (name, is_on) in admin.topic_config(&names, ENABLE).await? {
        if !is_on.trim().eq_ignore_ascii_case("true") {
            continue;
        }
        let found = match search(client, &name, |it| is_copy(it, topic, order)).await {
            Ok(found) if found.is_empty() => continue,
            Err(Failure::Client(error)) => Err(error.to_string()),
            found => Ok(found?),
        };
        all.push(Letters { topic: name, found });
    }
    Ok(all)
}

async fn search(
    client: &Client,
    topic: &str,
    is_wanted: impl Fn(&ConsumedRecord) -> bool,
) -> Outcome<Vec<(i32, i64)>> {
    let (start, end) = (Start::At(OffsetSpec::Earliest), Some(OffsetSpec::Latest));
    let selection = Selection { topic: topic.to_owned(), partition: None, start, end };
    let (mut range, mut found) = (OffsetRange::open(client, &selection).await?, Vec::new());
    while let Some(letters) = range.next().await? {
        let wanted = letters.iter().filter(|it| is_wanted(it));
        found.extend(wanted.map(|it| (it.partition.partition, it.offset.0)));
    }
    found.sort_unstable();
    Ok(found)
}

fn is_copy(letter: &ConsumedRecord, topic: &str, order: &Order) -> bool {
    Origin::of(letter).is_some_and(|it| {
        it.has_copy
            && it.topic == topic
            && order.covers(it.partition, it.offset, letter.key.as_deref())
    })
}
