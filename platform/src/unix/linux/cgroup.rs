//! Finds the memory limit of this process's control group, in cgroup v1 or v2.

use std::path::{Component, Path};

const V1: (&str, &str) = ("/sys/fs/cgroup/memory", "memory.limit_in_bytes");
const V2: (&str, &str) = ("/sys/fs/cgroup", "memory.max");

/// Returns the lowest limit of the process's cgroup and its ancestors, in bytes. `read` returns a
/// file's contents.
///
/// A container without a cgroup namespace is given the host's path, but has its own cgroup mounted
/// at the root. The root is always among the ancestors, so that limit is found too.
pub(super) fn memory_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let memberships = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let lowest = |(mount, file): (&str, &str), controller: &str| {
        let cgroups = cgroup_of(&memberships, controller).unwrap_or(Path::new("")).ancestors();
        let limits = cgroups.filter_map(|cgroup| read(&Path::new(mount).join(cgroup).join(file)));
        limits.filter_map(|limit| limit.trim().parse::<u64>().ok()).min()
    };
    lowest(V1, "memory").into_iter().chain(lowest(V2, "")).min()
}

/// Returns the relative path in the line `ID:CONTROLLERS:/PATH` that lists `controller`, unless it
/// lies outside the cgroup namespace. The line of cgroup v2 lists none.
fn cgroup_of<'a>(memberships: &'a str, controller: &str) -> Option<&'a Path> {
    let path = memberships.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
        controllers.split(',').any(|it| it == controller).then_some(Path::new(path))
    });
    path.filter(|path| path.components().all(|it| it != Component::ParentDir))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(memberships: &str, files: &[(&str, &str)]) -> Option<u64> {
        memory_limit(|path| match path.strip_prefix("/sys/fs/cgroup") {
            Ok(path) => files.iter().find(|it| Path::new(it.0) == path).map(|it| it.1.to_owned()),
            Err(_) => Some(memberships.to_owned()),
        })
    }

    #[test]
    fn lowest_limit_of_a_systemd_unit_and_its_slice_applies() {
        for (slice, unit, expected) in
            [("max\n", "5\n", Some(5)), ("3\n", "5\n", Some(3)), ("max\n", "max\n", None)]
        {
            let files = [("a.slice/memory.max", slice), ("a.slice/b.service/memory.max", unit)];
            assert_eq!(limit("0::/a.slice/b.service\n", &files), expected);
        }
        let files = [("memory/b/memory.limit_in_bytes", "7\n")];
        assert_eq!(limit("5:cpu:/a\n4:hugetlb,memory:/b\n0::/\n", &files), Some(7));
    }

    #[test]
    fn limit_of_a_container_is_at_the_root() {
        for memberships in ["0::/\n", "0::/docker/1f\n", "0::/../other\n", ""] {
            assert_eq!(limit(memberships, &[("memory.max", "9\n")]), Some(9));
        }
    }
}
