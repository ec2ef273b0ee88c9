//! Formats the output of `--describe`. Pure.

use std::collections::BTreeMap;

use kalda_client::CommittedOffsets;
use kalda_client::admin::StreamsGroupDescription;
use kalda_model::TopicPartition;
use kalda_protocol::messages::streams_group_describe::{Assignment, DescribedGroup, TaskIds};

use crate::table::{Table, cells};

type Offsets = BTreeMap<TopicPartition, i64>;

/// The offsets of the partitions that exist.
pub(super) fn offsets(
    group: &DescribedGroup,
    committed: &CommittedOffsets,
    starts: &Offsets,
    ends: &Offsets,
    is_verbose: bool,
) -> Table {
    let header = [
        "GROUP",
        "TOPIC",
        "PARTITION",
        "CURRENT-OFFSET",
        "LEADER-EPOCH",
        "LOG-END-OFFSET",
        "OFFSET-LAG",
    ];
    let rows = ends.iter().map(|(partition, end)| {
        let known = committed.get(partition);
        let current = known.map(|known| known.offset);
        let start = starts.get(partition).copied().unwrap_or(0);
        let (epoch, lag) = (known.and_then(|it| it.leader_epoch), end - current.unwrap_or(start));
        cells![group.group_id, &*partition.topic, partition.partition, current, epoch, end, lag]
    });
    // As in Kafka, only the wide table has spaces at the end.
    match is_verbose {
        true => Table::new(&header, rows, &[15, 15, 10, 15, 15, 15, 15], &[]),
        false => Table::new(&header, rows, &[15, 15, 10, 15, 15, 15, 0], &[3, 4, 5]),
    }
}

/// The members with their tasks.
pub(super) fn members(group: &DescribedGroup, is_verbose: bool) -> Table {
    if group.members.is_empty() {
        return Table::default();
    }
    let header = [
        "GROUP",
        "TARGET-ASSIGNMENT-EPOCH",
        "TOPOLOGY-EPOCH",
        "MEMBER",
        "MEMBER-PROTOCOL",
        "MEMBER-EPOCH",
        "PROCESS",
        "CLIENT-ID",
        "ASSIGNMENTS",
    ];
    let topology_epoch = group.topology.as_ref().map_or(0, |topology| topology.epoch);
    let rows = group.members.iter().map(|member| {
        let mut assignments = tasks(&member.assignment, "");
        if is_verbose {
            assignments += &tasks(&member.target_assignment, "TARGET-");
        }
        cells![
            group.group_id,
            group.assignment_epoch,
            topology_epoch,
            member.member_id,
            if member.is_classic { "classic" } else { "streams" },
            member.member_epoch,
            member.process_id,
            member.client_id,
            assignments,
        ]
    });
    let hidden: &[usize] = if is_verbose { &[] } else { &[1, 2, 4, 5] };
    Table::new(&header, rows, &[15, 25, 14, 15, 15, 15, 15, 15, 0], hidden)
}

/// As `ACTIVE: 0:[0,1]; 1:[0,1]; `.
fn tasks(assignment: &Assignment, prefix: &str) -> String {
    let kinds = [
        ("ACTIVE", &assignment.active_tasks),
        ("STANDBY", &assignment.standby_tasks),
        ("WARMUP", &assignment.warmup_tasks),
    ];
    let one = |tasks: &TaskIds| {
        let partitions: Vec<String> = tasks.partitions.iter().map(ToString::to_string).collect();
        format!("{}:[{}]; ", tasks.subtopology_id, partitions.join(","))
    };
    let used = kinds.into_iter().filter(|(_, tasks)| !tasks.is_empty());
    used.map(|(kind, tasks)| {
        format!("{prefix}{kind}: {}", tasks.iter().map(one).collect::<String>())
    })
    .collect()
}

/// The group itself.
pub(super) fn state(described: &StreamsGroupDescription, is_verbose: bool) -> Table {
    let (group, node) = (&described.group, &described.coordinator);
    let header = [
        "GROUP",
        "COORDINATOR (ID)",
        "ASSIGNOR",
        "STATE",
        "GROUP-EPOCH",
        "TARGET-ASSIGNMENT-EPOCH",
        "#MEMBERS",
    ];
    let values = cells![
        group.group_id,
        format!("{}:{} ({})", node.address.host, node.address.port, node.id),
        group.assignor_name,
        group.group_state,
        group.group_epoch,
        group.assignment_epoch,
        group.members.len(),
    ];
    let hidden: &[usize] = if is_verbose { &[] } else { &[4, 5] };
    Table::new(&header, [values], &[15, 25, 15, 25, 15, 25, 0], hidden)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_are_printed_as_in_kafka() {
        let ids = |id: &str, partitions: &[i32]| TaskIds {
            subtopology_id: id.to_owned(),
            partitions: partitions.to_vec(),
        };
        let assignment = Assignment {
            active_tasks: vec![ids("0", &[0, 1]), ids("1", &[0])],
            standby_tasks: Vec::new(),
            warmup_tasks: vec![ids("1", &[1])],
        };
        assert_eq!(tasks(&assignment, ""), "ACTIVE: 0:[0,1]; 1:[0]; WARMUP: 1:[1]; ");
        assert_eq!(
            tasks(&assignment, "TARGET-"),
            "TARGET-ACTIVE: 0:[0,1]; 1:[0]; TARGET-WARMUP: 1:[1]; "
        );
    }
}
