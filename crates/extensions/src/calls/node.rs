//! What consoles and tools read from the alerts and the history of a node.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The end of the text of the alert `DiskFull` when the disk takes no more records.
pub const DISK_IS_SHORT: &str =
    "has less free space than log.dir.free.bytes.min, and takes no records from producers";
/// The rule of the alert for a [`SlowDisk`].
pub const DISK_SLOW: &str = "DiskSlow";
/// The end of its text.
pub const DISK_IS_SLOW: &str = "hangs, or is far slower than the other disks";
/// The rule of the alert for [`CoordinatorMemory`].
pub const COORDINATOR_MEMORY: &str = "CoordinatorMemory";
/// From this part of its limit on, that memory is an alert.
pub const COORDINATOR_PERCENT_MAX: usize = 80;
/// The query for the ids of the nodes with the controller role, as a JSON array.
pub const CONTROLLERS_QUERY: &str = "controllers";

/// A query, which is sent as JSON in a DescribeCluster request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum NodeQuery {
    /// The current alerts.
    Alerts,
    /// The software and the metrics of the clients.
    Clients,
    /// What each client has sent and received, and its connections.
    Activity,
    /// The name of each topic with the bytes that producers have written and consumers have read.
    TopicBytes,
    /// The log directories that take no records from producers now. The alerts need the metrics, and come later.
    ShortDisks,
    /// The log directories that run out of inodes: a list of [`FewInodes`].
    FewInodes,
    /// The number of partitions that take no new producer ids.
    RefusingPartitions,
    /// A [`CoordinatorMemory`] if that memory is nearly used up, or else null.
    CoordinatorMemory,
    /// The connection that a limit has refused last, unless that is long ago: a [`RefusedConnection`] or null.
    RefusedConnection,
    /// The slow log directories that the node knows, also of other nodes: a list of [`SlowDisk`].
    SlowDisks,
    /// The history of the node in the last hours.
    Node(i64),
    /// That of a topic.
    Topic(String, i64),
    /// That of a group.
    Group(String, i64),
}

/// A log directory whose syncs hang, or take far longer than those of other nodes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct SlowDisk {
    /// The id of its node.
    pub node: i32,
    /// Its absolute path.
    pub path: String,
}

/// A log directory that runs out of inodes before it runs out of bytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FewInodes {
    /// Its absolute path.
    pub path: String,
    /// The free inodes of its file system.
    pub free: u64,
    /// All of them.
    pub total: u64,
    /// Whether new partitions wait for inodes.
    pub refuses_logs: bool,
}

/// Why a broker has refused a connection.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RefusedConnection {
    /// The limit, as the end of a sentence.
    pub reason: String,
    /// The address of the client, if the limit concerns only that.
    pub only_from: Option<String>,
}

/// The memory of a broker's groups, transactional ids and share state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CoordinatorMemory {
    /// What they take.
    pub used_bytes: usize,
    /// From here on the broker refuses new ones.
    pub max_bytes: usize,
    /// How many of them the broker has not loaded.
    pub left_out: usize,
    /// The client that has added the most of late, as a clause.
    pub cause: Option<String>,
}

impl CoordinatorMemory {
    /// Whether the broker refuses new groups and transactional ids.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.used_bytes >= self.max_bytes
    }
}

/// What follows the name of the broker in a sentence.
impl fmt::Display for CoordinatorMemory {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_full() {
            to.write_str("refuses new groups and transactional ids, because it ")?;
        }
        let percent = self.used_bytes * 100 / self.max_bytes.max(1);
        let max_mib = self.max_bytes as f64 / f64::from(1 << 20);
        write!(to, "uses {percent} % of the {max_mib:.1} MiB for its coordinators")?;
        if self.left_out > 0 {
            write!(to, ", and has not loaded {} groups and ids", self.left_out)?;
        }
        match &self.cause {
            Some(cause) => write!(to, "; {cause}"),
            None => Ok(()),
        }
    }
}

impl NodeQuery {
    /// `None` if a newer node sent it.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }
}

impl fmt::Display for NodeQuery {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}

/// Measurements by time, in milliseconds since 1970.
pub type Points = Vec<(i64, f64)>;

/// The history by the name of the measured value.
pub type Series = BTreeMap<String, Points>;

/// A series whose only point has the time of the node.
pub const CLOCK: &str = "clock";
/// Below this difference, the points of nodes belong to the same steps anyway.
const CLOCK_MS_MAX: i64 = 10_000;
/// No clock shows this time, and sums below it do not overflow.
const TIME_MS_MAX: i64 = 1 << 56;

/// Moves the points of nodes with a wrong clock to where those of the others are. The clock in the middle
/// counts as right.
fn align(nodes: &mut [Series]) {
    for points in nodes.iter_mut().flat_map(Series::values_mut) {
        points.retain(|(at, _)| (-TIME_MS_MAX..TIME_MS_MAX).contains(at));
    }
    let clock = |node: &Series| Some(node.get(CLOCK)?.first()?.0);
    let mut clocks: Vec<i64> = nodes.iter().filter_map(clock).collect();
    clocks.sort_unstable();
    let Some(right) = clocks.get(clocks.len() / 2).copied() else { return };
    for node in nodes {
        let ahead = clock(node).unwrap_or(right) - right;
        node.remove(CLOCK);
        if ahead.abs() < CLOCK_MS_MAX {
            continue;
        }
        for points in node.values_mut() {
            // Whole steps, so that the sums of all nodes still fit together.
            let steps = points.windows(2).map(|pair| pair[1].0 - pair[0].0);
            let step = steps.filter(|step| *step > 0).min().unwrap_or(CLOCK_MS_MAX);
            points.iter_mut().for_each(|(at, _)| *at -= (ahead + step / 2).div_euclid(step) * step);
        }
    }
}

/// Joins what the nodes of a cluster measured. Each of them measures the partitions that it leads and
/// the groups that it coordinates.
pub fn join(mut nodes: Vec<Series>) -> Series {
    align(&mut nodes);
    let mut joined = Series::new();
    for name in nodes.iter().flat_map(BTreeMap::keys) {
        if joined.contains_key(name) {
            continue;
        }
        let is_sum = matches!(name.as_str(), "records" | "bytes" | "requests");
        let all: Vec<&Points> = nodes.iter().filter_map(|node| node.get(name)).collect();
        let mut points = BTreeMap::new();
        for (at, value) in all.iter().copied().flatten() {
            let point = points.entry(*at).or_insert(0.0_f64);
            *point = if is_sum { *point + value } else { point.max(*value) };
        }
        // The latest step lacks the nodes that have not measured it yet. A node that is behind by
        // more has stopped.
        if let (Some((latest, _)), true) = (points.last_key_value(), is_sum && all.len() > 1) {
            let before = points.range(..latest).next_back().map(|(at, _)| *at);
            let lasts = all.iter().filter_map(|points| points.last());
            if lasts.into_iter().any(|(at, _)| Some(*at) == before) {
                points.pop_last();
            }
        }
        joined.insert(name.clone(), points.into_iter().collect());
    }
    joined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nodes_of_a_cluster_add_up() {
        let node = |records: &[(i64, f64)], disk: f64| {
            Series::from([
                ("records".to_owned(), records.to_vec()),
                ("disk".to_owned(), vec![(10, disk)]),
            ])
        };
        let nodes =
            vec![node(&[(10, 1.0), (20, 2.0), (30, 9.0)], 0.3), node(&[(10, 5.0), (20, 5.0)], 0.7)];
        let joined = join(nodes);
        assert_eq!(joined["records"], [(10, 6.0), (20, 7.0)]);
        assert_eq!(joined["disk"], [(10, 0.7)]);
    }

    #[test]
    fn a_wrong_clock_distorts_no_sums() {
        let node = |ahead: i64| {
            let points = (0..5).map(|step| (1_000_000 + step * 10_000 + ahead, 1.0)).collect();
            let clock = vec![(1_042_000 + ahead, 0.0)];
            Series::from([("records".to_owned(), points), (CLOCK.to_owned(), clock)])
        };
        let right = join(vec![node(0), node(0), node(0)]);
        assert_eq!(right["records"].len(), 5);
        assert_eq!(join(vec![node(0), node(3 * 3_600_000), node(0)]), right);
        assert_eq!(join(vec![node(0), node(-86_400_000), node(1)]).len(), 1);
    }

    #[test]
    fn a_query_of_a_newer_node_is_unknown() {
        let query = NodeQuery::Group("a\"b".to_owned(), 6);
        assert_eq!(NodeQuery::parse(&query.to_string()), Some(query));
        assert_eq!(NodeQuery::parse("\"weather\""), None);
    }
}
