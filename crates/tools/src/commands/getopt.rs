//! The two places in which clap would misread the value of an option.

use clap::{Arg, Command};

/// The commands with the options of kcat, in which `-k -Z` has the key `-Z`.
const OF_KCAT: [&str; 2] = ["consume", "produce"];

/// The arguments for clap. `command` is the verb, or a command without verbs.
pub(super) fn respell(command: &Command, args: &[String]) -> Vec<String> {
    let long = |name: &str| command.get_arguments().find(|it| it.get_long() == Some(name));
    let short = |letter: char| command.get_arguments().find(|it| it.get_short() == Some(letter));
    let takes_value = |arg: Option<&Arg>| arg.is_some_and(|it| it.get_action().takes_values());
    let is_option = |word: &str| match word.strip_prefix("--") {
        Some(rest) => long(rest.split_once('=').map_or(rest, |(name, _)| name)).is_some(),
        None if OF_KCAT.contains(&command.get_name()) => false,
        None => word.strip_prefix('-').and_then(|it| short(it.parse().ok()?)).is_some(),
    };
    let (mut line, mut rest) = (Vec::new(), args.iter().cloned());
    while let Some(mut arg) = rest.next() {
        let is_value_next = if let Some(name) = arg.strip_prefix("--") {
            takes_value(long(name))
        } else if arg.starts_with('-')
            && let Some(at) = arg.find(|letter| takes_value(short(letter)))
        {
            // In `-K=`, getopt takes the equals sign as the value. clap would drop it.
            if arg[at + 1..].starts_with('=') {
                arg.insert(at + 1, '=');
            }
            at + 1 == arg.len()
        } else {
            false
        };
        line.push(arg);
        if is_value_next {
            // In `--key $UNSET --dry-run`, clap must miss the key instead of taking `--dry-run` for it.
            let Some(value) = rest.next().filter(|it| !is_option(it)) else { break };
            line.push(value);
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use crate::commands::{find, parse};

    fn key(line: &str) -> Option<String> {
        let words = Vec::from_iter(line.split(' ').map(str::to_owned));
        let matches = parse(find(&words[0]).unwrap(), &words[1..]).ok()?;
        let matches = matches.subcommand().map_or(&matches, |(_, verb)| verb);
        Some(matches.try_get_one::<String>("key").ok().flatten().cloned().unwrap_or_default())
    }

    #[test]
    fn a_value_may_begin_with_a_hyphen_or_an_equals_sign() {
        for (line, value) in [
            ("topic erase t --key -1 --dry-run", "-1"),
            ("topic erase t --key=--dry-run", "--dry-run"),
            ("produce t -k -Z", "-Z"),
            ("produce t -Zk=", "="),
        ] {
            assert_eq!(key(line).as_deref(), Some(value), "{line}");
        }
    }

    #[test]
    fn spare_words_and_options_of_other_verbs_are_refused() {
        for line in [
            "backup --to u verfy",
            "backup --to u --dry-run",
            "backup list --from u --keep 1",
            "backup list --from u -b a:1",
            "broker drain 2 --batch 5",
            "group seek g --to end -t --dry-run",
            "topic erase t --key --dry-run",
            "topic erase t --key -y",
            "topic erase t --topic u --key k",
            "topic erase people --key Anna Smith",
            "topic erase t u --key k",
            "topic export t --by-key",
            "topic import t.jsonl",
            "mirror status --force",
            "users remove bob --role reader",
            "store claim --dry-run",
        ] {
            assert_eq!(key(line), None, "{line}");
        }
    }
}
