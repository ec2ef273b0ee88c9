//! `container`: what the container images run. Their scripts only call this tool.
//!
//! `start` runs a node with the settings of the environment variables and of a mounted file. `configure` writes the
//! same settings to a file, because programs that extend images for Kafka expect one. `redpanda start`, `rpk`, `strimzi`
//! and `kafka-ready` are commands of other images, and `chart` is that of the Helm chart.

mod chart;
mod commands;
mod host;
mod mounted;
mod node;
mod ready;
mod redpanda;
mod strimzi;
mod volume;

use std::path::Path;
use std::process::ExitCode;

use kalda_tools::call::Call;
use kalda_tools::failure::{Failure, Outcome};
use kalda_tools::options::{Chosen, Commands, Grammar};
use kalda_tools::output::complain;
use kalda_tools::whole_file::{Readers, WholeFile};

use crate::start::{self, Surroundings, variables};
use node::Node;
use redpanda::Redpanda;

const TOOL: Commands = Commands {
    grammar: Grammar {
        about: "usage: kalda container start [VARIABLE=VALUE ...]\n       kalda container configure FILE\nThe container images call this tool. `start` runs a node with the settings in /mnt/shared/config/server.properties and in environment variables such as KAFKA_LOG_RETENTION_HOURS. `configure` writes these settings to a file.",
        options: &[],
    },
    names: &["configure", "start"],
    shorts: &[],
};

/// Runs all commands that do not start a node.
pub(crate) fn run(call: &Call) -> Outcome {
    match call.args.split_first().map(|(first, rest)| (first.as_str(), rest)) {
        Some(("chart", rest)) => return chart::run(rest),
        Some(("kafka-ready", rest)) => return ready::run(rest),
        Some(("rpk", rest)) => return redpanda::rpk::run(rest),
        _ => {}
    }
    let Some(Chosen { operand, .. }) = TOOL.parse(call)? else { return Ok(()) };
    let file = operand.ok_or_else(|| Failure::usage("configure needs the path of the file"))?;
    let mut node = Node::read(variables()).map_err(Failure::Message)?;
    node.choose_directory(None).map_err(Failure::Message)?;
    let settings = node.settings();
    let write = || {
        let mut whole = WholeFile::begin(Path::new(&file), Readers::Owner)?;
        std::io::Write::write_all(&mut whole, mounted::text(&settings).as_bytes())?;
        whole.finish()
    };
    if let Err(error) = write() {
        // The node does not need the file.
        complain!("{file} cannot be written: {error}; the node starts without this file");
    }
    Ok(())
}

/// Runs the command if it starts a node.
pub(crate) fn start(args: &[String]) -> Option<ExitCode> {
    // Redpanda's entry point splits its arguments at blanks.
    let words: Vec<&str> = args.iter().flat_map(|arg| arg.split_whitespace()).collect();
    match &words[..] {
        ["start", ..] if !args[1..].iter().any(|arg| arg.starts_with('-')) => {
            Some(start_image(&args[1..]))
        }
        ["redpanda" | "rpk", "start", options @ ..]
        | ["rpk", "redpanda", "start", options @ ..] => {
            Some(start::run_configured(Surroundings::Image(redpanda::READY), || {
                let environment = variables();
                let node = Node::read(environment.clone()).map_err(Failure::Message)?;
                let redpanda = Redpanda::read(options, &environment, &node.settings());
                node.load(Some(redpanda.map_err(Failure::Message)?))
            }))
        }
        ["strimzi"] => {
            Some(start::run_configured(Surroundings::Other, || strimzi::load(&variables())))
        }
        _ => None,
    }
}

/// Starts the node of the images. The arguments are further environment variables.
fn start_image(pairs: &[String]) -> ExitCode {
    start::run_configured(Surroundings::Image(&[]), || {
        let mut environment = variables();
        for pair in pairs {
            let (name, value) = pair.split_once('=').ok_or_else(|| {
                Failure::usage(format!("kalda container start takes VARIABLE=VALUE, not {pair}"))
            })?;
            environment.insert(name.to_owned(), value.to_owned());
        }
        let node = Node::read(environment.clone()).map_err(Failure::Message)?;
        let settings = node.settings();
        let is_redpanda =
            !settings.contains_key("listeners") && redpanda::is_configured(&environment);
        let redpanda = is_redpanda.then(|| Redpanda::read(&[], &environment, &settings));
        node.load(redpanda.transpose().map_err(Failure::Message)?)
    })
}
