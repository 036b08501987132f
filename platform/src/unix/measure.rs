//! Observations for metrics and benchmarks. Most need Linux, and return `None` or an error
//! elsewhere.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io;
use std::num::NonZeroU64;

pub use super::sys::machine_memory_bytes;

/// A process's start time and resource usage.
#[derive(Debug)]
pub struct ProcessUsage {
    /// Seconds since the Unix epoch, if the boot time is known.
    pub start_time_seconds: Option<f64>,
    /// User and system time.
    pub cpu_seconds: f64,
    /// Resident memory, mapped files included.
    pub resident_bytes: u64,
    /// Resident memory without mapped files.
    pub anonymous_bytes: u64,
}

impl ProcessUsage {
    /// Samples the process with this ID.
    pub fn of(pid: u32) -> Option<Self> {
        Self::read(&pid.to_string())
    }

    pub(super) fn read(process: &str) -> Option<Self> {
        let (cpu, start) = parse_ticks(&fs::read_to_string(format!("/proc/{process}/stat")).ok()?)?;
        let seconds = |ticks: u64| ticks as f64 / rustix::param::clock_ticks_per_second() as f64;
        let boot_time = field("/proc/stat", "btime").and_then(|it| it.parse::<f64>().ok());
        let status = format!("/proc/{process}/status");
        Some(Self {
            start_time_seconds: boot_time.map(|boot_time| boot_time + seconds(start)),
            cpu_seconds: seconds(cpu),
            resident_bytes: size_field(&status, "VmRSS")?,
            anonymous_bytes: size_field(&status, "RssAnon").unwrap_or(0),
        })
    }
}

/// Parses the CPU time and the start time from `/proc/PID/stat`. The process name before them may
/// contain spaces and parentheses.
fn parse_ticks(stat: &str) -> Option<(u64, u64)> {
    const USER: usize = 11;
    const SYSTEM: usize = 12;
    const START: usize = 19;
    let fields = stat.rsplit_once(')')?.1;
    let ticks = |at| fields.split_whitespace().nth(at)?.parse::<u64>().ok();
    Some((ticks(USER)? + ticks(SYSTEM)?, ticks(START)?))
}

/// Returns the value in the first line of a file that starts with `key`.
fn field(path: &str, key: &str) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    let value = text.lines().find_map(|line| line.strip_prefix(key))?;
    Some(value.trim_matches([' ', '\t', ':']).to_owned())
}

/// Returns a value such as `MemTotal: 16 kB`, in bytes.
pub(super) fn size_field(path: &str, key: &str) -> Option<u64> {
    field(path, key)?.strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)
}

/// Returns the processor's model name.
pub fn cpu_model() -> Option<String> {
    field("/proc/cpuinfo", "model name")
}

/// Returns the kernel's version.
pub fn kernel_release() -> Option<String> {
    field("/proc/sys/kernel/osrelease", "")
}

/// Returns this process's private memory, including file pages.
pub fn private_bytes() -> Option<u64> {
    let size = |key| size_field("/proc/self/smaps_rollup", key);
    Some(size("Private_Clean")? + size("Private_Dirty")?)
}

/// Returns the ID and name of a visible process that listens on this TCP port.
pub fn listening_process(port: u16) -> Option<(u32, String)> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"];
    let text: String = tables.iter().filter_map(|table| fs::read_to_string(table).ok()).collect();
    let sockets: HashSet<_> = text.lines().filter_map(|it| listening_socket(it, port)).collect();
    let holds_socket = |pid: &u32| {
        let Ok(files) = fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
        let mut targets = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
        targets.any(|target| sockets.contains(&*target.to_string_lossy()))
    };
    let entries = fs::read_dir("/proc").ok()?;
    let pids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    let pid = pids.filter(holds_socket).min()?;
    Some((pid, field(&format!("/proc/{pid}/comm"), "")?))
}

/// Returns the name in `/proc/PID/fd` of the socket in this line, if it listens on the port.
fn listening_socket(line: &str, wanted_port: u16) -> Option<String> {
    const LISTEN: &str = "0A";
    let fields: Vec<&str> = line.split_whitespace().collect();
    let (address, state, inode) = (fields.get(1)?, fields.get(3)?, fields.get(9)?);
    let port = u16::from_str_radix(address.rsplit_once(':')?.1, 16).ok()?;
    (port == wanted_port && *state == LISTEN).then(|| format!("socket:[{inode}]"))
}

/// Calls `syncfs` without the additions that make it reliable.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "needs Linux"))]
pub fn bare_syncfs(dir: &File) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    return Ok(rustix::fs::syncfs(dir)?);
    #[cfg(not(target_os = "linux"))]
    Err(io::ErrorKind::Unsupported.into())
}

/// Evicts a range's clean pages from the page cache, and starts writing its dirty ones. `None`
/// means up to the end of the file.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "needs Linux"))]
pub fn evict_pages(file: &File, from: u64, bytes: Option<NonZeroU64>) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    return Ok(rustix::fs::fadvise(file, from, bytes, rustix::fs::Advice::DontNeed)?);
    #[cfg(not(target_os = "linux"))]
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_is_parsed_with_spaces_and_parentheses_in_the_name() {
        let stat = "7 (a) b (c) S 1 7 7 0 -1 4194560 100 0 0 0 150 50 0 0 20 0 9 0 3000 1000000 25";
        assert_eq!(parse_ticks(stat), Some((200, 3_000)));
        assert_eq!(parse_ticks("7 (broker) S 1"), None);
    }

    #[test]
    fn fields_are_parsed_with_any_separator() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "btime 17\nmodel name\t: A B\nMemTotal:       16301532 kB\n").unwrap();
        let path = file.path().to_str().unwrap();
        assert_eq!(field(path, "btime").unwrap(), "17");
        assert_eq!(field(path, "model name").unwrap(), "A B");
        assert_eq!(size_field(path, "MemTotal"), Some(16_301_532 << 10));
        assert_eq!(size_field(path, "MemFree"), None);
    }
}
