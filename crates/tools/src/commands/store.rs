//! `store`, which Kafka does not have: checks the object store of tiered and diskless topics, and recovers them from it.

use std::io::IsTerminal as _;

use kalda_client::{Admin, BrokerId};
use kalda_extensions::calls::store::{Finding, Kind, StoredPartition, Task};
use kalda_extensions::state::store::RECOVERY;
use kalda_moves::store::{self, Recovery, RecoveryOptions, Status};
use serde_json::{Value, json};

use super::args::{dry_run, flag, formats, number, option, yes};
use super::{Command, Request};
use crate::commands::backup::{exclude, selection};
use crate::commands::restore::{INCOMPLETE, settings};
use crate::connect::{admin_client, block_on};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::{Format, Parsed};
use crate::output::{complain, is_agreed};
use crate::progress;
use crate::report::{counted, print, time};
use crate::table::render;

pub(super) fn command() -> Command {
    let consent = || yes().help("Do not ask before the cluster takes the store.");
    let broker =
        || number("broker", "ID", "The broker that does the work. The default is the first.");
    let status = Command::of_cluster(
        "status",
        "Shows whether each broker sees the cluster's store.",
        |it| run(it, Session::status),
    );
    let verbs = [
        Command::of_cluster("check", "Compares the store with the cluster.", |it| {
            run(it, Session::check)
        })
        .args([flag("remove-orphans", "Delete the objects that nothing names.")]),
        Command::of_cluster("recover", "Brings back the topics that only the store has.", |it| {
            run(it, Session::recover)
        })
        .args([
            option("topic", "PATTERN", "Only these topics, by name or id. Can be repeated."),
            exclude(),
            option("config", "NAME=VALUE", "A setting for all topics. Can be repeated."),
            dry_run().help("List the topics and their records, and change nothing."),
            consent(),
        ]),
        Command::of_cluster(
            "repair",
            "Lists the segments again that __remote_log_metadata has lost.",
            |it| run(it, Session::repair),
        ),
        Command::of_cluster("claim", "Makes this cluster the only owner of the store.", |it| {
            run(it, Session::claim)
        })
        .args([consent()]),
    ];
    Command::noun("store", "Works on the object store of tiered and diskless topics.")
        .example("store check")
        .verbs([status.args(formats())])
        .verbs(verbs.map(|it| it.args([broker()]).args(formats())))
}

/// A command with its connection.
struct Session {
    admin: Admin,
    broker: BrokerId,
    parsed: Parsed,
    format: Format,
}

fn run(request: &Request, verb: impl AsyncFnOnce(&Session) -> Outcome) -> Outcome {
    let parsed = &request.parsed;
    let format = Format::of(parsed)?;
    block_on(async {
        let admin = admin_client(parsed, "kalda-store")?.admin();
        let (wanted, nodes) = (parsed.number("broker")?.map(BrokerId), admin.nodes().await?);
        let broker = nodes.iter().map(|it| it.id).find(|id| wanted.is_none_or(|it| it == *id));
        let broker = broker.ok_or_else(|| Failure::usage("--broker names no broker that runs."))?;
        let session = Session { admin, broker, parsed: parsed.clone(), format };
        verb(&session).await
    })
}

impl Session {
    async fn status(&self) -> Outcome {
        self.show(&store::status(&self.admin).await?)
    }

    async fn claim(&self) -> Outcome {
        confirm_claim(&self.parsed)?;
        self.show(&store::claim(&self.admin, self.broker).await?)
    }

    fn show(&self, all: &[Status]) -> Outcome {
        let line = |it: &Status| match (&it.problem, &it.place) {
            (Some(problem), _) => format!("Problem: {problem}."),
            (None, place) => {
                format!("Broker {} may use {}.", it.broker, place.as_deref().unwrap_or_default())
            }
        };
        let data = all
            .iter()
            .map(|it| json!({"broker": it.broker.0, "place": it.place, "problem": it.problem}));
        print(self.format, &Vec::from_iter(all.iter().map(line)).join("\n"), &data.collect())?;
        verdict(all.iter().all(|it| it.problem.is_none()))
    }

    async fn work(&self, task: Task) -> Outcome<Vec<Finding>> {
        let counter = progress::counter("objects");
        Ok(store::run(&self.admin, self.broker, task, &|seen| counter.set_position(seen)).await?)
    }

    async fn check(&self) -> Outcome {
        let mut problems: Vec<_> =
            store::status(&self.admin).await?.into_iter().filter_map(|it| it.problem).collect();
        let task =
            if self.parsed.has("remove-orphans") { Task::RemoveOrphans } else { Task::Check };
        let (mut rows, mut details, mut objects, mut has_lost) =
            (Vec::new(), Vec::new(), Vec::new(), false);
        for finding in self.work(task).await? {
            match finding {
                Finding::Objects { kind, count, bytes, examples } => {
                    let name = json!(kind).as_str().unwrap_or_default().to_owned();
                    rows.push(vec![
                        name.clone(),
                        count.to_string(),
                        bytes.to_string(),
                        meaning(kind).to_owned(),
                    ]);
                    if !matches!(kind, Kind::Used | Kind::Waiting) {
                        details.extend(
                            examples.iter().map(|key| format!("{name}: {}", key.escape_debug())),
                        );
                    }
                    has_lost |= kind == Kind::Lost;
                    objects.push(
                        json!({"kind": kind, "count": count, "bytes": bytes, "examples": examples}),
                    );
                }
                Finding::Problem(problem) => problems.push(problem),
                _ => {}
            }
        }
        let table = match rows.is_empty() {
            true => "No object was found.".to_owned(),
            false => render(&["KIND", "OBJECTS", "BYTES", "MEANING"], &rows).trim_end().to_owned(),
        };
        let lines =
            [vec![table], details, problems.iter().map(|it| format!("Problem: {it}.")).collect()];
        print(
            self.format,
            &lines.concat().join("\n"),
            &json!({"objects": objects, "problems": problems}),
        )?;
        verdict(problems.is_empty() && !has_lost)
    }

    async fn repair(&self) -> Outcome {
        let (mut lines, mut partitions, mut problems) = (Vec::new(), Vec::new(), Vec::new());
        for finding in self.work(Task::Repair).await? {
            match finding {
                Finding::Partition(it) => {
                    let lost = if it.missing > 0 {
                        format!(", except {} that the store lacks", it.missing)
                    } else {
                        String::new()
                    };
                    lines.push(format!(
                        "{}-{}: the offsets {} to {} are listed again{lost}.",
                        it.topic,
                        it.partition,
                        it.start,
                        it.end - 1
                    ));
                    partitions.push(it);
                }
                Finding::Problem(problem) => problems.push(problem),
                _ => {}
            }
        }
        lines.extend(problems.iter().map(|it| format!("Problem: {it}.")));
        let text = if lines.is_empty() {
            "No tiered topic lacks a segment.".to_owned()
        } else {
            lines.join("\n")
        };
        print(self.format, &text, &json!({"partitions": partitions, "problems": problems}))?;
        verdict(problems.is_empty() && partitions.iter().all(|it| it.missing == 0))
    }

    async fn recover(&self) -> Outcome {
        let options = RecoveryOptions {
            selection: selection(&self.parsed)?,
            settings: settings(&self.parsed)?,
        };
        let counter = progress::counter("objects");
        let seen = |seen| counter.set_position(seen);
        let notes = |note: String| counter.suspend(|| complain!("{note}"));
        let plan = Recovery::plan(&self.admin, self.broker, &options, &seen, &notes).await;
        counter.finish_and_clear();
        let (plan, is_dry) = (plan?, self.parsed.has("dry-run"));
        if plan.topics.is_empty() {
            plan.problems.iter().for_each(|problem| complain!("Problem: {problem}."));
            return Err(Failure::Message(
                "The store has no such topic that this cluster lacks.".to_owned(),
            ));
        }
        if !is_dry {
            plan.refusal.iter().try_for_each(|_| confirm_claim(&self.parsed))?;
            plan.perform(&self.admin).await?;
        }
        print(
            self.format,
            &report(&plan, if is_dry { "Would recover" } else { "Recovered" }),
            &data(&plan),
        )?;
        complain!(
            "If you have a backup, `kalda restore --recover` adds its later records and the groups. Keep producers away until then."
        );
        complain!(
            "Restart the producers of the lost cluster: one that still retries a batch can store it twice."
        );
        let is_whole = plan.problems.is_empty()
            && plan.partitions.iter().all(|it| it.missing == 0 && !it.has_undecided);
        if is_whole { Ok(()) } else { Err(Failure::Code(INCOMPLETE)) }
    }
}

pub(crate) fn confirm_claim(parsed: &Parsed) -> Outcome {
    let question = "Make this cluster the only owner of the store? Any other cluster that uses it stops writing there.";
    if parsed.has("yes") || !std::io::stdin().is_terminal() || is_agreed(question)? {
        return Ok(());
    }
    complain!("Nothing was changed.");
    Err(Failure::Reported(Blame::Refused))
}

fn verdict(is_fine: bool) -> Outcome {
    if is_fine { Ok(()) } else { Err(Failure::Code(1)) }
}

fn meaning(kind: Kind) -> &'static str {
    match kind {
        Kind::Used => "the cluster needs them",
        Kind::Waiting => "the cluster will delete them",
        Kind::Lost => "the cluster needs them, and the store lacks them",
        Kind::Orphan => "nothing names them; --remove-orphans deletes them",
        Kind::Removed => "nothing named them",
        Kind::Unlisted => "they may be the only copy; see `kalda store repair` and `recover`",
        Kind::Foreign => "they belong to no topic of this cluster, and stay",
    }
}

fn report(plan: &Recovery, verb: &str) -> String {
    let row = |it: &StoredPartition| {
        let newest = it.newest_ms.filter(|ms| *ms >= 0).map_or("-".to_owned(), time);
        vec![
            it.topic.clone(),
            it.partition.to_string(),
            it.start.to_string(),
            it.end.to_string(),
            newest,
            it.missing.to_string(),
        ]
    };
    let header = ["TOPIC", "PARTITION", "START", "END", "NEWEST-RECORD", "MISSING"];
    let mut lines = vec![
        render(&header, &Vec::from_iter(plan.partitions.iter().map(row))).trim_end().to_owned(),
    ];
    for (topic, _) in &plan.topics {
        let settings = topic
            .configs
            .iter()
            .filter(|it| it.0 != RECOVERY)
            .map(|(name, value)| format!("{name}={value}"));
        lines.push(format!("Settings of {}: {}", topic.name, Vec::from_iter(settings).join(", ")));
    }
    let undecided: Vec<_> = plan
        .partitions
        .iter()
        .filter(|it| it.has_undecided)
        .map(|it| format!("{}-{}", it.topic, it.partition))
        .collect();
    if !undecided.is_empty() {
        lines.push(format!(
            "Transactions without a marker in the store count as aborted; isolation.level=read_uncommitted shows their records: {}.",
            undecided.join(", ")
        ));
    }
    lines.extend(plan.problems.iter().map(|it| format!("Problem: {it}.")));
    lines.push(format!(
        "{verb} {}. The store has no records from END on.",
        counted(plan.topics.len() as u64, "topic")
    ));
    lines.join("\n")
}

fn data(plan: &Recovery) -> Value {
    let topics = plan.topics.iter().map(|(topic, id)| {
        let mut settings = topic.configs.clone();
        settings.remove(RECOVERY);
        json!({"name": topic.name, "id": id, "settings": settings})
    });
    json!({"topics": Vec::from_iter(topics), "partitions": plan.partitions, "problems": plan.problems})
}
