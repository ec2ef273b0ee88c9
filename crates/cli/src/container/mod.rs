//! `container`: what the container images run. Their scripts only call this tool.
//!
//! `start` runs a node with the settings of the environment variables and of a mounted file. `configure` writes the
//! same settings to a file, because programs that extend images for Kafka expect one. `redpanda start`, `strimzi` and
//! `kafka-ready` are commands of other images.

mod host;
mod mounted;
mod ready;
mod redpanda;
mod strimzi;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

use kalda_server::{BrokerConfig, EnvironmentSettings};
use kalda_tools::call::Call;
use kalda_tools::failure::{Failure, Outcome};
use kalda_tools::options::{Chosen, Commands, Grammar};
use kalda_tools::output::complain;
use kalda_tools::whole_file::{Readers, WholeFile};

use crate::{start, storage};
use mounted::Mounted;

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
    if let [first, rest @ ..] = &call.args[..]
        && first == "kafka-ready"
    {
        return ready::run(rest);
    }
    let Some(Chosen { operand, .. }) = TOOL.parse(call)? else { return Ok(()) };
    let file = operand.ok_or_else(|| Failure::usage("configure needs the path of the file"))?;
    let settings =
        Mounted::find().and_then(|mounted| mounted.with(&variables())).map_err(Failure::Message)?;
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
    let words: Vec<&str> = args.iter().map(String::as_str).collect();
    match words[..] {
        ["start", ..] if !words[1..].iter().any(|word| word.starts_with('-')) => {
            Some(start_image(&args[1..]))
        }
        ["redpanda", "start", ..] => Some(start::run_configured(redpanda::READY, || {
            let overrides: Vec<_> = redpanda::prepare(&args[2..])?.into_iter().collect();
            let (mut config, warnings) = load(&variables(), &overrides)?;
            // As in Redpanda's image.
            config.add_default_http("0.0.0.0", 0);
            Ok((config, warnings))
        })),
        ["strimzi"] => Some(start::run_configured(&[], || strimzi::load(&variables()))),
        _ => None,
    }
}

/// Starts the node of the images. The arguments are further environment variables.
fn start_image(pairs: &[String]) -> ExitCode {
    start::run_configured(&[], || {
        let mut environment = variables();
        for pair in pairs {
            let (name, value) = pair.split_once('=').ok_or_else(|| {
                Failure::usage(format!("kalda container start takes VARIABLE=VALUE, not {pair}"))
            })?;
            environment.insert(name.to_owned(), value.to_owned());
        }
        let loaded = load(&environment, &[])?;
        let settings = EnvironmentSettings::read(&environment).map_err(Failure::Message)?;
        if !settings.scram_users.is_empty() {
            storage::format_with_users(&loaded.0, &settings.scram_users)?;
        }
        Ok(loaded)
    })
}

fn load(
    environment: &BTreeMap<String, String>,
    overrides: &[(String, String)],
) -> Outcome<start::Loaded> {
    let text = mounted::text(&Mounted::find().map_err(Failure::Message)?.settings);
    let (mut config, warnings) =
        BrokerConfig::load(Some(text.as_bytes()), environment.clone(), overrides)
            .map_err(|error| Failure::Message(error.to_string()))?;
    config.container_host = host::address();
    Ok((config, warnings))
}

fn variables() -> BTreeMap<String, String> {
    let all = std::env::vars_os();
    all.filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}
