//! The process's limits on open files and memory mappings.
//!
//! Raises the file limit and warns if a limit is too low. Actual usage is not tracked.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The descriptors that a broker needs in addition to one per partition: for connections, sealed
/// segments that are being read, and so on.
const EXTRA_DESCRIPTORS: u64 = 3_000;

/// Raises this process's soft limit on open files to the hard limit. Every partition needs a
/// descriptor, and the default of a shell or service manager is often 1,024. The binary calls this;
/// a program that embeds a broker sets its own limit.
pub fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    if limit.current == limit.maximum {
        return;
    }
    if let Err(error) =
        setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum })
    {
        tracing::warn!(%error, "the limit of open files could not be raised");
    }
}

/// Logs a warning for each limit that is too low for this many partitions.
pub(crate) fn check(partitions: usize) {
    let needed = partitions as u64 + EXTRA_DESCRIPTORS;
    let files_max = getrlimit(Resource::Nofile).current;
    if let Some(files_max) = files_max.filter(|max| *max < needed) {
        tracing::warn!(
            partitions,
            files_max,
            needed,
            "the open file limit is too low for this node's partitions: raise the limit (ulimit -Hn, LimitNOFILE=) or reduce the number of partitions"
        );
    }
    let mappings_max = std::fs::read_to_string("/proc/sys/vm/max_map_count")
        .ok()
        .and_then(|text| text.trim().parse::<u64>().ok());
    if let Some(mappings_max) = mappings_max.filter(|max| *max < needed) {
        tracing::warn!(
            partitions,
            mappings_max,
            needed,
            "the memory mapping limit is too low for this node's partitions: raise vm.max_map_count (sysctl)"
        );
    }
}
