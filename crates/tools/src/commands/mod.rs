//! Kalda's own commands, mostly `kalda NOUN VERB [NAME]`. Each module declares its part of the tree, and clap parses
//! the line and writes the help.

mod acl;
mod args;
mod backup;
mod balance;
mod broker;
mod changes;
mod cluster_file;
mod consume;
mod diskless;
mod doctor;
mod events;
mod feature;
mod getopt;
mod group;
mod jobs;
mod manual;
mod mirror;
mod partition;
mod produce;
mod profile;
mod queue;
mod request;
mod restore;
mod schema;
mod schema_file;
#[cfg(feature = "authority")]
pub mod secure;
#[cfg(not(feature = "authority"))]
#[path = "secure_left_out.rs"]
pub mod secure;
mod settings;
mod store;
mod table;
mod top;
mod topic;
mod tree;
mod user;
mod users;
mod with_schema;

use std::path::PathBuf;
use std::sync::LazyLock;

use clap::ArgMatches;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use crate::failure::{Failure, Outcome};
use crate::options::KAFKA_VERSION;
use crate::output::print_line;
use request::Request;
pub(crate) use topic::send_back;
use tree::Command;

/// Reads `log.dirs` from the configuration file of a node. The binary passes it, because only the
/// server understands such a file.
pub type ReadLogDirs = fn(&[u8]) -> Result<Vec<PathBuf>, String>;

static COMMANDS: LazyLock<Vec<Command>> = LazyLock::new(|| {
    vec![
        acl::command(),
        backup::command(),
        balance::command(),
        broker::command(),
        changes::command(),
        cluster_file::apply::command(),
        cluster_file::export::command(),
        consume::command(),
        diskless::command(),
        doctor::command(),
        events::command(),
        feature::command(),
        group::command(),
        jobs::command(),
        mirror::command(),
        partition::command(),
        produce::command(),
        profile::command(),
        queue::command(),
        restore::command(),
        schema::command(),
        secure::command(),
        store::command(),
        table::command(),
        top::command(),
        topic::command(),
        user::command(),
        users::command(),
    ]
});

/// A command, an option that people know from Kafka's tools, and what to type instead.
const HINTS: &[[&str; 3]] = &[
    ["consume", "--format", "use -J for JSON, or -f for a format of your own"],
    ["consume", "--from-beginning", "consume begins there anyway, and -o names another offset"],
    ["consume", "--max-messages", "use -c"],
    ["topic", "--add-config", "use -c"],
    ["topic", "--replication-factor", "use -r"],
    ["topic", "--topic", "name the topic after the verb, as in: kalda topic describe orders"],
    ["topic", "--zookeeper", "name a broker with -b"],
];

fn find(name: &str) -> Option<&'static Command> {
    COMMANDS.iter().find(|it| it.syntax.get_name() == name)
}

/// The names of all commands.
pub fn names() -> impl Iterator<Item = &'static str> {
    COMMANDS.iter().map(|it| it.syntax.get_name())
}

/// The verbs and options of a command. `None` for Kafka's tools.
pub fn syntax(name: &str) -> Option<clap::Command> {
    find(name).map(under_kalda)
}

fn under_kalda(command: &Command) -> clap::Command {
    command
        .syntax
        .clone()
        .bin_name(format!("kalda {}", command.syntax.get_name()))
        .no_binary_name(true)
}

fn parse(command: &Command, args: &[String]) -> Result<ArgMatches, clap::Error> {
    let verb = args.first().and_then(|it| command.syntax.find_subcommand(it));
    under_kalda(command)
        .try_get_matches_from(getopt::respell(verb.unwrap_or(&command.syntax), args))
}

/// Parses the arguments after the name of a command, and runs nothing. `None` for Kafka's tools.
pub fn check(name: &str, args: &[String]) -> Option<Result<(), clap::Error>> {
    find(name).map(|command| parse(command, args).map(drop))
}

/// Runs a command with the arguments after its name.
pub fn run(name: &str, args: &[String], read_log_dirs: ReadLogDirs) -> Outcome {
    let command = find(name).ok_or_else(|| Failure::usage(format!("{name} is not a command")))?;
    let mut error = match parse(command, args) {
        Ok(matches) => return command.run(&matches, read_log_dirs),
        Err(error) => error,
    };
    let typed = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    if let Some([.., hint]) = HINTS.iter().find(|it| it[..2] == [name, &typed]) {
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint.into()]));
    }
    match error.kind() {
        ErrorKind::UnknownArgument if typed == "--man" => Ok(manual::print(under_kalda(command))?),
        // In `schema delete s --version 2`, the user means another version, and success would be false.
        ErrorKind::DisplayVersion if args.len() > 1 => Err(Failure::usage(format!(
            "--version takes no other argument. `kalda {name} --help` shows the usage."
        ))),
        ErrorKind::DisplayVersion => Ok(print_line(KAFKA_VERSION)?),
        ErrorKind::DisplayHelp => Ok(print_line(error.to_string().trim_end())?),
        _ => Err(Failure::usage(error.to_string().trim_end())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tree_is_consistent_and_takes_its_examples() {
        for command in COMMANDS.iter() {
            command.syntax.clone().debug_assert();
            let all = command.syntax.get_subcommands().chain([&command.syntax]);
            for help in all.filter_map(|it| Some(it.get_after_help()?.to_string())) {
                let (_, example) = help.split_once("Example: kalda ").unwrap();
                let words = example.split(' ').skip(1).take_while(|it| !it.starts_with('>'));
                let words = Vec::from_iter(words.map(str::to_owned));
                parse(command, &words).unwrap_or_else(|error| panic!("{example}: {error}"));
            }
        }
    }
}
