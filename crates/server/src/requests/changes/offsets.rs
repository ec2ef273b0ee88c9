//! The entries for offsets that a tool moves or deletes.

use std::collections::BTreeMap;

use kalda_coordinator::FetchOffsets;
use kalda_extensions::state::change::{Change, Kind, command};
use kalda_protocol::messages::offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use kalda_protocol::messages::offset_fetch::OffsetFetchRequestGroup;

use super::note;
use crate::requests::dispatch::RequestContext;
use crate::requests::handlers::group_caller::caller;

/// The beginnings of the client ids of Kafka's tools and admin client, and of the console.
const TOOLS: [&str; 2] = ["adminclient-", "kalda-console"];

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
    (found.error_code == 0).then(|| offsets.collect())
}

/// Notes the offsets that a commit has changed. `old` are those before it.
pub(crate) async fn note_move(
    cx: &RequestContext,
    old: Option<Offsets>,
    request: &OffsetCommitRequest,
    response: &OffsetCommitResponse,
) {
    let group = request.group_id.as_str();
    let (mut moves, mut undo) = (Vec::new(), Vec::new());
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
            moves.push(format!("{name}-{index} {shown} -> {new}"));
            undo.push(before.flatten().filter(|offset| *offset >= 0).map(|offset| {
                command(
                    "group seek",
                    &[group],
                    [format!("--topic={name}:{index}"), format!("--to={offset}")],
                )
            }));
        }
    }
    if !moves.is_empty() {
        let text = format!("moved the group {group}: {}", moves.join(", "));
        let undo = undo.into_iter().collect::<Option<_>>().unwrap_or_default();
        note(&cx.broker, &cx.caller, Change::new(Kind::Offsets, &text, undo)).await;
    }
}

/// Notes the deletion of a group that had the offsets `old`.
pub(crate) async fn note_deleted_group(cx: &RequestContext, group: &str, old: Offsets) {
    let seek = |((topic, index), offset): (&(String, i32), &i64)| {
        command(
            "group seek",
            &[group],
            ["--new".to_owned(), format!("--topic={topic}:{index}"), format!("--to={offset}")],
        )
    };
    let undo = old.iter().filter(|(_, offset)| **offset >= 0).map(seek).collect();
    let places = Vec::from_iter(
        old.iter().map(|((topic, index), offset)| format!("{topic}-{index} {offset}")),
    );
    let text = format!(
        "deleted the group {group}{}{}",
        if old.is_empty() { "" } else { ": " },
        places.join(", ")
    );
    note(&cx.broker, &cx.caller, Change::new(Kind::Offsets, &text, undo)).await;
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
