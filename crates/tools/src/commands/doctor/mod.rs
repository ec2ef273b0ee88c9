//! `doctor`: looks for common problems of a cluster, and prints the command that fixes each.
//!
//! It connects as clients do, to the address that each broker advertises. It changes nothing.

mod data;
mod groups;
mod listeners;
mod losses;
mod machine;
mod nodes;
mod settings;
mod space;
mod systemd;
mod trouble;
mod work;

use std::path::Path;

use kalda_client::{Client, Properties};
use kalda_env::{Clock as _, SystemClock};
use kalda_extensions::events::trouble::Rule;
use kalda_inspect::health::{self, Health, HealthReport, agreement, cause, is_forbidden};
use serde_json::json;
use tracing::subscriber::NoSubscriber;

use super::args::formats;
use super::{Command, Request};
use crate::connect::{block_on, client, gather};
use crate::failure::{Failure, Outcome};
use crate::kafka::cluster::health::seeds;
use crate::options::{Format, Parsed};
use crate::output::print_line;

pub(super) fn command() -> Command {
    Command::of_cluster(
        "doctor",
        "Looks for common problems of a cluster. The exit code is 1 if it finds one.",
        run,
    )
    .example("doctor -b kafka1:9092")
    .args(formats())
}

/// The timeout for requests, unless a settings file has another one.
const TIMEOUT_MS: &str = "5000";

/// A problem, in one sentence, and the command or setting that fixes it.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Finding {
    problem: String,
    fix: String,
}

impl Finding {
    fn new(problem: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { problem: problem.into(), fix: fix.into() }
    }
}

/// The options that the printed commands need to reach the cluster.
struct Target {
    bootstrap: String,
    options: String,
}

impl Target {
    fn of(parsed: &Parsed) -> Outcome<Self> {
        let bootstrap = parsed.value("bootstrap-server")?.unwrap_or_default().to_owned();
        let mut options = format!("--bootstrap-server {bootstrap}");
        if let Some(file) = parsed.value("command-config")? {
            options = format!("{options} --command-config {file}");
        }
        Ok(Self { bootstrap, options })
    }

    /// A command line for this cluster.
    fn command(&self, words: &str) -> String {
        format!("kalda {words} {}", self.options)
    }
}

/// The findings of one group of checks.
type Checked = (&'static str, Vec<Finding>);

fn run(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let format = Format::of(parsed)?;
    let target = Target::of(parsed)?;
    let mut properties = gather(parsed, &["command-config"], &[])?;
    for key in ["default.api.timeout.ms", "request.timeout.ms"] {
        if properties.get(key).is_none() {
            properties.set(key, TIMEOUT_MS);
        }
    }
    properties.set("bootstrap.servers", &target.bootstrap);
    let client = client(parsed, properties.clone(), "doctor")?;
    // The findings contain what the client would log.
    let silence = tracing::subscriber::set_default(NoSubscriber::default());
    let mut notes = Vec::new();
    let (health, mut checked) =
        block_on(async { Ok(examine(&client, &properties, &target, &mut notes).await) })?;
    drop(silence);
    let service = systemd::check(Path::new("/"), request.read_log_dirs);
    checked.extend(service.map(|findings| ("The service on this machine", findings)));
    match format {
        Format::Text => {
            notes.iter().try_for_each(|note| print_line(&format!("Note: {note}\n")))?;
            print_line(&format!(
                "{}\n\nThe health of the cluster: {}",
                text(&checked),
                health.name()
            ))?;
        }
        Format::Data(encoding) => {
            let mut data = to_json(&checked);
            data["health"] = health.name().into();
            if let (Some(fields), false) = (data.as_object_mut(), notes.is_empty()) {
                fields.insert("notes".to_owned(), notes.into());
            }
            encoding.print(&data)?;
        }
    }
    match checked.iter().any(|(_, findings)| !findings.is_empty()) {
        true => Err(Failure::Code(1)),
        false => Ok(()),
    }
}

/// `notes` gets what an operator should know, but need not fix.
async fn examine(
    client: &Client,
    properties: &Properties,
    target: &Target,
    notes: &mut Vec<String>,
) -> (Health, Vec<Checked>) {
    let admin = client.admin();
    let machine = ("This machine", machine::check());
    let now_ms = SystemClock::new().wall_ms().0;
    let state = match health::examine(&admin, &seeds(properties)).await {
        Ok(state) => state,
        Err(error) => {
            let (health, failure) = (HealthReport::of_failure(&error).health, Failure::from(error));
            let findings = match refusal(&failure, target) {
                Some(finding) => vec![finding],
                // A broker may respond here, but advertise an address where it does not.
                None => nodes::advertised(&admin, target, now_ms).await,
            };
            let silent = || {
                let why = why(failure);
                let why = cause(&why, &target.bootstrap);
                let problem = format!("No broker responds at {}: {why}", target.bootstrap);
                vec![Finding::new(problem, systemd::start_command(Path::new("/")))]
            };
            let findings = if findings.is_empty() { silent() } else { findings };
            return (health, vec![("Connection", findings), machine]);
        }
    };
    let report = HealthReport::of(&state);
    let brokers = async {
        let brokers = admin.api_versions().await;
        let versions = nodes::versions(&admin, &state, &brokers, target).await;
        (nodes::addresses(&brokers, &state, target, now_ms), versions)
    };
    // Each of these waits the whole timeout for a broker that has died and is not fenced yet.
    let (
        listeners,
        brokers,
        (mut disks, diskless),
        transactions,
        groups,
        jobs,
        clocks,
        trouble,
        forecasts,
    ) = tokio::join!(
        listeners::note(&admin, &state),
        brokers,
        data::disks(&admin, &state, target),
        work::transactions(&admin, &state, target, now_ms),
        groups::check(&admin, target, now_ms),
        work::jobs(&admin, target),
        nodes::clocks(&admin, &state),
        trouble::find(&admin),
        trouble::forecasts(&admin, &state, target),
    );
    disks.extend(forecasts.0);
    notes.extend(forecasts.1);
    let groups = [trouble::findings(&trouble, Rule::UnstableGroup, target), groups].concat();
    let mut producers = trouble::findings(&trouble, Rule::FailingProducer, target);
    producers.extend(work::producers(&state, target).into_iter().flatten());
    notes.extend(diskless.into_iter().chain(listeners));
    let (addresses, versions) = brokers;
    let mut checked = vec![
        ("Addresses and certificates", addresses),
        ("Controllers and clocks", nodes::controllers(&state, clocks, target, now_ms)),
        ("Versions", versions),
        ("Replication", data::replication(&state, &report.partitions, target)),
        ("Disks", disks),
        ("Transactions", transactions),
        ("Groups", groups),
    ];
    let split = state.disagreements.iter();
    let finding = |why| Finding::new(format!("The nodes disagree: {why}."), agreement::FIX);
    checked.extend(
        Some(("One cluster", Vec::from_iter(split.map(finding)))).filter(|it| !it.1.is_empty()),
    );
    notes.extend(jobs.1);
    checked.extend(jobs.0.map(|findings| ("Jobs", findings)));
    checked.extend((!producers.is_empty()).then_some(("Producers", producers)));
    checked.extend(work::coordinators(&state, target).map(|findings| ("Memory", findings)));
    checked.extend(work::failed_records(&state, target).map(|findings| ("Queues", findings)));
    checked.extend(work::blocked(&state, target).map(|findings| ("Blocked work", findings)));
    checked.extend(losses::check(&state, target).map(|findings| ("Lost records", findings)));
    checked.extend(settings::check(&admin, &state).await.map(|findings| ("Settings", findings)));
    checked.push(machine);
    (report.health, checked)
}

/// The finding if the brokers respond, but refuse this user.
fn refusal(failure: &Failure, target: &Target) -> Option<Finding> {
    let Failure::Client(error) = failure else { return None };
    if error.is_authentication() {
        let problem = format!("This client and the broker do not accept each other: {error}");
        return Some(Finding::new(
            &problem,
            match problem.contains("certificate") {
                true => nodes::CHECK_CERTIFICATE,
                false => "Name the settings of a client of this cluster: --command-config FILE",
            },
        ));
    }
    is_forbidden(error).then(|| {
        let fix =
            format!("As an administrator: {}", target.command("acl allow NAME describe --cluster"));
        Finding::new("This user may not describe the cluster.", fix)
    })
}

fn why(failure: Failure) -> String {
    match failure {
        Failure::Client(error) => error.to_string(),
        Failure::Message(message) => message,
        other => format!("{other:?}"),
    }
}

/// The finding for a check that could not be completed.
fn unchecked(what: &str, error: &dyn std::fmt::Display, fix: String) -> Vec<Finding> {
    vec![Finding::new(format!("{what} could not be checked: {error}"), fix)]
}

fn text(checked: &[Checked]) -> String {
    let mut lines = Vec::new();
    for (name, findings) in checked {
        match findings.is_empty() {
            true => lines.push(format!("ok       {name}")),
            false => lines.push(format!("PROBLEM  {name}")),
        }
        for finding in findings {
            lines.push(format!("         {}", finding.problem));
            lines.push(format!("           {}", finding.fix));
        }
    }
    lines.join("\n")
}

fn to_json(checked: &[Checked]) -> serde_json::Value {
    let findings = checked.iter().flat_map(|(name, findings)| {
        findings.iter().map(move |it| json!({"check": name, "problem": it.problem, "fix": it.fix}))
    });
    json!({ "findings": findings.collect::<Vec<_>>() })
}
