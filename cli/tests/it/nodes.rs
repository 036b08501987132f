//! Several nodes in this process, and the commands that a test runs against them.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use highwater_testing::{Config, until};

use crate::cluster::produce;
use crate::{cli, stdout};

pub(crate) struct Nodes {
    pub(crate) runtime: tokio::runtime::Runtime,
    pub(crate) cluster: highwater_testing::Cluster,
    pub(crate) data_dirs: Vec<PathBuf>,
    pub(crate) dir: tempfile::TempDir,
}

impl Nodes {
    pub(crate) fn start_with(
        count: usize,
        configure: impl Fn(&mut Config) + Send + Sync + 'static,
    ) -> Self {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let builder = highwater_testing::Cluster::builder().nodes(count).configure(configure);
        let cluster = runtime.block_on(builder.start());
        let data_dirs = cluster.data_dirs();
        Self { runtime, cluster, data_dirs, dir: tempfile::tempdir().unwrap() }
    }

    pub(crate) fn with_arguments<T>(&self, line: &str, run: impl FnOnce(&Path, &[&str]) -> T) -> T {
        let servers = self.cluster.servers();
        let options = ["--server", &servers, "--timeout", "60s", "--yes"];
        run(self.dir.path(), &Vec::from_iter(options.into_iter().chain(line.split(' '))))
    }

    pub(crate) fn run(&self, line: &str) -> Output {
        self.with_arguments(line, cli)
    }

    pub(crate) fn run_ok(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {output:?}");
        stdout(&output)
    }

    pub(crate) fn produce(&self, line: &str, input: &str) {
        let output = self.with_arguments(line, |dir, all| produce(dir, all, input.as_bytes()));
        assert!(output.status.success(), "{line}: {output:?}");
    }

    pub(crate) fn until_output(&self, line: &str, text: &str) {
        self.runtime.block_on(until(text, || async { stdout(&self.run(line)).contains(text) }));
    }

    /// Whether a topic's first partition has its only replica on `node`.
    pub(crate) fn is_on(&self, topic: &str, node: u64) -> bool {
        let described = self.run_ok(&format!("topic describe {topic} -o json"));
        let described: serde_json::Value = serde_json::from_str(&described).unwrap();
        described["partitions"][0]["replicas"] == serde_json::json!([node])
    }

    pub(crate) fn move_to(&self, topic: &str, node: u64) {
        self.run_ok(&format!("cluster move {topic} -p0 --to {node}"));
        self.runtime.block_on(until("the move", || async { self.is_on(topic, node) }));
    }

    pub(crate) fn kill(&self, indexes: &[usize]) {
        indexes.iter().for_each(|index| self.runtime.block_on(self.cluster.kill(*index)));
    }

    /// Starts nodes, and calls `meanwhile`, which they may need to become ready.
    pub(crate) fn restart(&self, indexes: &[usize], meanwhile: impl FnOnce()) {
        std::thread::scope(|scope| {
            for index in indexes {
                scope.spawn(|| self.runtime.block_on(self.cluster.start_node(*index)));
            }
            meanwhile();
        });
    }
}

/// Replaces `to` with a copy of `from`.
pub(crate) fn copy_dir(from: &Path, to: &Path) {
    _ = std::fs::remove_dir_all(to);
    assert!(Command::new("cp").arg("-a").args([from, to]).status().expect("cp runs").success());
}
