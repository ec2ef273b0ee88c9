//! `kalda NOUN VERB [NAME]`: short commands for everyday work.
//!
//! A verb reads its names and options, and then calls the client or one of Kafka's tools. It has no logic of its own
//! about the cluster.

/// Declares a verb: its noun and name, the words that follow it, its purpose, an example, its options and its function.
macro_rules! verb {
    ($noun:literal $name:literal $words:literal, $purpose:literal, $example:literal, [$($option:expr),*], $run:expr) => {
        crate::nouns::Verb {
            name: $name,
            words: $words,
            purpose: $purpose,
            grammar: crate::options::Grammar {
                about: concat!(
                    "usage: kalda ", $noun, " ", $name, $words, " [OPTIONS]\n\n", $purpose,
                    "\n\nExample: kalda ", $noun, " ", $name, $example, "\n"
                ),
                options: &[$($option),*],
            },
            run: $run,
        }
    };
}

/// The same for a verb that connects to a cluster.
macro_rules! cluster_verb {
    ($noun:literal $name:literal $words:literal, $purpose:literal, $example:literal, [$($option:expr),*], $run:expr) => {
        verb!($noun $name $words, $purpose, $example, [
            $($option,)* crate::options::BROKERS, crate::options::SETTINGS, crate::options::PROFILE
        ], $run)
    };
}

pub mod acl;
pub mod group;
pub mod profile;
mod request;
pub mod schema;
mod seek;
pub mod topic;
pub mod user;

use std::collections::BTreeSet;

use crate::call::Call;
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, Grammar, Opt, Shorts, Show, description, nearest};
use crate::output::print_line;
use request::Request;

const JSON: Opt = ("json", Arg::None, "Print the result as JSON.", Show::Yes);
const DRY_RUN: Opt =
    ("dry-run", Arg::None, "Check and show the change, and do not make it.", Show::Yes);
const YES: Opt = ("yes", Arg::None, "-y: Do not ask on a terminal.", Show::Yes);

/// A letter means the same in every verb.
const SHORTS: Shorts = &[
    ('b', "bootstrap-server"),
    ('c', "config"),
    ('F', "command-config"),
    ('g', "group"),
    ('h', "help"),
    ('p', "partitions"),
    ('r', "replicas"),
    ('t', "topic"),
    ('X', "property"),
    ('y', "yes"),
];

struct Verb {
    name: &'static str,
    /// As in the usage: ` NAME`, ` [NAME]` if it is optional, or ` NAME...` for one or more.
    words: &'static str,
    purpose: &'static str,
    grammar: Grammar,
    run: fn(&Request) -> Outcome,
}

impl Verb {
    /// Runs with the arguments after the verb.
    fn call(&self, call: &Call) -> Outcome {
        let call = Call { name: call.name.clone(), args: call.args[1..].to_vec() };
        let refuse =
            |why: &str| Failure::usage(format!("{why}\n{}", self.grammar.about.trim_end()));
        let Some((parsed, words)) = self.grammar.parse_words(SHORTS, &call)? else { return Ok(()) };
        if !self.takes(words.len()) {
            let has_more = (0..words.len()).any(|count| self.takes(count));
            return Err(refuse(if has_more {
                "There are too many names."
            } else {
                "A name is missing."
            }));
        }
        // An unset variable in a script must not select everything.
        if words.iter().any(|it| it.trim().is_empty()) {
            return Err(refuse("A name is empty."));
        }
        if self.words.ends_with(" TOPIC...") && BTreeSet::from_iter(&words).len() < words.len() {
            return Err(refuse("A name is there twice."));
        }
        (self.run)(&Request { parsed, words })
    }

    fn takes(&self, count: usize) -> bool {
        let words = || self.words.split_whitespace();
        count >= words().filter(|it| !it.starts_with('[')).count()
            && (count <= words().count() || self.words.ends_with("..."))
    }
}

fn named<'a>(verbs: &'a [Verb], call: &Call) -> Option<&'a Verb> {
    verbs.iter().find(|verb| call.args.first().is_some_and(|word| word == verb.name))
}

/// Runs the verb that a call begins with.
fn run(noun: &str, verbs: &[Verb], call: &Call) -> Outcome {
    if let Some(verb) = named(verbs, call) {
        return verb.call(call);
    }
    let help = help(noun, verbs);
    match call.args.first().map(String::as_str) {
        Some("--help" | "-h" | "help") => Ok(print_line(&help)?),
        Some("--man") => Ok(print_line(&description(&help))?),
        None => Err(Failure::usage(help)),
        Some(word) => Err(match nearest(word, verbs.iter().map(|it| it.name)) {
            Some(near) => {
                Failure::usage(format!("{word} is not a verb of {noun}; did you mean {near}?"))
            }
            None => Failure::usage(format!("Begin with a verb, not with {word}.\n{help}")),
        }),
    }
}

fn help(noun: &str, verbs: &[Verb]) -> String {
    let names = Vec::from_iter(verbs.iter().map(|it| it.name));
    let width = names.iter().map(|it| it.len()).max().unwrap_or(0);
    let line = |it: &Verb| {
        format!("  {:<width$}  {}\n", it.name, it.purpose.lines().next().unwrap_or_default())
    };
    let example = verbs[0].grammar.about.lines().last().unwrap_or_default();
    format!(
        "usage: kalda {noun} {{{}}} [NAME] [OPTIONS]\n\n{}\n{example}\n`kalda {noun} VERB --help` lists the options of a verb.",
        names.join(","),
        String::from_iter(verbs.iter().map(line))
    )
}
