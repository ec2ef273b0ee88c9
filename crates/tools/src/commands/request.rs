//! What all verbs do alike: connect, show a plan, ask before they destroy, and report.

use std::io::IsTerminal as _;

use kalda_client::admin::{Operation as Right, ResourceKind};
use kalda_client::{Admin, Client};
use kalda_operations::access::stored_acls;
use kalda_operations::{Actor, Done, Effect, Named, Operation, Plan, Preview, Verdict};
use serde_json::{Value, json};

use super::restore::INCOMPLETE;
use crate::connect::{block_on, responding_client};
use crate::failure::{Failure, Outcome};
use crate::options::{BOOTSTRAP_SERVER, Format, Parsed};
use crate::output::{complain, is_agreed};
use crate::words::quoted;

pub(super) struct Request {
    pub(super) parsed: Parsed,
    /// The names after the verb, as many as it takes.
    pub(super) words: Vec<String>,
    pub(super) read_log_dirs: super::ReadLogDirs,
}

impl Request {
    pub(super) fn name(&self) -> &str {
        self.words.first().map_or("", |it| it)
    }

    /// The topic with this name, or the one that `--id` names.
    pub(super) fn topic(&self, name: &str) -> Outcome<Named> {
        Ok(Named { name: name.to_owned(), id: self.parsed.value("id")?.map(str::to_owned) })
    }

    pub(super) fn is_dry_run(&self) -> bool {
        self.parsed.has("dry-run")
    }

    /// Runs work with a client whose cluster has responded.
    pub(super) fn connected<T>(&self, work: impl AsyncFnOnce(&Client) -> Outcome<T>) -> Outcome<T> {
        block_on(async { work(&responding_client(&self.parsed, "kalda").await?).await })
    }

    pub(super) fn require_authorizer(&self) -> Outcome {
        self.connected(async |client| Ok(stored_acls(&client.admin()).await.map(drop)?))
    }

    /// Plans an operation, shows or applies it, and reports.
    pub(super) fn operate(&self, operation: impl Into<Operation>) -> Outcome {
        let operation = operation.into();
        self.connected(async |client| {
            let actor = self.actor(client)?;
            self.carry_out(&actor, actor.plan(operation).await?).await
        })
    }

    pub(super) fn actor(&self, client: &Client) -> Outcome<Actor> {
        Ok(Actor { client: client.clone(), user: super::users::own_user(&self.parsed)? })
    }

    /// Shows or applies a plan, and reports.
    pub(super) async fn carry_out(&self, actor: &Actor, plan: Plan) -> Outcome {
        if self.is_dry_run() {
            self.show(&plan)?;
            return end(&plan.preview.unseen);
        }
        self.report_done(self.apply(actor, plan).await?)
    }

    /// Shows a plan on a dry run. Fails if the user lacks a right.
    pub(super) fn show(&self, Plan { preview, verdict, .. }: &Plan) -> Outcome {
        self.rehearse(preview)?;
        for Effect { verbs, what, data } in &preview.effects {
            let mut data = data.clone();
            data["plan"] = json!({ "verdict": verdict, "targets": preview.targets, "losses": preview.losses, "undo": preview.undo });
            self.report(*verbs, what, data)?;
        }
        Ok(())
    }

    /// The part of [`Self::show`] that goes to the standard error.
    pub(super) fn rehearse(&self, preview: &Preview) -> Outcome {
        if !preview.missing_rights.is_empty() {
            return Err(Failure::Message(preview.missing_rights.join("\n")));
        }
        describe(preview);
        Ok(())
    }

    /// Applies a plan, with the consent that its verdict needs.
    pub(super) async fn apply(&self, actor: &Actor, plan: Plan) -> Outcome<Done> {
        if self.will_ask() && matches!(plan.verdict, Verdict::Destructive | Verdict::NeedsConsent) {
            describe(&plan.preview);
            let effects = &plan.preview.effects;
            let what = Vec::from_iter(effects.iter().map(|effect| effect.what.as_str())).join(", ");
            let (first, rest) =
                effects.first().map_or("change", |effect| effect.verbs[1]).split_at(1);
            self.confirm(&format!("{}{rest} {what}", first.to_uppercase()))?;
            return Ok(actor.apply(plan.operation, &plan.id).await?);
        }
        // A script cannot be asked, and nothing brings these records back.
        if plan.verdict == Verdict::NeedsConsent && !self.parsed.has("yes") {
            return Err(Failure::Message(format!(
                "{} To accept that, add --yes.",
                plan.preview.losses.join(" ")
            )));
        }
        plan.preview.notes.iter().for_each(|note| complain!("{note}"));
        Ok(actor.apply_at_once(plan).await?)
    }

    pub(super) fn report_done(&self, Done { effects, notes, lacks, failure, .. }: Done) -> Outcome {
        for Effect { verbs, what, data } in effects {
            self.report(verbs, &what, data)?;
        }
        notes.iter().for_each(|note| complain!("{note}"));
        failure.map_or_else(|| end(&lacks), |error| Err(error.into()))
    }

    /// Fails a dry run if the user lacks a right. Brokers have no other way to try most changes.
    pub(super) async fn check_right(
        &self,
        admin: &Admin,
        operation: Right,
        (kind, name): (ResourceKind, &str),
    ) -> Outcome {
        if self.is_dry_run() && !admin.allowed_operations(kind, name).await?.contains(&operation) {
            let resource = format!("{} {name}", kind.name().to_lowercase());
            return Err(Failure::Message(format!(
                "This needs the right {operation:?} on the {}.",
                resource.trim_end()
            )));
        }
        Ok(())
    }

    fn servers(&self) -> &str {
        self.parsed.values(BOOTSTRAP_SERVER.0).next().unwrap_or_default()
    }

    pub(super) fn will_ask(&self) -> bool {
        !self.is_dry_run() && !self.parsed.has("yes") && std::io::stdin().is_terminal()
    }

    /// Asks a person before something is destroyed. The question names the cluster, which a profile may have chosen.
    pub(super) fn confirm(&self, what: &str) -> Outcome {
        if self.will_ask() && !is_agreed(&format!("{what} at {}?", self.servers()))? {
            return Err(Failure::Message("Nothing has changed.".to_owned()));
        }
        Ok(())
    }

    /// Reports a change, or the one that a dry run has left out. `verbs` is like `["Created", "create"]`.
    pub(super) fn report(
        &self,
        [done, planned]: [&str; 2],
        what: &str,
        mut data: Value,
    ) -> Outcome {
        data["dryRun"] = self.is_dry_run().into();
        let text = match self.is_dry_run() {
            true => format!("Would {planned} {what}."),
            false => format!("{done} {what}."),
        };
        crate::report::print(Format::of(&self.parsed)?, &text, &data)
    }
}

fn describe(preview: &Preview) {
    preview.losses.iter().chain(&preview.notes).for_each(|line| complain!("{line}"));
    // More would bury the rest. `kalda changes` has them all afterwards.
    if let [command] = &preview.undo[..] {
        complain!(
            "To undo it: kalda {}",
            Vec::from_iter(command.iter().map(|word| quoted(word))).join(" ")
        );
    }
}

/// Names what a result lacks, and fails with the exit code for that.
pub(super) fn end(lacks: &[String]) -> Outcome {
    lacks.iter().for_each(|lack| complain!("Incomplete: {lack}."));
    if lacks.is_empty() { Ok(()) } else { Err(Failure::Code(INCOMPLETE)) }
}

/// The error for a name that is not among the known ones.
pub(super) fn unknown<'a>(kind: &str, name: &str, known: impl Iterator<Item = &'a str>) -> Failure {
    kalda_operations::names::unknown(kind, name, known).into()
}
