//! `cluster`: shows the cluster id, the nodes and the health of the cluster, and unregisters
//! brokers and controllers, as `kafka-cluster` does. `health`, `losses` and `accept-loss` are not part of
//! Kafka's tool.

mod endpoints;
pub(crate) mod health;
mod losses;

use kalda_client::Error;
use kalda_model::BrokerId;
use serde_json::json;

use crate::call::Call;
use crate::connect::{admin_client, block_on};
use crate::failure::{Failure, Outcome};
use crate::kafka::broker_api_versions;
use crate::options::{
    Arg, BOOTSTRAP_CONTROLLER, BOOTSTRAP_SERVER, COMMAND_CONFIG, Chosen, Commands, Format, Grammar,
    PROFILE, Parsed, Show,
};
use crate::output::print_line;

const TOOL: Commands = Commands {
    grammar: Grammar {
        about: "usage: kafka-cluster {cluster-id,unregister,unregister-controller,list-endpoints,api-versions,health,losses,accept-loss} (--bootstrap-server HOST:PORT | --bootstrap-controller HOST:PORT)",
        options: &[
            BOOTSTRAP_SERVER,
            BOOTSTRAP_CONTROLLER,
            COMMAND_CONFIG,
            PROFILE,
            Format::OPTION,
            Format::JSON,
            (
                "id",
                Arg::Int("id"),
                "unregister, unregister-controller: the id of the node.",
                Show::Yes,
            ),
            (
                "include-fenced-brokers",
                Arg::None,
                "list-endpoints: also show fenced brokers.",
                Show::Yes,
            ),
            ("topic", Arg::Text("topic"), "losses, accept-loss: only this topic.", Show::Yes),
            ("all", Arg::None, "accept-loss: all topics.", Show::Yes),
        ],
    },
    names: &[
        "cluster-id",
        "unregister",
        "unregister-controller",
        "list-endpoints",
        "api-versions",
        "health",
        "losses",
        "accept-loss",
    ],
    shorts: &[
        ("-b", "--bootstrap-server"),
        ("-C", "--bootstrap-controller"),
        ("-c", "--command-config"),
        ("--config", "--command-config"),
        ("-i", "--id"),
        ("-F", "--command-config"),
        ("-X", "--command-property"),
    ],
};

/// The help under the name `kalda cluster`.
const OWN_HELP: &str = "usage: kalda cluster {health,losses,accept-loss,cluster-id,list-endpoints,api-versions,unregister,unregister-controller}\n\n  health       shows the nodes, the partitions that need attention, and the alerts\n  losses       lists the records that brokers have lost\n  accept-loss  ends the reports of a loss, and deletes nothing\n\nThe other commands are those of Kafka's tool. They need -b or --profile.\n\nExample: kalda cluster health";

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let is_for_help = call.args.iter().all(|it| ["--help", "-h"].contains(&&**it));
    if is_for_help && call.name.ends_with(" cluster") && !call.args.is_empty() {
        return Commands { grammar: Grammar { about: OWN_HELP, ..TOOL.grammar }, ..TOOL }
            .parse(call)
            .map(drop);
    }
    let Some(Chosen { command, mut parsed, .. }) = TOOL.parse(call)? else { return Ok(()) };
    // The other commands are Kafka's, which have no default address.
    let is_own = ["health", "losses", "accept-loss"].contains(&command);
    if is_own {
        let foreign: &[&str] = match command {
            "health" => &["id", "include-fenced-brokers", "topic", "all"],
            "losses" => &["id", "include-fenced-brokers", "all"],
            _ => &["id", "include-fenced-brokers"],
        };
        let ignored = foreign.iter().find(|it| parsed.has(it)).map(|it| format!("--{it}"));
        if let Some(word) = TOOL.spare(call, command).or(ignored) {
            return Err(Failure::usage(format!("{command} does not take {word}.")));
        }
    }
    if !parsed.has("bootstrap-controller") && (is_own || parsed.has("profile")) {
        crate::profile::apply(&mut parsed)?;
    }
    TOOL.check_servers(&call.name, &parsed)?;
    match command {
        "cluster-id" => cluster_id(&parsed),
        "unregister" | "unregister-controller" => {
            TOOL.require(&call.name, &parsed, &["id"])?;
            unregister(&parsed, command == "unregister-controller")
        }
        "api-versions" => broker_api_versions::print(&parsed),
        "list-endpoints" => endpoints::list(&parsed),
        "losses" => losses::list(&parsed),
        "accept-loss" => losses::accept(&parsed),
        _ => health::run(&parsed),
    }
}

fn cluster_id(parsed: &Parsed) -> Outcome {
    let format = Format::of(parsed)?;
    let admin = admin_client(parsed, "adminclient-1")?.admin();
    let described = block_on(async { Ok(admin.describe_cluster().await?) })?;
    if let Format::Data(encoding) = format {
        return encoding.print(&json!({ "clusterId": described.cluster_id }));
    }
    match described.cluster_id {
        Some(id) => Ok(print_line(&format!("Cluster ID: {id}"))?),
        None => Err(Failure::Message(
            "No cluster ID found. The Kafka version is probably too old.".to_owned(),
        )),
    }
}

fn unregister(parsed: &Parsed, is_controller: bool) -> Outcome {
    let (title, kind) =
        if is_controller { ("Controller", "controller") } else { ("Broker", "broker") };
    let id = parsed.number::<i32>("id")?.unwrap_or_default();
    let admin = admin_client(parsed, "adminclient-1")?.admin();
    let outcome = block_on(async {
        Ok(match is_controller {
            true => admin.unregister_controller(BrokerId(id)).await,
            false => admin.unregister_broker(BrokerId(id)).await,
        })
    })?;
    match outcome {
        Ok(()) => Ok(print_line(&format!("{title} {id} is no longer registered."))?),
        Err(Error::UnsupportedApi { .. }) => Err(Failure::Message(format!(
            "The target cluster does not support the {kind} unregistration API."
        ))),
        Err(error) => Err(error.into()),
    }
}
