//! `kalda group delete`: one group, or all groups without members whose ids have one beginning.

use std::collections::BTreeSet;
use std::time::Duration;

use kalda_client::admin::{Operation, ResourceKind};
use kalda_client::{Admin, ErrorCode};
use kalda_model::BrokerId;
use serde_json::json;

use super::{is_idle, require, require_idle};
use crate::commands::Request;
use crate::failure::{Failure, Outcome};

/// The most groups in one request.
const BATCH_LEN: usize = 1_000;
/// A broker that is short of memory loads further groups a few seconds after others are deleted. No event announces that.
const LOAD_PAUSE: Duration = Duration::from_secs(1);
const PAUSES_MAX: u32 = 20;

/// The groups that match the prefix now.
#[derive(Default)]
struct Matches {
    /// Those without members, by coordinator.
    idle: Vec<(BrokerId, Vec<String>)>,
    with_members: usize,
    /// A broker that has not listed all its groups.
    short: Option<BrokerId>,
}

pub(super) fn run(request: &Request) -> Outcome {
    if request.parsed.has("prefix") {
        return by_prefix(request);
    }
    let name = request.name();
    require_idle(&require(request)?)?;
    request.confirm(&format!("Delete the group {name} with its offsets"))?;
    request.connected(async |client| {
        let admin = client.admin();
        request.check_right(&admin, Operation::Delete, (ResourceKind::Group, name)).await?;
        if request.is_dry_run() { Ok(()) } else { Ok(admin.delete_group(name).await?) }
    })?;
    request.report(["Deleted", "delete"], &format!("group {name}"), json!({ "group": name }))
}

fn by_prefix(request: &Request) -> Outcome {
    let prefix = request.name();
    if prefix.is_empty() {
        return Err(Failure::usage("The prefix is empty, so it would match every group."));
    }
    let mut found =
        request.connected(async |client| Ok(Matches::list(&client.admin(), prefix).await?))?;
    let mut count = found.count();
    let mut bound = "";
    if found.short.is_some() {
        bound = "at least ";
    } else if count == 0 {
        return Err(Failure::Message(format!("No group without members begins with {prefix}.")));
    }
    request.confirm(&format!(
        "Delete {bound}{count} groups that begin with {prefix}, with their offsets"
    ))?;
    request.connected(async |client| {
        let admin = client.admin();
        if let Some(first) = found.idle.iter().find_map(|(_, ids)| ids.first()) {
            request.check_right(&admin, Operation::Delete, (ResourceKind::Group, first)).await?;
        }
        if !request.is_dry_run() {
            count = 0;
            bound = "";
            let deleted = delete_all(&admin, prefix, &mut found, &mut count).await;
            deleted.map_err(|why| {
                Failure::Message(format!("Deleted {count} groups, but not all: {why}"))
            })?;
        }
        Ok(())
    })?;
    let mut what = format!("{bound}{count} groups that begin with {prefix}");
    if found.with_members > 0 {
        what += &format!(", and kept {} that have members", found.with_members);
    }
    let data = json!({ "prefix": prefix, "groups": count, "withMembers": found.with_members, "isComplete": found.short.is_none() });
    request.report(["Deleted", "delete"], &what, data)
}

/// Repeats until all brokers have listed all their groups, and the matching ones are deleted.
async fn delete_all(
    admin: &Admin,
    prefix: &str,
    found: &mut Matches,
    count: &mut usize,
) -> Result<(), String> {
    let mut pauses = 0;
    // A coordinator that closes may have written the deletion. Such a group is missing from the next list.
    let mut in_doubt = BTreeSet::new();
    loop {
        let before = *count;
        let mut trouble = found.short.map(|broker| {
            format!("broker {broker} has more groups than it has memory to list. `kalda doctor` says more.")
        });
        for (broker, ids) in &found.idle {
            for batch in ids.chunks(BATCH_LEN) {
                let results = admin.delete_groups_at(*broker, batch).await;
                for (id, result) in results.map_err(|error| error.to_string())? {
                    in_doubt.remove(&id);
                    let Err(error) = result else {
                        *count += 1;
                        continue;
                    };
                    match error.code() {
                        Some(ErrorCode::GroupIdNotFound) => {}
                        Some(ErrorCode::NonEmptyGroup) => found.with_members += 1,
                        Some(code) if code.is_retriable() => {
                            trouble = Some(format!("{id}: {error}"));
                            in_doubt.insert(id);
                        }
                        _ => return Err(format!("{id}: {error}")),
                    }
                }
            }
        }
        let Some(trouble) = trouble else {
            *count += in_doubt.len();
            return Ok(());
        };
        pauses = if *count > before { 0 } else { pauses + 1 };
        if pauses > PAUSES_MAX {
            return Err(trouble);
        }
        tokio::time::sleep(LOAD_PAUSE).await;
        *found = Matches::list(admin, prefix).await.map_err(|error| error.to_string())?;
    }
}

impl Matches {
    async fn list(admin: &Admin, prefix: &str) -> kalda_client::Result<Self> {
        let mut found = Self::default();
        for node in admin.nodes().await? {
            let (mut groups, is_complete) = admin.list_some_groups_at(node.id).await?;
            groups.retain(|group| group.group_id.starts_with(prefix));
            found.with_members += groups.extract_if(.., |group| !is_idle(group)).count();
            found.idle.push((node.id, groups.into_iter().map(|group| group.group_id).collect()));
            if !is_complete {
                found.short = Some(node.id);
            }
        }
        Ok(found)
    }

    fn count(&self) -> usize {
        self.idle.iter().map(|(_, ids)| ids.len()).sum()
    }
}
