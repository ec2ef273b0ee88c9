//! The history of changes on a broker: returns it, and adds the changes that the controller does not see.

pub(super) mod offsets;
mod undo;

use std::time::Duration;

use kalda_extensions::state::change::{Change, Entry, History, Kind, NOTE, command};
use kalda_metadata::Level;
use kalda_metadata::Notes;
use kalda_protocol::messages::delete_records::DeleteRecordsTopicResult;
use kalda_registry::{Request, Response};
use kalda_security::Principal;
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::broker::Broker;
use crate::cluster::notes;
use crate::cluster::security::{Caller, author};
use crate::node::Node;

/// The change has taken effect already, so its client does not wait longer for a controller.
const NOTE_WAIT: Duration = Duration::from_secs(2);

pub(super) fn history(node: &Node) -> History {
    let image = node.image();
    let mut stored = Vec::from_iter(
        Kind::ALL.into_iter().flat_map(|kind| kind.stored(image.notes(Notes::General))),
    );
    stored.sort_unstable();
    let mut entries = Vec::from_iter(stored.into_iter().filter_map(|(_, text)| Entry::parse(text)));
    for at in 0..entries.len() {
        let (earlier, later) = entries.split_at_mut(at + 1);
        undo::review(&mut earlier[at].change, later, &image);
    }
    History { entries, is_recorded: is_recorded(node) }
}

fn is_recorded(node: &Node) -> bool {
    let image = node.image();
    let knows_controllers = node.config.roles.controller || !image.controllers.is_empty();
    knows_controllers && image.node_below(Level::RELEASE_0_2, node.id).is_none()
}

/// Adds a change to the history, or else to the log of this node.
pub(super) async fn note(broker: &Broker, caller: &Caller, change: Change) {
    let entry = Entry { author: author(Some(caller), broker.node.clock.wall_ms()), change };
    let resource = Notes::General.resource();
    let noting = broker.cluster.note(&resource, NOTE, notes::Change::Set, entry.text());
    // With a controller of Apache Kafka, `history` says that entries are missing.
    if tokio::time::timeout(NOTE_WAIT, Box::pin(noting)).await != Ok(Ok(()))
        && is_recorded(&broker.node)
    {
        let Entry { author, change } = entry;
        tracing::warn!("the history of changes may lack this one: {} {}", author.user, change.text);
    }
}

/// Notes the result of DeleteRecords. Kafka Streams and mirrors delete records all the time.
pub(super) async fn note_trims(
    broker: &Broker,
    caller: &Caller,
    topics: &[DeleteRecordsTopicResult],
) {
    let is_mirror = caller.principal == Principal::node_itself()
        || caller.client_id.as_deref() == Some("kalda-mirror");
    let chosen = topics.iter().filter(|topic| !is_mirror && !topic.name.ends_with("-repartition"));
    let starts = chosen.flat_map(|topic| {
        let done = topic.partitions.iter().filter(|partition| partition.error_code == 0);
        done.map(|done| {
            format!("{}-{} before {}", topic.name, done.partition_index, done.low_watermark)
        })
    });
    let starts = Vec::from_iter(starts).join(", ");
    if !starts.is_empty() {
        let text = format!("deleted the records of {starts}");
        note(broker, caller, Change::new(Kind::Topics, &text, Vec::new())).await;
    }
}

/// The change of a request for which the registry has written records. Schemas and rules can have secrets, so it has only
/// names, numbers and levels.
pub(super) fn of_registry(request: &Request, response: &Response) -> Change {
    let (path, query) = request.target.split_once('?').unwrap_or((&request.target, ""));
    let segments = path.split('/').filter(|segment| !segment.is_empty());
    let segments = Vec::from_iter(segments.map(|one| percent_decode_str(one).decode_utf8_lossy()));
    let result: Value = serde_json::from_str(&response.body).unwrap_or_default();
    let how = if query.contains("permanent=true") { " for good" } else { "" };
    let undelete = |subject: &str, versions: &[Value]| {
        let versions = Vec::from_iter(versions.iter().map(Value::to_string));
        let operands =
            Vec::from_iter([subject].into_iter().chain(versions.iter().map(|text| &**text)));
        how.is_empty().then(|| command("schema undelete", &operands, []))
    };
    let (text, undo) =
        match (&*request.method, &Vec::from_iter(segments.iter().map(|one| &**one))[..]) {
            ("POST", ["subjects", subject, "versions"]) => {
                let version = result["version"].as_i64().map(|number| number.to_string());
                let undo =
                    version.map(|version| command("schema delete", &[subject, &version], []));
                (
                    format!("registered the schema with the id {} under {subject}", result["id"]),
                    undo,
                )
            }
            ("DELETE", ["subjects", subject]) => {
                let undo = result.as_array().and_then(|versions| undelete(subject, versions));
                (format!("deleted the subject {subject}{how}"), undo)
            }
            ("DELETE", ["subjects", subject, "versions", _]) => {
                let undo = undelete(subject, std::slice::from_ref(&result));
                (format!("deleted version {result} of the subject {subject}{how}"), undo)
            }
            ("PUT", ["subjects", subject, "versions", version]) => {
                (format!("undeleted or copied version {version} of the subject {subject}"), None)
            }
            ("PUT", [kind @ ("config" | "mode"), subject @ ..]) => {
                let level =
                    ["compatibility", "mode"].into_iter().find_map(|key| result[key].as_str());
                let level = level.map(|level| format!(" to {level}")).unwrap_or_default();
                let owner = subject.first().unwrap_or(&"the registry");
                (format!("set the {kind} of {owner}{level}"), None)
            }
            (method, _) => (format!("sent {method} {path} to the registry"), None),
        };
    Change::new(Kind::Schemas, &text, Vec::from_iter(undo))
}
