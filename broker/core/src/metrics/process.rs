//! The standard `process_*` metrics, read from `/proc` on each scrape. Unreadable values are
//! omitted.

use std::fs;
use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use rustix::process::{Resource, getrlimit};

use super::gauge_value;

/// Indexes of the fields after the name in `/proc/self/stat`: user time, kernel time, start time
/// and resident pages.
const USER_TICKS: usize = 11;
const SYSTEM_TICKS: usize = 12;
const START_TICKS: usize = 19;
const RESIDENT_PAGES: usize = 21;

/// The values from `/proc/self/stat`, in the units of the metrics.
#[derive(Debug, PartialEq)]
struct Usage {
    cpu_seconds: f64,
    /// Seconds since boot.
    start_seconds: f64,
    resident_bytes: u64,
}

impl Usage {
    /// Parses the file. The process name is in parentheses, and may itself contain spaces and
    /// parentheses.
    fn read(stat: &str, ticks_per_second: u64, page_bytes: u64) -> Option<Self> {
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let field = |at: usize| fields.get(at)?.parse::<u64>().ok();
        let seconds = |ticks: u64| ticks as f64 / ticks_per_second as f64;
        Some(Self {
            cpu_seconds: seconds(field(USER_TICKS)? + field(SYSTEM_TICKS)?),
            start_seconds: seconds(field(START_TICKS)?),
            resident_bytes: field(RESIDENT_PAGES)? * page_bytes,
        })
    }
}

/// Returns the boot time, in seconds since the Unix epoch.
fn boot_time() -> Option<f64> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    stat.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()
}

/// Builds a registry with the current values.
pub(super) fn registry() -> Registry {
    let mut registry = Registry::with_prefix("process");
    let ticks_per_second = rustix::param::clock_ticks_per_second();
    let page_bytes = rustix::param::page_size() as u64;
    let stat = fs::read_to_string("/proc/self/stat").ok();
    if let Some(usage) = stat.and_then(|stat| Usage::read(&stat, ticks_per_second, page_bytes)) {
        let cpu = Counter::<f64, AtomicU64>::default();
        cpu.inc_by(usage.cpu_seconds);
        registry.register("cpu_seconds", "Processor time of this process", cpu);
        let resident = Gauge::<i64>::default();
        resident.set(gauge_value(usage.resident_bytes));
        registry.register("resident_memory_bytes", "Memory that this process occupies", resident);
        if let Some(boot_time) = boot_time() {
            let started = Gauge::<f64, AtomicU64>::default();
            started.set(boot_time + usage.start_seconds);
            registry.register("start_time_seconds", "When this process was started", started);
        }
    }
    if let Ok(open) = fs::read_dir("/proc/self/fd") {
        let files = Gauge::<i64>::default();
        // Exclude the descriptor of the directory that is being read.
        files.set(i64::try_from(open.count().saturating_sub(1)).unwrap_or(i64::MAX));
        registry.register("open_fds", "Open files of this process", files);
    }
    let files_max = Gauge::<i64>::default();
    files_max.set(getrlimit(Resource::Nofile).current.map_or(i64::MAX, gauge_value));
    registry.register("max_fds", "Files that this process may have open", files_max);
    registry
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_is_parsed_with_spaces_and_parentheses_in_the_name() {
        let stat = "7 (a) b (c) S 1 7 7 0 -1 4194560 100 0 0 0 150 50 0 0 20 0 9 0 3000 1000000 25 18446744073709551615 1 1";
        let usage = Usage::read(stat, 100, 4_096).unwrap();
        let expected = Usage { cpu_seconds: 2.0, start_seconds: 30.0, resident_bytes: 25 * 4_096 };
        assert_eq!(usage, expected);
        assert_eq!(Usage::read("7 (broker) S 1", 100, 4_096), None);
    }
}
