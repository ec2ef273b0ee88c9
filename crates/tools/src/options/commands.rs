//! Tools with subcommands, such as `cluster cluster-id`. As with argparse4j, options may precede or
//! follow the command, some have a short name, and help is not an error.

use super::{Arg, CommandLine, Grammar, Parsed, name_of};
use crate::call::Call;
use crate::failure::{Failure, Outcome};
use crate::output::print_line;

/// A tool's commands and the options of all commands.
#[derive(Clone, Copy, Debug)]
pub struct Commands {
    /// The options of all commands. The first line of help is its `about`.
    pub grammar: Grammar,
    /// The commands.
    pub names: &'static [&'static str],
    /// Short names of options, such as `-i` for `--id`.
    pub shorts: &'static [(&'static str, &'static str)],
}

/// A parsed call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Chosen {
    /// The command.
    pub command: &'static str,
    /// The word after the command, unless it is an option.
    pub operand: Option<String>,
    /// The options.
    pub parsed: Parsed,
}

impl Commands {
    /// Parses a call. Returns `None` after it has printed the help or the version.
    pub fn parse(&self, call: &Call) -> Outcome<Option<Chosen>> {
        let mut args: Vec<String> = call.args.iter().map(|arg| self.long(arg)).collect();
        if args.iter().any(|arg| arg == "--help") {
            let help = format!("{}\n\n{}", self.grammar.about, self.grammar.table().trim_end());
            print_line(&help)?;
            return Ok(None);
        }
        if args.iter().any(|arg| arg == "--man") {
            print_line(&self.grammar.manual())?;
            return Ok(None);
        }
        let is_name = |arg: &String| self.names.iter().position(|name| name == arg);
        let found = args.iter().enumerate().find_map(|(at, arg)| Some((at, is_name(arg)?)));
        let Some((at, index)) = found else { return self.without_command(call, args) };
        args.remove(at);
        let has_operand = args.get(at).is_some_and(|next| !next.starts_with('-'));
        let operand = has_operand.then(|| args.remove(at));
        let command = self.names[index];
        if args.is_empty() {
            return Ok(Some(Chosen { command, operand, parsed: Parsed::default() }));
        }
        match self.grammar.parse(&Call { name: call.name.clone(), args })? {
            CommandLine::Run(parsed) => Ok(Some(Chosen { command, operand, parsed })),
            CommandLine::Printed => Ok(None),
        }
    }

    fn without_command(&self, call: &Call, args: Vec<String>) -> Outcome<Option<Chosen>> {
        if args.iter().any(|arg| arg == "--version") {
            return self.grammar.parse(&Call { name: call.name.clone(), args }).map(|_| None);
        }
        let names: Vec<String> = self.names.iter().map(|name| format!("'{name}'")).collect();
        let names = names.join(", ");
        Err(self.refuse(
            &call.name,
            &match self.stray(&args) {
                Some(word) => format!("invalid choice: '{word}' (choose from {names})"),
                None => "too few arguments".to_owned(),
            },
        ))
    }

    /// The first word that is neither an option nor its value.
    fn stray<'a>(&self, args: &'a [String]) -> Option<&'a String> {
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let Some(name) = name_of(arg) else { return Some(arg) };
            let takes = self.grammar.find(name).map_or(Arg::None, |(_, takes, ..)| *takes);
            if takes != Arg::None && !arg.contains('=') {
                args.next();
            }
        }
        None
    }

    /// The first word of a call that is neither its command, nor an option or its value.
    pub fn spare(&self, call: &Call, command: &str) -> Option<String> {
        let mut args: Vec<String> = call.args.iter().map(|arg| self.long(arg)).collect();
        args.remove(args.iter().position(|arg| arg == command)?);
        self.stray(&args).cloned()
    }

    /// An option with its short name, as in `--id/-i`.
    fn flag(&self, option: &str) -> String {
        let long = format!("--{option}");
        let short = self.shorts.iter().find(|(short, name)| *name == long && short.len() == 2);
        short.map_or(long.clone(), |(short, _)| format!("{long}/{short}"))
    }

    fn long(&self, arg: &str) -> String {
        let (name, value) = arg.split_once('=').map_or((arg, None), |(n, v)| (n, Some(v)));
        let of_tool = self.shorts.iter().find(|(short, _)| *short == name).map(|(_, long)| *long);
        let Some(long) = of_tool.or((name == "-h").then_some("--help")) else {
            return arg.to_owned();
        };
        value.map_or_else(|| long.to_owned(), |value| format!("{long}={value}"))
    }

    /// An error in argparse4j's format.
    pub fn refuse(&self, name: &str, message: &str) -> Failure {
        Failure::usage(format!("{}\n{name}: error: {message}", self.grammar.about))
    }

    /// Checks that the call has either brokers or controllers to connect to.
    pub fn check_servers(&self, name: &str, parsed: &Parsed) -> Outcome {
        match (parsed.has("bootstrap-server"), parsed.has("bootstrap-controller")) {
            (true, true) => Err(self.refuse(
                name,
                "argument --bootstrap-controller: not allowed with argument --bootstrap-server",
            )),
            (false, false) => Err(self.refuse(
                name,
                &format!(
                    "one of the arguments {} {} is required",
                    self.flag("bootstrap-server"),
                    self.flag("bootstrap-controller")
                ),
            )),
            _ => Ok(()),
        }
    }

    /// Checks that these options are present.
    pub fn require(&self, name: &str, parsed: &Parsed, options: &[&str]) -> Outcome {
        match options.iter().find(|option| !parsed.has(option)) {
            Some(missing) => {
                Err(self.refuse(name, &format!("argument {} is required", self.flag(missing))))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::{Arg, BOOTSTRAP_CONTROLLER, BOOTSTRAP_SERVER, Show};

    const TOOL: Commands = Commands {
        grammar: Grammar {
            about: "usage: kafka-thing COMMAND",
            options: &[
                BOOTSTRAP_SERVER,
                BOOTSTRAP_CONTROLLER,
                ("id", Arg::Int("id"), "Which.", Show::Yes),
            ],
        },
        names: &["show", "drop"],
        shorts: &[("-i", "--id")],
    };

    fn parse(line: &str) -> Outcome<Option<Chosen>> {
        let args = line.split_whitespace().map(str::to_owned).collect();
        TOOL.parse(&Call { name: "kafka-thing".to_owned(), args })
    }

    #[test]
    fn options_may_precede_or_follow_the_command() {
        let chosen = parse("--bootstrap-server a:1 drop -i 3").unwrap().unwrap();
        assert_eq!((chosen.command, chosen.operand.as_deref()), ("drop", None));
        assert_eq!(chosen.parsed.number::<i32>("id").unwrap(), Some(3));
        let chosen = parse("drop 4 -i=5").unwrap().unwrap();
        assert_eq!(chosen.operand.as_deref(), Some("4"));
        assert_eq!(chosen.parsed.number::<i32>("id").unwrap(), Some(5));
        assert_eq!(parse("show").unwrap().unwrap().command, "show");
    }

    #[test]
    fn invalid_calls_are_errors() {
        let message = |outcome: Outcome<Option<Chosen>>| match outcome {
            Err(Failure::Usage { message, .. }) => message,
            other => panic!("{other:?}"),
        };
        assert_eq!(
            message(parse("nope")),
            "usage: kafka-thing COMMAND\nkafka-thing: error: invalid choice: 'nope' (choose from 'show', 'drop')"
        );
        assert!(message(parse("")).ends_with("error: too few arguments"));
        assert!(message(parse("--id 3 nope")).contains("invalid choice: 'nope'"));
        let chosen = parse("show").unwrap().unwrap();
        let Err(Failure::Usage { message, .. }) = TOOL.require("x", &chosen.parsed, &["id"]) else {
            panic!("the id is missing")
        };
        assert!(message.ends_with("error: argument --id/-i is required"));
        let error = TOOL.check_servers("kafka-thing", &chosen.parsed).unwrap_err();
        let Failure::Usage { message, .. } = error else { panic!("a usage error") };
        assert!(message.ends_with(
            "error: one of the arguments --bootstrap-server --bootstrap-controller is required"
        ));
    }
}
