//! `broker list` and `broker describe`.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::Admin;
use kalda_inspect::health::{all_endpoints, brokers};
use kalda_model::{BrokerId, CollectTree as _};

use crate::connect::responding_client;
use crate::failure::{Failure, Outcome};
use crate::options::{Format, Parsed};
use crate::table::{Row, cells, print_table, records, render, texts};

const BROKER: [&str; 6] = ["ID", "ADDRESS", "RACK", "STATE", "LEADERS", "REPLICAS"];
const DIRECTORY: [&str; 5] = ["DIRECTORY", "STATE", "REPLICAS", "BYTES", "FREE-BYTES"];
/// How long a broker may take before it counts as unreachable.
const PATIENCE: Duration = Duration::from_secs(5);

pub(super) async fn list(parsed: &Parsed) -> Outcome {
    let admin = responding_client(parsed, "kalda").await?.admin();
    print_table(Format::of(parsed)?, &BROKER, &Vec::from_iter(rows(&admin).await?.into_values()))
}

pub(super) async fn describe(parsed: &Parsed, id: BrokerId) -> Outcome {
    let admin = responding_client(parsed, "kalda").await?.admin();
    let unknown =
        || Failure::Message(format!("There is no broker {id}. `kalda broker list` shows them."));
    let broker = [rows(&admin).await?.remove(&id).ok_or_else(unknown)?];
    // A fenced broker cannot respond.
    let live =
        Vec::from_iter(admin.nodes().await?.into_iter().map(|it| it.id).filter(|it| *it == id));
    let directories = admin.describe_log_dirs(&live).await?.into_values().flatten();
    let directories = Vec::from_iter(directories.map(|it| {
        cells![
            it.path,
            if it.error.is_some() { "offline" } else { "online" },
            it.replicas.len(),
            it.replicas.iter().map(|replica| replica.size).sum::<i64>(),
            it.usable_bytes,
        ]
    }));
    let text = format!(
        "{}\n{}",
        render(&BROKER, &texts(&broker)),
        render(&DIRECTORY, &texts(&directories)).trim_end()
    );
    let mut data = records(&BROKER, &broker)[0].take();
    data["directories"] = records(&DIRECTORY, &directories);
    crate::report::print(Format::of(parsed)?, &text, &data)
}

async fn rows(admin: &Admin) -> Outcome<BTreeMap<BrokerId, Row>> {
    let topics = admin.describe_all_topics().await?;
    let partitions = || topics.iter().flat_map(|it| &it.partitions);
    let all = all_endpoints(admin).await?.nodes;
    let states = brokers::probe(&admin.with_timeout(PATIENCE), &all).await;
    let rows = all.into_iter().map(|broker| {
        let id = broker.node.id;
        let row = cells![
            id.0,
            broker.node.address.to_string(),
            broker.node.rack,
            states[&id].name(),
            partitions().filter(|it| it.leader == Some(id.0)).count(),
            partitions().filter(|it| it.replicas.contains(&id.0)).count(),
        ];
        (id, row)
    });
    Ok(rows.collect_tree())
}
