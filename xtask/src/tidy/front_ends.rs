//! Commands and the console only parse and render. Each change of a cluster is an operation with a plan, in the crate
//! `operations`, so that no front end can lack a guard.

use crate::workspace::Source;

/// Kafka's own tools, in `crates/tools/src/kafka/`, stay as they are.
const FRONT_ENDS: [&str; 2] = ["crates/tools/src/commands/", "crates/console/src/"];

/// The methods of the client that change a cluster, and the requests behind them.
const CHANGES: &[&str] = &[
    ".abort_transaction(",
    ".add_voter(",
    ".alter_",
    ".create_acls(",
    ".create_partitions(",
    ".create_topic(",
    ".delete_acls(",
    ".delete_group",
    ".delete_records(",
    ".delete_share_group_offsets(",
    ".delete_topic(",
    ".elect_leaders(",
    ".fence_producers(",
    ".remove_group_members(",
    ".remove_voter(",
    ".seek_group(",
    ".unregister_",
    ".update_features(",
    "AlterConfigsRequest",
    "CreateTopicsRequest",
    "DeleteRecordsRequest",
    "DeleteTopicsRequest",
];

/// Returns complaints about the requests that a front end sends itself.
pub(crate) fn check(sources: &[Source]) -> Vec<String> {
    let is_front_end = |source: &&Source| {
        source.path.ends_with(".rs") && FRONT_ENDS.iter().any(|root| source.path.starts_with(root))
    };
    let mut complaints = Vec::new();
    for Source { path, text } in sources.iter().filter(is_front_end) {
        for (number, line) in (1..).zip(text.lines()) {
            if let Some(change) = CHANGES.iter().find(|change| line.contains(*change)) {
                complaints.push(format!("{path}:{number}: `{change}` changes a cluster; use an operation of `kalda-operations`"));
            }
        }
    }
    complaints
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_kafkas_tools_send_changes_themselves() {
        let complaints = |path: &str, text: &str| {
            check(&[Source { path: path.to_owned(), text: text.to_owned() }]).len()
        };
        assert_eq!(complaints("crates/console/src/api/topics.rs", "admin.delete_topic(id)"), 1);
        assert_eq!(
            complaints("crates/tools/src/commands/queue/mod.rs", "admin.alter_configs(a, b)"),
            1
        );
        assert_eq!(
            complaints("crates/tools/src/commands/queue/mod.rs", "admin.check_configs(a, b)"),
            0
        );
        assert_eq!(complaints("crates/tools/src/kafka/topics/mod.rs", "admin.delete_topic(id)"), 0);
    }
}
