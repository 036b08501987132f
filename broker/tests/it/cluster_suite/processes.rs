//! A test harness that runs each node as a child process, so that it can be killed or paused.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use highwater_client::{Client, FetchOptions, Start};
use highwater_testing::free_address;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::harness::*;

/// The path of the broker binary under test.
pub(crate) const BROKER: &str = env!("CARGO_BIN_EXE_broker");

/// Returns a command for the broker binary without inherited `HIGHWATER*` variables.
pub(crate) fn broker_command() -> Command {
    command(Path::new(BROKER))
}

fn command(binary: &Path) -> Command {
    let mut command = Command::new(binary);
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("HIGHWATER"))
            && name != highwater_platform::PORTABLE_VARIABLE
        {
            command.env_remove(name);
        }
    }
    command.stdin(Stdio::null());
    command
}

/// One node as a process.
pub(crate) struct Process {
    child: Option<Child>,
    /// The executable to run.
    pub(crate) binary: PathBuf,
    pub(crate) data_dir: PathBuf,
    log: PathBuf,
    flags: Vec<String>,
    /// Additional environment variables.
    pub(crate) variables: Vec<(&'static str, PathBuf)>,
    pub(crate) client_address: String,
    pub(crate) http_address: String,
    /// The process's limit on open files, if it is not inherited.
    pub(crate) files_max: Option<u32>,
}

impl Process {
    /// Configures a node without starting it. Its log file is next to the data directory.
    pub(crate) fn prepare(data_dir: PathBuf, internal: &str, extra_flags: &[String]) -> Self {
        let (client_address, http_address) = (free_address(), free_address());
        let log = data_dir.with_extension("log");
        let flags = [
            format!("--data-dir={}", data_dir.display()),
            format!("--listen={client_address}"),
            format!("--internal-listen={internal}"),
            format!("--http-listen={http_address}"),
        ];
        let flags = flags.into_iter().chain(extra_flags.iter().cloned()).collect();
        let binary = PathBuf::from(BROKER);
        let variables = Vec::new();
        Self {
            child: None,
            binary,
            data_dir,
            log,
            flags,
            variables,
            client_address,
            http_address,
            files_max: None,
        }
    }

    /// Moves the client listener to another of this machine's addresses.
    pub(crate) fn listen_on(&mut self, ip: std::net::IpAddr) {
        self.client_address = self.client_address.replace("127.0.0.1", &ip.to_string());
        self.flags[1] = format!("--listen={}", self.client_address);
    }

    pub(crate) fn run(&mut self) {
        assert!(self.child.is_none(), "the node is already running");
        let log = File::options().create(true).append(true).open(&self.log).unwrap();
        let mut command = match self.files_max {
            None => command(&self.binary),
            Some(files_max) => {
                let mut shell = command(Path::new("sh"));
                let script = format!(r#"ulimit -n {files_max} && exec "$0" "$@""#);
                shell.args(["-c", &script]).arg(&self.binary);
                shell
            }
        };
        // Released versions do not have this setting.
        if self.binary == Path::new(BROKER) {
            command.env("HIGHWATER__NODE__WORKERS", "2");
        }
        command.envs(self.variables.iter().cloned());
        command.args(&self.flags).stdout(log.try_clone().unwrap()).stderr(log);
        self.child = Some(command.spawn().unwrap());
    }

    pub(crate) fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub(crate) fn kill(&mut self) {
        let mut child = self.child.take().expect("the node is running");
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// Sends SIGTERM without waiting.
    pub(crate) fn terminate(&self) {
        self.signal("-TERM");
    }

    /// Sends SIGSTOP, which leaves the connections open.
    pub(crate) fn pause(&self) {
        self.signal("-STOP");
        // The other threads keep running until the one that got the signal is scheduled.
        for _ in 0..60_000 {
            if !self.has_active_thread() {
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        panic!("the node does not stop");
    }

    /// Always false without Linux's `/proc`.
    fn has_active_thread(&self) -> bool {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.pid())).into_iter().flatten();
        let mut statuses =
            threads.flatten().flat_map(|it| std::fs::read_to_string(it.path().join("status")));
        statuses.any(|status| status.contains("State:\tR") || status.contains("State:\tS"))
    }

    /// Sends SIGCONT.
    pub(crate) fn resume(&self) {
        self.signal("-CONT");
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.as_ref().expect("the node is running").id()
    }

    fn signal(&self, signal: &str) {
        let pid = self.pid();
        // The shell's own command, because minimal installations have no `kill` program.
        let kill = format!("kill {signal} {pid}");
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    }

    /// Returns the value of a metric.
    pub(crate) async fn metric(&self, name: &str) -> Option<f64> {
        let page = try_http_get(&self.http_address, "/metrics").await?;
        let line = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line?.trim().parse().ok()
    }

    /// Returns the raw response to a GET on the HTTP port, or an empty string if there is none.
    pub(crate) async fn http_response(&self, path: &str) -> String {
        try_http_get(&self.http_address, path).await.unwrap_or_default()
    }

    /// Returns the resident set size.
    pub(crate) fn resident_kib(&self) -> u64 {
        let pid = self.pid();
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        resident.trim().trim_end_matches(" kB").parse().unwrap()
    }

    /// Waits for the process to exit.
    pub(crate) async fn wait_exit(&mut self) -> ExitStatus {
        let child = self.child.as_mut().expect("the node is running");
        let mut status = None;
        until("the process exiting", || {
            status = child.try_wait().unwrap();
            let has_exited = status.is_some();
            async move { has_exited }
        })
        .await;
        self.child = None;
        status.expect("the process has exited")
    }

    pub(crate) async fn ready(&self) {
        until("a process being ready", || async {
            let response = try_http_get(&self.http_address, "/readyz").await;
            response.is_some_and(|response| response.starts_with("HTTP/1.1 200"))
        })
        .await;
    }

    /// Returns the log output so far.
    pub(crate) fn log_output(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            let log = self.log_output();
            let lines: Vec<&str> = log.lines().collect();
            eprintln!("--- the end of {}", self.log.display());
            eprintln!("{}", lines[lines.len().saturating_sub(40)..].join("\n"));
        }
    }
}

async fn try_http_get(address: &str, path: &str) -> Option<String> {
    let mut stream = TcpStream::connect(address).await.ok()?;
    let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await.ok()?;
    Some(response)
}

/// Three nodes of one cluster. The node at index `n` has the id `n + 1`.
pub(crate) struct Processes {
    pub(crate) nodes: Vec<Process>,
    dir: TempDir,
    flags: Vec<String>,
}

impl Processes {
    /// Starts three nodes with the extra flags `more`, and waits until they are ready.
    pub(crate) async fn start(extra_flags: &[&str]) -> Self {
        Self::start_each(extra_flags, |_| Vec::new()).await
    }

    /// Like `start`, with per-node flags that `own` returns for each index.
    pub(crate) async fn start_each(
        extra_flags: &[&str],
        node_flags: impl Fn(usize) -> Vec<String>,
    ) -> Self {
        let mut processes = Self::prepare(extra_flags, node_flags);
        processes.run_all().await;
        processes
    }

    /// Configures three nodes without starting them.
    pub(crate) fn prepare(extra_flags: &[&str], node_flags: impl Fn(usize) -> Vec<String>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let seeds: Vec<String> = (0..3).map(|_| free_address()).collect();
        let mut flags = vec![format!("--seeds={}", seeds.join(","))];
        flags.extend(extra_flags.iter().map(|flag| (*flag).to_owned()));
        let node = |(index, seed): (usize, &String)| {
            let flags: Vec<String> = flags.iter().cloned().chain(node_flags(index)).collect();
            Process::prepare(dir.path().join(format!("node-{}", index + 1)), seed, &flags)
        };
        let nodes = seeds.iter().enumerate().map(node).collect();
        Self { nodes, dir, flags }
    }

    /// Starts another node, which joins through the seeds and gets the next id.
    pub(crate) async fn join_extra_node(&mut self) {
        let dir = self.dir.path().join(format!("node-{}", self.nodes.len() + 1));
        let mut node = Process::prepare(dir, &free_address(), &self.flags);
        node.run();
        node.ready().await;
        self.nodes.push(node);
    }

    /// Starts the stopped nodes and waits until all are ready.
    pub(crate) async fn run_all(&mut self) {
        for node in &mut self.nodes {
            if !node.is_running() {
                node.run();
            }
        }
        for node in &self.nodes {
            node.ready().await;
        }
    }

    /// Returns a client configured with the addresses of all nodes.
    pub(crate) async fn client(&self) -> Client {
        let servers: Vec<&str> = self.nodes.iter().map(|node| &*node.client_address).collect();
        let builder = Client::builder().servers(servers.join(","));
        builder.request_timeout(Duration::from_secs(30)).connect().await.unwrap()
    }

    /// Returns the node index of a partition's leader.
    pub(crate) async fn leader(&self, client: &Client, topic: &str, partition: usize) -> usize {
        let mut found = None;
        soon("a leader", async {
            while found.is_none() {
                let topic = client.admin().get_topic(topic).await;
                found = topic.ok().and_then(|topic| topic.partitions[partition].leader);
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
        usize::try_from(found.expect("a leader was found") - 1).unwrap()
    }

    /// Makes a node lead the topic's first partition.
    pub(crate) async fn make_leader(&self, client: &Client, topic: &str, index: usize) {
        until("the leadership moving", || async {
            let to = index as u64 + 1;
            // A transfer to a replica that has only just caught up may be rejected.
            let _ = client.admin().transfer_leadership(topic, 0, Some(to)).await;
            self.leader(client, topic, 0).await == index
        })
        .await;
    }
}

/// Waits until the cluster is healthy and has no operation in progress.
pub(crate) async fn healthy(client: &Client) {
    until("a healthy cluster", || async {
        let health = client.admin().health().await;
        health.is_ok_and(|health| health.healthy && health.in_progress.is_empty())
    })
    .await;
}

/// Publishes `count` values sequentially. Three of them exceed a 1 MiB segment.
pub(crate) async fn publish_large(client: &Client, topic: &str, count: u32) {
    let producer = client.producer(topic).build();
    for number in 0..count {
        let value = format!("{number:08}").repeat(50 << 10);
        let ticket = producer.send((format!("key-{number}"), value));
        soon("an acknowledgement", soon("room in the producer's buffer", ticket).await.unwrap())
            .await
            .unwrap();
    }
}

/// Returns the directory of a node's only replica apart from the metadata group.
pub(crate) fn partition_dir(node: &Process) -> PathBuf {
    let groups = std::fs::read_dir(node.data_dir.join("groups")).unwrap();
    let mut dirs = groups.map(|entry| entry.unwrap().path()).filter(|path| !path.ends_with("0"));
    let dir = dirs.next().expect("the partition's replica");
    assert_eq!(dirs.next(), None, "one partition");
    dir
}

/// Returns the offset, key and value of every record in a topic, by partition.
pub(crate) async fn read_all(client: &Client, topic: &str) -> Vec<Vec<(i64, String, String)>> {
    let partitions = client.admin().get_topic(topic).await.unwrap().partitions.len();
    let text = |bytes: Option<bytes::Bytes>| {
        String::from_utf8(bytes.unwrap_or_default().to_vec()).unwrap()
    };
    let mut all = Vec::new();
    for partition in 0..u32::try_from(partitions).unwrap() {
        let mut records = Vec::new();
        let mut start = Start::Earliest;
        soon("reading a partition", async {
            loop {
                let options = FetchOptions { start, ..FetchOptions::default() };
                let Ok(page) = client.admin().fetch(topic, partition, options).await else {
                    // The leader may be changing, and reads are safe to retry.
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    continue;
                };
                for event in page.events {
                    records.push((event.offset, text(event.key), text(event.value)));
                }
                if page.next_offset == page.high_watermark {
                    return;
                }
                start = Start::Offset(page.next_offset);
            }
        })
        .await;
        all.push(records);
    }
    all
}

/// Runs the broker until it exits. Returns its exit code and output.
pub(crate) async fn run_until_exit(
    data_dir: &Path,
    extra_flags: &[String],
) -> (Option<i32>, String) {
    let mut process = Process::prepare(data_dir.to_owned(), &free_address(), extra_flags);
    let log = tempfile::NamedTempFile::new().unwrap();
    process.log = log.path().to_owned();
    process.run();
    let status = process.wait_exit().await;
    (status.code(), process.log_output())
}

/// Returns the broker of a released commit.
pub(crate) fn released_broker(release: &str) -> PathBuf {
    let releases = std::env::var_os("HIGHWATER_RELEASES").expect(
        "set HIGHWATER_RELEASES to the directory that scripts/compatibility/releases prints",
    );
    Path::new(&releases).join(release).join("broker")
}
