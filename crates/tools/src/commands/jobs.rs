//! `jobs`, which Kafka does not have: lists the long work of a cluster that is open or has failed.

use kalda_extensions::jobs::{JobStatus, State};
use kalda_moves::jobs::Listed;
use serde_json::{Value, json};

use super::args::{formats, option};
use super::{Command, Request};
use crate::connect::{block_on, responding_client};
use crate::failure::{Failure, Outcome};
use crate::options::{Format, Parsed};
use crate::output::complain;
use crate::report::{print, time};
use crate::table::render;

pub(super) fn command() -> Command {
    Command::of_cluster(
        "jobs",
        "Lists scheduled backups, erasures, the mirror, restores, shrinks, Iceberg tables and holds on compaction.",
        run,
    )
    .notes("The exit code is 1 if one of them has failed.")
    .example("jobs --json")
    .args([option("release", "ID", "End the holds of a copier, so that compaction continues.")])
    .args(formats())
}

fn run(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let format = Format::of(parsed)?;
    if let Some(copier) = parsed.value("release")? {
        return release(parsed, copier, format);
    }
    let Listed { jobs, unable } = block_on(async {
        let admin = responding_client(parsed, "kalda-jobs").await?.admin();
        Ok(kalda_moves::jobs::list(&admin).await?)
    })?;
    for id in &unable {
        complain!(
            "Broker {id} cannot list its jobs: it runs Apache Kafka or an earlier release of Kalda."
        );
    }
    let text = match jobs.is_empty() {
        true if unable.is_empty() => "No job is open.".to_owned(),
        true => "No job was reported, but some may be open.".to_owned(),
        false => render(
            &["KIND", "TOPIC", "ID", "STATE", "SINCE", "DETAIL"],
            &Vec::from_iter(jobs.iter().map(row)),
        ),
    };
    print(format, &text, &jobs.iter().map(to_json).collect())?;
    match jobs.iter().any(|job| job.state == State::Failed) {
        true => Err(Failure::Code(1)),
        false => Ok(()),
    }
}

fn release(parsed: &Parsed, copier: &str, format: Format) -> Outcome {
    let has_held = block_on(async {
        let admin = responding_client(parsed, "kalda-jobs").await?.admin();
        Ok(kalda_moves::hold::release(&admin, copier).await?)
    })?;
    if !has_held {
        return Err(Failure::Message(format!("No hold has the id {copier}. See kalda jobs.")));
    }
    let text = format!("Released the holds of {copier}. If it still runs, it renews them.");
    print(format, &text, &json!({ "released": copier }))
}

fn row(job: &JobStatus) -> Vec<String> {
    let data = to_json(job);
    let cell = |name| data[name].as_str().filter(|it| !it.is_empty()).unwrap_or("-").to_owned();
    ["kind", "topic", "id", "state", "since", "detail"].map(cell).into()
}

fn to_json(job: &JobStatus) -> Value {
    json!({
        "kind": job.kind,
        "topic": job.topic,
        "id": job.id,
        "state": job.state,
        "since": job.since_ms.map(time),
        "detail": job.detail,
    })
}
