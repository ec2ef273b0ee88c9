//! Long work: the jobs, the scheduled backups and the mirror. Each needs other rights, so each has its own request.

use kalda_moves::{jobs, mirror, schedule};
use serde_json::{Value, json};

use super::topics::PATIENCE;
use super::{Call, Failure};

/// `GET /api/jobs`
pub(super) async fn list(call: &Call<'_>) -> Result<Value, Failure> {
    let listed = jobs::list(&call.admin().with_timeout(PATIENCE)).await.map_err(unknown)?;
    let rows = listed.jobs.iter().map(|it| {
        json!({
            "kind": it.kind,
            "topic": it.topic,
            "id": it.id,
            "state": it.state,
            "since": it.since_ms,
            "detail": it.detail,
        })
    });
    let unable = listed.unable.iter().map(|id| id.0);
    Ok(json!({ "jobs": Vec::from_iter(rows), "unable": Vec::from_iter(unable) }))
}

/// `GET /api/backup`
pub(super) async fn backup(call: &Call<'_>) -> Result<Value, Failure> {
    let status = schedule::status(&call.admin().with_timeout(PATIENCE)).await.map_err(unknown)?;
    let newest = status.newest.map(|it| {
        json!({ "number": it.number, "time": it.time_ms, "topics": it.topics, "bytes": it.bytes, "lacking": it.lacking })
    });
    Ok(json!({
        "url": status.url,
        "intervalMs": status.interval_ms,
        "keep": status.keep,
        "topics": status.topics,
        "exclude": status.exclude,
        "newest": newest,
        "running": status.running,
        "errors": status.errors,
    }))
}

/// `GET /api/mirror`
pub(super) async fn mirror(call: &Call<'_>) -> Result<Value, Failure> {
    let mirror::Status { plan, survey, .. } =
        mirror::status(&call.admin().with_timeout(PATIENCE)).await.map_err(unknown)?;
    Ok(json!({
        "source": plan.map(|it| it.servers),
        "time": (survey.time_ms > 0).then_some(survey.time_ms),
        "topics": survey.topics,
        "groups": survey.groups,
        "notes": survey.notes,
        "problems": Vec::from_iter(survey.problems.iter().map(|it| &it.text)),
    }))
}

/// The client's text for a timeout names its own request.
fn unknown(error: kalda_moves::Error) -> Failure {
    match error {
        kalda_moves::Error::Cluster(error) if error.is_retriable() => {
            Failure::unavailable("This is unknown, because a broker does not respond.".to_owned())
        }
        error => error.into(),
    }
}
