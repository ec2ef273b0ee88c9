//! The memory that this node may use, and every limit that follows from it.
//!
//! <https://docs.kernel.org/admin-guide/cgroup-v2.html#memory-interface-files>

use std::path::Path;
use std::sync::LazyLock;

/// What a replica may cost: four times its idle size, for its files and for the metadata of the other brokers.
const REPLICA_BYTES: usize = 16 << 10;

/// `memory.max.bytes`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Memory(usize);

impl Memory {
    /// Without a setting: the limit of the container or the systemd unit at the start, or else the machine's memory.
    pub(super) fn new(given: Option<usize>) -> Self {
        static FOUND: LazyLock<usize> = LazyLock::new(|| {
            let info = rustix::system::sysinfo();
            let of_machine = (info.totalram as usize).saturating_mul(info.mem_unit as usize);
            let of_cgroup = cgroup_limit(&|path| std::fs::read_to_string(path).ok());
            of_cgroup.map_or(of_machine, |limit| limit.min(of_machine))
        });
        Self(given.unwrap_or_else(|| *FOUND))
    }

    pub(crate) fn bytes(self) -> usize {
        self.0
    }

    /// The default of `queued.max.request.bytes`.
    pub(crate) fn for_requests(self) -> usize {
        (self.0 / 4).min(512 << 20)
    }

    /// For large responses, and for the work that makes them.
    pub(crate) fn for_responses(self) -> usize {
        self.0 / 4
    }

    /// For the readers of the console and the HTTP API.
    pub(crate) fn for_readers(self) -> usize {
        self.0 / 8
    }

    /// The default of `producer.state.max.bytes`.
    pub(crate) fn for_producers(self) -> usize {
        self.0 / 4
    }

    /// For groups, transactional ids and share state. Above it, new ones are refused.
    pub(crate) fn for_coordinators(self) -> usize {
        self.0 / 8
    }

    /// What coordinators load at most. A broker can inherit the coordinators of two others that were at their limit.
    pub(crate) fn loadable_coordinators(self) -> usize {
        self.0 / 5 * 2
    }

    /// Above it, existing groups do not grow either.
    pub(crate) fn coordinators_max(self) -> usize {
        self.0 / 2
    }

    /// For the share partitions that the broker leads.
    pub(crate) fn for_queues(self) -> usize {
        self.0 / 8
    }

    /// For the groups on a page of metrics, and for the alerts about them.
    pub(crate) fn for_group_metrics(self) -> usize {
        self.0 / 8
    }

    /// For the recent events.
    pub(crate) fn for_events(self) -> usize {
        (self.0 / 128).min(16 << 20)
    }

    pub(crate) fn for_fetch_sessions(self) -> usize {
        self.0 / 16
    }

    /// The most of `log.cleaner.dedupe.buffer.size`.
    pub(crate) fn for_key_maps(self) -> usize {
        self.0 / 8
    }

    /// The most that the entries of one request, or of its response, may cost once they are decoded.
    pub(crate) fn decoded_bytes_max(self) -> usize {
        (self.0 / 8).min(1 << 30)
    }

    /// The largest batch without compression, and the most records in one Fetch response.
    pub(crate) fn batch_bytes_max(self) -> usize {
        self.0 / 16
    }

    pub(crate) fn replicas_max(self) -> usize {
        self.0 / REPLICA_BYTES
    }

    /// More replicas than these would fill the memory even while they are idle.
    pub(crate) fn loadable_replicas(self) -> usize {
        self.replicas_max() * 4
    }
}

/// The lowest limit of the process's cgroup and its parents. A container sees its own cgroup as the root.
fn cgroup_limit(read: &dyn Fn(&Path) -> Option<String>) -> Option<usize> {
    let limit_of = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let (root, file) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            "memory" => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
            _ => return None,
        };
        let files = Path::new(group).ancestors().map(|it| Path::new(root).join(it).join(file));
        files.filter_map(|file| read(&file)?.trim().parse::<usize>().ok()).min()
    };
    read("/proc/self/cgroup".as_ref())?.lines().filter_map(limit_of).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_found_in_containers_and_in_parents() {
        for (groups, limited, expected) in [
            ("0::/\n", "memory.max", Some(4096)),
            ("0::/system.slice/kalda.service\n", "system.slice/memory.max", Some(4096)),
            ("0::/system.slice/kalda.service\n", "user.slice/memory.max", None),
            ("4:memory:/docker/abc\n1:cpu:/\n0::/\n", "memory/memory.limit_in_bytes", Some(4096)),
        ] {
            let text = |path: &Path| match path.strip_prefix("/sys/fs/cgroup") {
                Ok(file) if file == Path::new(limited) => "4096\n",
                Ok(_) => "max\n",
                Err(_) => groups,
            };
            assert_eq!(cgroup_limit(&|path| Some(text(path).to_owned())), expected, "{groups}");
        }
    }
}
