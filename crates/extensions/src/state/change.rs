//! The history of changes: who changed what and when. Each entry is a setting of broker -1, so it is replicated with the
//! metadata, and Apache Kafka ignores it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The setting with which a broker sends an entry to the controller.
pub const NOTE: &str = "change";
/// The call that returns the [`History`].
pub const QUERY: &str = "changes";
/// How many entries of each [`Kind`] stay. So a job that creates topics all day cannot push out a change of rights.
pub const ENTRIES_MAX: usize = 200;
/// The longest text of an entry, and the most that its commands have together.
const BYTES_MAX: usize = 2000;

/// What a change is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A topic was created, resized, trimmed or deleted.
    Topics,
    /// The settings of a topic, a broker or a group, or quotas.
    Settings,
    /// ACLs and passwords.
    Access,
    /// The schema registry.
    Schemas,
    /// A tool moved or deleted the offsets of a group.
    Offsets,
}

/// The words of a command after `kalda`.
pub type Command = Vec<String>;

/// One change. It has no secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Change {
    /// What it is about.
    pub kind: Kind,
    /// What happened, such as `deleted the topic orders`.
    pub text: String,
    /// The commands that reverse it; empty if there are none.
    pub undo: Vec<Command>,
}

/// Who made a change, and when.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Author {
    /// The principal.
    pub user: String,
    /// The address of its client; empty for a node.
    pub address: String,
    /// Milliseconds since 1970.
    pub time_ms: i64,
}

/// A change with its author.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// Who and when.
    pub author: Author,
    /// What.
    pub change: Change,
}

/// The result of [`QUERY`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct History {
    /// The oldest is first.
    pub entries: Vec<Entry>,
    /// Whether all controllers and brokers record changes.
    pub is_recorded: bool,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 5] =
        [Self::Topics, Self::Settings, Self::Access, Self::Schemas, Self::Offsets];

    /// Its name for users, and in the names of its settings.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Topics => "topics",
            Self::Settings => "settings",
            Self::Access => "access",
            Self::Schemas => "schemas",
            Self::Offsets => "offsets",
        }
    }

    /// The name of the setting with an entry. The numbers order the entries of all kinds.
    #[must_use]
    pub fn setting(self, number: u64) -> String {
        format!("{NOTE}.{}.{number:020}", self.name())
    }

    /// The numbers and texts of the entries of this kind among the settings of broker -1, the oldest first.
    pub fn stored(self, notes: &BTreeMap<String, String>) -> impl Iterator<Item = (u64, &str)> {
        let own = notes.range(self.setting(0)..=self.setting(u64::MAX));
        own.filter_map(|(name, text)| Some((name.rsplit('.').next()?.parse().ok()?, text.as_str())))
    }
}

impl Change {
    /// Bounds the size. Names are chosen by clients, so control characters are escaped, and no command has one.
    #[must_use]
    pub fn new(kind: Kind, text: &str, mut undo: Vec<Command>) -> Self {
        let words = || undo.iter().flatten();
        if words().map(|word| word.len() + 1).sum::<usize>() > BYTES_MAX
            || words().any(|word| word.contains(char::is_control))
        {
            undo.clear();
        }
        Self { kind, text: printable(text), undo }
    }

    /// Whether this change has taken the name from its topic, or has given that topic other offsets.
    #[must_use]
    pub fn ends_topic(&self, name: &str) -> bool {
        let counts = self
            .text
            .strip_prefix(&format!("changed the partitions of {name}: "))
            .and_then(|rest| rest.split_once(" -> "));
        self.text.starts_with(&format!("deleted the topic {name}:"))
            || counts.is_some_and(|(old, new)| new.parse::<u32>().ok() < old.parse().ok())
    }
}

impl Author {
    /// Bounds the name as [`Change::new`] bounds a text.
    #[must_use]
    pub fn new(user: &str, address: String, time_ms: i64) -> Self {
        Self { user: printable(user), address, time_ms }
    }
}

impl Entry {
    /// Reads the value of a setting.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    /// The value of its setting.
    #[must_use]
    pub fn text(&self) -> String {
        serde_json::json!(self).to_string()
    }
}

/// A command from its verb, its operands and its options. A name that begins with a hyphen stays an operand.
#[must_use]
pub fn command(
    verb: &str,
    operands: &[&str],
    options: impl IntoIterator<Item = String>,
) -> Command {
    let mut words = Vec::from_iter(verb.split(' ').map(str::to_owned));
    let names = operands.iter().map(|name| (*name).to_owned());
    match operands.iter().any(|name| name.starts_with('-')) {
        true => words.extend(options.into_iter().chain(["--".to_owned()]).chain(names)),
        false => words.extend(names.chain(options)),
    }
    words
}

fn printable(text: &str) -> String {
    let mut shown = String::new();
    for letter in text.chars() {
        if shown.len() >= BYTES_MAX {
            return shown + "...";
        }
        match letter.is_control() {
            true => shown.extend(letter.escape_default()),
            false => shown.push(letter),
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_bounded_and_names_stay_text() {
        let undo = |name: &str| vec![command("group alter", &[name], ["--unset=a".to_owned()])];
        assert_eq!(undo("g")[0], ["group", "alter", "g", "--unset=a"]);
        assert_eq!(undo("-g")[0], ["group", "alter", "--unset=a", "--", "-g"]);
        let change = Change::new(Kind::Settings, "g\n\x1b", undo("g\n"));
        assert_eq!((&*change.text, change.undo.len()), (r"g\n\u{1b}", 0));
        let long = "é".repeat(BYTES_MAX);
        let change = Change::new(Kind::Settings, &long, undo(&long));
        assert_eq!((change.text.len(), change.undo.len()), (BYTES_MAX + 3, 0));
    }
}
