//! Tells whether the source is still the cluster that the mirror began with (decision 51), and what it hides.

use std::time::Duration;

use kalda_client::Admin;
use kalda_extensions::state::life::{Relation, Stamp};
use kalda_inspect::calls::Question;
use kalda_inspect::calls::questions;
use kalda_protocol::messages::describe_cluster::DescribeClusterRequest;
use serde::de::DeserializeOwned;

use super::plan::cluster_id;
use super::progress::Progress;
use super::{Clusters, MirrorPlan};
use crate::error::{check, refuse, waiting_for};
use crate::leaders::any_broker;
use crate::query::Facts;
use crate::retries::Retries;
use crate::{Notes, Result, cluster_state};

/// Ends each problem about a source with another history.
pub(super) const ADVICE: &str = "continue here with `kalda mirror switch --all --force`, or follow it anyway with `kalda mirror accept`";
/// How long a broker of the source may lag behind the one that gave the stamp.
const LAG_MAX: Duration = Duration::from_secs(5);

/// An address can come to name another cluster, for example the target, or the same id on empty disks.
pub(super) async fn check_identity(clusters: Clusters<'_>, plan: &MirrorPlan) -> Result<()> {
    let (found, wanted) = (cluster_id(clusters.source).await?, &plan.cluster_id);
    if found != *wanted {
        return refuse(format!("{} belongs to the cluster {found}, not to {wanted}", plan.servers));
    }
    if let Some(stamp) = Progress::read(clusters.target).await?.stamp
        && ask(clusters.source, &questions::life())
            .await?
            .flatten()
            .is_some_and(|it| it.id != stamp.life)
    {
        return refuse(format!(
            "the source has its old cluster id, but has started on empty disks; {ADVICE}"
        ));
    }
    Ok(())
}

/// Fails unless the source has come through the moment `known`. Returns its present one.
///
/// A cursor notices by itself if records have gone back, but ACLs and offsets do not show it. Callers read those first,
/// because a request can wait through a restart of the source.
pub(super) async fn check_history(source: &Admin, known: Option<&Stamp>) -> Result<Option<Stamp>> {
    let mut retries = Retries::new(LAG_MAX);
    loop {
        let Some(life) = ask(source, &questions::life()).await?.flatten() else { return Ok(None) };
        let relation = known.map_or(Relation::Past, |it| life.relation_to(it));
        if relation == Relation::Past {
            return Ok(Some(life.stamp()));
        }
        if relation != Relation::Ahead || retries.after(waiting_for("the source")).await.is_err() {
            return refuse(format!("the source has gone back to an earlier state; {ADVICE}"));
        }
    }
}

/// Empty if the source does not tell them.
pub(super) async fn facts(source: &Admin) -> Result<Facts> {
    Ok(ask(source, &crate::query::facts()).await?.unwrap_or_default())
}

/// What is wrong if the mirror is meant to copy all topics, and is known to miss some.
pub(super) async fn hidden_topics(
    source: &Admin,
    plan: &MirrorPlan,
    notes: Notes<'_>,
) -> Result<Option<String>> {
    match facts(source).await?.hidden_user_topics {
        Some(0) => {}
        Some(count) => {
            let text = format!("The source hides {count} of its topics from this login, so they are not copied");
            if plan.topics.is_none() {
                return Ok(Some(format!("{text}; grant the rights there, or start again with --topic '.*' to do without them")));
            }
            notes(format!("{text}."));
        }
        None if matches!(cluster_state::acls(source).await, Ok(None)) => {}
        None => notes("The source does not tell whether it hides topics or groups from this login. Compare them with an administrator's list.".to_owned()),
    }
    Ok(None)
}

/// Sends one of Kalda's calls. Unlike [`kalda_inspect::calls::ask_any`], it does not wait for a broker that has just failed.
pub(super) async fn ask<T: DeserializeOwned>(
    source: &Admin,
    question: &Question<T>,
) -> Result<Option<T>> {
    let request =
        DescribeClusterRequest { kalda_query: question.text.clone(), ..Default::default() };
    let response = match any_broker(source).await?.call(&request).await {
        Err(kalda_client::Error::UnsupportedApi { .. }) => return Ok(None),
        response => response?,
    };
    match check(response.error_code, response.error_message) {
        Err(error) if error.is_retriable() => Err(error.into()),
        // A refusal has no result. The mirror works without the right to describe the cluster.
        _ => Ok(serde_json::from_str(&response.kalda_result).ok()),
    }
}
