//! Options of one letter, as getopt reads them: `-t topic`, `-ttopic`, `-K:` and `-qe`.
//!
//! `consume` and `produce` take kcat's command lines, which are written like this.

use super::{Arg, CommandLine, Grammar, Opt, Parsed, Show, name_of};
use crate::call::Call;
use crate::failure::{Failure, Outcome};

/// Letters, and the names of their options.
pub type Shorts = &'static [(char, &'static str)];

/// The brokers of a tool of Kalda's own, which [finds its cluster](crate::profile) without them. Completions find
/// the letter of an option at the beginning of its description.
pub const BROKERS: Opt = (
    "bootstrap-server",
    Arg::Text("HOST:PORT,..."),
    "-b: The brokers to connect to. (default: the profile, or localhost:9092)",
    Show::Yes,
);
/// The profile with the brokers and the client settings.
pub const PROFILE: Opt =
    ("profile", Arg::Text("name"), "Use the address and the login of this profile.", Show::Yes);
/// The client settings.
pub const SETTINGS: Opt = (
    "command-config",
    Arg::Text("file"),
    "-F: A file with client settings. -X key=value gives a single one.",
    Show::Yes,
);
/// One client setting. Each tool that takes a file of them has this option.
pub const SETTING: Opt = ("command-property", Arg::Text("key=value"), "", Show::Old);

impl Grammar {
    /// Parses a call with options of one letter. Returns the words that belong to no option too, and
    /// nothing after it has printed the help or the version.
    pub fn parse_short(
        &self,
        shorts: Shorts,
        call: &Call,
    ) -> Outcome<Option<(Parsed, Vec<String>)>> {
        let (args, words) = self.expand(shorts, &call.args)?;
        match self.parse(&Call { name: call.name.clone(), args })? {
            CommandLine::Run(parsed) => Ok(Some((parsed, words))),
            CommandLine::Printed => Ok(None),
        }
    }

    /// Like [`Grammar::parse_short`], for a command that needs no option.
    pub(crate) fn parse_words(
        &self,
        shorts: Shorts,
        call: &Call,
    ) -> Outcome<Option<(Parsed, Vec<String>)>> {
        match self.expand(shorts, &call.args)? {
            (options, words) if options.is_empty() && !self.finds_cluster() => {
                Ok(Some((Parsed::default(), words)))
            }
            _ => self.parse_short(shorts, call),
        }
    }

    /// Long options with their values in one word, and the other words.
    fn expand(&self, shorts: Shorts, args: &[String]) -> Outcome<(Vec<String>, Vec<String>)> {
        let (mut options, mut words) = (Vec::new(), Vec::new());
        let takes_value =
            |name: &str| self.find(name).is_some_and(|(_, takes, ..)| *takes != Arg::None);
        let missing = |name: &str| Failure::usage(format!("Option {name} requires an argument"));
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            if arg.starts_with("--") {
                let name = name_of(arg).unwrap_or_default();
                options.push(match takes_value(name) && !arg.contains('=') {
                    true => format!("{arg}={}", args.next().ok_or_else(|| missing(name))?),
                    false => arg.clone(),
                });
                continue;
            }
            let Some(letters) = arg.strip_prefix('-').filter(|letters| !letters.is_empty()) else {
                words.push(arg.clone());
                continue;
            };
            for (at, letter) in letters.char_indices() {
                let known = shorts.iter().find(|(short, _)| *short == letter);
                let Some((_, name)) = known else {
                    return Err(Failure::usage(format!("{letter} is not a recognized option")));
                };
                if !takes_value(name) {
                    options.push(format!("--{name}"));
                    continue;
                }
                let rest = &letters[at + letter.len_utf8()..];
                let value =
                    if rest.is_empty() { args.next().map(String::as_str) } else { Some(rest) };
                options.push(format!("--{name}={}", value.ok_or_else(|| missing(name))?));
                break;
            }
        }
        Ok((options, words))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRAMMAR: Grammar = Grammar {
        about: "",
        options: &[
            ("topic", Arg::Text("topic"), "", Show::Yes),
            ("offset", Arg::Text("offset"), "", Show::Yes),
            ("exit", Arg::None, "", Show::Yes),
        ],
    };
    const SHORTS: Shorts = &[('t', "topic"), ('o', "offset"), ('e', "exit"), ('h', "help")];

    fn expand(line: &str) -> Outcome<(Vec<String>, Vec<String>)> {
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        GRAMMAR.expand(SHORTS, &args)
    }

    #[test]
    fn values_follow_a_letter_or_the_next_word() {
        let (options, words) = expand("a -et=x -o -5 --topic b -h - -o7").unwrap();
        let expected = ["--exit", "--topic==x", "--offset=-5", "--topic=b", "--help", "--offset=7"];
        assert_eq!(options, expected);
        assert_eq!(words, ["a", "-"]);
    }

    #[test]
    fn unknown_letters_and_missing_values_are_errors() {
        assert!(expand("-x").is_err());
        assert!(expand("-t").is_err());
        assert!(expand("--topic").is_err());
    }
}
