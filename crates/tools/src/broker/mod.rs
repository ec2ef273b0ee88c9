//! `broker drain`, `broker undrain` and `broker decommission`, which Kafka does not have. `drain`
//! moves the leaderships of a broker before maintenance, and `undrain` moves them back.
//! `decommission` moves all replicas before the broker is removed.
//!
//! The commands report their progress. They can be interrupted and repeated, because each run plans
//! the remaining work from the current state of the cluster.

mod drain;
mod list;
mod plan;

use kalda_model::BrokerId;

use crate::call::Call;
use crate::connect::{admin_client, block_on};
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, BROKERS, Chosen, Commands, Format, Grammar, PROFILE, SETTINGS, Show};

const TOOL: Commands = Commands {
    grammar: Grammar {
        about: "usage: kalda broker {list,describe,drain,undrain,decommission} [ID]\n\n  list          lists the brokers, with their addresses and their shares of the partitions\n  describe      shows a broker with its log directories\n  drain         moves every leader away from the broker and keeps them away; it keeps its replicas\n  undrain       gives the broker its leaders back, or takes a decommissioned broker back\n  decommission  moves every replica away from the broker, and ends its registration\n\nExample: kalda broker drain 2",
        options: &[
            BROKERS,
            SETTINGS,
            PROFILE,
            Format::JSON,
            (
                "batch",
                Arg::Int("count"),
                "decommission: how many partitions are moved at a time. (default: 50)",
                Show::Yes,
            ),
            ("dry-run", Arg::None, "Print what would be done, without doing it.", Show::Yes),
            ("id", Arg::Int("id"), "The broker id, if it does not follow the command.", Show::Yes),
        ],
    },
    names: &["list", "describe", "drain", "undrain", "decommission"],
    shorts: &[("-b", "--bootstrap-server"), ("-i", "--id")],
};

/// The default of `--batch`.
const BATCH: usize = 50;

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let Some(Chosen { command, operand, parsed }) = TOOL.parse(call)? else { return Ok(()) };
    TOOL.require(&call.name, &parsed, &["bootstrap-server"])?;
    if command == "list" {
        return block_on(list::list(&parsed));
    }
    let id = match (operand, parsed.number::<i32>("id")?) {
        (Some(word), None) => word.parse().ok(),
        (None, Some(id)) => Some(id),
        _ => None,
    };
    let Some(id) = id.filter(|id| *id >= 0) else {
        return Err(TOOL.refuse(&call.name, &format!("name the broker: {command} ID")));
    };
    if command == "describe" {
        return block_on(list::describe(&parsed, BrokerId(id)));
    }
    let batch = match parsed.number::<i32>("batch")? {
        None => BATCH,
        Some(count) => usize::try_from(count).ok().filter(|count| *count > 0).ok_or_else(|| {
            Failure::usage(format!("--batch: {count} partitions cannot be moved at a time"))
        })?,
    };
    let admin = admin_client(&parsed, "adminclient-1")?.admin();
    let mut options =
        format!("--bootstrap-server {}", parsed.value("bootstrap-server")?.unwrap_or_default());
    if let Some(file) = parsed.value("command-config")? {
        options = format!("{options} --command-config {file}");
    }
    let is_dry = parsed.has("dry-run");
    let work = drain::Work {
        admin,
        options,
        broker: BrokerId(id),
        batch,
        is_dry,
        format: Format::of(&parsed)?,
    };
    block_on(async {
        match command {
            "drain" => work.drain().await,
            "undrain" => work.undrain().await,
            _ => work.decommission().await,
        }
    })
}
