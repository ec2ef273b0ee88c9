//! The entries for offsets that a tool moves or deletes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_coordinator::FetchOffsets;
use kalda_extensions::state::change::{Change, Command, ENTRIES_MAX, Kind, command};
use kalda_model::CollectTree as _;
use kalda_protocol::messages::offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use kalda_protocol::messages::offset_fetch::OffsetFetchRequestGroup;

use super::note;
use crate::node::in_order::in_order;
use crate::requests::dispatch::RequestContext;
use crate::requests::handlers::group_caller::caller;

/// The beginnings of the client ids of Kafka's tools and admin client, and of the console.
const TOOLS: [&str; 2] = ["adminclient-", "kalda-console"];

/// What the partitions of one entry may take, as text and as commands. An entry has room for a little more.
const PLACES_BYTES_MAX: usize = 1700;

/// What has happened to one partition, and the command that reverses it.
struct Place {
    text: String,
    undo: Option<Command>,
}

/// Offsets by topic and partition.
pub(crate) type Offsets = BTreeMap<(String, i32), i64>;

/// Whether a tool has sent this commit. A consumer that assigns its own partitions sends the same request all the time,
/// so only the client id tells them apart.
pub(crate) fn is_move(cx: &RequestContext, request: &OffsetCommitRequest) -> bool {
    let client_id = cx.caller.client_id.as_deref().unwrap_or_default();
    request.kalda_removes_members
        || request.generation_id_or_member_epoch < 0
            && TOOLS.iter().any(|start| client_id.starts_with(start))
}

/// The offsets of a group. `None` if its coordinator does not return them.
pub(crate) async fn committed(cx: &RequestContext, id: &str) -> Option<Offsets> {
    let group =
        OffsetFetchRequestGroup { group_id: id.to_owned(), topics: None, ..Default::default() };
    let (all, request) = (&cx.broker.coordinators, FetchOffsets { group, require_stable: false });
    let found = all.groups.ask(all, id, &caller(cx), request).await.ok()?;
    let offsets = found.topics.iter().flat_map(|topic| {
        let all = topic.partitions.iter();
        all.map(|one| ((topic.name.clone(), one.partition_index), one.committed_offset))
    });
    (found.error_code == 0).then(|| offsets.collect_tree())
}

/// Notes the offsets that a commit has changed. `old` are those before it.
pub(crate) async fn note_move(
    cx: &RequestContext,
    old: Option<Offsets>,
    request: &OffsetCommitRequest,
    response: &OffsetCommitResponse,
) {
    let group = request.group_id.as_str();
    let mut moves = Vec::new();
    for (topic, results) in request.topics.iter().zip(&response.topics) {
        for (asked, result) in topic.partitions.iter().zip(&results.partitions) {
            let (name, index, new) = (&topic.name, asked.partition_index, asked.committed_offset);
            let before = old.as_ref().map(|all| all.get(&(name.clone(), index)).copied());
            if result.error_code != 0 || before == Some(Some(new)) {
                continue;
            }
            let shown = match before {
                Some(Some(offset)) => offset.to_string(),
                Some(None) => "(none)".to_owned(),
                None => "(unknown)".to_owned(),
            };
            let undo =
                before.flatten().and_then(|offset| seek(cx, group, (name, index), offset, None));
            moves.push(Place { text: format!("{name}-{index} {shown} -> {new}"), undo });
        }
    }
    note_places(cx, &format!("moved the group {group}"), moves).await;
}

/// Notes the deletion of a group that had the offsets `old`.
pub(crate) async fn note_deleted_group(cx: &RequestContext, group: &str, old: Offsets) {
    let what = format!("deleted the group {group}");
    match old.is_empty() {
        true => note_text(cx, &what).await,
        false => note_places(cx, &what, lost(cx, group, &old)).await,
    }
}

/// Notes that a group has lost its offsets in these partitions, unless it had none. `old` are those before.
pub(crate) async fn note_deleted_offsets(
    cx: &RequestContext,
    group: &str,
    old: Option<Offsets>,
    deleted: BTreeSet<(String, i32)>,
) {
    let Some(mut old) = old else {
        let places = deleted.iter().map(|(topic, index)| format!("{topic}-{index}")).collect();
        return note_deletion(cx, group, places).await;
    };
    old.retain(|place, _| deleted.contains(place));
    note_places(cx, &format!("deleted offsets of the group {group}"), lost(cx, group, &old)).await;
}

/// A group without offsets may be gone, so the commands create it.
fn lost(cx: &RequestContext, group: &str, old: &Offsets) -> Vec<Place> {
    let place = |((topic, index), offset): (&(String, i32), &i64)| Place {
        text: format!("{topic}-{index} {offset}"),
        undo: seek(cx, group, (topic, *index), *offset, Some("--new")),
    };
    old.iter().map(place).collect()
}

fn seek(
    cx: &RequestContext,
    group: &str,
    (topic, index): (&str, i32),
    offset: i64,
    flag: Option<&str>,
) -> Option<Command> {
    let id = cx.broker.node.image().topics.by_name(topic)?.id;
    let options =
        [format!("--topic={topic}:{index}"), format!("--to={offset}"), format!("--id={id}")];
    let options = flag.map(str::to_owned).into_iter().chain(options);
    (offset >= 0).then(|| command("group seek", &[group], options))
}

/// An entry has a bounded size, so many partitions take several. They may fill half of the history.
async fn note_places(cx: &RequestContext, what: &str, places: Vec<Place>) {
    let size = |place: &Place| {
        let words = place.undo.iter().flatten().map(|word| word.len() + 1);
        words.sum::<usize>().max(place.text.len() + 2)
    };
    let per_entry = (PLACES_BYTES_MAX / places.iter().map(size).max().unwrap_or(1)).max(1);
    let (listed, rest) = places.split_at(places.len().min(per_entry * (ENTRIES_MAX / 2 - 1)));
    let entry = |some: &[Place]| {
        let texts = Vec::from_iter(some.iter().map(|place| place.text.as_str()));
        let undo = some.iter().filter_map(|place| place.undo.clone()).collect();
        Change::new(Kind::Offsets, &format!("{what}: {}", texts.join(", ")), undo)
    };
    let mut changes = Vec::from_iter(listed.chunks(per_entry).map(entry));
    if !rest.is_empty() {
        let text = format!("{what}: {} more partitions, which are not listed", rest.len());
        changes.push(Change::new(Kind::Offsets, &text, Vec::new()));
    }
    let noting = in_order(changes, |change| {
        let (broker, caller) = (Arc::clone(&cx.broker), Arc::clone(&cx.caller));
        async move { note(&broker, &caller, change).await }
    });
    noting.await;
}

/// Notes a change that no command reverses.
pub(crate) async fn note_text(cx: &RequestContext, text: &str) {
    note(&cx.broker, &cx.caller, Change::new(Kind::Offsets, text, Vec::new())).await;
}

/// Notes that a group has lost its offsets in these `places`, unless there are none.
pub(crate) async fn note_deletion(cx: &RequestContext, group: &str, places: Vec<String>) {
    if !places.is_empty() {
        note_text(
            cx,
            &format!("deleted the offsets of the group {group} in {}", places.join(", ")),
        )
        .await;
    }
}
