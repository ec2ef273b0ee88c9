//! Every command line that the product or the manual prints is one that `kalda` takes.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::error::ErrorKind;
use regex_lite::Regex;

/// Pages that describe the past, and one that is the help itself.
const SKIPPED: [&str; 3] = ["docs/decisions", "docs/upgrade.md", "docs/commands.md"];

/// Files, and a pattern that captures the words after `kalda` in them.
const SOURCES: [(&str, &str, &str); 7] = [
    ("README.md docs examples packaging", "md yaml txt", r"`kalda ([a-z][^`]*)`"),
    ("README.md docs examples packaging", "md", r"(?m)(?:^ *|\$ |\| |&& )kalda ([a-z].*)$"),
    ("crates", "rs", r"`kalda ([a-z][^`\n]*)`"),
    ("crates", "rs", r#"(?:: |\\n +)kalda ([a-z][^"\\\n]*)"#),
    ("crates/tools/src/commands/doctor", "rs", r#"\.command\(\s*(?:&format!\(\s*)?"([^"]*)""#),
    ("crates/console/src/watch", "rs", r#"let (?:command|fix) =\s*(?:format!\(\s*)?"([^"]*)""#),
    (
        "crates/console/web/src",
        "tsx",
        r#"(?:command\(|command=\{\(\w*\) => |tool=)["`]([a-z][^"`]*)"#,
    ),
];

fn files(path: &Path, endings: &str) -> Vec<PathBuf> {
    let is_skipped =
        ["tests", "node_modules", "target"].iter().chain(&SKIPPED).any(|it| path.ends_with(it));
    match fs::read_dir(path) {
        _ if is_skipped => Vec::new(),
        Ok(entries) => entries.flat_map(|it| files(&it.unwrap().path(), endings)).collect(),
        Err(_) => {
            let fits = endings.split(' ').any(|it| path.extension().is_some_and(|own| own == it));
            Vec::from_iter(fits.then(|| path.to_owned()))
        }
    }
}

/// The words up to the end of the command, with `1` for each placeholder.
fn words(line: &str) -> Vec<String> {
    let replace = |text: &str, pattern, with| {
        Regex::new(pattern).unwrap().replace_all(text, with).into_owned()
    };
    // These placeholders stand for whole options.
    let line = replace(line, r" ?\{(options|client|connection)\}", "");
    let line = replace(&line, r"\$\{([^}]*$|option|roleOptions|change|scope).*", "");
    // A sentence goes on after its command, but not within quotes.
    let line = replace(&line, r"^([^']*?)(?:\. |, | \().*", "$1");
    let line = replace(&line, r#""?\$\([^)]*\)"?|\$?\{[^}"]*\}|\$\w+"#, "1");
    let words = shlex::Shlex::new(&line)
        .take_while(|it| !it.starts_with(['|', '>', '<', '&', '…', '[']) && !it.starts_with("2>"));
    let is_placeholder = |word: &str| word.chars().all(|it| it.is_ascii_uppercase() || it == '_');
    words.map(|it| if is_placeholder(&it) { "1".to_owned() } else { it }).collect()
}

fn help(words: &str) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_kalda")).args(words.split(' ')).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// Nothing runs: clap parses Kalda's commands, and the help of another tool must have the options.
fn problem(
    mut words: Vec<String>,
    is_whole: bool,
    helps: &mut BTreeMap<String, String>,
) -> Option<String> {
    let name = words.remove(0);
    // Every command takes these.
    words.retain(|it| it != "--strict-exit");
    words.truncate(words.iter().position(|it| it == "--watch").unwrap_or(words.len()));
    if let Some(parsed) = kalda_tools::commands::check(&name, &words) {
        let error = parsed.err()?;
        // A sentence may name a command, or one of its options, without the rest.
        let is_partial = matches!(
            error.kind(),
            ErrorKind::MissingRequiredArgument
                | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
        ) || error.kind() == ErrorKind::InvalidValue
            && words.last()?.starts_with('-');
        let is_fine = error.kind() == ErrorKind::DisplayHelp || is_partial && !is_whole;
        return (!is_fine).then(|| error.to_string().lines().next().unwrap().to_owned());
    }
    let mut help_of = |words: String| helps.entry(words).or_insert_with_key(|it| help(it)).clone();
    if ["help", "version"].contains(&&*name) {
        return None;
    }
    if !help_of("help all".to_owned()).contains(&format!("\n  {name} ")) {
        return Some("there is no such command".to_owned());
    }
    let mut options = words.iter().filter(|it| it.starts_with("--") && *it != "--help").peekable();
    options.peek()?;
    let verb = words.first().filter(|it| name == "acls" && !it.starts_with('-'));
    let help =
        help_of(format!("{name} {}--help", verb.map_or(String::new(), |it| format!("{it} "))));
    let is_known = |option: &str| {
        help.split(|it: char| !it.is_alphanumeric() && it != '-')
            .any(|it| Some(it) == option.split('=').next())
    };
    options.find(|it| !is_known(it)).map(|it| format!("its help lacks {it}"))
}

#[test]
fn every_printed_command_line_parses() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let (mut problems, mut helps) = (Vec::new(), BTreeMap::new());
    for (places, endings, pattern) in SOURCES {
        let (regex, mut count) = (Regex::new(pattern).unwrap(), 0);
        let is_whole = !pattern.contains('`');
        for file in places.split(' ').flat_map(|it| files(&root.join(it), endings)) {
            let text = fs::read_to_string(&file).unwrap().replace("\\\n", "");
            let lines = regex.captures_iter(&text).map(|it| it[1].to_owned());
            // That is the output of `kalda start -daemon`.
            for line in lines.filter(|it| !it.starts_with("runs in the background")) {
                count += 1;
                let why = problem(words(&line), is_whole, &mut helps);
                let file = file.strip_prefix(&root).unwrap().display();
                problems.extend(why.map(|why| format!("{file}: kalda {line}: {why}")));
            }
        }
        assert!(count >= 5, "{pattern} finds only {count} lines in {places}");
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}
