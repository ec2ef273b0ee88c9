//! Which life of a cluster owns a place with backups.
//!
//! A cluster that has lost its disks, or has started from a snapshot of them, keeps its id. Its backups would push
//! out the only good ones. So it may neither add nor remove any until an operator hands the place to it.

use std::collections::BTreeSet;
use std::time::Duration;

use kalda_client::Admin;
use kalda_extensions::calls::questions;
use kalda_extensions::state::life::{Life, Relation, Stamp};
use kalda_inspect::calls;
use kalda_model::CollectTree as _;
use serde::{Deserialize, Serialize};

use crate::error::{refuse, waiting_for};
use crate::manifest::OFFSETS_TOPIC;
use crate::repository::{from_json, to_json};
use crate::retries::Retries;
use crate::{Error, Repository, Result};

const MARK: &str = "owner";
/// How long the metadata of all brokers may lag behind a stamp.
const LAG_MAX: Duration = Duration::from_secs(3);

pub(crate) const BEGAN_ANEW: &str = "has the same id as the one that made these backups, but has started on empty disks or is another cluster";
pub(crate) const WENT_BACK: &str =
    "has gone back to a time before its last backup, as after a start from a snapshot of its disks";

/// The mark of the owner.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Owner {
    /// Apache Kafka and earlier releases have no life.
    pub(crate) stamp: Option<Stamp>,
    /// The operator has accepted that the cluster does not continue the backups up to this one.
    pub(crate) after: u64,
}

/// The result of [`take_over`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TakenOver {
    /// The newest backup that has topics.
    pub backup: Option<u64>,
    /// Those of its topics that the cluster lacks.
    pub missing: Vec<String>,
}

/// Hands the place to the present life of the cluster. No backup changes.
///
/// # Errors
/// The place has no backups, or those of another cluster id. The cluster or the store fails.
pub async fn take_over(admin: &Admin, repository: &Repository) -> Result<TakenOver> {
    let cluster_id = admin.describe_cluster().await?.cluster_id.unwrap_or_default();
    repository.cluster_id().await?;
    repository.admit(&cluster_id).await?;
    let (numbers, mut taken) = (repository.numbers().await?, TakenOver::default());
    if let Some(last) = repository.last_with_topics(&numbers).await? {
        let topics = admin.describe_all_topics().await?;
        let here: BTreeSet<_> = topics.iter().map(|it| it.name.as_str()).collect_tree();
        let saved = match repository.manifest(last.number).await {
            Err(Error::Damaged { .. }) => Vec::new(),
            read => read?.topics,
        };
        let names = saved.into_iter().map(|it| it.name);
        taken.missing = names.filter(|it| it != OFFSETS_TOPIC && !here.contains(&**it)).collect();
        taken.backup = Some(last.number);
    }
    let stamp = life(admin).await?.map(|life| life.stamp());
    let owner = Owner { stamp, after: numbers.last().copied().unwrap_or(0) };
    repository.describe(&cluster_id).await?;
    repository.put(MARK, to_json(&owner).into()).await?;
    Ok(taken)
}

/// The command that the cluster needs before it can make backups here, if it has their id and does not own them.
pub async fn needed_take_over(admin: &Admin, repository: &Repository) -> Option<String> {
    let cluster_id = admin.describe_cluster().await.ok()?.cluster_id?;
    repository.admit(&cluster_id).await.ok().filter(|is_known| *is_known)?;
    let is_refused =
        matches!(crate::has_own_backup(admin, repository).await, Err(Error::Refused(_)));
    is_refused.then(|| command(repository))
}

/// The life as the broker with the newest metadata sees it.
pub(crate) async fn life(admin: &Admin) -> Result<Option<Life>> {
    let ask = || async {
        let mut newest: Option<Life> = None;
        for node in admin.nodes().await? {
            let life = calls::ask(admin, node.id, &questions::life()).await?.flatten();
            newest = newest.into_iter().chain(life).max_by_key(|it| it.offset);
        }
        Ok::<_, Error>(newest)
    };
    Retries::default().repeat(ask).await
}

/// Returns the life of the cluster if it has been through all these moments.
pub(crate) async fn check_life(
    admin: &Admin,
    repository: &Repository,
    stamps: &[&Stamp],
) -> Result<Option<Life>> {
    let mut retries = Retries::new(LAG_MAX);
    loop {
        let Some(life) = life(admin).await? else { return Ok(None) };
        let has = |relation| stamps.iter().any(|stamp| life.relation_to(stamp) == relation);
        if has(Relation::Foreign) {
            return Err(refusal(repository, BEGAN_ANEW));
        }
        if !has(Relation::Undone) && !has(Relation::Ahead) {
            return Ok(Some(life));
        }
        if has(Relation::Undone) || retries.after(waiting_for("the metadata")).await.is_err() {
            return Err(refusal(repository, WENT_BACK));
        }
    }
}

/// `finding` says what is wrong with the cluster.
pub(crate) fn refusal(repository: &Repository, finding: &str) -> Error {
    Error::Refused(format!(
        "this cluster {finding}. No backup was added or removed. Restore what it lacks, and then let it continue here with `{}`; or use another URL",
        command(repository)
    ))
}

/// The command that calls [`take_over`].
fn command(repository: &Repository) -> String {
    let key = if repository.is_encrypted() { " --key-file FILE" } else { "" };
    format!("kalda backup take-over --bootstrap-server BROKER --to {}{key}", repository.url)
}

impl Owner {
    pub(crate) async fn read(repository: &Repository) -> Result<Option<Self>> {
        repository.find(MARK).await?.map(|json| from_json(MARK, &json)).transpose()
    }

    /// Marks a place that the cluster may use, and that has no mark or one without a life.
    pub(crate) async fn claim(
        repository: &Repository,
        found: Option<&Self>,
        stamp: Option<&Stamp>,
    ) -> Result<Self> {
        let own = Self { stamp: stamp.cloned(), after: found.map_or(0, |it| it.after) };
        match found {
            Some(found) if found.stamp.is_some() || stamp.is_none() => return Ok(found.clone()),
            Some(_) => repository.put(MARK, to_json(&own).into()).await?,
            None => drop(repository.create(MARK, to_json(&own).into()).await?),
        }
        own.confirm(repository).await.map(|()| own)
    }

    /// Fails if the place has got another owner.
    pub(crate) async fn confirm(&self, repository: &Repository) -> Result<()> {
        let identity = |it: &Self| (it.stamp.as_ref().map(|stamp| stamp.life.clone()), it.after);
        match Self::read(repository).await? {
            Some(found) if identity(&found) != identity(self) => {
                refuse("this URL was taken over in the meantime; try again")
            }
            _ => Ok(()),
        }
    }
}
