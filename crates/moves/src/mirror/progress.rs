//! The settings of all brokers that change while a mirror runs. Unlike a new plan, they do not restart its work.

use std::collections::BTreeSet;

use kalda_client::Admin;
use kalda_client::admin::{AlterOp, ConfigChange};
use kalda_extensions::state::life::Stamp;
use kalda_model::CollectTree as _;

use super::MirrorPlan;
use super::plan::{alter, alter_list};
use crate::Result;
use crate::cluster_state::{defaults, own_settings};

const SWITCHED_GROUPS: &str = "mirror.switched.groups";
const SWITCHED_TOPICS: &str = "mirror.switched.topics";
const STAMP: &str = "mirror.source.history";
const RIGHTS: &str = "mirror.copied.rights";
pub(super) const SETTINGS: [&str; 4] = [SWITCHED_GROUPS, SWITCHED_TOPICS, STAMP, RIGHTS];

#[derive(Default)]
pub(super) struct Progress {
    /// The groups whose offsets are no longer copied.
    pub(super) switched_groups: BTreeSet<String>,
    /// These are not copied again if the operator deletes them.
    pub(super) switched_topics: BTreeSet<String>,
    /// The latest moment of the source that the mirror has obeyed.
    pub(super) stamp: Option<Stamp>,
    /// The digests of the ACLs and quotas that have come from the source.
    pub(super) rights: BTreeSet<String>,
}

impl Progress {
    pub(super) async fn read(target: &Admin) -> Result<Self> {
        let settings = own_settings(target, &defaults(), &drop).await?;
        // A broker may have written some just after the end of an earlier mirror.
        if MirrorPlan::of(&settings).is_none() {
            return Ok(Self::default());
        }
        let list = |name: &str| {
            let items = settings.get(name).into_iter().flat_map(|it| it.split(','));
            let plain = |it: &str| it.replace("%2C", ",").replace("%20", " ").replace("%25", "%");
            items.filter(|item| !item.is_empty()).map(plain).collect_tree()
        };
        Ok(Self {
            switched_groups: list(SWITCHED_GROUPS),
            switched_topics: list(SWITCHED_TOPICS),
            stamp: settings.get(STAMP).and_then(|it| serde_json::from_str(it).ok()),
            rights: list(RIGHTS),
        })
    }
}

pub(super) async fn add_switched_groups(target: &Admin, groups: &[String]) -> Result<()> {
    let escaped = |it: &String| it.replace('%', "%25").replace(',', "%2C").replace(' ', "%20");
    let value = Some(groups.iter().map(escaped).collect::<Vec<_>>().join(","));
    let change = ConfigChange { name: SWITCHED_GROUPS.to_owned(), value, op: AlterOp::Append };
    Ok(target.alter_configs(&defaults(), &[change]).await?)
}

pub(super) async fn alter_switched_topics(
    target: &Admin,
    op: AlterOp,
    topics: &[String],
) -> Result<()> {
    alter_list(target, &defaults(), SWITCHED_TOPICS, op, topics).await
}

pub(super) async fn write_stamp(target: &Admin, stamp: &Stamp) -> Result<()> {
    alter(target, &defaults(), [(STAMP, Some(serde_json::json!(stamp).to_string()))]).await
}

pub(super) async fn write_rights(target: &Admin, digests: &[String]) -> Result<()> {
    alter(target, &defaults(), [(RIGHTS, (!digests.is_empty()).then(|| digests.join(",")))]).await
}

/// The brokers then obey the source as it is now, and remove no right that it has had before.
pub(super) async fn forget_source(target: &Admin) -> Result<()> {
    alter(target, &defaults(), [(STAMP, None), (RIGHTS, None)]).await
}
