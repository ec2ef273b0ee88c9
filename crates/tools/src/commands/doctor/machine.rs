//! The nodes that run on this machine: their file descriptors.

use std::fs;

use super::Finding;
use crate::kafka::stop::running_pids;

/// The limit of open files below which the tool warns. Three quarters of them are for connections.
const LIMIT_MIN: u64 = 10_000;
/// The part of the limit that connections may use before the tool warns, in percent.
const CONNECTED_PERCENT_MAX: u64 = 60;

/// Checks the nodes that this user can see.
pub(super) fn check() -> Vec<Finding> {
    let look = |pid: i32| {
        let limits = fs::read_to_string(format!("/proc/{pid}/limits")).ok()?;
        let open = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
        let targets = open.filter_map(|it| fs::read_link(it.path()).ok());
        let connected = targets.filter(|it| it.to_string_lossy().starts_with("socket:")).count();
        descriptors(pid, connected as u64, &limits)
    };
    running_pids().into_iter().filter_map(look).collect()
}

fn descriptors(pid: i32, connected: u64, limits: &str) -> Option<Finding> {
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    let limit: u64 = line.split_whitespace().next()?.parse().ok()?;
    let is_near = connected.saturating_mul(100) > limit.saturating_mul(CONNECTED_PERCENT_MAX);
    (limit < LIMIT_MIN || is_near).then(|| {
        Finding::new(
            format!(
                "The node with process id {pid} may open only {limit} files, and has {connected} connections."
            ),
            "Restart it with a higher limit: ulimit -n 100000, or LimitNOFILE=100000 in its systemd unit",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_free_descriptors_are_a_problem() {
        let limits = |limit: u64| {
            format!(
                "Limit                     Soft Limit           Hard Limit           Units     \nMax open files            {limit}                {limit}                files     \n"
            )
        };
        assert_eq!(descriptors(7, 6000, &limits(10_000)), None);
        assert!(descriptors(7, 6001, &limits(10_000)).is_some());
        let found = descriptors(7, 0, &limits(1024)).unwrap();
        assert!(found.problem.contains("only 1024 files"), "{found:?}");
    }
}
