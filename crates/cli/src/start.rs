//! `start`: the command line to start a broker. The server crate runs the broker. With `--nodes`,
//! several nodes start, each in its own process.

mod daemon;
mod log_file;
mod loopback;
mod nodes;
mod ready;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

use kalda_server::{BrokerConfig, Server, Warning};
use kalda_tools::commands::secure;
use kalda_tools::failure::{Failure, Outcome};
use kalda_tools::options::name_of;
use kalda_tools::output::{complain, print_line};

use crate::logging;

/// The parsed command line.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct StartArgs {
    /// Whether to continue in the background.
    pub(crate) is_daemon: bool,
    /// The properties file, if one is given.
    pub(crate) file: Option<String>,
    /// `key=value` settings that override the file, in order.
    pub(crate) overrides: Vec<(String, String)>,
    /// `--nodes`: how many nodes to start on this machine.
    pub(crate) nodes: Option<u16>,
    /// `--base-port`: the port of the first node.
    pub(crate) base_port: Option<u16>,
    /// `--temporary`: whether to use free ports and a new directory, which is removed at the end.
    pub(crate) is_temporary: bool,
    /// `--until-stdin-closes`: whether the cluster ends when its standard input does.
    pub(crate) ends_with_stdin: bool,
    /// `--secure`: whether to protect the node with TLS, a login and ACLs.
    pub(crate) is_secure: bool,
    /// `--json`: whether to report about the cluster in JSON.
    pub(crate) is_json: bool,
}

/// Whether the properties file is optional. It is required for Kafka's command names, because
/// scripts expect Kafka's behaviour.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum File {
    Optional,
    Required,
}

/// Runs a start command. `line[0]` is the name of the command.
pub(crate) fn run(line: &[String]) -> ExitCode {
    let (name, args) = line.split_first().map_or(("", &[][..]), |(name, args)| (&**name, args));
    let file = if name.starts_with("kafka-") { File::Required } else { File::Optional };
    if args.iter().any(|arg| matches!(name_of(arg), Some("help" | "h"))) {
        // Printing fails if the standard output is closed, which is not an error.
        let _closed = print_line(&usage(name, file));
        return ExitCode::SUCCESS;
    }
    match parse(name, file, args) {
        Ok(args) => serve(args),
        Err(message) => {
            complain!("{message}");
            ExitCode::FAILURE
        }
    }
}

/// The environment variable for the background process of `-daemon`: the path of its log file.
const DAEMON_LOG: &str = "KALDA_DAEMON_LOG";

/// Runs the broker until it stops.
fn serve(mut args: StartArgs) -> ExitCode {
    if args.is_secure {
        match secure::local() {
            Ok(file) => args.file = Some(file),
            Err(line) => {
                complain!("kalda: {line}");
                return ExitCode::FAILURE;
            }
        }
    }
    let outcome = match args.nodes.or(args.is_temporary.then_some(1)) {
        Some(count) => nodes::run(&args, count).map(|()| ExitCode::SUCCESS),
        None if args.is_daemon => daemon::spawn(&args).map(|()| ExitCode::SUCCESS),
        None => run_here(&args),
    };
    match outcome {
        Ok(code) => code,
        Err(line) => {
            complain!("kalda: {line}");
            ExitCode::FAILURE
        }
    }
}

fn run_here(args: &StartArgs) -> Result<ExitCode, String> {
    let is_daemon = daemon::detach()?;
    let (mut config, mut warnings) = load(args)?;
    if let Some(listeners) = loopback::listeners(args, &config, Path::new("/"), &variables()) {
        let overrides = [args.overrides.as_slice(), &[listeners]].concat();
        (config, warnings) = load(&StartArgs { overrides, ..args.clone() })?;
    }
    if args.file.is_none() {
        config.add_default_http("localhost", nodes::http::own_shift(config.node_id));
    }
    run_node((config, warnings), args.file.as_deref(), Surroundings::Other, is_daemon)
}

/// Where a node runs, for the lines that it logs when it serves.
#[derive(Clone, Copy)]
pub(crate) enum Surroundings {
    /// In a container with settings in variables. Programs for its image wait for these further lines.
    Image(&'static [&'static str]),
    Other,
}

/// Runs a node with the configuration that `load` returns until it stops.
pub(crate) fn run_configured(
    place: Surroundings,
    load: impl FnOnce() -> Outcome<Loaded>,
) -> ExitCode {
    let run = || {
        let is_daemon = daemon::detach().map_err(Failure::Message)?;
        run_node(load()?, None, place, is_daemon).map_err(Failure::Message)
    };
    run().unwrap_or_else(|failure| failure.report(false))
}

/// The configuration, with warnings for the log.
pub(crate) type Loaded = (BrokerConfig, Vec<Warning>);

fn run_node(
    loaded: Loaded,
    file: Option<&str>,
    place: Surroundings,
    is_daemon: bool,
) -> Result<ExitCode, String> {
    let (config, warnings) = loaded;
    if config.has_json_log() {
        logging::use_json();
    }
    for Warning(line) in warnings {
        tracing::warn!("{line}");
    }
    let node = config.node_id;
    let dirs: Vec<_> = config.log_dirs.iter().map(|dir| dir.display().to_string()).collect();
    let server = Server::start(config).map_err(|error| name_file(&error.to_string(), file))?;
    let version = kalda_extensions::builds::Build::current();
    let cluster = server.cluster_id();
    tracing::info!(
        "kalda {version}, node {node} of cluster {cluster}, data in {}",
        dirs.join(", ")
    );
    ready::announce(&server, node, place);
    if is_daemon {
        nodes::http::tell_parent(&server);
        daemon::report_ready();
    }
    if let Err(error) = server.wait() {
        // Logged, so that it is in order with the earlier messages.
        tracing::error!("{error}");
        return Ok(ExitCode::FAILURE);
    }
    tracing::info!("stopped; everything is on disk");
    Ok(ExitCode::SUCCESS)
}

/// Puts the properties file of this node into a command in an error text.
fn name_file(error: &str, file: Option<&str>) -> String {
    match file {
        Some(file) => error.replace("-c server.properties", &format!("-c {file}")),
        None => error.to_owned(),
    }
}

fn load(args: &StartArgs) -> Result<Loaded, String> {
    let text = match &args.file {
        Some(path) => Some(std::fs::read(path).map_err(|error| {
            format!("{path} cannot be read: {error}; give the path of a server.properties file, or no file")
        })?),
        None => None,
    };
    BrokerConfig::load(text.as_deref(), variables(), &args.overrides)
        .map_err(|error| error.to_string())
}

/// The environment variables that are text.
pub(crate) fn variables() -> BTreeMap<String, String> {
    let all = std::env::vars_os();
    all.filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

const OPTIONS: &str =
    "Without a file, the node is a cluster of one at localhost:9092, with its data in ./kalda-data.
Outside of a container, other machines cannot reach it unless you set listeners.

  -daemon               run in the background, and log to a file
  --override NAME=VALUE change a setting, such as listeners=PLAINTEXT://localhost:9192,
                        metrics.listener=localhost:9504 or log.dirs=DIR; can be repeated
  --secure              create certificates and an administrator, and demand logins;
                        the schema registry and the HTTP API are off until you set their listeners
  --nodes N             run a cluster of N processes on this machine
  --base-port PORT      the first port of that cluster
  --temporary           use free ports, and remove the data at the end
  --json                print the addresses as JSON when the cluster serves
  --until-stdin-closes  end with the program that has started the cluster

Example: kalda start --override log.retention.hours=24";

/// The usage, for the manual page.
pub(crate) fn help() -> String {
    usage("kalda start", File::Optional)
}

fn usage(name: &str, file: File) -> String {
    match file {
        File::Required => {
            format!("USAGE: {name} [-daemon] server.properties [--override property=value]*")
        }
        File::Optional => format!(
            "USAGE: {name} [-daemon] [--secure | server.properties] [--override property=value]*\n       {name} --nodes N [--base-port PORT] [--json] [server.properties] [--override property=value]*\n       {name} --temporary [--nodes N] [--json] [--until-stdin-closes] [server.properties] [--override property=value]*\n\n{OPTIONS}"
        ),
    }
}

fn parse(name: &str, file: File, args: &[String]) -> Result<StartArgs, String> {
    let mut parsed = StartArgs::default();
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let inline = arg.split_once('=').map(|(_, value)| value);
        match name_of(arg) {
            Some("daemon") => parsed.is_daemon = true,
            Some("json") => parsed.is_json = true,
            Some("secure") => parsed.is_secure = true,
            Some("temporary") => parsed.is_temporary = true,
            Some("until-stdin-closes") => parsed.ends_with_stdin = true,
            Some("nodes") => parsed.nodes = Some(number("nodes", inline, &mut args)?),
            Some("base-port") => parsed.base_port = Some(number("base-port", inline, &mut args)?),
            Some("override") => {
                let pair = inline.or_else(|| args.next().map(String::as_str));
                let pair = pair.ok_or("Option override requires an argument")?;
                parsed.overrides.push(split_override(pair)?);
            }
            Some(other) => {
                return Err(format!("{other} is not a recognized option\n{}", usage(name, file)));
            }
            None if parsed.file.is_some() => {
                return Err(format!("Found non argument parameters: {arg}\n{}", usage(name, file)));
            }
            None => parsed.file = Some(arg.clone()),
        }
    }
    if parsed.file.is_none() && file == File::Required {
        return Err(usage(name, file));
    }
    match conflict(&parsed) {
        Some(why) => Err(why.to_owned()),
        None => Ok(parsed),
    }
}

/// Why these options do not go together.
fn conflict(args: &StartArgs) -> Option<&'static str> {
    let has_children = args.nodes.is_some() || args.is_temporary;
    if args.is_secure && (args.file.is_some() || has_children) {
        return Some(
            "--secure creates the configuration of a single node. For your own configuration or several nodes use `kalda secure`",
        );
    }
    if has_children && args.is_daemon {
        return Some(
            "--nodes and --temporary do not go together with -daemon: the nodes end with the command",
        );
    }
    if !has_children && (args.base_port.is_some() || args.is_json || args.ends_with_stdin) {
        return Some(
            "--base-port, --json and --until-stdin-closes belong to --nodes or --temporary",
        );
    }
    if args.is_temporary && args.base_port.is_some() {
        return Some("a temporary cluster uses free ports: leave out --base-port, or --temporary");
    }
    let has_dirs = args.overrides.iter().any(|(key, _)| key == "log.dirs" || key == "log.dir");
    (args.is_temporary && has_dirs).then_some(
        "a temporary cluster has its own log.dirs: leave out the setting, or --temporary",
    )
}

fn number<'a>(
    option: &str,
    inline: Option<&'a str>,
    args: &mut impl Iterator<Item = &'a String>,
) -> Result<u16, String> {
    let value = inline.or_else(|| args.next().map(String::as_str));
    let value = value.ok_or_else(|| format!("Option {option} requires an argument"))?;
    value.parse().map_err(|_| format!("Cannot parse argument '{value}' of option {option}"))
}

fn split_override(pair: &str) -> Result<(String, String), String> {
    match pair.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => {
            Ok((key.trim().to_owned(), value.to_owned()))
        }
        _ => Err(format!("--override takes property=value, not {pair}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(file: File, line: &str) -> Result<StartArgs, String> {
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        parse("kafka-server-start.sh", file, &args)
    }

    #[test]
    fn all_arguments_are_parsed() {
        let line = "-daemon config/server.properties -override a=b --override=c=d=e";
        let args = parsed(File::Required, line).unwrap();
        assert!(args.is_daemon);
        assert_eq!(args.file.as_deref(), Some("config/server.properties"));
        let pairs: Vec<_> = args.overrides.iter().map(|(k, v)| (&**k, &**v)).collect();
        assert_eq!(pairs, [("a", "b"), ("c", "d=e")]);
    }

    #[test]
    fn the_file_is_required_where_kafka_requires_it() {
        assert_eq!(parsed(File::Optional, ""), Ok(StartArgs::default()));
        let usage = parsed(File::Required, "-daemon").unwrap_err();
        assert_eq!(
            usage,
            "USAGE: kafka-server-start.sh [-daemon] server.properties [--override property=value]*"
        );
    }

    #[test]
    fn nodes_starts_a_cluster() {
        let args = parsed(File::Optional, "--nodes=3 -base-port 19092 --json").unwrap();
        assert_eq!((args.nodes, args.base_port, args.is_json), (Some(3), Some(19092), true));
        assert!(parsed(File::Optional, "--nodes").is_err());
        assert!(parsed(File::Optional, "--nodes x").is_err());
        assert!(parsed(File::Optional, "--nodes 3 -daemon").is_err());
        assert!(parsed(File::Optional, "--base-port 1").is_err());
    }

    #[test]
    fn a_temporary_cluster_has_its_own_ports_and_directories() {
        let args = parsed(File::Optional, "--temporary --json --until-stdin-closes").unwrap();
        assert!(args.is_temporary && args.ends_with_stdin);
        for more in ["--base-port 1", "-daemon", "--override log.dirs=x", "--secure"] {
            let line = format!("--temporary {more}");
            assert!(parsed(File::Optional, &line).is_err(), "{line}");
        }
        assert!(parsed(File::Optional, "--until-stdin-closes").is_err());
    }

    #[test]
    fn errors_name_the_wrong_argument() {
        assert!(parsed(File::Optional, "--override").is_err());
        assert!(parsed(File::Optional, "--override x").unwrap_err().contains("not x"));
        assert!(parsed(File::Optional, "a b").unwrap_err().starts_with("Found non argument"));
        assert!(parsed(File::Optional, "--nope").unwrap_err().starts_with("nope is not"));
    }
}
