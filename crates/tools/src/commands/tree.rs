//! A command as clap sees it, together with the function that runs it.

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgGroup, ArgMatches};
use kalda_client::{Error, ErrorCode};

use super::{ReadLogDirs, Request, args};
use crate::failure::{Failure, Outcome};
use crate::options::{KAFKA_VERSION, PROFILE, Parsed};

const HELP_COLUMNS_MAX: usize = 120;

type Run = fn(&Request) -> Outcome;

pub(super) struct Command {
    pub(super) syntax: clap::Command,
    /// `None` if the command needs a verb.
    run: Option<Run>,
    verbs: Vec<Self>,
    /// What ACLs must allow. The refusal of a broker does not say.
    rights: Option<&'static str>,
}

impl Command {
    /// A command that connects to no cluster.
    pub(super) fn local(name: &'static str, about: &'static str, run: Run) -> Self {
        Self::new(name, about, Some(run))
    }

    pub(super) fn of_cluster(name: &'static str, about: &'static str, run: Run) -> Self {
        Self::local(name, about, run).args(args::cluster())
    }

    pub(super) fn noun(name: &'static str, about: &'static str) -> Self {
        Self::new(name, about, None)
            .with(|it| it.subcommand_required(true).arg_required_else_help(true))
    }

    fn new(name: &'static str, about: &'static str, run: Option<Run>) -> Self {
        let syntax = clap::Command::new(name)
            .about(about)
            .args_override_self(true)
            .args_conflicts_with_subcommands(run.is_some())
            .max_term_width(HELP_COLUMNS_MAX)
            .version(KAFKA_VERSION)
            .disable_version_flag(true)
            .arg(Arg::new("version").long("version").action(ArgAction::Version).hide(true));
        Self { syntax, run, verbs: Vec::new(), rights: None }
    }

    fn with(self, change: impl FnOnce(clap::Command) -> clap::Command) -> Self {
        Self { syntax: change(self.syntax), ..self }
    }

    pub(super) fn verbs(mut self, verbs: impl IntoIterator<Item = Self>) -> Self {
        for verb in verbs {
            self.syntax = self.syntax.subcommand(verb.syntax.clone());
            self.verbs.push(verb);
        }
        self
    }

    pub(super) fn args(self, args: impl IntoIterator<Item = Arg>) -> Self {
        self.with(|it| it.args(args))
    }

    /// Demands exactly one of these options.
    pub(super) fn one_of(self, options: &[&'static str]) -> Self {
        self.with(|it| it.group(ArgGroup::new("choice").args(options).required(true)))
    }

    /// Demands at least one of these options.
    pub(super) fn some_of(self, options: &[&'static str]) -> Self {
        self.with(|it| it.group(ArgGroup::new("some").args(options).required(true).multiple(true)))
    }

    /// Adds a paragraph to the end of the help.
    pub(super) fn notes(self, text: &str) -> Self {
        let before = self.syntax.get_after_help().map(|it| format!("{it}\n\n"));
        self.with(|it| it.after_help(before.unwrap_or_default() + text))
    }

    pub(super) fn example(self, line: &str) -> Self {
        self.notes(&format!("Example: kalda {line}"))
    }

    pub(super) fn needs(self, rights: &'static str) -> Self {
        Self { rights: Some(rights), ..self }
    }

    /// Runs this command, or the verb that `matches` names.
    pub(super) fn run(&'static self, matches: &ArgMatches, read_log_dirs: ReadLogDirs) -> Outcome {
        for verb in &self.verbs {
            if let Some(matches) = matches.subcommand_matches(verb.syntax.get_name()) {
                return verb.run(matches, read_log_dirs);
            }
        }
        let (mut parsed, words) = self.read(matches);
        if self.syntax.get_arguments().any(|it| it.get_id() == PROFILE.0) {
            crate::profile::apply(&mut parsed)?;
        }
        let run = self.run.expect("clap demands a verb");
        run(&Request { parsed, words, read_log_dirs }).map_err(|it| self.with_rights(it))
    }

    fn with_rights(&self, mut failure: Failure) -> Failure {
        use ErrorCode::{
            ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
        };
        if let Some(rights) = self.rights
            && let Failure::Client(Error::Api { code, message }) = &mut failure
            && matches!(
                code,
                ClusterAuthorizationFailed | GroupAuthorizationFailed | TopicAuthorizationFailed
            )
        {
            *message = format!("{message}\nThis command needs {rights}.");
        }
        failure
    }

    /// All arguments by name, and the positional ones in their order.
    pub(super) fn read(&'static self, matches: &ArgMatches) -> (Parsed, Vec<String>) {
        let (mut parsed, mut words) = (Parsed::default(), Vec::new());
        for arg in self.syntax.get_arguments() {
            let name = arg.get_id().as_str();
            if matches.value_source(name) != Some(ValueSource::CommandLine) {
                continue;
            }
            for value in matches.get_raw(name).into_iter().flatten() {
                let value = value.to_string_lossy().into_owned();
                words.extend(arg.is_positional().then(|| value.clone()));
                parsed.push(name, arg.get_action().takes_values().then_some(value));
            }
        }
        (parsed, words)
    }
}
