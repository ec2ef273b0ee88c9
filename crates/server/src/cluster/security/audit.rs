//! The audit log: which client did what, and which rule decided.
//!
//! Denials are in the node's own log, in the format of Kafka's `kafka.authorizer.logger`, which people search for. Their
//! repetitions are summed up there. `audit.log.file` adds a file with each of them.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use kalda_env::{Clock, LogLimit};
use kalda_extensions::events::{Event, Kind, Subject, short};
use kalda_metadata::Image;
use kalda_model::WallMs;
use kalda_protocol::ApiKey;
use kalda_security::{Operation, ResourceKind, Verdict};
use parking_lot::Mutex;
use serde_json::json;

use crate::cluster::security::Caller;
use crate::config::BrokerConfig;
use crate::node::Node;

/// Its name among the loggers.
pub(crate) use crate::node::log_levels::AUDIT_LOGGER as LOGGER;

/// One decision.
#[derive(Clone, Copy)]
pub(super) struct Decided<'a> {
    pub(super) caller: &'a Caller,
    pub(super) api: ApiKey,
    pub(super) call: Option<&'static str>,
    pub(super) operation: Operation,
    pub(super) kind: ResourceKind,
    pub(super) name: &'a str,
    pub(super) verdict: Verdict<'a>,
}

impl fmt::Display for Decided<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Caller { principal, address, groups, .. } = self.caller;
        let effect = if self.verdict.is_allowed { "Allowed" } else { "Denied" };
        let (operation, kind, name) = (self.operation, title(self.kind), self.name.escape_debug());
        write!(
            f,
            "Principal = {principal} is {effect} operation = {operation} from host = {address} on resource = {kind}:LITERAL:{name} for request = {} with resourceRefCount = 1 based on rule {}",
            self.api.name(),
            self.verdict.rule
        )?;
        self.call.map_or(Ok(()), |call| write!(f, " in call {call}"))?;
        if !self.verdict.is_allowed && !groups.is_empty() {
            write!(f, " with groups {:?}", groups.names())?;
        }
        Ok(())
    }
}

impl Decided<'_> {
    /// The event for a denial.
    fn event(self, image: &Image) -> Event {
        let (name, operation) = (self.name, self.operation);
        let subject = match (self.kind, image.topics.by_name(name)) {
            (ResourceKind::Topic, Some(topic)) => Subject::topic(name, topic.id),
            (ResourceKind::Group, _) => Subject::Group(name.to_owned()),
            (ResourceKind::TransactionalId, _) => Subject::Transaction(name.to_owned()),
            _ => Subject::Cluster,
        };
        let is_producer = operation == Operation::Write && subject != Subject::Cluster;
        let kind = if is_producer { Kind::ProducerRefused } else { Kind::Denied };
        let right = format!("{operation} on {}:{}", title(self.kind), short(name));
        let text = format!("lacks the right {right} for {}", self.call.unwrap_or(self.api.name()));
        let topics = Vec::from_iter((self.kind == ResourceKind::Topic).then(|| short(name)));
        let event =
            Event { topics, ..Event::new(kind, subject, &right, &text) }.by(self.caller.actor());
        event.advising("`kalda acl explain` names the rule, and the ACL that would allow it.")
    }

    fn to_json(self, at: WallMs) -> String {
        let mut line = json!({
            "time_ms": at.0,
            "principal": self.caller.principal.to_string(),
            "host": self.caller.address.to_string(),
            "client_id": self.caller.client_id,
            "request": self.api.name(),
            "operation": self.operation.to_string(),
            "resource_type": title(self.kind),
            "resource": self.name,
            "allowed": self.verdict.is_allowed,
            "rule": self.verdict.rule.to_string(),
        });
        if let Some(call) = self.call {
            line["call"] = call.into();
        }
        if !self.verdict.is_allowed && !self.caller.groups.is_empty() {
            line["groups"] = self.caller.groups.names().into();
        }
        line.to_string()
    }
}

/// The name of a resource kind in Kafka's audit log, such as `TransactionalId`.
fn title(kind: ResourceKind) -> &'static str {
    match kind {
        ResourceKind::Topic => "Topic",
        ResourceKind::Group => "Group",
        ResourceKind::Cluster => "Cluster",
        ResourceKind::TransactionalId => "TransactionalId",
        ResourceKind::DelegationToken => "DelegationToken",
        ResourceKind::User => "User",
    }
}

/// What the file contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Recorded {
    Denials,
    /// Also changes of topics, groups, settings and rights. They are rare, so this costs nothing.
    Changes,
    All,
}

impl Recorded {
    /// Whether the file contains it when a client was allowed to do this.
    fn has(self, operation: Operation) -> bool {
        self == Self::All || (self == Self::Changes && is_change(operation))
    }
}

/// Whether the operation changes more than records and offsets.
fn is_change(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::Create
            | Operation::Delete
            | Operation::Alter
            | Operation::AlterConfigs
            | Operation::CreateTokens
    )
}

/// Where decisions are written.
#[derive(Debug)]
pub(super) struct AuditLog {
    file: Option<AuditFile>,
    /// Gets the denials. The log is opened first, so that a wrong setting stops the start before a directory is touched.
    pub(super) node: Option<Arc<Node>>,
}

#[derive(Debug)]
struct AuditFile {
    path: PathBuf,
    file: Mutex<File>,
    is_json: bool,
    recorded: Recorded,
    failures: LogLimit,
    clock: Arc<dyn Clock>,
}

impl AuditLog {
    /// Reads `audit.log.*`.
    ///
    /// # Errors
    /// The file cannot be opened. The text names the setting.
    pub(super) fn open(config: &BrokerConfig, clock: Arc<dyn Clock>) -> Result<Self, String> {
        const FILE: &str = "audit.log.file";
        let value = |name: &str| config.values.get(name).map_or("", |value| value.trim());
        let is_true = |name: &str| value(name).eq_ignore_ascii_case("true");
        let path = value(FILE);
        if path.is_empty() {
            return Ok(Self { file: None, node: None });
        }
        let file = open(Path::new(path));
        let file = file.map_err(|error| format!("{FILE}: {path} cannot be written: {error}"))?;
        let file = Some(AuditFile {
            path: path.into(),
            file: Mutex::new(file),
            is_json: value("audit.log.format") == "json",
            recorded: match (is_true("audit.log.successes"), is_true("audit.log.changes")) {
                (true, _) => Recorded::All,
                (false, true) => Recorded::Changes,
                (false, false) => Recorded::Denials,
            },
            failures: LogLimit::default(),
            clock,
        });
        Ok(Self { file, node: None })
    }

    /// Whether the log contains it when a client was allowed to do this.
    pub(super) fn has_successes(&self, operation: Operation) -> bool {
        self.file.as_ref().is_some_and(|file| file.recorded.has(operation))
            || tracing::enabled!(target: LOGGER, tracing::Level::DEBUG)
    }

    /// Whether the log contains everything that clients were allowed to do.
    pub(super) fn has_all(&self) -> bool {
        self.file.as_ref().is_some_and(|file| file.recorded == Recorded::All)
            || tracing::enabled!(target: LOGGER, tracing::Level::DEBUG)
    }

    /// Whether the file contains this change of a client, with or without an authorizer.
    pub(super) fn has_change(&self, operation: Operation) -> bool {
        self.file
            .as_ref()
            .is_some_and(|file| file.recorded != Recorded::Denials && is_change(operation))
    }

    pub(super) fn write(&self, decided: Decided<'_>) {
        let is_new = |node: &Arc<Node>| node.note(decided.event(&node.image()));
        if !decided.verdict.is_allowed && self.node.as_ref().is_none_or(is_new) {
            tracing::info!(target: LOGGER, "{decided}");
        } else {
            tracing::debug!(target: LOGGER, "{decided}");
        }
        // A node that acts for a user is in every file, because also denials then name that user.
        let is_always = !decided.verdict.is_allowed || decided.api == ApiKey::SaslAuthenticate;
        match &self.file {
            Some(file) if is_always || file.recorded.has(decided.operation) => {
                file.write(decided);
            }
            _ => {}
        }
    }
}

impl AuditFile {
    fn write(&self, decided: Decided<'_>) {
        let now_ms = self.clock.wall_ms();
        let line = match self.is_json {
            true => format!("{}\n", decided.to_json(now_ms)),
            false => format!("[{}] {decided}\n", now_ms.as_text()),
        };
        if let Err(error) = self.append(&line)
            && self.failures.due(self.clock.monotonic_ms()).is_some()
        {
            tracing::error!("the audit log {} cannot be written: {error}", self.path.display());
        }
    }

    /// Appends a line, to a new file if another program has moved or removed the old one (`logrotate`).
    fn append(&self, line: &str) -> io::Result<()> {
        let mut file = self.file.lock();
        let place = |metadata: std::fs::Metadata| (metadata.dev(), metadata.ino());
        if std::fs::metadata(&self.path).ok().map(place) != Some(place(file.metadata()?)) {
            match open(&self.path) {
                Ok(new) => *file = new,
                // Better in the old file than nowhere.
                Err(error) => return file.write_all(line.as_bytes()).and(Err(error)),
            }
        }
        // One call, so that lines of several threads do not mix.
        file.write_all(line.as_bytes())
    }
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moved_file_is_replaced_by_a_new_one() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("audit.log");
        let moved = home.path().join("audit.log.1");
        let audit = AuditFile {
            file: Mutex::new(open(&path).unwrap()),
            path: path.clone(),
            is_json: false,
            recorded: Recorded::Denials,
            failures: LogLimit::default(),
            clock: Arc::new(kalda_env::SystemClock::new()),
        };
        audit.append("a\n").unwrap();
        std::fs::rename(&path, &moved).unwrap();
        audit.append("b\n").unwrap();
        audit.append("c\n").unwrap();
        std::fs::remove_file(&path).unwrap();
        std::fs::create_dir(&path).unwrap();
        assert!(audit.append("d\n").is_err());
        std::fs::remove_dir(&path).unwrap();
        audit.append("e\n").unwrap();
        let content = [&moved, &path].map(|path| std::fs::read_to_string(path).unwrap());
        assert_eq!(content, ["a\n", "e\n"]);
    }
}
