//! Deletes one group, or all groups without members whose ids have one beginning.

use std::collections::BTreeSet;
use std::time::Duration;

use kalda_client::admin::{GroupListing, Operation as Right, ResourceKind};
use kalda_client::{Admin, ErrorCode};
use kalda_model::BrokerId;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::error::refuse;
use crate::operation::Steps;
use crate::{Actor, Done, Effect, Error, Preview, Result, names};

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

/// Deletes groups that have no members.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Delete {
    /// The id of a group, or the beginning of many.
    pub group: String,
    /// Whether it is the beginning.
    #[serde(default)]
    pub is_prefix: bool,
}

impl Steps for Delete {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let (admin, name) = (actor.admin(), self.group.as_str());
        preview.losses.push("The offsets are deleted too. Consumers that start again skip or repeat records, as their auto.offset.reset says.".to_owned());
        if !self.is_prefix {
            let Some(group) = admin.find_group(name).await? else {
                return Err(unknown_group(&admin, name).await);
            };
            require_idle(&group)?;
            preview.effect(
                ["Deleted", "delete"],
                format!("group {name}"),
                json!({ "group": name }),
            );
            return preview.need(&admin, Right::Delete, (ResourceKind::Group, name)).await;
        }
        if name.is_empty() {
            return Err(Error::Invalid(
                "The prefix is empty, so it would match every group.".to_owned(),
            ));
        }
        let found = Matches::list(&admin, name).await?;
        match found.idle.iter().find_map(|(_, ids)| ids.first()) {
            Some(first) => {
                preview.need(&admin, Right::Delete, (ResourceKind::Group, first)).await?
            }
            None if found.short.is_some() => {}
            None => {
                return Err(Error::Missing(format!(
                    "No group without members begins with {name}."
                )));
            }
        }
        preview.depend_on(found.count());
        preview.effects.push(found.effect(name, found.count()));
        Ok(())
    }

    async fn apply(&self, actor: &Actor, done: &mut Done) -> Result<()> {
        let (admin, name) = (actor.admin(), self.group.as_str());
        if !self.is_prefix {
            return Ok(admin.delete_group(name).await?);
        }
        let (mut found, mut count) = (Matches::list(&admin, name).await?, 0);
        if let Err(why) = delete_all(&admin, name, &mut found, &mut count).await {
            return refuse(format!("Deleted {count} groups, but not all: {why}"));
        }
        done.effects = vec![found.effect(name, count)];
        Ok(())
    }
}

/// Brokers before Kafka 2.6 list no state.
pub(crate) fn is_idle(group: &GroupListing) -> bool {
    ["", "empty", "dead"].iter().any(|state| group.state.eq_ignore_ascii_case(state))
}

pub(crate) fn require_idle(group: &GroupListing) -> Result<()> {
    if is_idle(group) {
        return Ok(());
    }
    refuse(format!("The group {} has members. Stop them first.", group.group_id))
}

/// The error for a group that does not exist. Only the suggestion of another name needs all groups.
pub async fn unknown_group(admin: &Admin, name: &str) -> Error {
    let all = admin.list_groups().await.unwrap_or_default();
    names::unknown("group", name, all.iter().map(|group| &*group.group_id))
}

/// Repeats until all brokers have listed all their groups, and the matching ones are deleted.
async fn delete_all(
    admin: &Admin,
    prefix: &str,
    found: &mut Matches,
    count: &mut usize,
) -> std::result::Result<(), String> {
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

    fn effect(&self, prefix: &str, count: usize) -> Effect {
        let bound = if self.short.is_some() { "at least " } else { "" };
        let mut what = format!("{bound}{count} groups that begin with {prefix}");
        if self.with_members > 0 {
            what += &format!(", and kept {} that have members", self.with_members);
        }
        let data = json!({ "prefix": prefix, "groups": count, "withMembers": self.with_members, "isComplete": self.short.is_none() });
        Effect { verbs: ["Deleted", "delete"], what, data }
    }

    fn count(&self) -> usize {
        self.idle.iter().map(|(_, ids)| ids.len()).sum()
    }
}
