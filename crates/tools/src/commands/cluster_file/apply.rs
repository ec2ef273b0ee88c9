//! `apply`: makes a cluster what its file says. It checks the whole plan and shows it before the first
//! change. After an interruption, the same command does the rest.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;

use kalda_client::Admin;
use kalda_operations::{Actor, Error, Operation, Verdict};
use ring::digest::{Context, SHA256};

use super::current::Current;
use super::document::unknown;
use super::files::load;
use super::perform::Passwords;
use super::plan::{Consent, DELETABLE, Plan};
use super::state::{Password, Subject, Wanted, is_temporary};
use super::{check, read};
use crate::columns::visible;
use crate::commands::args::{flag, formats, operands, option, yes};
use crate::commands::users::password_in;
use crate::commands::{Command, Request};
use crate::connect::{admin_client, block_on};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::{Format, Parsed};
use crate::output::{complain, print_line};

pub(in crate::commands) fn command() -> Command {
    Command::of_cluster("apply", "Creates and changes topics, settings, users, quotas and ACLs as a YAML file says.", run)
        .notes("`kalda export-config` writes such a file.")
        .example("apply -f cluster.yaml --dry-run")
        .args([
            option("file", "FILE", "A file or a directory, also with Strimzi's KafkaTopic and KafkaUser; may be repeated. - is the standard input.").short('f').required(true),
            flag("dry-run", "Check and show the changes, and make none."),
            option("expect", "ID", "Only apply the plan with this id, which --dry-run has printed."),
            option("delete", "KINDS", "Delete what the file does not have: topics, configs, users, quotas, acls or topic-rules, with commas between them, or all."),
            flag("set-passwords", "Also set the passwords of users that exist."),
            yes(),
            operands("FILE").required(false).hide(true),
        ])
        .args(formats())
}

const STALE: &str = "The cluster, the file or the options have changed since the plan was made. Make a new one with --dry-run.";

fn run(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let consent = Consent {
        deletes: listed(parsed, "delete", &DELETABLE)?,
        sets_passwords: parsed.has("set-passwords"),
    };
    // A shell turns `-f *.yaml` into several words.
    let documents = load(parsed.values("file").chain(request.words.iter().map(String::as_str)))?;
    let wanted = read::read(&documents)?;
    wanted.left_out.iter().for_each(|note| complain!("{}", visible(note)));
    let actor = request.actor(&admin_client(parsed, "kalda-apply")?)?;
    block_on(apply(&actor, &wanted, &consent, parsed))
}

/// The words of an option that takes some of `known`, or `all`.
pub(super) fn listed(
    parsed: &Parsed,
    option: &str,
    known: &[&'static str],
) -> Outcome<BTreeSet<&'static str>> {
    let mut all = BTreeSet::new();
    for word in parsed.values(option).flat_map(|words| words.split(',')).map(str::trim) {
        if word != "all" && !known.contains(&word) {
            return Err(Failure::usage(format!("--{option}: {}", unknown(word, known))));
        }
        all.extend(known.iter().copied().filter(|it| word == "all" || word == *it));
    }
    Ok(all)
}

async fn apply(actor: &Actor, wanted: &Wanted, consent: &Consent, parsed: &Parsed) -> Outcome {
    let (admin, format) = (&actor.client.admin(), Format::of(parsed)?);
    let (current, plan, id) = compare(admin, wanted, consent).await?;
    if parsed.value("expect")?.is_some_and(|expected| expected != id) {
        return Err(refusal(&[STALE.to_owned()]));
    }
    let mut problems = check::problems(&plan, &current, wanted, actor.user.as_deref()).await?;
    let losses = if problems.is_empty() {
        losses(actor, (&current, wanted, &plan), &mut problems).await?
    } else {
        Vec::new()
    };
    // A review needs no secrets.
    let passwords = match parsed.has("dry-run") {
        true => Passwords::new(),
        false => passwords(&plan, wanted, &mut problems),
    };
    if !problems.is_empty() {
        return Err(refusal(&problems));
    }
    let shown = match format {
        Format::Text => plan.text(),
        Format::Data(encoding) => encoding.text(&plan.data(&id)),
    };
    match print_line(shown.trim_end()) {
        // A closed pipe counts as a success elsewhere.
        Err(error) if !parsed.has("dry-run") => return Err(refusal(&[error.to_string()])),
        printed => printed?,
    }
    let say = |line: &str| if format == Format::Text { print_line(line) } else { Ok(()) };
    if plan.changes.is_empty() {
        return Ok(());
    }
    if !parsed.has("yes") && !parsed.has("expect") {
        losses.iter().for_each(|loss| complain!("{}", visible(loss)));
        if !losses.is_empty() && !parsed.has("dry-run") && !std::io::stdin().is_terminal() {
            return Err(refusal(&["To accept that, add --yes or --expect.".to_owned()]));
        }
    }
    if parsed.has("dry-run") {
        return Ok(say(&format!("To apply exactly this, replace --dry-run with --expect {id}"))?);
    }
    if std::io::stdin().is_terminal() && !parsed.has("yes") && !parsed.has("expect") {
        confirm()?;
        if compare(admin, wanted, consent).await?.2 != id {
            return Err(refusal(&[STALE.to_owned()]));
        }
    }
    if let Err((subject, error)) = current.perform(actor, &plan, &passwords).await {
        complain!("{}", visible(&wanted.locate(subject, &error.to_string())));
        complain!("A part of the plan may be applied. --dry-run shows the rest.");
        return Err(Failure::Reported(if let Error::Cluster(error) = &error {
            Blame::of(error)
        } else {
            Blame::Refused
        }));
    }
    Ok(say("Applied.")?)
}

/// The plan with its id, which depends on the changes and on the state that they were made for.
async fn compare(
    admin: &Admin,
    wanted: &Wanted,
    consent: &Consent,
) -> Outcome<(Current, Plan, String)> {
    let current = Current::read(admin, &wanted.sections, &|it| wanted.manages(&it.name)).await?;
    let plan = Plan::new(&current.state, wanted, consent);
    let mut hash = Context::new(&SHA256);
    hash.update(format!("{}\n{}\n", current.cluster_id, plan.text()).as_bytes());
    for (subject, settings) in &current.state {
        for (key, value) in settings.iter().filter(|(key, _)| !is_temporary(key)) {
            hash.update(format!("{subject} {key}={value}\n").as_bytes());
        }
        match subject {
            Subject::Topic(name) => hash.update(current.topics[name].id.to_string().as_bytes()),
            Subject::Acl(..) => hash.update(subject.to_string().as_bytes()),
            _ => {}
        }
    }
    let id = hex::encode(&hash.finish().as_ref()[..8]);
    Ok((current, plan, id))
}

/// Plans the operations that can destroy records. Returns their side effects, and adds their refusals to the `problems`.
async fn losses(
    actor: &Actor,
    (current, wanted, plan): (&Current, &Wanted, &Plan),
    problems: &mut Vec<String>,
) -> Outcome<Vec<String>> {
    let mut all = Vec::new();
    for (change, operation) in current.operations(plan, &Passwords::new()) {
        let can_destroy = match &operation {
            Operation::Alter(alter) => alter.can_destroy(),
            other => matches!(other, Operation::DeleteTopics(_)),
        };
        if !can_destroy {
            continue;
        }
        match actor.plan(operation).await {
            Err(Error::Cluster(error)) if error.is_retriable() => return Err(error.into()),
            Err(error) => problems.push(wanted.locate(&change.subject, &error.to_string())),
            Ok(planned) => {
                problems.extend(
                    planned
                        .preview
                        .missing_rights
                        .iter()
                        .map(|why| wanted.locate(&change.subject, why)),
                );
                all.extend(
                    planned
                        .preview
                        .losses
                        .into_iter()
                        .filter(|_| planned.verdict == Verdict::NeedsConsent),
                );
            }
        }
    }
    Ok(all)
}

fn passwords(plan: &Plan, wanted: &Wanted, problems: &mut Vec<String>) -> Passwords {
    let mut all = Passwords::new();
    for change in plan.changes.iter().filter(|it| it.edits.values().any(|it| it.to.is_some())) {
        let Subject::User(name) = &change.subject else { continue };
        let password = match wanted.passwords.get(name) {
            None => Err("password-env or password-file is missing".to_owned()),
            Some(Password::File(path)) => password_in(path),
            Some(Password::Variable(name)) => {
                let value = std::env::var(name).ok().filter(|value| !value.is_empty());
                value.ok_or_else(|| format!("set the variable {name} to the password"))
            }
        };
        match password {
            Ok(password) => all.extend([(name.clone(), password)]),
            Err(why) => problems.push(wanted.locate(&change.subject, &why)),
        }
    }
    all
}

fn confirm() -> Outcome {
    if crate::output::is_agreed("Apply these changes?")? { Ok(()) } else { Err(refusal(&[])) }
}

fn refusal(problems: &[String]) -> Failure {
    problems.iter().for_each(|problem| complain!("{}", visible(problem)));
    complain!("Nothing was changed.");
    Failure::Reported(Blame::Refused)
}
