//! A test fixture that runs CLI commands against an in-process broker.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use highwater_broker::config::Config;
use highwater_broker::{Broker, BrokerOptions};

use crate::{cli, stderr, stdout};

/// A single broker, with a temporary directory for its data and the CLI's configuration.
pub(crate) struct Cluster {
    pub(crate) broker: Broker,
    pub(crate) runtime: tokio::runtime::Runtime,
    pub(crate) dir: tempfile::TempDir,
    pub(crate) server: String,
}

impl Cluster {
    pub(crate) fn start() -> Self {
        Self::start_with(|_| ())
    }

    pub(crate) fn start_with(change: impl FnOnce(&mut Config)) -> Self {
        Self::start_with_options(BrokerOptions::default(), change)
    }

    pub(crate) fn start_with_options(
        options: BrokerOptions,
        change: impl FnOnce(&mut Config),
    ) -> Self {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let dir = tempfile::tempdir().expect("a directory");
        let broker = runtime.block_on(async {
            let mut config = highwater_testing::direct::config(&dir.path().join("data"));
            change(&mut config);
            let broker = Broker::start_with(config, options).await;
            let broker = broker.expect("the broker starts");
            broker.wait_ready().await;
            broker
        });
        let server = broker.client_addr().to_string();
        Self { broker, runtime, dir, server }
    }

    pub(crate) fn with_server<'a>(&'a self, arguments: &[&'a str]) -> Vec<&'a str> {
        [&["--server", &self.server, "--timeout", "30s"], arguments].concat()
    }

    pub(crate) fn cli(&self, arguments: &[&str]) -> Output {
        cli(self.dir.path(), &self.with_server(arguments))
    }

    /// Runs a command, asserts success, and returns its standard output.
    pub(crate) fn run_ok(&self, arguments: &[&str]) -> String {
        let output = self.cli(arguments);
        assert!(output.status.success(), "{arguments:?}: {}", stderr(&output));
        stdout(&output)
    }

    pub(crate) fn json(&self, arguments: &[&str]) -> serde_json::Value {
        serde_json::from_str(&self.run_ok(arguments)).expect("JSON")
    }

    #[track_caller]
    pub(crate) fn publish(&self, topic: &str, lines: &str) {
        let output = self.produce(&["produce", topic], lines.as_bytes());
        assert!(output.status.success(), "{output:?}");
    }

    /// Runs a command with `lines` as its standard input.
    pub(crate) fn produce(&self, arguments: &[&str], lines: &[u8]) -> Output {
        produce(self.dir.path(), &self.with_server(arguments), lines)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // A graceful stop would wait for the clients that the test left connected.
        self.broker.abandon();
    }
}

pub(crate) fn produce(dir: &Path, arguments: &[&str], lines: &[u8]) -> Output {
    let mut child = Command::new(env!("CARGO_BIN_EXE_broker-cli"))
        .args(arguments)
        .env("HIGHWATER_CLI_CONFIG", dir.join("cli.toml"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("broker-cli starts");
    // Dropping the pipe closes the input. A command that fails may exit without reading all of it.
    let _ = child.stdin.take().expect("a pipe").write_all(lines);
    child.wait_with_output().expect("broker-cli exits")
}
