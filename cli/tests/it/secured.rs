//! A three-node fixture with inter-node TLS and long data paths, administered through the admin
//! sockets.

use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_client::Client;
use highwater_testing::Cluster;
use serde_json::Value;
use tempfile::TempDir;

use crate::certs::{self, TestCa};
use crate::{stderr, stdout};

pub(crate) struct SecuredCluster {
    pub(crate) cluster: Cluster,
    pub(crate) dir: TempDir,
}

/// Returns a path that is too long for a Unix socket address.
fn data_dir(node: u64) -> PathBuf {
    PathBuf::from("d".repeat(120)).join(node.to_string())
}

impl SecuredCluster {
    /// Starts the cluster with the administrator `ada`. Node IDs start at 1.
    pub(crate) async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().to_owned();
        let (ca, next) = (TestCa::new(&root, "authority"), AtomicU64::new(1));
        let cluster = Cluster::builder().configure(move |config| {
            let node = next.fetch_add(1, Ordering::Relaxed);
            let issued = ca.issue(&root, &format!("node-{node}"), &certs::node(node));
            config.internal_tls.cert_file = Some(issued.certificate);
            config.internal_tls.key_file = Some(issued.key);
            config.internal_tls.ca_file = Some(ca.file.clone());
            config.node.data_dir = root.join(data_dir(node));
            config.groups.offsets_partitions = 3;
        });
        let secured = Self { cluster: cluster.start().await, dir };
        secured.run_ok(1, &["user", "add", "ada", "--may", "admin cluster"]);
        secured
    }

    pub(crate) fn data_dir(&self, node: u64) -> PathBuf {
        self.dir.path().join(data_dir(node))
    }

    pub(crate) fn socket(&self, node: u64) -> String {
        format!("unix:{}", self.data_dir(node).join("admin.sock").display())
    }

    pub(crate) async fn client(&self, node: u64) -> Client {
        Client::connect(&self.socket(node)).await.unwrap()
    }

    /// Runs `broker-cli` in the test's directory.
    pub(crate) fn cli(&self, server: &str, arguments: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_broker-cli"));
        command.current_dir(self.dir.path()).env("HIGHWATER_CLI_CONFIG", "cli.toml");
        command.args(["--server", server, "--timeout", "30s", "--yes"]).args(arguments);
        tokio::task::block_in_place(|| command.output().unwrap())
    }

    /// Runs a command through the socket of `node`, asserts success, and returns its standard
    /// output.
    pub(crate) fn run_ok(&self, node: u64, arguments: &[&str]) -> String {
        let output = self.cli(&self.socket(node), arguments);
        assert!(output.status.success(), "node {node}, {arguments:?}: {}", stderr(&output));
        stdout(&output)
    }

    pub(crate) fn json(&self, node: u64, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.run_ok(node, &[arguments, &["-o", "json"]].concat())).unwrap()
    }
}
