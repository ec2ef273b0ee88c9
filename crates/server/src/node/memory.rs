//! The memory that this process may use, and the parts of it for the state of clients.
//!
//! <https://docs.kernel.org/admin-guide/cgroup-v2.html#memory-interface-files>

use std::path::Path;
use std::sync::LazyLock;

/// The limit of the container or the systemd unit at the start, or else the memory of the machine. In bytes.
pub(crate) fn limit() -> usize {
    static LIMIT: LazyLock<usize> = LazyLock::new(|| {
        let info = rustix::system::sysinfo();
        let of_machine = (info.totalram as usize).saturating_mul(info.mem_unit as usize);
        let of_cgroup = cgroup_limit(&|path| std::fs::read_to_string(path).ok());
        of_cgroup.map_or(of_machine, |limit| limit.min(of_machine))
    });
    *LIMIT
}

/// The default of `queued.max.request.bytes`.
pub(crate) fn for_requests() -> usize {
    (limit() / 2).min(512 << 20)
}

/// The default of `producer.state.max.bytes`.
pub(crate) fn for_producers() -> usize {
    limit() / 4
}

pub(crate) fn for_fetch_sessions() -> usize {
    limit() / 16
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
