//! `diskless`, which Kafka does not have: lists the topics whose records are only in the object store, and
//! brings these records to the disks.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::Admin;
use kalda_client::admin::DisklessReplica;
use serde_json::json;

use crate::backup::{counted, print};
use crate::call::Call;
use crate::cluster::{ClusterState, fetch_state};
use crate::connect::{admin_client, block_on};
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, BROKERS, CommandLine, Format, Grammar, PROFILE, SETTINGS, Show};
use crate::output::complain;
use crate::table::render;

const GRAMMAR: Grammar = Grammar {
    about: "usage: kalda diskless list|convert OPTIONS\n\nApache Kafka cannot read a topic with diskless.enable=true.\n\n  list     shows these topics, and those whose conversion is not complete\n  convert  makes topics ordinary ones, and waits until every replica has all records on its disk\n\nExample: kalda diskless convert --topic clicks\n",
    options: &[
        BROKERS,
        SETTINGS,
        PROFILE,
        ("topic", Arg::Text("topic"), "convert: this topic. Can be repeated.", Show::Yes),
        ("all", Arg::None, "convert: all diskless topics.", Show::Yes),
        Format::OPTION,
        Format::JSON,
    ],
};

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let mut call = call.clone();
    let command = GRAMMAR.take_command(&["list", "convert"], &mut call.args)?;
    let CommandLine::Run(parsed) = GRAMMAR.parse(&call)? else { return Ok(()) };
    let command = command.ok_or_else(|| Failure::usage("Name a command: list or convert."))?;
    let format = Format::of(&parsed)?;
    GRAMMAR.require(&parsed, &["bootstrap-server"])?;
    let choices = usize::from(parsed.has("topic")) + usize::from(parsed.has("all"));
    if choices != usize::from(command == "convert") {
        return Err(Failure::usage("convert needs either --topic or --all, and list has neither."));
    }
    block_on(async {
        let admin = admin_client(&parsed, "kalda-diskless")?.admin();
        let replicas = replicas(&admin, &fetch_state(&admin).await?).await?;
        if command == "list" {
            return list(&replicas, format);
        }
        let topics: BTreeSet<_> = match parsed.has("all") {
            true => replicas.iter().map(|it| it.partition.topic.to_string()).collect(),
            false => parsed.values("topic").map(str::to_owned).collect(),
        };
        kalda_moves::convert(&admin, &topics, &|note| complain!("{note}")).await?;
        let text = format!("Converted {}.", counted(topics.len() as u64, "topic"));
        print(format, &text, &json!({ "converted": topics }))
    })
}

/// The diskless replicas on the live brokers.
pub(crate) async fn replicas(admin: &Admin, state: &ClusterState) -> Outcome<Vec<DisklessReplica>> {
    let live = state.brokers.iter().filter(|broker| !broker.is_fenced);
    Ok(admin.describe_diskless_replicas(&live.map(|it| it.node.id).collect::<Vec<_>>()).await?)
}

fn list(replicas: &[DisklessReplica], format: Format) -> Outcome {
    let mut topics = BTreeMap::<&str, (BTreeMap<i32, i64>, i64, Option<&str>)>::new();
    for replica in replicas {
        let (stored, local, error) = topics.entry(&replica.partition.topic).or_default();
        // The replicas of a partition share their objects.
        let of_partition = stored.entry(replica.partition.partition).or_default();
        *of_partition = replica.stored_size.max(*of_partition);
        *local += replica.local_size;
        *error = error.or(replica.error.as_deref());
    }
    let (mut rows, mut data) = (Vec::new(), Vec::new());
    for (topic, (stored, local, error)) in topics {
        let stored: i64 = stored.values().sum();
        let shown = error.unwrap_or("-");
        rows.push(vec![topic.to_owned(), stored.to_string(), local.to_string(), shown.to_owned()]);
        data.push(
            json!({ "topic": topic, "storedSize": stored, "localSize": local, "error": error }),
        );
    }
    let text = match rows.is_empty() {
        true => "No topic is diskless.".to_owned(),
        false => render(&["TOPIC", "BYTES-IN-STORE", "BYTES-ON-DISKS", "ERROR"], &rows),
    };
    print(format, text.trim_end(), &json!({ "topics": data }))
}
