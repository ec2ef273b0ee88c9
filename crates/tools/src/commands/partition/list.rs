//! `partition list` and `partition sizes`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kalda_client::{ErrorCode, TopicPartition};
use kalda_inspect::partitions::{self, Replicas};
use kalda_model::Tree as _;

use super::chosen_or_all;
use crate::commands::args::{flag, json, operand};
use crate::commands::{Command, Request};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::Format;
use crate::output::complain;
use crate::table::{cells, print_table};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Filter {
    Unavailable,
    UnderMinIsr,
    UnderReplicated,
}

const FILTERS: [(&str, Filter, &str); 3] = [
    ("unavailable", Filter::Unavailable, "Only those without a leader."),
    (
        "under-min-isr",
        Filter::UnderMinIsr,
        "Only those with fewer replicas in sync than min.insync.replicas.",
    ),
    ("under-replicated", Filter::UnderReplicated, "Only those with a replica that is not in sync."),
];

pub(super) fn list_command() -> Command {
    Command::of_cluster("list", "Lists the partitions with their leaders and replicas.", list)
        .example("partition list --under-replicated")
        .args([operand("TOPIC").required(false)])
        .args(FILTERS.map(|(name, _, help)| flag(name, help).group("filter")))
        .args([flag("moving", "Only those that are being moved.").group("filter"), json()])
}

pub(super) fn sizes_command() -> Command {
    Command::of_cluster("sizes", "Lists the replicas with their log directories, the largest first.", sizes)
        .notes("A tiered replica also has the bytes in the object store, and those that wait to be copied.")
        .needs("Describe on the cluster")
        .example("partition sizes orders")
        .args([operand("TOPIC").required(false), json()])
}

fn list(request: &Request) -> Outcome {
    let only_moving = request.parsed.has("moving");
    let filter = FILTERS.iter().find(|(name, ..)| request.parsed.has(name)).map(|it| it.1);
    let rows = request.connected(async |client| {
        let admin = client.admin();
        let topics = chosen_or_all(request, &admin).await?;
        let min_insync = match filter {
            Some(Filter::UnderMinIsr) => partitions::min_insync(&admin, &topics).await?,
            _ => BTreeMap::new(),
        };
        let moving = match admin.reassignments().await {
            Err(error)
                if !only_moving && error.code() == Some(ErrorCode::ClusterAuthorizationFailed) =>
            {
                complain!("Moves are not shown. That needs Describe on the cluster.");
                BTreeMap::new()
            }
            moving => moving?,
        };
        let mut rows = Vec::new();
        for (topic, it) in
            topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
        {
            let replicas = Replicas::of(&topic.name, it, &moving);
            let passes = filter.is_none_or(|filter| match filter {
                Filter::Unavailable => it.leader.is_none(),
                Filter::UnderMinIsr => {
                    replicas.is_under_min_isr(min_insync.get(&topic.name).copied().unwrap_or(1))
                }
                Filter::UnderReplicated => replicas.is_under_replicated(),
            });
            let moving = moving.get(&TopicPartition::new(&*topic.name, it.index));
            if passes && (moving.is_some() || !only_moving) {
                let (adding, removing) = moving.map(|it| (&it.adding, &it.removing)).unzip();
                rows.push(cells![
                    topic.name,
                    it.index,
                    it.leader,
                    it.replicas,
                    it.isr,
                    adding,
                    removing
                ]);
            }
        }
        Ok(rows)
    })?;
    let header = ["TOPIC", "PARTITION", "LEADER", "REPLICAS", "ISR", "ADDING", "REMOVING"];
    print_table(Format::of(&request.parsed)?, &header, &rows)
}

fn sizes(request: &Request) -> Outcome {
    let (mut rows, mut outcome) = (Vec::new(), Ok(()));
    request.connected(async |client| {
        let admin = client.admin();
        let topics = chosen_or_all(request, &admin).await?;
        let wanted = BTreeSet::of(topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| TopicPartition::new(topic.name.as_str(), it.index))
        }));
        let brokers = Vec::from_iter(admin.nodes().await?.into_iter().map(|it| it.id));
        let tiered = admin.describe_tiered_replicas(&brokers).await?;
        let tiered = BTreeMap::of(tiered.iter().map(|it| ((it.broker, &it.partition), it)));
        for (broker, dirs) in admin.describe_log_dirs(&brokers).await? {
            for dir in dirs {
                if let Some(error) = &dir.error {
                    complain!(
                        "The replicas in {} of broker {broker} are missing: {error}",
                        dir.path
                    );
                    outcome = Err(Failure::Reported(Blame::Refused));
                }
                for it in dir.replicas.iter().filter(|it| wanted.contains(&it.partition)) {
                    let (at, tiered) = (&it.partition, tiered.get(&(broker, &it.partition)));
                    let (stored, lag) = tiered.map(|it| (it.tiered_size, it.copy_lag)).unzip();
                    let error = tiered.and_then(|it| it.copy_error.as_deref());
                    let row = cells![
                        &*at.topic,
                        at.partition,
                        broker.0,
                        dir.path,
                        it.size,
                        stored,
                        lag,
                        error
                    ];
                    rows.push((Reverse(it.size), row));
                }
            }
        }
        Ok(())
    })?;
    rows.sort_by_key(|(size, _)| *size);
    let header = [
        "TOPIC",
        "PARTITION",
        "BROKER",
        "DIRECTORY",
        "BYTES",
        "TIERED-BYTES",
        "COPY-LAG",
        "COPY-ERROR",
    ];
    print_table(
        Format::of(&request.parsed)?,
        &header,
        &Vec::from_iter(rows.into_iter().map(|it| it.1)),
    )?;
    outcome
}
