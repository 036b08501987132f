//! `cluster health` and `cluster recover`, when recovered metadata lacks the last moves.

use std::collections::BTreeSet;
use std::process::Output;

use highwater_testing::{Cluster, until};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::cluster::produce;
use crate::{cli, stdout};

/// A topic with one partition, and its nodes before and after a move.
type Move = (&'static str, &'static str, &'static str);

struct Fixture {
    cluster: Cluster,
    runtime: Runtime,
    dir: TempDir,
}

impl Fixture {
    /// Makes `moves` while node 3 of five is down, and publishes an event to each topic. Then stops the
    /// other nodes, and recovers the metadata from node 3.
    fn lose(moves: &[Move]) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let cluster = runtime.block_on(Cluster::builder().nodes(5).start());
        let it = Self { cluster, runtime, dir: tempfile::tempdir().expect("a directory") };
        for (topic, before, _) in moves {
            it.run_ok(&format!("topic create {topic} -p 1 -r {}", before.split(',').count()));
            it.run_ok("cluster health --wait");
            it.move_to(topic, before);
        }
        it.run_ok("cluster health --wait");
        it.runtime.block_on(it.cluster.kill(2));
        for (topic, _, after) in moves {
            it.move_to(topic, after);
            let servers = it.cluster.servers();
            let arguments = ["--server", &servers, "--timeout", "60s", "produce", topic];
            assert!(produce(it.dir.path(), &arguments, b"kept\n").status.success());
        }
        [0, 1, 3, 4].into_iter().for_each(|index| it.runtime.block_on(it.cluster.kill(index)));
        std::thread::scope(|scope| {
            scope.spawn(|| it.start(&[3]));
            it.repeat("cluster recover --metadata --from 3", |output| output.status.success());
        });
        it
    }

    fn start(&self, nodes: &[usize]) {
        nodes.iter().for_each(|node| self.runtime.block_on(self.cluster.start_node(node - 1)));
    }

    fn run(&self, line: &str) -> Output {
        let options = ["--server", &self.cluster.servers(), "--timeout", "60s", "--yes"];
        cli(self.dir.path(), &Vec::from_iter(options.into_iter().chain(line.split(' '))))
    }

    fn run_ok(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {output:?}");
        stdout(&output)
    }

    fn repeat(&self, line: &str, is_done: impl Fn(&Output) -> bool) {
        self.runtime.block_on(until(line, || async { is_done(&self.run(line)) }));
    }

    /// Also waits until the former nodes have deleted their replicas.
    fn move_to(&self, topic: &str, nodes: &str) {
        self.run_ok(&format!("cluster move {topic} -p 0 --to {nodes}"));
        self.await_replicas(topic, nodes);
        self.repeat(&format!("cluster recover {topic} -p 0 -o json"), |output| {
            json(output)["copies"].as_array().map(Vec::len) == Some(nodes.split(',').count())
        });
    }

    fn await_replicas(&self, topic: &str, nodes: &str) {
        self.repeat(&format!("topic describe {topic} -o json"), |output| {
            let partition = &json(output)["partitions"][0];
            [&partition["replicas"], &partition["in_sync"]].iter().all(|listed| {
                let listed = listed.as_array().into_iter().flatten().map(Value::to_string);
                BTreeSet::from_iter(listed) == nodes.split(',').map(str::to_owned).collect()
            })
        });
    }

    /// Runs the recovery of `topic` that health names.
    fn follow_remedy(&self, topic: &str) {
        let command = format!("cluster recover {topic} -p 0 --from ");
        self.repeat("cluster health", |output| {
            let health = stdout(output);
            let remedy = health.split_once(&command).and_then(|(_, rest)| rest.split_once('\''));
            remedy.is_some_and(|(node, _)| self.run(&format!("{command}{node}")).status.success())
        });
    }

    fn finish(self) {
        self.run_ok("cluster health --wait");
        self.runtime.block_on(self.cluster.stop());
    }
}

fn json(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

#[test]
fn health_names_the_recovery_of_a_partition_that_runs_on_other_nodes() {
    // One loses its only known replica, and the other keeps a majority of them.
    let moves = [("single", "1", "2"), ("triple", "1,2,3", "1,2,4")];
    let it = Fixture::lose(&moves);
    it.start(&[2, 4, 5]);
    let findings = [
        "single/0 has moved to node 2,",
        "Publishing and consuming still work on all partitions",
        "has caught up, but cannot vote until node 1 is back or removed",
    ];
    it.repeat("cluster health", |output| findings.iter().all(|it| stdout(output).contains(it)));
    assert!(it.run_ok("cluster recover single --all --dry-run").contains("stop the producers"));
    it.start(&[1]);
    // A leader that the metadata also lists must not hide the move.
    it.repeat("topic describe triple -o json", |output| {
        it.run("cluster transfer-leader triple -p 0 --to 2");
        [1, 2].map(Value::from).contains(&json(output)["partitions"][0]["leader"])
    });
    it.repeat("cluster recover triple --all --dry-run", |output| {
        stdout(output).contains("stop the producers")
    });
    // This move cannot finish, and must not hide the remedy.
    it.run_ok("cluster move single -p 0 --to 2");
    for (topic, _, after) in moves {
        it.follow_remedy(topic);
        it.await_replicas(topic, after);
        assert_eq!(it.run_ok(&format!("consume {topic}")), "kept\n");
    }
    it.finish();
}

#[test]
fn partitions_are_recovered_although_their_new_nodes_are_lost() {
    let moves = [("single", "2", "4"), ("triple", "1,2,3", "1,4,5"), ("shrunk", "1,2,3", "1,2")];
    let it = Fixture::lose(&moves);
    it.start(&[1, 2]);
    it.follow_remedy("shrunk");
    // Nodes 1 and 3 have copies, but are a majority only according to the metadata.
    it.repeat("cluster recover triple --all", |output| {
        assert!(!stdout(output).contains("cannot be read"), "{output:?}");
        stdout(output).contains("recovered")
    });
    for topic in ["shrunk", "triple"] {
        assert_eq!(it.run_ok(&format!("consume {topic}")), "kept\n");
    }
    // The metadata does not show that node 4 has the events.
    it.repeat("cluster recover single --all", |output| {
        assert!(!output.status.success(), "{output:?}");
        stdout(output).contains("'remove-node' for node 4, 5")
    });
    it.run_ok("cluster remove-node 4");
    it.run_ok("cluster remove-node 5");
    let report = it.run_ok("cluster recover single --all");
    assert!(report.contains("recovered; loses any events from offset 0 on"), "{report}");
    it.finish();
}
