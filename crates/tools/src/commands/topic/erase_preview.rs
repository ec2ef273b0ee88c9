//! Checks and shows what `topic erase` would remove, and asks a person before it does.

use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::time::Duration;

use kalda_client::OffsetSpec;
use kalda_client::TopicPartition;
use kalda_client::config::IsolationLevel;
use kalda_client::{Client, ConsumedRecord, ErrorCode};
use kalda_extensions::conflicts::{Feature, Verdict, verdict};
use kalda_inspect::reader::{End, Gap, Keys, ReadError, Selection, Start, Step};
use kalda_model::CollectTree as _;
use kalda_moves::erase::Wanted;
use kalda_operations::deleted::Deleted;
use kalda_operations::kinds;
use serde_json::json;

use super::dead_letters::Pursuit;
use super::erasure::Erasure;
use crate::commands::restore::INCOMPLETE;
use crate::failure::{Blame, Failure, Outcome};
use crate::options::Parsed;
use crate::output::{complain, is_agreed, print_line};
use crate::{connect, reading};

/// Refuses what the controller would refuse, and an erasure that would make an older value current.
pub(super) async fn check(client: &Client, topic: &str, wanted: Wanted<'_>) -> Outcome {
    let kind = kinds::of(&client.admin(), topic).await?;
    // A view comes first, because it also has the features of its source.
    for has in [Feature::View].into_iter().chain(Feature::ALL).filter(|it| kind.has(*it)) {
        if let Verdict::Refused(why) = verdict(has, Feature::Erasure) {
            let why = why
                .replace("{topic}", topic)
                .replace("{source}", kind.view().0.unwrap_or_default());
            return Err(kalda_moves::Error::Refused(why).into());
        }
    }
    let Wanted::Record { partition, offset } = wanted else { return Ok(()) };
    let mut is_checked = kind.is_known();
    if kind.has(Feature::Compaction) {
        match revived(client, topic, partition, offset).await {
            Err(Failure::Client(it)) if it.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                is_checked = false
            }
            Err(other) => return Err(other),
            Ok(None) => {}
            Ok(Some(older)) => {
                return Err(Failure::Message(format!(
                    "Nothing was erased, because the older value at offset {older} would become the current one of its key. Erase with --key, or first write a new value or a tombstone"
                )));
            }
        }
    }
    if !is_checked {
        return Err(Failure::Message(format!(
            "Nothing was erased: if {topic} is compacted, an older value of the key could become current. The check needs DescribeConfigs, and for a compacted topic Read. Or erase with --key"
        )));
    }
    Ok(())
}

/// The offset of the value that only the record at `offset` replaces.
async fn revived(
    client: &Client,
    topic: &str,
    partition: i32,
    offset: i64,
) -> Outcome<Option<i64>> {
    let all = || Selection { partition: Some(partition), ..Selection::of(topic) };
    let one = Selection { start: Start::Offset(offset), end: End::Offset(offset + 1), ..all() };
    let mut key = None;
    visit(client, one, |record| key.clone_from(&record.key)).await?;
    let Some(key) = key else { return Ok(None) };
    let of_key = Selection { keys: Keys::Exactly(vec![key.into()]), ..all() };
    let last = reading::open(client, of_key).await?.last(2, usize::MAX).await?;
    let [older, newest] = &last[..] else { return Ok(None) };
    let changes = older.value.is_some() && older.value != newest.value;
    Ok((newest.offset.0 == offset && changes).then_some(older.offset.0))
}

/// Reads the records that still exist. A client for committed ones ends at an open transaction.
async fn visit(
    client: &Client,
    selection: Selection,
    mut each: impl FnMut(&ConsumedRecord),
) -> Outcome {
    let mut reader = reading::open(client, selection).await?;
    loop {
        match reader.next(Duration::MAX).await? {
            Step::Records(records) => records.iter().for_each(&mut each),
            Step::Missing(Gap::Deleted { .. } | Gap::OpenTransaction { .. }) => {}
            Step::Missing(gap) => return Err(ReadError::from(gap).into()),
            Step::End => return Ok(()),
        }
    }
}

/// Whether to place the orders. Each erasure comes with the spellings of its key.
pub(super) async fn goes_on(
    client: &Client,
    parsed: &Parsed,
    planned: &[(Erasure, Vec<Vec<u8>>)],
    deleted: &[Deleted],
) -> Outcome<bool> {
    let is_dry = parsed.has("dry-run");
    if !is_dry && (parsed.has("yes") || !std::io::stdin().is_terminal()) {
        return Ok(true);
    }
    let mut properties = connect::gather(parsed, &["command-config"], &[])?;
    properties.set("isolation.level", "read_committed");
    let of_committed = connect::client(parsed, properties, "topic")?;
    let mut has_doubts = false;
    for (erasure, keys) in planned {
        let counts = match count(&of_committed, erasure, keys).await {
            // The right to erase does not include the right to read.
            Err(Failure::Client(error)) if !is_dry => {
                complain!("The records of {} cannot be counted: {error}", erasure.topic);
                continue;
            }
            counts => counts?,
        };
        let topic = &erasure.topic;
        let letters = Pursuit::new(&client.admin(), topic).await?.find(client, erasure).await;
        let unread = letters.iter().filter_map(|it| {
            Some(format!("the dead letters in {}: {}", it.topic, it.obstacle.as_ref()?))
        });
        let mut doubts = Vec::from_iter(erasure.doubts.iter().cloned().chain(unread));
        doubts.extend(super::erase::in_deleted(erasure, deleted));
        if !keys.is_empty() {
            doubts.extend(behind_transactions(client, erasure).await?);
        }
        let letters: usize = letters.iter().map(|it| it.found.len()).sum();
        let mut lines = vec![text(topic, &counts)];
        lines.extend((letters > 0).then(|| format!("  dead letters: {letters}")));
        lines.extend(doubts.iter().map(|it| format!("Unchecked: {it}")));
        has_doubts |= !doubts.is_empty();
        if is_dry && parsed.has("json") {
            let records: u64 = counts.values().sum();
            print_line(&json!({"topic": topic, "records": records, "partitions": counts, "deadLetters": letters, "unchecked": doubts}).to_string())?;
        } else if is_dry {
            print_line(&lines.join("\n"))?;
        } else {
            complain!("{}", lines.join("\n"));
        }
    }
    if is_dry {
        if !parsed.has("json") {
            print_line("Nothing was erased.")?;
        }
        return if has_doubts { Err(Failure::Code(INCOMPLETE)) } else { Ok(false) };
    }
    if is_agreed(
        "Erase them from all replicas, tiered objects, tables, scheduled backups, mirrors and dead letters? It cannot be undone.",
    )? {
        return Ok(true);
    }
    complain!("Nothing was erased.");
    Err(Failure::Reported(Blame::Refused))
}

/// The offsets that the erasure covers, and that a reader of committed records does not reach yet.
async fn behind_transactions(client: &Client, erasure: &Erasure) -> Outcome<Vec<String>> {
    let bounds = &erasure.orders[0].bounds;
    let all = bounds
        .keys()
        .map(|index| (TopicPartition::new(erasure.topic.as_str(), *index), OffsetSpec::Latest));
    let mut unread = Vec::new();
    for (at, stable) in
        client.admin().list_offsets_as(&all.collect_tree(), IsolationLevel::ReadCommitted).await?
    {
        if let Some(first) = stable?.offset.filter(|offset| offset.0 < bounds[&at.partition].end) {
            unread.push(format!("the records of {at} from offset {first} on, which are behind an open transaction. They are erased too"));
        }
    }
    Ok(unread)
}

/// The committed records of the erasure, by partition.
async fn count(
    client: &Client,
    erasure: &Erasure,
    keys: &[Vec<u8>],
) -> Outcome<BTreeMap<i32, u64>> {
    let (bounds, mut counts) = (&erasure.orders[0].bounds, BTreeMap::new());
    if keys.is_empty() || bounds.is_empty() {
        return Ok(bounds.keys().map(|partition| (*partition, 1)).collect_tree());
    }
    let partition = bounds.keys().next().copied().filter(|_| bounds.len() == 1);
    let selection = Selection {
        partition,
        keys: Keys::Exactly(keys.to_vec()),
        ..Selection::of(&erasure.topic)
    };
    let add = |record: &ConsumedRecord| {
        let partition = record.partition.partition;
        if bounds.get(&partition).is_some_and(|bound| record.offset.0 < bound.end) {
            *counts.entry(partition).or_default() += 1;
        }
    };
    visit(client, selection, add).await?;
    Ok(counts)
}

fn text(topic: &str, counts: &BTreeMap<i32, u64>) -> String {
    let total: u64 = counts.values().sum();
    let mut lines = vec![format!(
        "{total} committed record(s) of {topic} match. Backups, tables and transactions that were not committed may have more."
    )];
    lines.extend(
        counts.iter().map(|(partition, count)| format!("  partition {partition}: {count}")),
    );
    lines.join("\n")
}
