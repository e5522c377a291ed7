//! The memory limits of the machine and of the process's cgroup.

use std::path::Path;

/// The memory that is available to the process, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryLimits {
    /// The machine's physical memory.
    pub machine: u64,
    /// The lowest limit of the process's cgroup and its ancestors, if it is below the physical memory.
    pub group: Option<u64>,
}

/// Returns the limits of this process.
#[expect(clippy::disallowed_methods, reason = "these files are no part of a data directory")]
pub fn memory_limits() -> MemoryLimits {
    // SAFETY: the call takes a number, and returns one.
    #[expect(unsafe_code, reason = "neither std nor rustix has this call")]
    let setting = |name| u64::try_from(unsafe { libc::sysconf(name) }).unwrap_or(0);
    let machine = setting(libc::_SC_PHYS_PAGES).saturating_mul(setting(libc::_SC_PAGESIZE));
    let group = limit_of_groups(&|path| std::fs::read_to_string(path).ok());
    MemoryLimits { machine, group: group.filter(|limit| *limit < machine) }
}

/// Returns the lowest cgroup memory limit. In a container, the process's cgroup may be the root of the mount whatever
/// its path says, so every ancestor is tried.
fn limit_of_groups(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let limits_of = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (root, file) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            _ if controllers.split(',').any(|one| one == "memory") => {
                ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
            }
            _ => return None,
        };
        let levels = Path::new(path.trim_start_matches('/')).ancestors();
        levels.filter_map(|level| read(&Path::new(root).join(level).join(file))?.trim().parse().ok()).min()
    };
    groups.lines().filter_map(limits_of).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(files: &[(&str, &str)]) -> Option<u64> {
        limit_of_groups(&|path| {
            files.iter().find(|(name, _)| Path::new(name) == path).map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn the_lowest_limit_above_the_process_counts() {
        let own = ("/proc/self/cgroup", "0::/a.slice/b.service\n");
        let service = |text| ("/sys/fs/cgroup/a.slice/b.service/memory.max", text);
        assert_eq!(limit(&[own, service("max\n")]), None);
        assert_eq!(
            limit(&[own, service("700\n"), ("/sys/fs/cgroup/a.slice/memory.max", "500\n")]),
            Some(500)
        );
        assert_eq!(limit(&[("/proc/self/cgroup", "0::/\n"), ("/sys/fs/cgroup/memory.max", "9\n")]), Some(9));
        let first_version = ("/proc/self/cgroup", "3:cpu,cpuacct:/docker/1\n2:memory:/docker/1\n");
        assert_eq!(limit(&[first_version, ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "8\n")]), Some(8));
    }
}
