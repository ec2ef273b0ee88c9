//! Parses the options of Kafka's tools: `--x v`, `--x=v`, the same with one dash, and no abbreviations.
//!
//! A tool declares its options in a table. The parser checks names and types, and the tool checks
//! combinations. The error texts are those of joptsimple and of Kafka's `CommandLineUtils`.

mod commands;
mod format;
mod manual;

mod table;

use std::collections::BTreeMap;

pub use kalda_operations::names::nearest;

use crate::call::Call;
use crate::failure::{Failure, Outcome};
use crate::output::complain;

pub use commands::{Chosen, Commands};
pub use format::{Encoding, Format};
pub use manual::{description, escape};

/// The argument of an option.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Arg {
    /// Nothing.
    None,
    /// A text. The name is shown in the help.
    Text(&'static str),
    /// An optional text.
    Maybe(&'static str),
    /// A 32-bit number.
    Int(&'static str),
    /// A 64-bit number.
    Long(&'static str),
}

/// Whether the help shows an option.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Show {
    /// Shown.
    Yes,
    /// Hidden: an old name that is still accepted.
    Old,
}

/// An option of a tool: name, argument, help, visibility.
pub type Opt = (&'static str, Arg, &'static str, Show);

/// The options of a tool, followed by those that it shares with others. `LEN` is the number of all.
pub const fn with<const LEN: usize>(own: &[Opt], shared: &[Opt]) -> [Opt; LEN] {
    assert!(LEN == own.len() + shared.len());
    let mut all = [("", Arg::None, "", Show::Old); LEN];
    let mut at = 0;
    while at < LEN {
        all[at] = if at < own.len() { own[at] } else { shared[at - own.len()] };
        at += 1;
    }
    all
}

/// A tool's options.
#[derive(Clone, Copy, Debug)]
pub struct Grammar {
    /// The purpose of the tool, the first line of the help.
    pub about: &'static str,
    /// The options, without those that every tool has.
    pub options: &'static [Opt],
}

/// The brokers to connect to.
pub const BOOTSTRAP_SERVER: Opt =
    ("bootstrap-server", Arg::Text("HOST:PORT,..."), "The brokers to connect to.", Show::Yes);

/// As [`BOOTSTRAP_SERVER`], for tools that cannot run without it.
pub const REQUIRED_SERVER: Opt = (
    "bootstrap-server",
    Arg::Text("HOST:PORT,..."),
    "REQUIRED: The brokers to connect to.",
    Show::Yes,
);

/// The controllers to connect to, instead of brokers.
pub const BOOTSTRAP_CONTROLLER: Opt = (
    "bootstrap-controller",
    Arg::Text("HOST:PORT,..."),
    "The controllers to connect to, instead of brokers.",
    Show::Yes,
);

/// The client settings.
pub const COMMAND_CONFIG: Opt =
    ("command-config", Arg::Text("file"), "A properties file with client settings.", Show::Yes);

/// One client setting. Each tool that takes a file of them has this option.
pub const SETTING: Opt = ("command-property", Arg::Text("key=value"), "", Show::Old);

/// The profile with the brokers and the client settings.
pub const PROFILE: Opt =
    ("profile", Arg::Text("name"), "Use the address and the login of this profile.", Show::Yes);

/// The options of every tool.
const COMMON: &[Opt] = &[
    ("help", Arg::None, "Print this help.", Show::Yes),
    ("man", Arg::None, "", Show::Old),
    ("version", Arg::None, "Print the version of Kafka that the tools follow.", Show::Yes),
];

/// The Kafka version that the tools follow. `--version` prints it, as scripts expect.
pub(crate) const KAFKA_VERSION: &str = "4.4.0";

/// The parsed options of a call.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Parsed {
    values: BTreeMap<&'static str, Vec<Option<String>>>,
    /// The options in the order of the call.
    order: Vec<&'static str>,
}

/// The result of parsing a call.
pub enum CommandLine {
    /// The tool must run with these options.
    Run(Parsed),
    /// The help or the version has been printed.
    Printed,
}

impl Grammar {
    fn find(&self, name: &str) -> Option<&'static Opt> {
        let named = |name| self.options.iter().chain(COMMON).find(|(option, ..)| *option == name);
        let is_setting = name == SETTING.0;
        named(name)
            .or_else(|| (is_setting && named(COMMAND_CONFIG.0).is_some()).then_some(&SETTING))
    }

    /// The table of options.
    pub fn table(&self) -> String {
        table::render(self.options.iter().chain(COMMON))
    }

    /// The manual page without its head.
    fn manual(&self) -> String {
        manual::body(self.about, self.options.iter().chain(COMMON))
    }

    /// An error followed by the table of options.
    pub fn usage(&self, message: impl Into<String>) -> Failure {
        Failure::Usage { message: message.into(), table: self.table() }
    }

    /// Parses a call. Without arguments, a tool of Kafka returns the help as an error. `--help` prints to the
    /// standard output and is not an error.
    pub fn parse(&self, call: &Call) -> Outcome<CommandLine> {
        if call.args.is_empty() {
            return Err(self.usage(self.about));
        }
        let is_zookeeper = |arg: &String| name_of(arg) == Some("zookeeper");
        if self.find("bootstrap-server").is_some() && call.args.iter().any(is_zookeeper) {
            return Err(Failure::usage(without_zookeeper(call)));
        }
        let parsed = self.parse_args(call)?;
        if parsed.has("help") {
            crate::output::print_line(&format!("{}\n{}", self.about, self.table().trim_end()))?;
            return Ok(CommandLine::Printed);
        }
        if parsed.has("man") {
            crate::output::print_line(&self.manual())?;
            return Ok(CommandLine::Printed);
        }
        if parsed.has("version") {
            crate::output::print_line(KAFKA_VERSION)?;
            return Ok(CommandLine::Printed);
        }

        Ok(CommandLine::Run(parsed))
    }

    fn parse_args(&self, call: &Call) -> Outcome<Parsed> {
        let mut parsed = Parsed::default();
        let mut args = call.args.iter().peekable();
        while let Some(arg) = args.next() {
            // As in joptsimple, words that belong to no option are ignored.
            let Some(name) = name_of(arg) else { continue };
            let inline = arg.split_once('=').map(|(_, value)| value.to_owned());
            let name = self.alias(name);
            let Some((option, takes, ..)) = self.find(name) else {
                return Err(self.unknown(name));
            };
            let looks_like_option =
                |next: &&String| next.starts_with("--") || self.find_option(next).is_some();
            let value = match takes {
                Arg::None if inline.is_some() => {
                    let message = format!("Option {option} does not take an argument");
                    return Err(Failure::usage(message));
                }
                Arg::None => None,
                Arg::Maybe(_) => {
                    inline.or_else(|| args.next_if(|next| !looks_like_option(next)).cloned())
                }
                Arg::Text(_) | Arg::Int(_) | Arg::Long(_) => {
                    let value = inline
                        .or_else(|| args.next_if(|next| self.find_option(next).is_none()).cloned());
                    let missing =
                        || Failure::usage(format!("Option {option} requires an argument"));
                    Some(value.ok_or_else(missing)?)
                }
            };
            check_type(option, *takes, value.as_deref())?;
            parsed.push(option, value);
        }
        Ok(parsed)
    }

    /// The option with this name, so that in `--partitions --create` the second word is not read as
    /// a value.
    fn find_option(&self, word: &str) -> Option<&'static Opt> {
        self.find(name_of(word)?)
    }

    /// Translates the old name of `--bootstrap-server`, which every tool accepts.
    fn alias<'a>(&self, name: &'a str) -> &'a str {
        let is_old = name == "broker-list" && self.find(name).is_none();
        if !is_old || self.find("bootstrap-server").is_none() {
            return name;
        }
        complain!("--broker-list is deprecated, use --bootstrap-server");
        "bootstrap-server"
    }

    fn unknown(&self, name: &str) -> Failure {
        let visible = self.options.iter().chain(COMMON).filter(|(.., show)| *show == Show::Yes);
        let mut message = format!("{name} is not a recognized option");
        if let Some(near) = nearest(name, visible.map(|(name, ..)| *name)) {
            message.push_str(&format!("; did you mean --{near}?"));
        }
        Failure::usage(message)
    }

    /// Checks that these options are present. The error text is Kafka's.
    pub fn require(&self, parsed: &Parsed, names: &[&str]) -> Outcome {
        match names.iter().find(|name| !parsed.has(name)) {
            Some(missing) => Err(self.usage(format!("Missing required argument \"[{missing}]\""))),
            None => Ok(()),
        }
    }

    /// Checks that exactly one of these options is present. The error text is Kafka's.
    pub fn require_one(&self, parsed: &Parsed, names: &[&str]) -> Outcome {
        if names.iter().filter(|name| parsed.has(name)).count() == 1 {
            return Ok(());
        }
        let names: Vec<String> = names.iter().map(|name| format!("[{name}]")).collect();
        let names = names.join(", ");
        Err(self.usage(format!("Exactly one of the following arguments is required: {names}")))
    }

    /// Checks that `used` is not combined with any of `others`. The error text is Kafka's.
    pub fn forbid(&self, parsed: &Parsed, used: &str, others: &[&str]) -> Outcome {
        if !parsed.has(used) {
            return Ok(());
        }
        match others.iter().find(|other| parsed.has(other)) {
            Some(other) => {
                Err(self
                    .usage(format!("Option \"[{used}]\" can't be used with option \"[{other}]\"")))
            }
            None => Ok(()),
        }
    }
}

/// The option name in a word. joptsimple also accepts long names after one dash.
pub fn name_of(word: &str) -> Option<&str> {
    let word = word.strip_prefix("--").or_else(|| word.strip_prefix('-'))?;
    let name = word.split('=').next()?;
    (!name.is_empty()).then_some(name)
}

fn check_type(option: &str, takes: Arg, value: Option<&str>) -> Outcome {
    let Some(value) = value else { return Ok(()) };
    let fits = match takes {
        Arg::Int(_) => value.parse::<i32>().is_ok(),
        Arg::Long(_) => value.parse::<i64>().is_ok(),
        Arg::None | Arg::Text(_) | Arg::Maybe(_) => true,
    };
    let message = || format!("Cannot parse argument '{value}' of option {option}");
    if fits { Ok(()) } else { Err(Failure::usage(message())) }
}

/// Suggests the call without ZooKeeper.
fn without_zookeeper(call: &Call) -> String {
    let mut rest = Vec::new();
    let mut host = "localhost".to_owned();
    let mut args = call.args.iter();
    while let Some(arg) = args.next() {
        if name_of(arg) != Some("zookeeper") {
            rest.push(arg.clone());
            continue;
        }
        let value = match arg.split_once('=') {
            Some((_, inline)) => inline.to_owned(),
            None => args.next().cloned().unwrap_or_default(),
        };
        if let Some((first, _)) = value.split_once(':') {
            host = first.to_owned();
        }
    }
    let server = if rest.iter().any(|arg| name_of(arg) == Some("bootstrap-server")) {
        String::new()
    } else {
        format!(" --bootstrap-server {host}:9092")
    };
    let (name, rest) = (&call.name, rest.join(" "));
    format!("--zookeeper was removed in Kafka 4.0. Try: {name}{server} {rest}")
}

impl Parsed {
    /// Whether the option is present.
    pub fn has(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    /// Adds an option of the command line.
    pub fn push(&mut self, name: &'static str, value: Option<String>) {
        self.values.entry(name).or_default().push(value);
        self.order.push(name);
    }

    /// Gives an option a value, unless it has one.
    pub(crate) fn set_default(&mut self, name: &'static str, value: &str) {
        self.values.entry(name).or_insert_with(|| vec![Some(value.to_owned())]);
    }

    /// The value of an option that may occur only once.
    pub fn value(&self, name: &str) -> Outcome<Option<&str>> {
        match self.values.get(name).map(Vec::as_slice) {
            None => Ok(None),
            Some([value]) => Ok(value.as_deref()),
            Some(_) => Err(Failure::usage(format!(
                "Found multiple arguments for option {name}, but you asked \
                    for only one"
            ))),
        }
    }

    /// All values of an option that may be repeated.
    pub fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.values.get(name).into_iter().flatten().filter_map(Option::as_deref)
    }

    /// The values of several options, in the order of the call.
    pub fn in_order(&self, names: &[&str]) -> impl Iterator<Item = Option<&str>> {
        let mut seen = BTreeMap::new();
        self.order.iter().filter(|option| names.contains(option)).map(move |option| {
            let at = seen.entry(*option).or_insert(0);
            *at += 1;
            self.values.get(option)?.get(*at - 1)?.as_deref()
        })
    }

    /// The value of a numeric option.
    pub fn number<T: std::str::FromStr>(&self, name: &str) -> Outcome<Option<T>> {
        let Some(text) = self.value(name)? else { return Ok(None) };
        let message = || Failure::usage(format!("Cannot parse argument '{text}' of option {name}"));
        text.parse().map(Some).map_err(|_| message())
    }
}

#[cfg(test)]
mod tests;
