//! `diskless`, which Kafka does not have: lists the topics whose records are only in the object store, and
//! brings these records to the disks.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::Admin;
use kalda_client::admin::DisklessReplica;
use kalda_extensions::conflicts::Feature;
use kalda_inspect::health::{ClusterState, fetch_state};
use kalda_model::CollectTree as _;
use serde_json::json;

use super::args::{flag, formats, option};
use super::{Command, Request};
use crate::connect::{admin_client, block_on};
use crate::failure::Outcome;
use crate::options::Format;
use crate::output::complain;
use crate::report::{counted, print};
use crate::table::render;

pub(super) fn command() -> Command {
    Command::noun("diskless", "Lists and converts diskless topics, which Apache Kafka cannot read.").verbs([
        Command::of_cluster("list", "Shows these topics, and those whose conversion is not complete.", run_list).args(formats()),
        Command::of_cluster("convert", "Makes topics ordinary ones, and waits until every replica has all records on its disk.", convert)
            .example("diskless convert --topic clicks")
            .args([
                option("topic", "TOPIC", "This topic. Can be repeated."),
                flag("all", "All diskless topics."),
            ])
            .args(formats())
            .one_of(&["topic", "all"]),
    ])
}

fn run_list(request: &Request) -> Outcome {
    let format = Format::of(&request.parsed)?;
    let admin = admin_client(&request.parsed, "kalda-diskless")?.admin();
    block_on(async {
        let mut diskless = kalda_operations::kinds::all(&admin).await?;
        diskless.retain(|_, kind| kind.has(Feature::Diskless) && !kind.has(Feature::View));
        let replicas = replicas(&admin, &fetch_state(&admin).await?).await?;
        list(&diskless.into_keys().collect_tree(), &replicas, format)
    })
}

fn convert(request: &Request) -> Outcome {
    let (parsed, format) = (&request.parsed, Format::of(&request.parsed)?);
    block_on(async {
        let admin = admin_client(parsed, "kalda-diskless")?.admin();
        let notes = |note: String| complain!("{note}");
        let topics: BTreeSet<_> = match parsed.has("all") {
            true => kalda_moves::topics_to_convert(&admin, &notes).await?,
            false => parsed.values("topic").map(str::to_owned).collect_tree(),
        };
        kalda_moves::convert(&admin, &topics, &notes).await?;
        let text = format!("Converted {}.", counted(topics.len() as u64, "topic"));
        print(format, &text, &json!({ "converted": topics }))
    })
}

/// The diskless replicas on the live brokers.
pub(crate) async fn replicas(admin: &Admin, state: &ClusterState) -> Outcome<Vec<DisklessReplica>> {
    let live = state.brokers.iter().filter(|broker| !broker.is_fenced);
    Ok(admin.describe_diskless_replicas(&live.map(|it| it.node.id).collect::<Vec<_>>()).await?)
}

/// What the replicas of one topic report.
#[derive(Default)]
struct Usage<'a> {
    /// The bytes in the store, by partition.
    stored: BTreeMap<i32, i64>,
    local: i64,
    error: Option<&'a str>,
}

fn list(diskless: &BTreeSet<String>, replicas: &[DisklessReplica], format: Format) -> Outcome {
    let mut topics = BTreeMap::<&str, Usage<'_>>::new();
    for replica in replicas {
        let Usage { stored, local, error } = topics.entry(&replica.partition.topic).or_default();
        // The replicas of a partition share their objects.
        let of_partition = stored.entry(replica.partition.partition).or_default();
        *of_partition = replica.stored_size.max(*of_partition);
        *local += replica.local_size;
        *error = error.or(replica.error.as_deref());
    }
    for topic in diskless {
        let error = Some("no running broker reports its records");
        topics.entry(topic).or_insert_with(|| Usage { error, ..Usage::default() });
    }
    let (mut rows, mut data) = (Vec::new(), Vec::new());
    for (topic, Usage { stored, local, error }) in topics {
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
