//! Formats the output of `--describe`. Pure.

use std::collections::BTreeMap;

use kalda_client::CommittedOffsets;
use kalda_client::admin::{GroupDescription, GroupMember};
use kalda_model::TopicPartition;

use crate::table::{Row, Table, cells};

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
    let mut rows = Vec::new();
    let mut members: Vec<&GroupMember> =
        group.members.iter().filter(|member| !member.assignment.is_empty()).collect();
    members.sort_by_key(|member| std::cmp::Reverse(member.assignment.len()));
    let describe = |partition: &TopicPartition, member: Option<&GroupMember>| {
        let at = committed.get(partition);
        let end = ends.get(partition).copied();
        let lag = at.zip(end).map(|(at, end)| end - at.offset);
        cells![
            group.group_id,
            &*partition.topic,
            partition.partition,
            at.and_then(|at| at.leader_epoch),
            at.map(|at| at.offset),
            end,
            lag,
            member.map(|it| &it.member_id),
            member.map(|it| &it.host),
            member.map(|it| &it.client_id),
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

fn offsets_table(rows: Vec<Row>, columns: Width) -> Table {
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
    let hidden: &[usize] = if columns == Width::Verbose { &[] } else { &[3] };
    Table::new(&header, rows, &[15, 15, 10, 15, 15, 15, 15, 15, 15, 0], hidden)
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
    let rows = group.members.iter().map(|member| {
        cells![
            group.group_id,
            member.member_id,
            member.instance_id.as_deref().unwrap_or_default(),
            member.host,
            member.client_id,
            member.assignment.len(),
            "",
            // A classic group has no epochs and no target assignment.
            member.epoch,
            assignment_text(&member.assignment),
            group.epochs.map(|epochs| epochs.target_assignment),
            assignment_text(&member.target_assignment),
            member.is_upgraded,
        ]
    });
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
    Section { table: Table::new(&header, rows, &least, &hidden), ..Section::of_state(group) }
}

/// Formats partitions by topic: `foo:0,1;bar:2`.
pub(crate) fn assignment_text(assignment: &[TopicPartition]) -> Option<String> {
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
    (!topics.is_empty()).then(|| topics.join(";"))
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
    let values = cells![
        group.group_id,
        coordinator,
        Some(&group.assignor).filter(|it| !it.is_empty()),
        group.state,
        group.epochs.map(|epochs| epochs.group),
        group.epochs.map(|epochs| epochs.target_assignment),
        group.members.len(),
    ];
    let hidden: &[usize] = if columns == Width::Verbose { &[] } else { &[4, 5] };
    section.table = Table::new(&header, [values], &[15, 25, 20, 20, 15, 25, 0], hidden);
    section
}

#[cfg(test)]
mod tests;
