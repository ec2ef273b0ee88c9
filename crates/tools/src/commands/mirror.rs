//! `mirror`, which Kafka does not have: lets a cluster follow another one with the same offsets,
//! shows and checks how far it is, and ends the move.

use std::io::ErrorKind;
use std::time::Duration;

use kalda_client::Admin;
use kalda_inspect::schemas::copy::OtherRegistry;
use kalda_model::CollectTree as _;
use kalda_moves::mirror::{self, Clusters, MirrorPlan, Scope, StartOptions, Status, SwitchOptions};
use kalda_operations::units::duration_ms;
use serde_json::json;
use tokio::net::TcpStream;

use super::args::{dry_run, flag, formats, option};
use super::{Command, Request};
use crate::commands::restore::INCOMPLETE;
use crate::commands::with_schema::other_registry;
use crate::connect::{admin_client, block_on, client_of, gather};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::{Format, Parsed};
use crate::output::complain;
use crate::report::{counted, print, time};
use crate::table::render;

pub(super) fn command() -> Command {
    let source_config = || {
        option(
            "source-config",
            "FILE",
            "A properties file with the login at the source. For start, every broker needs it at the same path.",
        )
    };
    let verbs = [
        Command::of_cluster("start", "Checks both clusters, and lets the brokers follow the source.", |it| run(it, start))
            .example("mirror start --source old1:9092")
            .args([
                option("source", "HOST:PORT", "Brokers of the cluster to follow.").required(true),
                source_config(),
                option("source-registry", "URL", "Also copy the schemas of this registry, over HTTP. Its login is in --source-config."),
                option("topic", "PATTERN", "Copy only these topics. Can be repeated."),
                option("exclude", "PATTERN", "Leave out these topics. Can be repeated."),
                option("skip", "PARTS", "Leave out groups, acls or quotas."),
                dry_run(),
            ]),
        Command::of_cluster("status", "Shows the lag of each topic, and what is not copied.", |it| {
            run(it, async |target, _, format| show(&mirror::status(target).await?, format))
        }),
        Command::of_cluster("verify", "Reads both clusters, and compares them.", |it| run(it, verify))
            .args([source_config()]),
        Command::of_cluster("switch", "Waits for the last records and offsets, and lets clients continue here.", |it| run(it, switch))
            .example("mirror switch --all")
            .args([
                flag("all", "Switch all topics and groups, and end the mirror."),
                option("topic", "TOPIC", "Switch this topic. Can be repeated."),
                option("group", "GROUP", "Switch this group. Can be repeated."),
                flag("fence", "Make the topics of the source refuse records, so that its clients need not be stopped. This is the default."),
                flag("no-fence", "Leave the source open. Records that it gets after the switch are lost.").conflicts_with("fence"),
                option("quiet-time", "TIME", "How long the source must have no new record or commit (default: 10s, or 3s without a fence)."),
                option("timeout", "TIME", "How long to wait for that (default: 5m)."),
                flag("force", "Do not ask the source. What is not copied is lost, and open transactions are aborted."),
                source_config(),
                dry_run(),
            ]),
        Command::of_cluster("accept", "Ends the reports of lost records, and follows a source that was recovered.", |it| {
            run(it, async |target, _, format| accept(target, format).await)
        }),
    ];
    Command::noun(
        "mirror",
        "Copies another cluster into this one, with the offsets of records and groups.",
    )
    .verbs(verbs.map(|it| it.args(formats())))
}

const CONNECT_WAIT: Duration = Duration::from_secs(2);
const WAY_BACK: &str = "After the switch, another mirror can lead back only to Kalda. The way back to Apache Kafka is on this cluster's disks, node by node, or with translated offsets.";

fn run(request: &Request, verb: impl AsyncFnOnce(&Admin, &Parsed, Format) -> Outcome) -> Outcome {
    let (parsed, format) = (&request.parsed, Format::of(&request.parsed)?);
    block_on(async { verb(&admin_client(parsed, "kalda-mirror")?.admin(), parsed, format).await })
}

fn note(text: String) {
    complain!("{text}");
}

/// The tool never reads a file because a cluster names it.
async fn source(parsed: &Parsed, plan: &MirrorPlan) -> Outcome<Admin> {
    if let Some(file) = plan.config_file.as_ref().filter(|_| !parsed.has("source-config")) {
        let text = format!("The source needs --source-config. The brokers use {file}.");
        return Err(Failure::usage(text));
    }
    let mut properties = gather(parsed, &["source-config"], &[])?;
    properties.set("bootstrap.servers", &plan.servers);
    let client = client_of(properties, "kalda-mirror")?;
    if refuses_connections(&plan.servers).await {
        let peer = format!("the source at {}", plan.servers);
        let reason = "Connection refused; check the address, and that it runs".to_owned();
        return Err(kalda_client::Error::Disconnected { peer, reason }.into());
    }
    Ok(client.admin())
}

fn registry(parsed: &Parsed, plan: &MirrorPlan) -> Outcome<Option<OtherRegistry>> {
    plan.registry.as_ref().map(|url| other_registry(url, parsed)).transpose()
}

/// A client would try again for a minute. It reports every other failure itself.
async fn refuses_connections(servers: &str) -> bool {
    for server in servers.split(',') {
        let connected = tokio::time::timeout(CONNECT_WAIT, TcpStream::connect(server.trim())).await;
        if !matches!(connected, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused) {
            return false;
        }
    }
    true
}

async fn running(target: &Admin) -> Outcome<MirrorPlan> {
    let plan = MirrorPlan::read(target).await?;
    plan.ok_or_else(|| Failure::Message("This cluster has no mirror.".to_owned()))
}

async fn start(target: &Admin, parsed: &Parsed, format: Format) -> Outcome {
    // As in the other tools, commas separate alternatives.
    let pattern = |option| {
        let all: Vec<_> = parsed.values(option).map(|it| it.replace(',', "|")).collect();
        (!all.is_empty()).then(|| all.join("|").replace(' ', ""))
    };
    let skipped = parsed.values("skip").flat_map(|parts| parts.split(',')).map(str::trim);
    let file = parsed.value("source-config")?.map(std::path::absolute).transpose()?;
    let plan = MirrorPlan {
        servers: parsed.value("source")?.unwrap_or_default().trim().to_owned(),
        config_file: file.map(|it| it.display().to_string()),
        registry: parsed.value("source-registry")?.map(|it| it.trim().to_owned()),
        topics: pattern("topic"),
        exclude: pattern("exclude"),
        skipped: skipped.map(str::to_owned).collect_tree(),
        ..MirrorPlan::default()
    };
    if let Some(it) = plan.skipped.iter().find(|it| !["groups", "acls", "quotas"].contains(&&***it))
    {
        return Err(Failure::usage(format!("--skip takes groups, acls and quotas: {it}")));
    }
    // Every client that may describe the cluster's settings can read the URL.
    if plan.registry.as_ref().is_some_and(|url| url.contains(['@', ',', '?'])) {
        return Err(Failure::usage(
            "--source-registry takes one URL without a login. Put basic.auth.user.info=USER:PASSWORD into the file of --source-config.",
        ));
    }
    let registry = registry(parsed, &plan)?;
    let (source, is_dry_run) = (&source(parsed, &plan).await?, parsed.has("dry-run"));
    let options = StartOptions { plan, is_dry_run };
    let topics =
        mirror::start_with(Clusters { source, target }, registry.as_ref(), options, &note).await?;
    if is_dry_run {
        let names: String = topics.iter().map(|name| format!("\n  {name}")).collect();
        let text = format!("Would mirror {}.{names}", counted(topics.len() as u64, "topic"));
        return print(format, &text, &json!({"topics": topics}));
    }
    // A broker that lacks the file or cannot reach the source shows at once.
    show(&mirror::await_begin(target).await?, format)
}

fn show(status: &Status, format: Format) -> Outcome {
    let survey = &status.survey;
    let mut lines = vec![match &status.plan {
        None => "This cluster has no mirror.".to_owned(),
        Some(plan) if survey.time_ms == 0 => {
            format!("Mirror of {}: no lag is known yet.", plan.servers)
        }
        Some(plan) => format!(
            "Mirror of {}: {} and {}, as of {}.",
            plan.servers,
            counted(survey.topics.len() as u64, "topic"),
            counted(survey.groups as u64, "group"),
            time(survey.time_ms)
        ),
    }];
    let rows = survey.topics.iter().map(|it| {
        let lag = it.lag.map_or_else(|| "-".to_owned(), |lag| lag.to_string());
        vec![it.name.clone(), it.state.clone(), it.partitions.to_string(), lag]
    });
    if !survey.topics.is_empty() {
        let table = render(&["TOPIC", "STATE", "PARTITIONS", "LAG"], &rows.collect::<Vec<_>>());
        lines.push(table.trim_end().to_owned());
    }
    let problems: Vec<_> = survey.problems.iter().map(|it| &it.text).collect();
    lines.extend(survey.notes.iter().map(|note| format!("Note: {note}")));
    lines.extend(problems.iter().map(|problem| format!("Problem: {problem}")));
    let data = json!({
        "source": status.plan.as_ref().map(|it| &it.servers),
        "timeMs": (survey.time_ms > 0).then_some(survey.time_ms),
        "topics": survey.topics, "groups": survey.groups, "notes": survey.notes, "problems": problems,
    });
    print(format, &lines.join("\n"), &data)?;
    if problems.is_empty() { Ok(()) } else { Err(Failure::Reported(Blame::Refused)) }
}

async fn accept(target: &Admin, format: Format) -> Outcome {
    let accepted = mirror::accept(target).await?;
    let mut lines = Vec::from_iter(accepted.iter().map(|it| format!("Accepted: {it}.")));
    lines.extend(accepted.is_empty().then(|| "There is nothing to accept.".to_owned()));
    print(format, &lines.join("\n"), &json!({"accepted": accepted}))
}

async fn verify(target: &Admin, parsed: &Parsed, format: Format) -> Outcome {
    let plan = running(target).await?;
    let mut it =
        mirror::verify(Clusters { source: &source(parsed, &plan).await?, target }, &plan, &note)
            .await?;
    let mut lines = vec![format!(
        "{} in {}, and the offsets of {}. The lag is {}.",
        counted(it.records, "record"),
        counted(it.topics as u64, "topic"),
        counted(it.groups as u64, "group"),
        it.lag
    )];
    if it.compacted > 0 {
        lines.push(format!("Compaction has changed {} of the batches on one side.", it.compacted));
    }
    let mut versions = None;
    if let Some(registry) = registry(parsed, &plan)? {
        let schemas = mirror::verify_schemas(&registry, target, &note).await?;
        lines.push(format!("Compared {} of schemas.", counted(schemas.versions as u64, "version")));
        it.differences.extend(schemas.differences());
        versions = Some(schemas.versions);
    }
    let verdict = if it.differences.is_empty() {
        "The same in both clusters: "
    } else {
        "The clusters differ. Compared "
    };
    lines[0].insert_str(0, verdict);
    lines.extend(it.differences.iter().map(|text| format!("Difference: {text}")));
    let mut data = json!({"topics": it.topics, "records": it.records, "compacted": it.compacted, "lag": it.lag, "groups": it.groups, "differences": it.differences});
    if let Some(versions) = versions {
        data["schemaVersions"] = versions.into();
    }
    print(format, &lines.join("\n"), &data)?;
    if it.differences.is_empty() { Ok(()) } else { Err(Failure::Reported(Blame::Refused)) }
}

async fn switch(target: &Admin, parsed: &Parsed, format: Format) -> Outcome {
    let names = |option| parsed.values(option).map(str::to_owned).collect();
    let scope = match (parsed.has("group"), parsed.has("topic"), parsed.has("all")) {
        (true, false, false) => Scope::Groups(names("group")),
        (false, true, false) => Scope::Topics(names("topic")),
        (false, false, true) => Scope::All,
        _ => return Err(Failure::usage("switch needs one of --group, --topic and --all.")),
    };
    let duration = |option, default| {
        let ms = duration_ms(parsed.value(option)?.unwrap_or(default));
        let invalid = || Failure::usage(format!("--{option} takes a time such as 10s or 5m."));
        ms.map(|ms| Duration::from_millis(ms.unsigned_abs())).ok_or_else(invalid)
    };
    let is_fenced = !["no-fence", "group", "force"].into_iter().any(|name| parsed.has(name));
    if parsed.has("fence") && !is_fenced {
        return Err(Failure::usage(
            "--fence needs --topic or --all, and cannot be used with --force.",
        ));
    }
    // Consumers that still run commit every five seconds by default.
    let quiet = duration("quiet-time", if is_fenced { "10s" } else { "3s" })?;
    let timeout = duration("timeout", "5m")?;
    let is_forced = parsed.has("force");
    let (source, registry) = match is_forced || mirror::is_switch_ending(target).await? {
        true => (None, None),
        false => {
            let plan = running(target).await?;
            (Some(source(parsed, &plan).await?), registry(parsed, &plan)?)
        }
    };
    if !matches!(scope, Scope::Groups(_)) {
        complain!("{WAY_BACK}");
    }
    let options = SwitchOptions { scope, quiet, timeout, is_fenced };
    if parsed.has("dry-run") {
        return preview(target, source.as_ref(), registry.as_ref(), &options, format).await;
    }
    let it =
        mirror::switch_with(target, source.as_ref(), registry.as_ref(), &options, &note).await?;
    let topics = counted(it.topics.len() as u64, "topic");
    let (mut text, groups) = match options.scope {
        Scope::Groups(groups) => {
            (format!("Switched {}.", counted(groups.len() as u64, "group")), groups)
        }
        Scope::Topics(_) => (format!("Switched {topics}."), Vec::new()),
        Scope::All => (format!("Switched {topics}. The mirror has ended."), Vec::new()),
    };
    if it.aborted > 0 {
        text += &format!(" Aborted {}.", counted(it.aborted as u64, "open transaction"));
    }
    if is_fenced && source.is_some() {
        text += " The source goes on refusing their records.";
    }
    text += " Point the clients at this cluster.";
    if source.is_none() && !is_forced {
        complain!("This run ended an interrupted switch, and did not check the source's fence.");
    } else if parsed.has("all") && !is_fenced {
        complain!(
            "The source has no fence. Nothing copies or reports the records that it gets from now on."
        );
    }
    if is_forced && groups.is_empty() {
        complain!(
            "Partitions are copied independently, so the last transactions can lack records in some of them."
        );
    }
    text.extend(it.losses.iter().map(|loss| format!("\nIncomplete: {loss}.")));
    print(
        format,
        &text,
        &json!({"topics": it.topics, "groups": groups, "aborted": it.aborted, "losses": it.losses}),
    )?;
    if it.losses.is_empty() { Ok(()) } else { Err(Failure::Code(INCOMPLETE)) }
}

async fn preview(
    target: &Admin,
    source: Option<&Admin>,
    registry: Option<&OtherRegistry>,
    options: &SwitchOptions,
    format: Format,
) -> Outcome {
    let (topics, problems) =
        mirror::preview_switch(target, source, registry, options, &note).await?;
    let (groups, noun) = match &options.scope {
        Scope::Groups(groups) => (&groups[..], "group"),
        Scope::Topics(_) | Scope::All => (&[][..], "topic"),
    };
    let names = [&topics, groups].concat();
    let waits = Vec::from_iter(problems.into_iter().map(|it| it.text));
    let mut lines = vec![format!("Would switch {}.", counted(names.len() as u64, noun))];
    lines.extend(names.iter().map(|name| format!("  {name}")));
    lines.extend(waits.iter().map(|text| format!("It would wait, because of this: {text}")));
    if source.is_none() {
        lines.push("What is not copied would be lost.".to_owned());
    }
    print(
        format,
        &lines.join("\n"),
        &json!({"topics": topics, "groups": groups, "waitsFor": waits}),
    )
}
