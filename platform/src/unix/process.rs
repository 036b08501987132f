//! This process's clocks, open files and signals.

use std::io;
use std::time::Duration;

use nix::time::ClockId;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

pub use super::sys::is_hangup_ignored;
use super::sys::open_files_cap;

/// A limit on open files that every version of macOS accepts (`OPEN_MAX`).
const OPEN_FILES_FALLBACK: u64 = 10_240;

/// Returns monotonic time. Unlike `Instant`, it includes suspensions of the machine, during which
/// leases must expire.
#[inline]
pub fn time_since_boot() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = libc::CLOCK_BOOTTIME;
    #[cfg(target_os = "macos")]
    let clock = libc::CLOCK_MONOTONIC_RAW;
    #[cfg(not(any(target_os = "linux", target_os = "macos")))]
    let clock = libc::CLOCK_MONOTONIC;
    read_clock(clock)
}

/// Returns the user and system time of all threads so far.
pub fn cpu_time() -> Duration {
    read_clock(libc::CLOCK_PROCESS_CPUTIME_ID)
}

#[inline]
fn read_clock(clock: libc::clockid_t) -> Duration {
    ClockId::from_raw(clock).now().expect("every supported kernel has this clock").into()
}

/// Counts the open descriptors.
pub fn open_files() -> Option<u64> {
    let dir = if cfg!(target_os = "linux") { "/proc/self/fd" } else { "/dev/fd" };
    // Exclude the descriptor of the directory that is being read.
    Some(std::fs::read_dir(dir).ok()?.skip(1).count() as u64)
}

/// Returns the effective limit on open files, if there is one.
pub fn open_files_max() -> Option<u64> {
    getrlimit(Resource::Nofile).current.into_iter().chain(open_files_cap()).min()
}

/// Raises the soft limit on open files as far as the system allows.
pub fn raise_open_files_max() -> io::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    match higher_soft_limit(&limit, open_files_cap()) {
        None => Ok(()),
        current => Ok(setrlimit(Resource::Nofile, Rlimit { current, ..limit })?),
    }
}

/// On macOS the hard limit is `RLIM_INFINITY`, which some versions reject as a soft limit.
fn higher_soft_limit(limit: &Rlimit, cap: Option<u64>) -> Option<u64> {
    let highest = limit.maximum.into_iter().chain(cap).min().unwrap_or(OPEN_FILES_FALLBACK);
    (limit.current? < highest).then_some(highest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn soft_limit_is_raised_to_a_finite_value_and_never_lowered() {
        for (current, maximum, cap, expected) in [
            (Some(1_024), Some(524_288), None, Some(524_288)),
            (Some(256), None, Some(61_440), Some(61_440)),
            (Some(256), Some(4_096), Some(61_440), Some(4_096)),
            (Some(256), None, None, Some(10_240)),
            (Some(256), Some(256), None, None),
            (Some(100_000), None, Some(61_440), None),
            (None, None, Some(61_440), None),
        ] {
            assert_eq!(higher_soft_limit(&Rlimit { current, maximum }, cap), expected);
        }
    }
}
