//! CPU time and memory of the brokers and of this process, from `/proc`. Processes that cannot be
//! found are omitted.

use std::collections::{BTreeSet, HashSet};
use std::fs;

use anyhow::{Context, ensure};
use highwater_client::Client;
use serde::Serialize;

/// The name of the broker's executable.
const BROKER_PROGRAM: &str = "broker";

/// The brokers' processes on this machine.
#[derive(Debug, Default)]
pub(crate) struct Processes {
    pids: Vec<u32>,
}

/// A snapshot of a process's CPU time and memory.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Sample {
    pub(crate) pid: u32,
    /// User and system time since the process started.
    pub(crate) cpu_seconds: f64,
    /// Resident memory, mapped files included.
    pub(crate) rss_bytes: u64,
    /// Resident memory without mapped files, whose pages the kernel can reclaim.
    pub(crate) rss_anonymous_bytes: u64,
}

impl Processes {
    /// Uses the `given` process IDs, or finds the brokers that listen on the cluster's ports. Fails
    /// unless every node is found, because a partial sum would be misleading.
    pub(crate) async fn find(client: &Client, given: &[u32]) -> anyhow::Result<Self> {
        if !given.is_empty() {
            return Ok(Self::from_pids(given));
        }
        let nodes = client.admin().metadata(&[]).await.context("cannot list the nodes")?.nodes;
        let pids = nodes.iter().map(|node| broker_at(&node.address));
        let pids = pids.collect::<anyhow::Result<BTreeSet<u32>>>()?;
        Ok(Self { pids: pids.into_iter().collect() })
    }

    pub(crate) fn from_pids(pids: &[u32]) -> Self {
        Self { pids: pids.to_vec() }
    }

    /// Samples each process, omitting those that have exited or cannot be read.
    pub(crate) fn sample(&self) -> Vec<Sample> {
        self.pids.iter().filter_map(|pid| sample(*pid)).collect()
    }
}

/// Returns the CPU time that this process has used.
pub(crate) fn own_cpu_seconds() -> f64 {
    sample(std::process::id()).map_or(0.0, |sample| sample.cpu_seconds)
}

/// Returns the broker process that listens on `address`. The listener may instead be a proxy, such
/// as `docker-proxy` or `ssh -L`.
fn broker_at(address: &str) -> anyhow::Result<u32> {
    let port = local_port(address).with_context(|| format!("{address} is not a local address"))?;
    let owner = owners(&listening_inodes(port)).pop_first();
    let pid = owner.with_context(|| format!("no visible process listens on {address}"))?;
    let name = fs::read_to_string(format!("/proc/{pid}/comm"))?;
    let name = name.trim_end();
    ensure!(name.starts_with(BROKER_PROGRAM), "{address} belongs to '{name}', not to a broker");
    Ok(pid)
}

fn local_port(address: &str) -> Option<u16> {
    let (host, port) = address.rsplit_once(':')?;
    let local = host == "localhost" || host == "[::1]" || host.starts_with("127.");
    port.parse().ok().filter(|_| local)
}

/// Returns the inodes of the sockets that listen on this port.
fn listening_inodes(port: u16) -> HashSet<u64> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"];
    let text: String = tables.iter().filter_map(|table| fs::read_to_string(table).ok()).collect();
    text.lines().filter_map(|line| listening_inode(line, port)).collect()
}

fn listening_inode(line: &str, wanted_port: u16) -> Option<u64> {
    const LISTEN: &str = "0A";
    let fields: Vec<&str> = line.split_whitespace().collect();
    let (_, port) = fields.get(1)?.rsplit_once(':')?;
    let port = u16::from_str_radix(port, 16).ok()?;
    (port == wanted_port && *fields.get(3)? == LISTEN).then(|| fields.get(9)?.parse().ok())?
}

/// Returns the processes that hold one of these sockets.
fn owners(inodes: &HashSet<u64>) -> BTreeSet<u32> {
    let Ok(processes) = fs::read_dir("/proc") else { return BTreeSet::new() };
    processes
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<u32>().ok())
        .filter(|pid| {
            let Ok(files) = fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
            files.filter_map(Result::ok).any(|file| {
                let target = fs::read_link(file.path()).unwrap_or_default();
                let inode = target.to_str().and_then(|text| {
                    text.strip_prefix("socket:[")?.strip_suffix(']')?.parse::<u64>().ok()
                });
                inode.is_some_and(|inode| inodes.contains(&inode))
            })
        })
        .collect()
}

fn sample(pid: u32) -> Option<Sample> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let ticks_per_second = rustix::param::clock_ticks_per_second() as f64;
    Some(Sample {
        pid,
        cpu_seconds: cpu_ticks(&stat)? as f64 / ticks_per_second,
        rss_bytes: status_bytes(&status, "VmRSS:").unwrap_or(0),
        rss_anonymous_bytes: status_bytes(&status, "RssAnon:").unwrap_or(0),
    })
}

/// Parses user plus system ticks. The process name before them may contain spaces and parentheses.
fn cpu_ticks(stat: &str) -> Option<u64> {
    let (_, after_name) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = after_name.split_whitespace().collect();
    Some(fields.get(11)?.parse::<u64>().ok()? + fields.get(12)?.parse::<u64>().ok()?)
}

fn status_bytes(status: &str, key: &str) -> Option<u64> {
    let line = status.lines().find(|line| line.starts_with(key))?;
    line.split_whitespace().nth(1)?.parse::<u64>().ok().map(|kib| kib * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listener_that_is_not_a_broker_is_named_and_rejected() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let name = fs::read_to_string("/proc/self/comm").unwrap();
        let expected = format!("{address} belongs to '{}', not to a broker", name.trim_end());
        assert_eq!(broker_at(&address).unwrap_err().to_string(), expected);
    }

    #[test]
    fn sample_reads_a_live_process_and_skips_a_missing_one() {
        let found = sample(std::process::id()).unwrap();
        assert!(found.rss_bytes >= found.rss_anonymous_bytes && found.rss_anonymous_bytes > 0);
        assert_eq!(sample(u32::MAX), None);
    }

    #[test]
    fn cpu_ticks_parse_despite_spaces_and_parentheses_in_the_name() {
        let stat = "7 (a ) b) S 1 2 3 4 5 6 7 8 9 10 150 50 0 0 20 0 1 0";
        assert_eq!(cpu_ticks(stat), Some(200));
    }

    #[test]
    fn only_local_addresses_have_local_ports() {
        assert_eq!(local_port("127.0.0.1:7420"), Some(7420));
        assert_eq!(local_port("localhost:7420"), Some(7420));
        assert_eq!(local_port("node1:7423"), None);
    }
}
