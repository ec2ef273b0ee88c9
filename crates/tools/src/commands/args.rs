//! The kinds of arguments, and the options that mean the same in every command.

use clap::{Arg, ArgAction, value_parser};

const CLUSTER: &str = "Cluster";

pub(super) fn flag(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).help(help).action(ArgAction::SetTrue)
}

/// An option with a value, which may begin with a hyphen as in `--offset -5`.
pub(super) fn option(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    flag(name, help).value_name(value).action(ArgAction::Append).allow_hyphen_values(true)
}

pub(super) fn number(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    option(name, value, help).value_parser(value_parser!(i64))
}

/// A positional argument.
pub(super) fn operand(name: &'static str) -> Arg {
    // An unset variable in a script must not select everything.
    let not_blank = |text: &str| match text.trim() {
        "" => Err("A name is empty."),
        _ => Ok(text.to_owned()),
    };
    Arg::new(name).value_name(name.to_uppercase()).required(true).value_parser(not_blank)
}

/// One or more of them.
pub(super) fn operands(name: &'static str) -> Arg {
    operand(name).action(ArgAction::Append)
}

pub(super) fn topic_id() -> Arg {
    option(
        "id",
        "ID",
        "Only the topic with this id, whatever its name is now. Undo commands have it.",
    )
}

pub(super) fn json() -> Arg {
    flag("json", "Print the result as JSON.")
}

pub(super) fn formats() -> [Arg; 2] {
    [
        json(),
        option("format", "table|json|yaml", "How to print the result. (default: table)")
            .conflicts_with("json"),
    ]
}

pub(super) fn dry_run() -> Arg {
    flag("dry-run", "Check and show the change, and do not make it.")
}

pub(super) fn yes() -> Arg {
    flag("yes", "Do not ask on a terminal.").short('y')
}

pub(super) fn brokers() -> Arg {
    option("bootstrap-server", "HOST:PORT,...", "The brokers.").short('b')
}

pub(super) fn settings_file() -> Arg {
    option("command-config", "FILE", "A file with client settings.").short('F')
}

pub(super) fn setting() -> Arg {
    option("command-property", "KEY=VALUE", "A client setting. Can be repeated.")
        .long("property")
        .short('X')
}

/// The options that [select a cluster](crate::profile).
pub(super) fn cluster() -> [Arg; 4] {
    let brokers = brokers().help("The brokers. (default: the profile, or localhost:9092)");
    let profile = option("profile", "NAME", "Use the address and the login of this profile.");
    [brokers, settings_file(), setting(), profile].map(|it| it.help_heading(CLUSTER))
}
