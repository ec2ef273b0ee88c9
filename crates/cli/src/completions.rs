//! `completions`: prints a shell's completion script. The script calls `completions candidates` for
//! the words that can follow, so topics and groups of the cluster are completed too.

use std::process::Command;

use kalda_tools::call::Call;
use kalda_tools::connect::{block_on, client, gather};
use kalda_tools::failure::Outcome;
use kalda_tools::options::{Arg, BROKERS, CommandLine, Commands, Grammar, PROFILE, SETTINGS, Show};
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
const CONNECTION: Grammar = Grammar { about: "", options: &[BROKERS, SETTINGS, PROFILE] };
/// The tools whose verbs have their own help.
const NOUNS: [&str; 6] = ["topic", "group", "schema", "user", "acl", "profile"];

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
    let program = std::env::current_exe()?;
    let verb = arguments.first().filter(|it| NOUNS.contains(&tool) && !it.starts_with('-'));
    let help = Command::new(program).arg(tool).args(verb).arg("--help").output()?.stdout;
    let help = String::from_utf8_lossy(&help);
    let arguments: Vec<&str> = arguments.iter().map(|word| long(word, &help)).collect();
    if let Some(option) = arguments.last().filter(|word| word.starts_with("--")) {
        let has_value =
            |line: &str| line.strip_prefix(option).is_some_and(|it| it.starts_with(" <"));
        if help.lines().any(has_value) {
            return values(option, &arguments);
        }
    }
    let is_option = |line: &&str| line.starts_with("--") && !line.starts_with("---");
    let options = help.lines().filter(is_option);
    let options = options.filter_map(|line| line.split_whitespace().next());
    let usage = help.lines().next().filter(|line| line.starts_with("usage: "));
    let commands = usage.and_then(|line| Some(line.split_once('{')?.1.split_once('}')?.0));
    let commands = commands.into_iter().flat_map(|names| names.split(','));
    let commands = commands.filter(|name| !arguments.contains(name));
    let names = match (tool, &arguments[..]) {
        _ if current.starts_with('-') => Vec::new(),
        ("topic", ["create" | "list" | "import", ..]) | ("group", ["list", ..]) => Vec::new(),
        ("topic", [_, ..]) | ("produce" | "consume", _) => {
            values("--topic", &arguments).unwrap_or_default()
        }
        ("profile", ["use" | "delete"]) => kalda_tools::profile::names(),
        ("group", [_, ..]) => values("--group", &arguments).unwrap_or_default(),
        _ => Vec::new(),
    };
    Ok(if names.is_empty() { commands.chain(options).map(str::to_owned).collect() } else { names })
}

/// The long name of an option of one letter, which begins the description in the help.
fn long<'a>(word: &'a str, help: &'a str) -> &'a str {
    let is_letter = word.len() == 2 && word.starts_with('-') && word != "--";
    let letter = format!("  {word}: ");
    let line = help.lines().find(|line| is_letter && line.contains(&letter));
    line.and_then(|line| line.split_whitespace().next()).unwrap_or(word)
}

/// The values of an option, from the cluster that the line names.
fn values(option: &str, arguments: &[&str]) -> Outcome<Vec<String>> {
    if option == "--format" {
        return Ok(["table", "json", "yaml"].map(str::to_owned).to_vec());
    }
    if !["--topic", "--group"].contains(&option) {
        return Ok(Vec::new());
    }
    let of_connection = |pair: &&[&str]| {
        CONNECTION.options.iter().any(|(name, ..)| pair[0].strip_prefix("--") == Some(name))
    };
    let given = arguments.windows(2).filter(of_connection).flatten();
    let args = given.map(|&word| word.to_owned()).collect();
    let CommandLine::Run(parsed) = CONNECTION.parse(&Call { name: String::new(), args })? else {
        return Ok(Vec::new());
    };
    let mut properties = gather(&parsed, &["command-config"], &[])?;
    properties.set("default.api.timeout.ms", TIMEOUT_MS);
    properties.set("request.timeout.ms", TIMEOUT_MS);
    let admin = client(&parsed, properties, "completions")?.admin();
    block_on(async {
        Ok(match option {
            "--topic" => admin.list_topics().await?.into_iter().map(|it| it.name).collect(),
            _ => admin.list_groups().await?.into_iter().map(|it| it.group_id).collect(),
        })
    })
}
