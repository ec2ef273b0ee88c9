//! Respells the command lines that Kalda 0.1.0 took and clap does not.
//!
//! Most of its commands used the parser of Kafka's tools: a long option may have one hyphen, and the verb may
//! stand anywhere. The others followed getopt.

use clap::{Arg, Command};

use crate::options::name_of;

/// The commands that followed getopt.
const OF_GETOPT: &[&str] = &[
    "acl",
    "apply",
    "consume",
    "export-config",
    "group",
    "produce",
    "profile",
    "schema",
    "user",
    "topic alter",
    "topic create",
    "topic delete",
    "topic describe",
    "topic empty",
    "topic list",
];

/// Commands that ignored these options of their other verbs.
const IGNORED: &[(&str, &[&str])] = &[
    (
        "backup",
        &["bootstrap-server", "command-config", "profile", "key-file", "store-config", "yes"],
    ),
    ("backup list", &["backup"]),
    ("broker", &["batch"]),
    ("store", &["yes"]),
    ("topic export", &["by-key", "keep-offsets", "to-config"]),
    ("topic import", &["to-config"]),
];

enum Token<'a> {
    Known { arg: &'a Arg, name: &'a str, value: Option<&'a str> },
    Unknown(&'a str),
    Word(&'a str),
}

pub(super) fn respell(command: &Command, args: &[String]) -> Vec<String> {
    let name = command.get_name();
    let Some(first) = args.first() else {
        // Only this noun printed its help without an error.
        return Vec::from_iter((name == "topic").then(|| "--help".to_owned()));
    };
    if first == "help" {
        args.to_vec()
    } else if OF_GETOPT.contains(&name) || OF_GETOPT.contains(&&*format!("{name} {first}")) {
        of_getopt(command.find_subcommand(first).unwrap_or(command), args)
    } else {
        of_java(command, tokens(command, args))
    }
}

/// In `-K=`, getopt takes the equals sign as the value. clap would drop it.
fn of_getopt(command: &Command, args: &[String]) -> Vec<String> {
    let takes_value = |name: &str| {
        command.get_arguments().any(|it| is_called(it, name) && it.get_action().takes_values())
    };
    let mut respelt = args.to_vec();
    let mut rest = respelt.iter_mut();
    while let Some(arg) = rest.next() {
        let is_value_next = if let Some(name) = arg.strip_prefix("--") {
            takes_value(name)
        } else if arg.starts_with('-')
            && let Some(at) = arg.find(|it: char| takes_value(&it.to_string()))
        {
            if arg[at + 1..].starts_with('=') {
                arg.insert(at + 1, '=');
            }
            at + 1 == arg.len()
        } else {
            false
        };
        if is_value_next {
            rest.next();
        }
    }
    respelt
}

fn is_called(arg: &Arg, name: &str) -> bool {
    arg.get_id() == name
        || arg.get_long() == Some(name)
        || arg.get_short().is_some_and(|letter| name.chars().eq([letter]))
        || arg.get_all_aliases().is_some_and(|all| all.contains(&name))
        || (arg.get_id() == "id" && name == "i")
}

fn tokens<'a>(command: &'a Command, args: &'a [String]) -> Vec<Token<'a>> {
    let find = |word: &'a str| {
        let name = name_of(word)?;
        let mut all = command.get_subcommands().chain([command]).flat_map(Command::get_arguments);
        Some((all.find(|it| is_called(it, name))?, name))
    };
    let (mut args, mut tokens) = (args.iter().map(String::as_str).peekable(), Vec::new());
    while let Some(word) = args.next() {
        tokens.push(match find(word) {
            Some((arg, name)) => {
                let is_value = |next: &&'a str| {
                    arg.get_action().takes_values() && *next != "--help" && find(next).is_none()
                };
                let inline = word.split_once('=').map(|(_, value)| value);
                Token::Known { arg, name, value: inline.or_else(|| args.next_if(is_value)) }
            }
            None if matches!(name_of(word), Some("h" | "help")) => Token::Unknown("--help"),
            None if name_of(word).is_some() => Token::Unknown(word),
            None if word == "--" => continue,
            None => Token::Word(word),
        });
    }
    tokens
}

fn of_java(command: &Command, tokens: Vec<Token<'_>>) -> Vec<String> {
    let verb = tokens.iter().enumerate().find_map(|(at, token)| match token {
        Token::Word(word) => Some((at, command.find_subcommand(word)?)),
        _ => None,
    });
    let chosen = verb.map_or(command, |(_, verb)| verb);
    let own = |arg: &Arg| chosen.get_arguments().find(|it| it.get_id() == arg.get_id());
    let path = format!("{} {}", command.get_name(), chosen.get_name());
    let is_ignored = |arg: &Arg| {
        IGNORED
            .iter()
            .any(|(of, names)| path.starts_with(of) && names.contains(&arg.get_id().as_str()))
    };
    let mut line = Vec::from_iter(verb.map(|(_, it)| it.get_name().to_owned()));
    let (mut operands, mut spare) = (Vec::new(), Vec::new());
    for (at, token) in tokens.into_iter().enumerate() {
        match token {
            Token::Known { arg, .. } if own(arg).is_none() && is_ignored(arg) => {}
            // `--topic T` and `--id N` have become operands.
            Token::Known { arg, value, .. } if own(arg).is_some_and(Arg::is_positional) => {
                operands.extend(value)
            }
            Token::Known { arg, name, value } => {
                let hyphens = if name.len() == 1 { "-" } else { "--" };
                line.push(format!(
                    "{hyphens}{name}{}",
                    value.map(|it| format!("={it}")).unwrap_or_default()
                ));
                // The line ends here, so that clap does not take `--dry-run` for the key in `--key $UNSET --dry-run`.
                if value.is_none() && arg.get_action().takes_values() {
                    return line;
                }
            }
            Token::Unknown(word) => line.push(word.to_owned()),
            Token::Word(word) => match verb {
                Some((verb_at, _)) if at == verb_at => {}
                Some((verb_at, _))
                    if at == verb_at + 1 && ["broker", "topic"].contains(&command.get_name()) =>
                {
                    operands.push(word)
                }
                // A misspelt verb must not make a backup.
                None if command.has_subcommands() => return vec![word.to_owned()],
                _ => spare.push(word),
            },
        }
    }
    // clap refuses those that the command has no place for.
    operands.extend(spare);
    line.extend((!operands.is_empty()).then(|| "--".to_owned()));
    line.extend(operands.into_iter().map(str::to_owned));
    line
}

#[cfg(test)]
mod tests {
    use crate::commands::{find, parse};

    fn respelt(line: &str) -> Option<String> {
        let words = Vec::from_iter(line.split(' ').map(str::to_owned));
        let command = find(&words[0]).unwrap();
        parse(command, &words[1..]).ok()?;
        Some(super::respell(&command.syntax, &words[1..]).join(" "))
    }

    #[test]
    fn old_spellings_keep_their_meaning() {
        for (old, new) in [
            ("backup -from u --json verify -b a:1 --yes", "verify --from=u --json"),
            ("backup --to=u --key-file list", "--to=u --key-file=list"),
            ("topic -t erase export --keep-offsets", "export -- erase"),
            ("topic import -t a --file -", "import -t=a --file=-"),
            ("topic --topic=-a erase --key -1 --plan", "erase --key=-1 --plan -- -a"),
            ("broker --broker-list a:1 drain -i 2 --batch 5", "drain --broker-list=a:1 -- 2"),
            ("users add alice --role reader", "add --role=reader -- alice"),
            ("produce t -ZK= -k -D=", "t -ZK== -k -D="),
        ] {
            assert_eq!(respelt(old).as_deref(), Some(new), "{old}");
        }
    }

    #[test]
    fn mistakes_are_still_refused() {
        for line in [
            "backup --to u verfy",
            "backup --to u --dry-run",
            "backup list --from u --keep 1",
            "topic erase t --key --dry-run",
            "topic erase t --topic u --key k",
            "topic erase people --key Anna Smith",
            "topic erase t u --key k",
            "topic import t.jsonl",
            "mirror status --force",
            "users remove bob --role reader",
            "store claim --dry-run",
        ] {
            assert_eq!(respelt(line), None, "{line}");
        }
    }
}
