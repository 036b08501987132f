//! The process's limits on open files and memory mappings.
//!
//! Raises the file limit and warns if a limit is too low. Actual usage is not tracked.

use highwater_platform::platform;
use highwater_platform::process::{open_files_max, raise_open_files_max};

use crate::error::{Argument, BrokerError};

/// The descriptors that a broker needs in addition to one per partition: for connections, sealed
/// segments that are being read, and so on.
const EXTRA_DESCRIPTORS: u64 = 3_000;

/// Raises this process's soft limit on open files as far as the system allows. Every partition
/// needs a descriptor, and the default is often 1,024, or 256 on macOS. The binary and
/// `highwater-testing` call this; a program that embeds a broker sets its own limit.
pub fn raise_limit() {
    if let Err(error) = raise_open_files_max() {
        tracing::warn!(%error, "the limit of open files could not be raised");
    }
}

/// Fails if this many partitions alone would use every file that the process may open.
pub(crate) fn check_fit(partitions: usize) -> Result<(), BrokerError> {
    open_files_max().map_or(Ok(()), |files_max| check_fit_within(partitions as u64, files_max))
}

fn check_fit_within(partitions: u64, files_max: u64) -> Result<(), BrokerError> {
    if partitions < files_max {
        return Ok(());
    }
    let why = format!(
        "this node would have {partitions} partitions, each with an open file, but may open only {files_max} files: raise the limit (ulimit -Hn, LimitNOFILE=) or use fewer partitions"
    );
    Err(Argument::Partitions.error(why))
}

/// Logs a warning for each limit that is too low for this many partitions.
pub(crate) fn check(partitions: usize) {
    let needed = partitions as u64 + EXTRA_DESCRIPTORS;
    if let Some(files_max) = open_files_max().filter(|max| *max < needed) {
        tracing::warn!(
            partitions,
            files_max,
            needed,
            "the open file limit is too low for this node's partitions: raise the limit (ulimit -Hn, LimitNOFILE=) or reduce the number of partitions"
        );
    }
    if let Some(mappings_max) = platform().mappings_max().filter(|max| *max < needed) {
        tracing::warn!(
            partitions,
            mappings_max,
            needed,
            "the memory mapping limit is too low for this node's partitions: raise vm.max_map_count (sysctl)"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_partitions_that_cannot_fit_are_rejected() {
        check_fit_within(255, 256).unwrap();
        let error = check_fit_within(256, 256).unwrap_err().to_string();
        assert!(error.contains("may open only 256 files"), "{error}");
    }
}
