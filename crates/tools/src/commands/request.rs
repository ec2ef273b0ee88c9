//! What all verbs do alike: connect, ask before they destroy, and report.

use std::io::IsTerminal as _;

use kalda_client::admin::{Operation, ResourceKind};
use kalda_client::{Admin, Client, Error, ErrorCode};
use serde_json::Value;

use crate::connect::{block_on, responding_client};
use crate::failure::{Failure, Outcome};
use crate::options::{BOOTSTRAP_SERVER, Format, Parsed};
use crate::output::is_agreed;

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

    pub(super) fn is_dry_run(&self) -> bool {
        self.parsed.has("dry-run")
    }

    /// Runs work with a client whose cluster has responded.
    pub(super) fn connected<T>(&self, work: impl AsyncFnOnce(&Client) -> Outcome<T>) -> Outcome<T> {
        block_on(async { work(&responding_client(&self.parsed, "kalda").await?).await })
    }

    pub(super) fn require_authorizer(&self) -> Outcome {
        let acls = self
            .connected(async |client| Ok(kalda_operations::users::acls(&client.admin()).await?));
        match acls {
            Ok(None) => Err(Failure::Message(
                "The cluster has no authorizer, so it has no ACLs. `kalda start --secure` starts one that has.".to_owned(),
            )),
            // A user may have the right to change ACLs, but not to list them.
            Ok(Some(_)) | Err(Failure::Client(Error::Api { code: ErrorCode::ClusterAuthorizationFailed, .. })) => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    /// Fails a dry run if the user lacks a right. Brokers have no other way to try most changes.
    pub(super) async fn check_right(
        &self,
        admin: &Admin,
        operation: Operation,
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

/// The error for a name that is not among the known ones.
pub(super) fn unknown<'a>(kind: &str, name: &str, known: impl Iterator<Item = &'a str>) -> Failure {
    Failure::Message(match crate::options::nearest(name, known) {
        Some(near) => format!("There is no {kind} {name}; did you mean {near}?"),
        None => format!("There is no {kind} {name}. `kalda {kind} list` shows them."),
    })
}
