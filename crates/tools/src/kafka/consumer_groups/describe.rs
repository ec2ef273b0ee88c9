//! Formats the output of `--describe`. Pure.

use std::collections::BTreeMap;

use kalda_client::CommittedOffsets;
use kalda_client::admin::{GroupDescription, GroupMember};
use kalda_model::TopicPartition;

use crate::table::{Table, cells};

/// The text for a missing value.
const MISSING: &str = "-";

/// The end offsets of partitions, if known.
pub(crate) type LogEnds = BTreeMap<TopicPartition, i64>;

/// Whether to print the additional columns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Width {
    Usual,
    Verbose,
}

/// The output for one group, in this order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Section {
    /// A message for the standard error.
    pub(super) note: Option<String>,
    /// An error for the standard output, as in Kafka.
    pub(super) error: Option<String>,
    /// The table.
    pub(super) table: Table,
}

impl Section {
    /// The messages for the state of the group.
    fn of_state(group: &GroupDescription) -> Self {
        let id = &group.group_id;
        let mut section = Self::default();
        match group.state.as_str() {
            "Dead" => section.error = Some(format!("Consumer group '{id}' does not exist.")),
            "Empty" => {
                section.note = Some(format!("\nConsumer group '{id}' has no active members."))
            }
            "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling" => {
                section.note = Some(format!("\nWarning: Consumer group '{id}' is rebalancing."));
            }
            _ => {}
        }
        section
    }
}

/// The partitions whose end offsets are needed.
pub(super) fn partitions(
    group: &GroupDescription,
    committed: &CommittedOffsets,
) -> Vec<TopicPartition> {
    let assigned = group.members.iter().flat_map(|member| &member.assignment);
    let mut all: Vec<TopicPartition> = assigned.chain(committed.keys()).cloned().collect();
    all.sort();
    all.dedup();
    all
}

/// Formats the group's offsets for each partition.
pub(super) fn offsets(
    group: &GroupDescription,
    committed: &CommittedOffsets,
    ends: &LogEnds,
    columns: Width,
) -> Section {
    let mut section = Section::of_state(group);
    let mut rows: Vec<Vec<String>> = Vec::new();
    let mut members: Vec<&GroupMember> =
        group.members.iter().filter(|member| !member.assignment.is_empty()).collect();
    members.sort_by_key(|member| std::cmp::Reverse(member.assignment.len()));
    let describe = |partition: &TopicPartition, member: Option<&GroupMember>| {
        let at = committed.get(partition);
        let end = ends.get(partition).copied();
        let lag = at.zip(end).map(|(at, end)| end - at.offset);
        let number = |value: Option<i64>| value.map_or(MISSING.to_owned(), |n| n.to_string());
        let text = |pick: fn(&GroupMember) -> &String| {
            member.map_or(MISSING.to_owned(), |member| pick(member).clone())
        };
        vec![
            group.group_id.clone(),
            partition.topic.to_string(),
            partition.partition.to_string(),
            number(at.and_then(|at| at.leader_epoch).map(i64::from)),
            number(at.map(|at| at.offset)),
            number(end),
            number(lag),
            text(|member| &member.member_id),
            text(|member| &member.host),
            text(|member| &member.client_id),
        ]
    };
    for member in &members {
        rows.extend(member.assignment.iter().map(|partition| describe(partition, Some(member))));
    }
    let is_assigned = |partition: &TopicPartition| {
        members.iter().any(|member| member.assignment.contains(partition))
    };
    rows.extend(
        committed.keys().filter(|at| !is_assigned(at)).map(|partition| describe(partition, None)),
    );
    if section.error.is_none() && !rows.is_empty() {
        section.table = offsets_table(rows, columns);
    }
    section
}

fn offsets_table(mut rows: Vec<Vec<String>>, columns: Width) -> Table {
    let header = [
        "GROUP",
        "TOPIC",
        "PARTITION",
        "LEADER-EPOCH",
        "CURRENT-OFFSET",
        "LOG-END-OFFSET",
        "LAG",
        "CONSUMER-ID",
        "HOST",
        "CLIENT-ID",
    ];
    rows.insert(0, cells(header));
    let hidden: &[usize] = if columns == Width::Verbose { &[] } else { &[3] };
    Table::new(&rows, &[15, 15, 10, 15, 15, 15, 15, 15, 15, 0], hidden)
}

/// Formats the members of a group.
pub(super) fn members(group: &GroupDescription, columns: Width) -> Section {
    let header = [
        "GROUP",
        "CONSUMER-ID",
        "GROUP-INSTANCE-ID",
        "HOST",
        "CLIENT-ID",
        "#PARTITIONS",
        // As in Kafka, a space follows the last of the usual columns.
        "",
        "CURRENT-EPOCH",
        "CURRENT-ASSIGNMENT",
        "TARGET-EPOCH",
        "TARGET-ASSIGNMENT",
        "UPGRADED",
    ];
    let mut rows = vec![cells(header)];
    rows.extend(group.members.iter().map(|member| {
        vec![
            group.group_id.clone(),
            member.member_id.clone(),
            member.instance_id.clone().unwrap_or_default(),
            member.host.clone(),
            member.client_id.clone(),
            member.assignment.len().to_string(),
            String::new(),
            // A classic group has no epochs and no target assignment.
            number(member.epoch),
            assignment_text(&member.assignment),
            number(group.epochs.map(|epochs| epochs.target_assignment)),
            assignment_text(&member.target_assignment),
            member.is_upgraded.map_or(MISSING.to_owned(), |is| is.to_string()),
        ]
    }));
    let has = |upgraded| group.members.iter().any(|member| member.is_upgraded == Some(upgraded));
    let is_migrating = has(true) && has(false);
    let mut hidden = match columns {
        Width::Verbose if is_migrating => vec![6],
        Width::Verbose => vec![6, 11],
        Width::Usual => vec![7, 8, 9, 10, 11],
    };
    if group.members.iter().all(|member| member.instance_id.is_none()) {
        hidden.push(2);
    }
    let least = [15, 15, 17, 15, 15, 15, 0, 15, 20, 15, 20, 0];
    Section { table: Table::new(&rows, &least, &hidden), ..Section::of_state(group) }
}

fn number(value: Option<i32>) -> String {
    value.map_or_else(|| MISSING.to_owned(), |value| value.to_string())
}

/// Formats partitions by topic: `foo:0,1;bar:2`.
pub(crate) fn assignment_text(assignment: &[TopicPartition]) -> String {
    if assignment.is_empty() {
        return MISSING.to_owned();
    }
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for partition in assignment {
        topics.entry(&partition.topic).or_default().push(partition.partition);
    }
    let topic = |(topic, mut partitions): (&str, Vec<i32>)| {
        partitions.sort_unstable();
        let partitions: Vec<String> = partitions.iter().map(ToString::to_string).collect();
        format!("{topic}:{}", partitions.join(","))
    };
    let topics: Vec<String> = topics.into_iter().map(topic).collect();
    topics.join(";")
}

/// Formats the state of a group.
pub(super) fn state(group: &GroupDescription, columns: Width) -> Section {
    let mut section = Section::of_state(group);
    if section.error.is_some() {
        return section;
    }
    let node = &group.coordinator;
    let coordinator = format!("{}:{}  ({})", node.address.host, node.address.port, node.id);
    let header = [
        "GROUP",
        "COORDINATOR (ID)",
        "ASSIGNMENT-STRATEGY",
        "STATE",
        "GROUP-EPOCH",
        "TARGET-ASSIGNMENT-EPOCH",
        "#MEMBERS",
    ];
    let values = vec![
        group.group_id.clone(),
        coordinator,
        if group.assignor.is_empty() { MISSING.to_owned() } else { group.assignor.clone() },
        group.state.clone(),
        number(group.epochs.map(|epochs| epochs.group)),
        number(group.epochs.map(|epochs| epochs.target_assignment)),
        group.members.len().to_string(),
    ];
    let hidden: &[usize] = if columns == Width::Verbose { &[] } else { &[4, 5] };
    section.table = Table::new(&[cells(header), values], &[15, 25, 20, 20, 15, 25, 0], hidden);
    section
}

#[cfg(test)]
mod tests;
