//! `completions`: prints a shell's completion script. The script calls `completions candidates` for
//! the words that can follow, so topics and groups of the cluster are completed too.

use std::process::Command;

use clap::ArgAction;
use kalda_tools::call::Call;
use kalda_tools::connect::{block_on, client, gather};
use kalda_tools::failure::Outcome;
use kalda_tools::options::{Arg, Commands, Grammar, Parsed, Show};
use kalda_tools::output::print_line;

use crate::tool::Tool;

const TOOL: Commands = Commands {
    grammar: Grammar {
        about: "usage: kalda completions {bash,zsh,fish}\nFor bash: source <(kalda completions bash)",
        options: &[("line", Arg::Text("text"), "The line before the cursor.", Show::Old)],
    },
    names: &["bash", "zsh", "fish", "candidates"],
    shorts: &[],
};

/// The options that select the cluster on the line.
const CONNECTION: [&str; 4] = ["bootstrap-server", "command-config", "command-property", "profile"];

const TIMEOUT_MS: &str = "2000";

const BASH: &str = r#"_kalda() {
  COMPREPLY=($("$1" completions candidates --line "${COMP_LINE:0:COMP_POINT}" 2>/dev/null))
}
complete -o default -F _kalda kalda"#;

const ZSH: &str = r#"_kalda() {
  local -a found=(${(f)"$($words[1] completions candidates --line "${(j: :)words[1,CURRENT]}" 2>/dev/null)"})
  if (( $#found )); then compadd -a found; else _files; fi
}
compdef _kalda kalda"#;

const FISH: &str =
    r#"complete -c kalda -a '(kalda completions candidates --line (commandline -cp) 2>/dev/null)'"#;

/// Runs the tool.
pub(crate) fn run(call: &Call) -> Outcome {
    let Some(chosen) = TOOL.parse(call)? else { return Ok(()) };
    let text = match chosen.command {
        "bash" => BASH.to_owned(),
        "zsh" => ZSH.to_owned(),
        "fish" => FISH.to_owned(),
        _ => candidates(chosen.parsed.value("line")?.unwrap_or_default())?.join("\n"),
    };
    Ok(print_line(&text)?)
}

/// The words that can follow or complete the line. None where the shell completes files.
fn candidates(line: &str) -> Outcome<Vec<String>> {
    let mut words: Vec<&str> = line.split_whitespace().collect();
    let is_new = line.ends_with(char::is_whitespace);
    let current = if is_new { "" } else { words.pop().unwrap_or_default() };
    let mut all = match words[..] {
        [] | [_] => Tool::names().map(str::to_owned).collect(),
        [_, tool, ..] => after(tool, &words[2..], current)?,
    };
    all.retain(|word| word.starts_with(current));
    Ok(all)
}

/// The words that can follow a tool and its arguments.
fn after(tool: &str, arguments: &[&str], current: &str) -> Outcome<Vec<String>> {
    let root = kalda_tools::commands::syntax(tool).map_or_else(|| syntax_in_help(tool), Ok)?;
    let verb = arguments.iter().find_map(|word| root.find_subcommand(word));
    let command = verb.unwrap_or(&root);
    let mut connection = Parsed::default();
    for pair in arguments.windows(2) {
        if let Some(name) = CONNECTION.into_iter().find(|it| option(command, pair[0]) == Some(it)) {
            connection.push(name, Some(pair[1].to_owned()));
        }
    }
    if let Some(name) = arguments.last().and_then(|word| option(command, word)) {
        return values(name, connection);
    }
    let operand = command
        .get_positionals()
        .next()
        .filter(|_| !current.starts_with('-') && command.get_name() != "create");
    let names =
        operand.and_then(|it| values(&it.get_id().as_str().to_lowercase(), connection).ok());
    let verbs = command.get_subcommands().map(|it| it.get_name().to_owned());
    let shown = command.get_arguments().filter(|it| !it.is_hide_set());
    let options = shown.filter_map(|it| Some(format!("--{}", it.get_long()?)));
    Ok(names.filter(|it| !it.is_empty()).unwrap_or_else(|| verbs.chain(options).collect()))
}

/// Kafka's tools have another parser, so their commands and options come from their help.
fn syntax_in_help(tool: &str) -> Outcome<clap::Command> {
    let help = Command::new(std::env::current_exe()?).args([tool, "--help"]).output()?.stdout;
    let help = String::from_utf8_lossy(&help);
    let options = help.lines().filter(|line| !line.starts_with("---")).filter_map(|line| {
        let (name, rest) =
            line.strip_prefix("--").map(|it| it.split_once(' ').unwrap_or((it, "")))?;
        let action = if rest.starts_with('<') { ArgAction::Set } else { ArgAction::SetTrue };
        Some(clap::Arg::new(name.to_owned()).long(name.to_owned()).action(action))
    });
    let command = |name: &str| clap::Command::new(name.to_owned()).args(options.clone());
    let usage = help.lines().next().filter(|line| line.starts_with("usage: "));
    let verbs = usage.and_then(|line| Some(line.split_once('{')?.1.split_once('}')?.0));
    Ok(command(tool).subcommands(verbs.into_iter().flat_map(|it| it.split(',')).map(command)))
}

/// The option that a word names, if a value follows it.
fn option<'a>(command: &'a clap::Command, word: &str) -> Option<&'a str> {
    let is_named = |it: &&clap::Arg| {
        word == format!("--{}", it.get_long().unwrap_or(it.get_id().as_str()))
            || it.get_short().is_some_and(|letter| word == format!("-{letter}"))
    };
    let found = command.get_arguments().find(is_named)?;
    found.get_action().takes_values().then(|| found.get_id().as_str())
}

/// The values of an argument, from the cluster that the line names.
fn values(option: &str, mut parsed: Parsed) -> Outcome<Vec<String>> {
    match option {
        "format" => return Ok(["table", "json", "yaml"].map(str::to_owned).to_vec()),
        "profile" => return Ok(kalda_tools::profile::names()),
        "topic" | "group" => kalda_tools::profile::apply(&mut parsed)?,
        _ => return Ok(Vec::new()),
    }
    let mut properties = gather(&parsed, &["command-config"], &[])?;
    properties.set("default.api.timeout.ms", TIMEOUT_MS);
    properties.set("request.timeout.ms", TIMEOUT_MS);
    let admin = client(&parsed, properties, "completions")?.admin();
    block_on(async {
        Ok(match option {
            "topic" => admin.list_topics().await?.into_iter().map(|it| it.name).collect(),
            _ => admin.list_groups().await?.into_iter().map(|it| it.group_id).collect(),
        })
    })
}
